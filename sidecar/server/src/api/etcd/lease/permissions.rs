//! The permissions of lease calls that are not proposed. As in etcd, they are those of the keys that are attached to the lease.

use outrigger_core::auth::{Access, Auth};
use outrigger_core::mvcc::View;
use outrigger_core::types::LeaseId;

use crate::api::etcd::caller::Caller;
use crate::api::etcd::context::ClientContext;
use crate::api::etcd::errors::ClientError;
use crate::handle::inbox::NodeHandle;

/// Leases that are checked before other tasks run: there may be millions, and Raft shares the thread.
const CHECKED_AT_ONCE: usize = 1024;

/// Checks that the caller may read the keys of all leases. The view must be linearizable.
pub(super) async fn check_listing(
    context: &ClientContext,
    caller: &Caller,
    view: &View,
) -> Result<(), ClientError> {
    let who = context.enforce(caller, view.auth(), |who| view.auth().check_user(who))?;
    if view.auth().check_admin(who.as_ref()).is_ok() {
        return Ok(());
    }
    for (checked, lease) in view.leases().iter().enumerate() {
        if let Err(refusal) = view.authorize_lease(who.as_ref(), Access::Read, lease.id) {
            return Err(context.deny(caller, refusal, who.as_ref().map(|who| who.name.as_str())));
        }
        if checked % CHECKED_AT_ONCE == CHECKED_AT_ONCE - 1 {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Checks that the stream still has its user, who may write the keys of the lease.
pub(super) async fn check_renewing(
    context: &ClientContext,
    node: &NodeHandle,
    caller: &Caller,
    lease: LeaseId,
) -> Result<(), ClientError> {
    // Without auth no view is needed, and asking for one makes writes slower.
    if context.authorize(node, caller, Auth::check_user).await?.is_none() {
        return Ok(());
    }
    let view = context
        .authorized_view(node, caller, true, |view, who| view.authorize_lease(who, Access::Write, lease));
    // Boxed, because every keepalive in flight has this future.
    Box::pin(view).await.map(drop)
}
