//! `Admin.Singleton`, `DirectSingleton` and `SingletonFiles`: the operator's way to the wrappers of `spec.singleton`.
//!
//! A wrapper publishes its state in its election key, which any member can read. A directive goes to the wrapper's Unix socket instead,
//! so that a client who may write keys cannot direct it.

use std::path::Path;
use std::time::Duration;

use outrigger_core::error::Refusal;
use outrigger_core::lease::LeaseRequest;
use outrigger_core::types::LeaseId;
use outrigger_proto::v1::direct_singleton_request::Directive as WireDirective;
use outrigger_proto::v1::{SingletonCandidate, SingletonFilesResponse, SingletonResponse};
use outrigger_settings::singleton::{ACCEPTED, Directive, ELECTION, Phase, SOCKET};
use tonic::Status;

use crate::api::etcd::Holder;
use crate::api::refusals::admin_status;
use crate::api::wrapper;
use crate::handle::inbox::NodeHandle;

/// More than a cluster has pods, each with a second key that has not expired yet.
const MAX_CANDIDATES: i64 = 128;
const TIMEOUT: Duration = Duration::from_secs(3);

/// The candidates, from a linearizable read.
pub(super) async fn candidates(node: &NodeHandle) -> Result<SingletonResponse, Status> {
    node.read_barrier().await.map_err(|refusal| admin_status(&refusal))?;
    let published = node.view().await.ok_or_else(|| admin_status(&Refusal::NoLeader))?;
    let read = move || Holder::of_election(ELECTION.as_bytes()).queue(&published.kv, MAX_CANDIDATES);
    let keys = tokio::task::spawn_blocking(read).await.map_err(|_| admin_status(&Refusal::Stopped))?;
    let keys = keys.ok_or_else(|| Status::unavailable("the election's keys cannot be read"))?;
    let lifetime = match keys.first().filter(|key| key.lease != 0) {
        Some(key) => node.lease(LeaseRequest { id: LeaseId(key.lease), renews: false }).await,
        None => Ok(None),
    };
    let lifetime = lifetime.map_err(|refusal| admin_status(&refusal))?;
    let status = node.status();
    let candidates = keys.iter().map(|key| {
        let (pod, phase) = Phase::of_value(str::from_utf8(&key.value).unwrap_or_default());
        // The operator learns no value, only the names that it has chosen itself.
        let member = status.roster.iter().map(|entry| &entry.name).find(|name| *name == pod);
        SingletonCandidate {
            member: member.cloned().unwrap_or_default(),
            token: key.create_revision,
            phase: phase.map(Phase::name).unwrap_or_default().to_owned(),
        }
    });
    Ok(SingletonResponse {
        candidates: candidates.collect(),
        ttl_seconds: lifetime.as_ref().map_or(0, |lifetime| lifetime.ttl_seconds),
        left_seconds: lifetime.as_ref().map_or(0, |lifetime| lifetime.left_seconds),
    })
}

/// Passes a directive to the wrapper in this pod.
pub(super) async fn direct(directive: Option<WireDirective>) -> Result<(), Status> {
    let directive = match directive.ok_or_else(|| Status::invalid_argument("the directive is missing"))? {
        WireDirective::RequeueToken(token) => Directive::Requeue(token),
        WireDirective::ExpectRestart(_) => Directive::ExpectRestart,
        WireDirective::Outdated(is_outdated) => Directive::Outdated(is_outdated),
    };
    if exchange(directive).await? == ACCEPTED {
        return Ok(());
    }
    Err(Status::failed_precondition("outrigger elect in this pod is too old: delete the pod"))
}

/// The report of the wrapper in this pod.
pub(super) async fn files() -> Result<SingletonFilesResponse, Status> {
    Ok(SingletonFilesResponse { report: exchange(Directive::ReportFiles).await?.into() })
}

async fn exchange(directive: Directive) -> Result<Vec<u8>, Status> {
    let response = wrapper::exchange(Path::new(SOCKET), directive, TIMEOUT).await;
    response.map_err(|error| {
        Status::unavailable(format!("outrigger elect does not respond on {SOCKET}: {error}"))
    })
}
