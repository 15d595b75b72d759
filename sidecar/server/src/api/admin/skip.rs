//! `Admin.SkipCommand` and `Admin.ConfirmSkip`: hold a command, ask every member about its replica, and skip the command if all confirm.
//!
//! The hold keeps each confirmation true until the skip is committed, and the log rejects a skip whose hold has ended. An attempt can therefore be
//! interrupted anywhere: it leaves at most a hold, which the leader releases.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use outrigger_core::app_log::{Hold, SkipRefusal};
use outrigger_core::mvcc::{Command, KvRefusal, SkipApp};
use outrigger_core::status::NodeStatus;
use outrigger_core::types::MemberId;
use outrigger_proto::v1;
use outrigger_shell::app::evidence::Objection;
use tokio::time::Instant;
use tonic::Status;

use super::AdminContext;
use crate::handle::inbox::NodeHandle;

/// How long a member waits for the hold to reach it, and how often it checks.
const HOLD_WITHIN: Duration = Duration::from_secs(2);
const HOLD_POLL: Duration = Duration::from_millis(20);
/// How long a member may take to respond, including the connection.
const CONFIRM_WITHIN: Duration = Duration::from_secs(4);

/// One attempt to skip a command.
pub(super) async fn attempt(
    context: &AdminContext,
    request: v1::SkipCommandRequest,
) -> Result<v1::SkipCommandResponse, Status> {
    let v1::SkipCommandRequest { number, keep_hold } = request;
    let node = context.node()?;
    let hold = Hold { id: rand::random::<u64>().max(1), number };
    match propose(context, &node, SkipApp::hold(hold.id, number)).await? {
        Ok(()) => {}
        Err(SkipRefusal::AlreadySkipped) => {
            return Ok(v1::SkipCommandResponse { skipped: true, ..Default::default() });
        }
        Err(refusal) => return Err(refused(number, refusal)),
    }
    // A member that joins after this point applies the hold before it feeds a replica.
    let status = node.status();
    let unconfirmed = ask_all(context, &status, hold).await;
    if !unconfirmed.is_empty() {
        if !keep_hold || unconfirmed.iter().any(|member| member.applied) {
            // If this fails, the leader releases the hold later. The caller needs the members' reasons more than that error.
            drop(propose(context, &node, SkipApp::release(hold.id)).await);
        }
        return Ok(v1::SkipCommandResponse { unconfirmed, ..Default::default() });
    }
    if node.status().configuration_index != status.configuration_index {
        return Err(Status::aborted(
            "the membership changed while the members were asked: nothing was skipped",
        ));
    }
    let copies = node.app_log().borrow().copies(number);
    let now = context.metrics.cluster_time_millis(&status);
    propose(context, &node, SkipApp::skip(hold.id, now))
        .await?
        .map_err(|refusal| refused(number, refusal))?;
    tracing::warn!(number, copies = copies.len(), "an administrator skipped a command of the application");
    Ok(v1::SkipCommandResponse { skipped: true, copies, unconfirmed: Vec::new() })
}

/// The outer error leaves the outcome open; the inner one is the log's decision.
async fn propose(
    context: &AdminContext,
    node: &NodeHandle,
    step: Command,
) -> Result<Result<(), SkipRefusal>, Status> {
    match node.propose(step).await.map_err(|refusal| context.refused(&refusal))?.result {
        Ok(_) => Ok(Ok(())),
        Err(KvRefusal::AppSkip(refusal)) => Ok(Err(refusal)),
        Err(other) => Err(Status::failed_precondition(other.to_string())),
    }
}

fn refused(number: u64, refusal: SkipRefusal) -> Status {
    let message = format!("command {number} was not skipped: {refusal}");
    match refusal {
        SkipRefusal::NoSuchCommand => Status::not_found(message),
        SkipRefusal::Saved | SkipRefusal::AlreadySkipped => Status::failed_precondition(message),
        SkipRefusal::OtherHold | SkipRefusal::NotHeld => Status::aborted(message),
    }
}

