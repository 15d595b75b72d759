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
        required_unless_present = "from_plugin"
    )]
    pub(crate) members: Vec<String>,
    /// Keep etcd's revisions and history, so that watchers resume. Safe only if etcd's revision never rises again
    #[arg(long)]
    pub(crate) keep_revisions: bool,
    /// Only check the limits, users and versions. Writers can keep running
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// The writers are stopped: copy without asking
    #[arg(short, long)]
    pub(crate) yes: bool,
    /// Read the credentials from standard input, and leave the bootstrap to the operator
    #[arg(long, hide = true)]
    pub(crate) from_plugin: bool,
}
