//! The arguments of `outrigger migrate`.

use std::path::PathBuf;

use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct MigrateArgs {
    /// The data directory of the member on this host, which runs without --found
    #[arg(long, value_name = "DIR", env = "OUTRIGGER_DATA_DIR", hide_env_values = true)]
    pub(crate) data_dir: PathBuf,
    /// The peer ports of all members, including this one (required); the port defaults to 2380
    #[arg(
        long,
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        required_unless_present_any = ["from_plugin", "accept"]
    )]
    pub(crate) members: Vec<String>,
    /// Keep etcd's revisions and history, so that watchers resume. Safe only if etcd's revision never rises again
    #[arg(long)]
    pub(crate) keep_revisions: bool,
    /// No client renews the leases of the keys with this prefix, so do not wait for them to end; '' for all keys. Repeatable
    #[arg(long, value_name = "PREFIX")]
    pub(crate) unheld_prefix: Vec<String>,
    /// Copy although no majority of etcd's members can be reached to compare their data
    #[arg(long)]
    pub(crate) allow_unreachable: bool,
    /// Only check the limits, users and versions. Writers can keep running
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Copy and compare while etcd's clients still run. The next run then copies only what has changed
    #[arg(long, conflicts_with_all = ["keep_revisions", "dry_run", "accept"])]
    pub(crate) prepare: bool,
    /// Keep the cluster as it is, although its migration is unfinished or has failed a check
    #[arg(long, conflicts_with_all = ["keep_revisions", "dry_run"])]
    pub(crate) accept: bool,
    /// etcd's writers and lease holders are stopped: copy without asking
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Read the credentials from standard input, and leave the bootstrap to the operator
    #[arg(long, hide = true)]
    pub(crate) from_plugin: bool,
}
