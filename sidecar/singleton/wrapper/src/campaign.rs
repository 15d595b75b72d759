//! A candidate of an etcd election: the key with the oldest create revision under `NAME/` leads.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryFutureExt as _};
use outrigger_connect::{Asked, ClientChannel, ConnectError, Endpoints, first_answer, prefix_end};
use outrigger_proto::etcdserverpb as pb;
use outrigger_proto::mvccpb::KeyValue;
use outrigger_settings::singleton::{KEY_SUFFIX, Phase};
use pb::compare::{CompareTarget, TargetUnion};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::range_request::{SortOrder, SortTarget};
use pb::request_op::Request;
use pb::response_op::Response;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

use super::state::{Leadership, Standing, State};
use super::{log, now, processes};
use crate::error::WrapperError;
use crate::options::Options;

const RETRY_AFTER: Duration = Duration::from_millis(100);

pub(super) struct Candidate<'a> {
    args: &'a Options,
    state: &'a watch::Sender<State>,
    /// The first is in use.
    endpoints: Vec<Endpoints>,
    name: String,
    /// The value that the key had when it was last read or written.
    value: String,
    /// The usual TTL.
    base_ttl: Duration,
    /// Records the key for the container's next process.
    key_file: Option<PathBuf>,
    /// It is set before it is written, because a request that fails may be applied.
    key: Option<String>,
    /// The key of a run that has ended, which would block the election until its lease expires.
    former_key: Option<String>,
    /// The TTL of the key's lease; `None` while a change of that lease has an unknown outcome.
    ttl: Option<Duration>,
    last_logged: String,
}

impl<'a> Candidate<'a> {
    pub(super) fn new(
        endpoints: &Endpoints,
        args: &'a Options,
        state: &'a watch::Sender<State>,
    ) -> Result<Self, WrapperError> {
        let base_ttl = state.borrow().ttl;
        // A member that hangs must leave time to turn to another one.
        let endpoints: Vec<Endpoints> = endpoints.with_timeout_at_most(base_ttl / 4).each().collect();
        if endpoints.is_empty() {
            return Err(WrapperError::NoClientPort);
        }
        let host = || rustix::system::uname().nodename().to_string_lossy().into_owned();
        // The exit of PID 1 has ended all processes of the container's previous run, so nobody has to wait for its lease.
        let key_file =
            args.socket.as_ref().filter(|_| processes::is_init()).map(|it| it.with_extension("key"));
        let recorded = key_file.as_ref().and_then(|file| std::fs::read_to_string(file).ok());
        Ok(Self {
            args,
            state,
            endpoints,
            name: args.value.clone().unwrap_or_else(host),
            value: String::new(),
            base_ttl,
            key_file,
            key: None,
            former_key: recorded.filter(|key| key.starts_with(&format!("{}/", args.name))),
            ttl: None,
            last_logged: String::new(),
        })
    }

    /// Keeps the standing up to date. Returns only if the first registration is refused for good.
    pub(super) async fn campaign(&mut self) -> ConnectError {
        loop {
            let Err(mut error) = self.serve_connection().await;
            let is_refused = error.is_denied() || error.lacks_permission();
            self.fit_remedy(&mut error);
            if matches!(self.state.borrow().standing, Standing::Outside(_)) {
                // In a pod the startup probe reports the error, and a RaftUser may still be on its way.
                if self.args.socket.is_none() && (is_refused || error.is_local()) {
                    return error;
                }
                self.publish(Standing::Outside(error.to_string()));
            }
            self.log_once(format!("retrying: {error}"));
            self.turn_from(&error);
            // Each attempt with a wrong password costs the member a hash.
            sleep(if error.is_denied() { RETRY_AFTER * 10 } else { RETRY_AFTER }).await;
        }
    }

    /// Makes the next campaign start at the back of the queue.
    pub(super) fn requeue(&mut self) {
        self.withdraw();
        self.publish(Standing::Standby);
    }

    /// Makes the next campaign start with a new key, and so with a new token.
    fn withdraw(&mut self) {
        self.former_key = self.key.take().or_else(|| self.former_key.take());
        self.state.send_modify(|state| state.token = None);
    }

