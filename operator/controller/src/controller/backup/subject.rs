//! The cluster whose backups are reconciled.

use kube::Client;

use crate::cluster::build::Settings;
use crate::cluster::facts::Archive;
use crate::cluster::validate::Wanted;
use crate::crd::RaftCluster;

#[derive(Clone, Copy)]
pub(crate) struct Subject<'a> {
    pub(crate) client: &'a Client,
    pub(crate) settings: &'a Settings,
    pub(crate) live: &'a RaftCluster,
    pub(crate) wanted: &'a Wanted,
    /// What its archiver has last told a member.
    pub(crate) report: Option<&'a Archive>,
}
