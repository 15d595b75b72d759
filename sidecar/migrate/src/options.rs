//! What a migration is asked to do, and how it talks to the person who runs it.

use std::path::PathBuf;

use outrigger_settings::migrate::Managed;

/// One run of a migration. Errors name each option by its flag.
#[derive(Debug)]
pub struct Options {
    /// The data directory of the member on this host.
    pub data_dir: PathBuf,
    /// The peer ports of all members. It is empty if an operator bootstraps them.
    pub members: Vec<String>,
    /// The copy keeps etcd's revisions and history.
    pub keep_revisions: bool,
    /// No client renews the leases of the keys with these prefixes.
    pub unheld_prefix: Vec<String>,
    /// Copies although no majority of etcd's members can be compared.
    pub allow_unreachable: bool,
    /// Only checks the limits, users and versions.
    pub dry_run: bool,
    /// Copies and compares while etcd's clients still run.
    pub prepare: bool,
    /// Keeps the cluster as it is, without a check.
    pub accept: bool,
    /// etcd's writers and lease holders are stopped, so `confirm` is not called.
    pub yes: bool,
    /// What the RaftCluster specifies. `None` without an operator.
    pub managed: Option<Managed>,
    /// Shows a line of progress, or a warning.
    pub note: fn(&str),
    /// Asks whether etcd's writers and lease holders are stopped.
    pub confirm: fn() -> bool,
}
