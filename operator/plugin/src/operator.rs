//! Whether the operator that writes a cluster's status is running, by its Lease.

use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::jiff::Timestamp;
use kube::{Api, Client};
use outrigger_resources::crd::RaftCluster;
use tokio::time::{Instant, sleep};

/// The operator renews its Lease every 2 s.
const RENEWED_WITHIN: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Running,
    Stopped,
    /// The status names no Lease, or the user may not read it.
    Unknown,
}

impl Operator {
    pub(super) async fn of(client: &Client, cluster: &RaftCluster) -> Self {
        let named = cluster.status.as_ref().and_then(|status| status.operator.as_deref()?.split_once('/'));
        let Some((namespace, name)) = named else { return Self::Unknown };
        let api: Api<Lease> = Api::namespaced(client.clone(), namespace);
        let (started, mut first) = (Instant::now(), None);
        while started.elapsed() < RENEWED_WITHIN {
            let Ok(lease) = api.get_opt(name).await else { return Self::Unknown };
            let Some(renewed) = lease.and_then(renewal) else { return Self::Stopped };
            // An old time may be due to this machine's clock, so only the lack of a renewal counts against the operator.
            let is_recent = Timestamp::now().duration_since(renewed).unsigned_abs() < RENEWED_WITHIN;
            if is_recent || *first.get_or_insert(renewed) != renewed {
                return Self::Running;
            }
            sleep(POLL_INTERVAL).await;
        }
        Self::Stopped
    }
}

fn renewal(lease: Lease) -> Option<Timestamp> {
    let spec = lease.spec?;
    spec.holder_identity.filter(|holder| !holder.is_empty())?;
    Some(spec.renew_time?.0)
}
