//! The permissions of one stream's watchers.
//!
//! A watcher needs read permission when it is created. Unlike in etcd, it is canceled when it loses that permission. Every
//! response is checked against the newest users and roles, which the applier publishes before the events that follow them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use outrigger_core::auth::{Auth, AuthRefusal};
use outrigger_core::mvcc::KeyRange;
use outrigger_core::types::Revision;
use outrigger_core::watch::{Create, Response};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::api::auth::Denial;
use crate::api::etcd::access::may_read;
use crate::api::etcd::caller::Caller;
use crate::api::etcd::context::ClientContext;
use crate::api::etcd::errors::ClientError;
use crate::handle::inbox::NodeHandle;

/// The memory of the create requests that wait for their response; beyond it, the stream's requests are not read.
const PENDING_BYTES: usize = 64 << 10;
/// The memory of one pending create request, excluding its keys.
const REQUEST_BYTES: usize = 128;

pub(super) struct Guard {
    context: Arc<ClientContext>,
    node: Arc<NodeHandle>,
    /// The caller of new watchers.
    credentials: Caller,
    pending_bytes: Arc<Semaphore>,
    has_revoked: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The caller of the running watchers, which as in etcd outlive a change of the password.
    caller: Caller,
    /// `is_enabled` and the revision of the users and roles that the watchers were checked against.
    checked: (bool, u64),
    /// The hub answers create requests in order.
    pending: VecDeque<Pending>,
    watchers: BTreeMap<i64, KeyRange>,
    /// Watchers that lost their permission, until the hub has canceled them.
    revoked: BTreeSet<i64>,
    to_cancel: Vec<i64>,
    /// Set when the whole stream must end.
    is_locked_out: bool,
}

struct Pending {
    range: Result<KeyRange, ClientError>,
    _bytes: Option<OwnedSemaphorePermit>,
}

/// What to do with a response of the hub.
pub(super) enum Verdict {
    Send(Response),
    /// Send it with this `cancel_reason`.
    Explain(Response, String),
    Skip,
    End(Status),
}

impl Guard {
    pub(super) fn new(context: Arc<ClientContext>, node: Arc<NodeHandle>, credentials: Caller) -> Self {
        Self {
            context,
            node,
            state: Mutex::new(State { caller: credentials.clone(), ..State::default() }),
            credentials,
            pending_bytes: Arc::new(Semaphore::new(PENDING_BYTES)),
            has_revoked: Notify::new(),
        }
    }

    /// Checks a create request, and returns the one to pass to the hub.
    ///
    /// A denied request becomes one that the hub refuses, so that its response keeps its place among the others.
    pub(super) async fn admit(&self, request: Create) -> Create {
        let KeyRange { key, end } = &request.range;
        let bytes =
            u32::try_from((REQUEST_BYTES + key.len() + end.len()).min(PENDING_BYTES)).unwrap_or_default();
        let bytes = Arc::clone(&self.pending_bytes).acquire_many_owned(bytes).await.ok();
        // Copied, because the request's keys share its receive buffer.
        let range = KeyRange { key: Bytes::copy_from_slice(key), end: Bytes::copy_from_slice(end) };
        // As in etcd, a negative start revision is refused before permissions are checked.
        let who = if request.start < Revision(0) {
            Ok(None)
        } else {
            self.context
                .authorize(&self.node, &self.credentials, |auth, who| may_read(auth, who, &range))
                .await
        };
        let mut state = self.state();
        if let Ok(Some(who)) = &who {
            state.caller = self.credentials.lasting(Some(who));
        }
        let request = if who.is_ok() { request } else { Create { start: Revision(-1), ..Create::default() } };
        state.pending.push_back(Pending { range: who.map(|_| range), _bytes: bytes });
        request
    }

    /// Checks the running watchers if users or roles have changed.
    pub(super) fn refresh(&self) {
        self.recheck(&mut self.state());
    }

    /// Waits until watchers have lost their permission, and returns them.
    ///
    /// # Errors
    /// The status with which the whole stream ends.
    pub(super) async fn revoked(&self) -> Result<Vec<i64>, Status> {
        self.has_revoked.notified().await;
        let mut state = self.state();
        if state.is_locked_out { Err(locked_out()) } else { Ok(std::mem::take(&mut state.to_cancel)) }
    }

    /// Call this after the response was taken from the hub.
    pub(super) fn review(&self, response: Response) -> Verdict {
        let mut state = self.state();
        let auth = self.recheck(&mut state);
        if state.is_locked_out {
            return Verdict::End(locked_out());
        }
        match response {
            Response::Created { id, .. } => {
                let (Some(Pending { range: Ok(range), .. }), Some(auth)) = (state.pending.pop_front(), auth)
                else {
                    return Verdict::End(ClientError::Mismatched.into());
                };
                self.keep_if_allowed(&mut state, &auth, id, range);
            }
            Response::Refused { .. } => {
                if let Some(Pending { range: Err(error), .. }) = state.pending.pop_front() {
                    return Verdict::Explain(response, cancel_reason(error));
                }
            }
            Response::Canceled { id, .. } if state.revoked.remove(&id) => {
                state.to_cancel.retain(|waiting| *waiting != id);
                let reason = cancel_reason(ClientError::Denied(Denial::Rules(AuthRefusal::PermissionDenied)));
                // Without a revision: events were withheld, so the client must not resume from this header.
                return Verdict::Explain(Response::Canceled { id, revision: Revision(0) }, reason);
            }
            Response::Events(ref events) if state.revoked.contains(&events.id) => return Verdict::Skip,
            Response::Compacted { id, .. } | Response::Progress { id: Some(id), .. }
                if state.revoked.contains(&id) =>
            {
                return Verdict::Skip;
            }
            Response::Progress { id: None, .. } if !state.revoked.is_empty() => return Verdict::Skip,
            Response::Canceled { id, .. } | Response::Compacted { id, .. } => {
                drop(state.watchers.remove(&id))
            }
            Response::Events(_) | Response::Progress { .. } => {}
        }
        Verdict::Send(response)
    }

    /// Returns the newest users and roles.
    fn recheck(&self, state: &mut State) -> Option<Arc<Auth>> {
        let auth = self.node.auth()?;
        let version = (auth.is_enabled(), auth.revision());
        if std::mem::replace(&mut state.checked, version) != version {
            for (id, range) in std::mem::take(&mut state.watchers) {
                self.keep_if_allowed(state, &auth, id, range);
            }
        }
        Some(auth)
    }

    fn keep_if_allowed(&self, state: &mut State, auth: &Auth, id: i64, range: KeyRange) {
        if state.is_locked_out {
            return;
        }
        match self.context.enforce(&state.caller, auth, |who| may_read(auth, who, &range)) {
            Ok(_) => {
                state.watchers.insert(id, range);
                return;
            }
            Err(ClientError::Denied(Denial::Rules(AuthRefusal::PermissionDenied))) => {
                state.revoked.insert(id);
                state.to_cancel.push(id);
            }
            Err(_) => state.is_locked_out = true,
        }
        self.has_revoked.notify_one();
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The end of a stream that was opened without valid credentials before authentication was enabled.
///
/// After `Unavailable`, etcd's clients sign in, open a new stream and resume their watchers without losing an event.
fn locked_out() -> Status {
    Status::unavailable(
        "etcdserver: authentication is now required: open the watch stream again with credentials",
    )
}

/// etcd sends the error as Go prints it, and clients compare that text.
fn cancel_reason(error: ClientError) -> String {
    let status = Status::from(error);
    format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
}
