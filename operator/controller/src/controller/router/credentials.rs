//! The router's certificate for one cluster, issued in memory from the CA's Secret. Only a reconcile creates or renews that Secret.

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use outrigger_resources::admin_client::{AdminClients, Deadlines};
use outrigger_resources::certificates::{Certificates, Files, for_worker, issued, operators_ends};
use outrigger_resources::cluster::build;
use outrigger_tls::{Cluster, Identity, Issued, Window};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::Shared;
use super::target::Target;
use crate::controller::objects::apply::is_ours;
use crate::controller::objects::certificates::files;
use crate::controller::objects::errors::{Doing as _, PassError};

/// The shortest time between two reads of the Secret. The stream of a member that is down fails every second.
const MIN_INTERVAL: Duration = Duration::from_secs(5);
/// The longest time between two reads.
const MAX_INTERVAL: Duration = Duration::from_secs(60);

/// The certificate in use.
struct Current {
    /// The Secret's files when the clients were made.
    authority: Files,
    certificate: Issued,
    /// In seconds since 1970.
    renew_at: i64,
}

/// Publishes new clients whenever the CA has changed or the certificate is old. It never returns.
///
/// Any failed stream causes a read, because in TLS 1.3 a rejected client certificate looks like a broken connection.
pub(super) async fn keep(
    shared: &Shared,
    target: &Target,
    stream_failed: &Notify,
    clients: watch::Sender<Option<Arc<AdminClients>>>,
) {
    let (mut current, mut has_failed) = (None, false);
    loop {
        let refreshed = refresh(shared, target, &mut current).await;
        let was_failing = std::mem::replace(&mut has_failed, refreshed.is_err());
        match refreshed {
            Ok(Some(new)) => drop(clients.send_replace(Some(Arc::new(new)))),
            Err(error) if !was_failing => {
                let (cluster, error) = (&target.cluster, outrigger_text::error_chain(&error));
                tracing::warn!(namespace = cluster.namespace, name = %cluster.name, error, "cannot issue the router's certificate");
            }
            Ok(None) | Err(_) => {}
        }
        sleep(MIN_INTERVAL).await;
        if current.is_some() {
            timeout(MAX_INTERVAL - MIN_INTERVAL, stream_failed.notified()).await.ok();
        }
    }
}

/// Returns new clients, or `None` if the present ones stay. They also stay while the Secret is missing or unusable.
async fn refresh(
    shared: &Shared,
    target: &Target,
    current: &mut Option<Current>,
) -> Result<Option<AdminClients>, PassError> {
    let (namespace, name) = (&target.cluster.namespace, &target.cluster.name);
    let (secrets, secret_name) =
        (Api::<Secret>::namespaced(shared.client.clone(), namespace), build::authority_name(name));
    let secret =
        secrets.get_opt(&secret_name).await.doing(|| format!("reading Secret {namespace}/{secret_name}"))?;
    let Some(secret) = secret.filter(|secret| is_ours(secret, &target.uid, name)) else { return Ok(None) };
    let (authority, now) = (files(&secret), Timestamp::now().as_second());
    let fresh = current.as_ref().filter(|current| now < current.renew_at);
    if fresh.is_some_and(|current| current.authority == authority) {
        return Ok(None);
    }
    let identity = Identity::operator(Cluster { namespace: namespace.clone(), name: name.0.clone() });
    let window = Window { now, lifetime: shared.lifetimes.leaf };
    let Some(made) = for_worker(authority.clone(), identity, window)? else { return Ok(None) };
    let Some(certificate) = issued(&made, "tls") else { return Ok(None) };
    let next = match fresh {
        // The CA's key was lost. The members do not trust its successor yet, and still trust the present certificate.
        Some(fresh) if issued(&authority, "ca").is_none() => {
            Current { authority, certificate: fresh.certificate.clone(), renew_at: fresh.renew_at }
        }
        Some(_) | None => Current { authority, certificate, renew_at: now + window.lifetime / 3 * 2 },
    };
    let operator = Some(next.certificate.clone());
    let ends = operators_ends(&Certificates { authority: Files::new(), members: made, operator })?;
    *current = Some(next);
    Ok(Some(AdminClients::new(Deadlines::default(), ends)))
}