/// Asks all voters and learners at once, and returns those that do not confirm.
async fn ask_all(context: &AdminContext, status: &NodeStatus, hold: Hold) -> Vec<v1::Unconfirmed> {
    let conf = &status.conf_state;
    let sets = [&conf.voters, &conf.voters_outgoing, &conf.learners, &conf.learners_next];
    let members: BTreeSet<MemberId> = sets.into_iter().flatten().copied().collect();
    let asked = members.into_iter().map(|member| async move {
        let known = status.members.iter().find(|known| known.route.id == member);
        let name = known.map_or_else(|| format!("{:016x}", member.0), |known| known.route.name.clone());
        let response = tokio::time::timeout(CONFIRM_WITHIN, ask(context, status, member, hold)).await;
        match response.unwrap_or_else(|_| Err(format!("no response within {CONFIRM_WITHIN:?}"))) {
            Ok(v1::ConfirmSkipResponse { confirmed: true, .. }) => None,
            Ok(v1::ConfirmSkipResponse { applied, reason, .. }) => {
                Some(v1::Unconfirmed { name, applied, reason })
            }
            Err(_) if context.node().is_ok_and(|node| is_proven_arbiter(&node.status(), member)) => None,
            Err(error) => {
                let remedy =
                    if known.is_some_and(|known| known.arbiter) && status.leader != Some(status.member) {
                        "send the skip to the leader"
                    } else {
                        "remove it from the cluster"
                    };
                let reason = format!("the member cannot be asked ({error}): start it, or {remedy}");
                Some(v1::Unconfirmed { name, applied: false, reason })
            }
        }
    });
    let mut unconfirmed: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    unconfirmed.sort_by(|one, other| one.name.cmp(&other.name));
    unconfirmed
}

/// Whether a member that does not respond is certain to have no replica.
///
/// One that the log records as an arbiter feeds none until a later entry says otherwise, and so applies the hold first. Below feature
/// level 4, this member must lead and have heard the arbiter in this term: a replica would need a restart and a ReadIndex, which it would notice.
fn is_proven_arbiter(status: &NodeStatus, id: MemberId) -> bool {
    let arbiter = status.members.iter().find(|member| member.route.id == id && member.arbiter);
    status.arbiters.contains(&id) || arbiter.and_then(|member| member.progress?.last_contact_ticks).is_some()
}

async fn ask(
    context: &AdminContext,
    status: &NodeStatus,
    member: MemberId,
    hold: Hold,
) -> Result<v1::ConfirmSkipResponse, String> {
    let request = v1::ConfirmSkipRequest { member_id: member.0, number: hold.number, hold_id: hold.id };
    let response = if member == status.member {
        confirm(context, request).await
    } else {
        context
            .application
            .dial(status, member)
            .await?
            .confirm_skip(request)
            .await
            .map(tonic::Response::into_inner)
    };
    response.map_err(|status| status.message().to_owned())
}

/// This member's response about its own replica.
pub(super) async fn confirm(
    context: &AdminContext,
    request: v1::ConfirmSkipRequest,
) -> Result<v1::ConfirmSkipResponse, Status> {
    let node = context.node()?;
    if node.status().member.0 != request.member_id {
        return Err(Status::failed_precondition("another member runs at its address"));
    }
    let (wanted, deadline) =
        (Hold { id: request.hold_id, number: request.number }, Instant::now() + HOLD_WITHIN);
    let verdict = loop {
        let log = node.app_log().borrow().clone();
        if context.metrics.application().status(&log).is_none() {
            // Without an application port there is no replica.
            break Ok(());
        }
        let verdict = context.application.replica.evidence().confirm(wanted, log.hold());
        if verdict != Err(Objection::NotHeld) || Instant::now() >= deadline {
            break verdict;
        }
        tokio::time::sleep(HOLD_POLL).await;
    };
    Ok(v1::ConfirmSkipResponse {
        confirmed: verdict.is_ok(),
        applied: verdict == Err(Objection::Applied),
        reason: verdict.err().map(|objection| objection.to_string()).unwrap_or_default(),
    })
}
