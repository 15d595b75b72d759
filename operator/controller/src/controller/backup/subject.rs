//! The cluster whose backups are reconciled.

use kube::Client;
use outrigger_resources::cluster::build::Settings;
use outrigger_resources::cluster::facts::Archive;
use outrigger_resources::cluster::validate::Wanted;
use outrigger_resources::crd::RaftCluster;

#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub(crate) client: &'a Client,
    pub(crate) settings: &'a Settings,
    pub(crate) live: &'a RaftCluster,
    pub(crate) wanted: &'a Wanted,
    /// What its archiver has last told a member.
    pub(crate) report: Option<&'a Archive>,
}