    /// Keeps the leader's phase up to date while a condition holds, without being a candidate.
    pub(super) async fn follow_leader_while(&self, holds: impl Fn(&State) -> bool) {
        while holds(&self.state.borrow()) {
            let read = async {
                let asked = self.connect().await?;
                asked.read(txn(&asked.client, None, [Request::RequestRange(self.leader_request())])).await
            };
            if let Ok(response) = read.await {
                let leader = first_of_ranges(response).next().flatten();
                self.state.send_modify(|state| state.other_leader = leader.as_ref().and_then(phase));
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// Deletes the key. A leader keeps trying until its lease would have expired anyway.
    pub(super) async fn resign(&mut self) {
        self.withdraw();
        let Some(key) = self.former_key.take() else { return };
        let until = self.state.borrow().leadership().map_or(Duration::ZERO, |held| held.expires);
        loop {
            let deleted = async {
                let asked = self.connect().await?;
                asked.read(txn(&asked.client, None, [delete(key.clone())])).await
            };
            match deleted.await {
                Ok(_) => return log("resigned"),
                Err(mut error) if now() >= until => {
                    self.fit_remedy(&mut error);
                    return log(&format!("cannot resign, so the lease expires: {error}"));
                }
                Err(error) => self.turn_from(&error),
            }
            sleep(RETRY_AFTER).await;
        }
    }

    async fn connect(&self) -> Result<Asked<ClientChannel>, ConnectError> {
        let silent = || ConnectError::NoEndpoint { problems: vec!["the connection timed out".to_owned()] };
        let connecting = self.endpoints.first().ok_or_else(silent)?.client_port(|channel| channel);
        timeout(self.base_ttl / 4, connecting).await.map_err(|_| silent())?
    }

    /// The usual remedies are to retry, or flags that have no effect here or that a pod cannot set.
    fn fit_remedy(&self, error: &mut ConnectError) {
        let needs_local_user = self.args.socket.is_some() && error.lacks_permission();
        if let ConnectError::Refused { code, hint, .. } = error {
            if needs_local_user {
                *hint = "; set spec.auth.localUser to a user that may read and write the election's keys";
            } else if matches!(code, Code::DeadlineExceeded | Code::Unavailable) {
                *hint = "";
            }
        }
    }

    fn turn_from(&mut self, error: &ConnectError) {
        if error.is_stale_token() {
            self.endpoints.iter().for_each(Endpoints::forget_token);
        }
        self.endpoints.rotate_left(1);
    }

    async fn serve_connection(&mut self) -> Result<Infallible, ConnectError> {
        let asked = self.connect().await?;
        let (mut changes, mut states) = (self.changes(&asked.client), self.state.subscribe());
        loop {
            if self.key.is_none() {
                asked.read(self.register(&asked.client)).await?;
            }
            asked.read(self.renew(&asked.client)).await?;
            let is_outdated = |state: &State| {
                Some(state.wanted_ttl(now())) != self.ttl || state.value(&self.name, now()) != self.value
            };
            tokio::select! {
                () = sleep(self.base_ttl / 10) => {}
                _ = changes.next() => {}
                _ = states.wait_for(is_outdated) => {}
            }
        }
    }

    /// Yields when the election may have changed. It only saves time, so its errors do not matter.
    fn changes(&self, channel: &ClientChannel) -> BoxStream<'static, ()> {
        let pb::RangeRequest { key, range_end, .. } = self.leader_request();
        let create =
            RequestUnion::CreateRequest(pb::WatchCreateRequest { key, range_end, ..Default::default() });
        let requests =
            stream::iter([pb::WatchRequest { request_union: Some(create) }]).chain(stream::pending());
        let mut client = WatchClient::new(channel.clone());
        let responses = async move { client.watch(requests).await.map(tonic::Response::into_inner) };
        let responses =
            responses.try_flatten_stream().take_while(|response| std::future::ready(response.is_ok()));
        responses.map(drop).chain(stream::pending()).boxed()
    }

    fn leader_request(&self) -> pb::RangeRequest {
        let key = Bytes::from(format!("{}/", self.args.name));
        let (sort_target, sort_order) = (SortTarget::Create.into(), SortOrder::Ascend.into());
        pb::RangeRequest {
            range_end: prefix_end(&key),
            key,
            limit: 1,
            sort_target,
            sort_order,
            ..Default::default()
        }
    }

    async fn register(&mut self, channel: &ClientChannel) -> Result<(), Status> {
        let ttl = self.base_ttl;
        let lease = grant(channel, ttl).await?;
        let key = format!("{}/{lease:x}{KEY_SUFFIX}", self.args.name);
        (self.key, self.ttl) = (Some(key.clone()), Some(ttl));
        let requests =
            self.former_key.clone().map(delete).into_iter().chain([self.put(key.clone().into(), lease)]);
        txn(channel, None, requests).await?;
        if let Some(file) = &self.key_file
            && let Err(error) = std::fs::write(file, &key)
        {
            log(&format!(
                "cannot write {file:?}, so a restart of this container would wait for the lease: {error}"
            ));
        }
        Ok(())
    }

    /// Renews the lease, and publishes who leads.
    async fn renew(&mut self, channel: &ClientChannel) -> Result<(), Status> {
        // The TTL counts from before the request, however late the response is.
        let (sent, key) = (now(), self.key.clone().unwrap_or_default());
        let reads =
            [pb::RangeRequest { key: key.clone().into(), ..Default::default() }, self.leader_request()];
        let mut found = first_of_ranges(txn(channel, None, reads.map(Request::RequestRange)).await?);
        let (Some(own), Some(leader)) = (found.next().flatten(), found.next().flatten()) else {
            return Err(self.lost());
        };
        if first_answer(&mut LeaseClient::new(channel.clone()), own.lease).await?.ttl <= 0 {
            return Err(self.lost());
        }
        self.state.send_modify(|state| {
            state.token = Some(own.create_revision);
            state.other_leader = phase(&leader).filter(|_| leader.key != own.key);
        });
        if leader.key != own.key {
            let value = String::from_utf8_lossy(&leader.value);
            self.log_once(format!("standby: {} leads", Phase::of_value(&value).0));
            self.publish(Standing::Standby);
        } else if let Some(ttl) = self.ttl {
            self.log_once(format!("leading, with the fencing token {}", own.create_revision));
            self.publish(Standing::Leading(Leadership {
                key,
                token: own.create_revision,
                expires: sent + ttl,
            }));
        }
        let wanted = self.state.borrow().wanted_ttl(now());
        if self.ttl != Some(wanted) {
            return self.change_lease(channel, &own, wanted).await;
        }
        self.value = String::from_utf8_lossy(&own.value).into_owned();
        if self.value != self.state.borrow().value(&self.name, now()) {
            txn(channel, Some(unchanged(&own)), [self.put(own.key.clone(), own.lease)]).await?;
        }
        Ok(())
    }

    /// Attaches the key to a new lease. A success also makes every earlier attempt fail its comparison.
    async fn change_lease(
        &mut self,
        channel: &ClientChannel,
        own: &KeyValue,
        ttl: Duration,
    ) -> Result<(), Status> {
        let expires = now() + ttl;
        let lease = grant(channel, ttl).await?;
        // From here on the key may have either lease, so the earlier expiry counts, and no renewal does.
        self.ttl = None;
        self.set_expiry(|before| before.min(expires));
        // If this process froze after the write, the watchdog must already know the earlier deadline.
        let is_guarded = |state: &State| state.program.is_none_or(|program| program.guarded_until <= expires);
        drop(self.state.subscribe().wait_for(is_guarded).await);
        if txn(channel, Some(unchanged(own)), [self.put(own.key.clone(), lease)]).await?.succeeded {
            self.ttl = Some(ttl);
            self.set_expiry(|_| expires);
        }
        Ok(())
    }

    fn set_expiry(&self, change: impl FnOnce(Duration) -> Duration) {
        self.state.send_modify(|state| {
            if let Standing::Leading(held) = &mut state.standing {
                held.expires = change(held.expires);
            }
        });
    }

    fn lost(&mut self) -> Status {
        self.withdraw();
        if self.state.borrow().leadership().is_some() {
            self.publish(Standing::Standby);
        }
        Status::not_found("this candidate's key or lease is gone")
    }

    fn put(&mut self, key: Bytes, lease: i64) -> Request {
        self.value = self.state.borrow().value(&self.name, now());
        Request::RequestPut(pb::PutRequest {
            key,
            value: self.value.clone().into(),
            lease,
            ..Default::default()
        })
    }

    fn publish(&self, standing: Standing) {
        self.state.send_modify(|state| state.standing = standing);
    }

    fn log_once(&mut self, text: String) {
        // With several endpoints, the errors take turns.
        let is_another_retry = self.endpoints.len() > 1
            && [&text, &self.last_logged].iter().all(|it| it.starts_with("retrying"));
        if text != self.last_logged && !is_another_retry {
            log(&text);
            self.last_logged = text;
        }
    }
}

fn phase(candidate: &KeyValue) -> Option<Phase> {
    Phase::of_value(str::from_utf8(&candidate.value).ok()?).1
}

/// The first key of each range in a transaction's response.
fn first_of_ranges(response: pb::TxnResponse) -> impl Iterator<Item = Option<KeyValue>> {
    response
        .responses
        .into_iter()
        .map(|op| if let Response::ResponseRange(mut range) = op.response? { range.kvs.pop() } else { None })
}

fn unchanged(own: &KeyValue) -> pb::Compare {
    pb::Compare {
        key: own.key.clone(),
        target: CompareTarget::Mod.into(),
        target_union: Some(TargetUnion::ModRevision(own.mod_revision)),
        ..Default::default()
    }
}

fn delete(key: String) -> Request {
    Request::RequestDeleteRange(pb::DeleteRangeRequest { key: key.into(), ..Default::default() })
}

async fn grant(channel: &ClientChannel, ttl: Duration) -> Result<i64, Status> {
    let request = pb::LeaseGrantRequest { id: 0, ttl: ttl.as_secs().cast_signed() };
    Ok(LeaseClient::new(channel.clone()).lease_grant(request).await?.into_inner().id)
}

async fn txn(
    channel: &ClientChannel,
    compare: Option<pb::Compare>,
    requests: impl IntoIterator<Item = Request>,
) -> Result<pb::TxnResponse, Status> {
    let success = requests.into_iter().map(|request| pb::RequestOp { request: Some(request) }).collect();
    let request = pb::TxnRequest { compare: Vec::from_iter(compare), success, failure: Vec::new() };
    Ok(KvClient::new(channel.clone()).txn(request).await?.into_inner())
}
