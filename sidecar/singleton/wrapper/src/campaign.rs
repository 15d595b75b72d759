//! A candidate of an etcd election: the key with the oldest create revision under `NAME/` leads.

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use futures::StreamExt as _;
use outrigger_connect::ConnectError;
use outrigger_gate::Entrance;
use outrigger_proto::mvccpb::KeyValue;
use outrigger_settings::singleton::{KEY_SUFFIX, Phase};
use tokio::sync::watch;
use tokio::time::sleep;
use tonic::{Code, Status};

use super::election::{Election, Entry, Found, Member as _};
use super::state::{HOLD, Leadership, Standing, State, Successor};

const RETRY_AFTER: Duration = Duration::from_millis(100);

pub(super) struct Candidacy {
    pub(super) election: String,
    /// The candidate's name, with which its value begins.
    pub(super) name: String,
    /// Where its gate listens while it leads. The key names them, because the value has only the name and the phase.
    pub(super) entrances: Vec<Entrance>,
    pub(super) is_in_pod: bool,
    /// Records the key for the container's next process.
    pub(super) key_file: Option<PathBuf>,
    /// The clock of the [`State`].
    pub(super) now: fn() -> Duration,
    pub(super) log: fn(&str),
}

pub(super) struct Candidate<'a, E> {
    election: E,
    candidacy: Candidacy,
    state: &'a watch::Sender<State>,
    /// The value that the key had when it was last read or written.
    value: String,
    /// The usual TTL.
    base_ttl: Duration,
    /// It is set before it is written, because a request that fails may be applied.
    key: Option<String>,
    /// The key of a run that has ended, which would block the election until its lease expires.
    former_key: Option<String>,
    /// The TTL of the key's lease; `None` while a change of that lease has an unknown outcome.
    ttl: Option<Duration>,
    /// The lease of a hold that relays can renew, and until when they may. The sidecar starts to serve some time after the hold's end.
    relayed: Option<(i64, Duration)>,
    last_logged: String,
}

impl<'a, E: Election> Candidate<'a, E> {
    pub(super) fn new(election: E, candidacy: Candidacy, state: &'a watch::Sender<State>) -> Self {
        let base_ttl = state.borrow().ttl;
        let recorded = candidacy.key_file.as_ref().and_then(|file| std::fs::read_to_string(file).ok());
        Self {
            former_key: recorded.filter(|key| key.starts_with(&format!("{}/", candidacy.election))),
            election,
            candidacy,
            state,
            value: String::new(),
            base_ttl,
            key: None,
            ttl: None,
            relayed: None,
            last_logged: String::new(),
        }
    }

    /// Keeps the standing up to date. Returns only if the first registration is refused for good.
    pub(super) async fn campaign(&mut self) -> ConnectError {
        loop {
            let Err(mut error) = self.serve_connection().await;
            let is_refused = error.is_denied() || error.lacks_permission();
            self.fit_remedy(&mut error);
            if matches!(self.state.borrow().standing, Standing::Outside(_)) {
                // In a pod the startup probe reports the error, and a RaftUser may still be on its way.
                if !self.candidacy.is_in_pod && (is_refused || error.is_local()) {
                    return error;
                }
                self.publish(Standing::Outside(error.to_string()));
            }
            self.log_once(format!("retrying: {error}"));
            self.election.turn_from(&error);
            self.renew_through_relay().await;
            // Each attempt with a wrong password costs the member a hash.
            sleep(if error.is_denied() { RETRY_AFTER * 10 } else { RETRY_AFTER }).await;
        }
    }

    /// Stays out of the election while this node could not serve the files, or this pod is outdated.
    pub(super) async fn await_fitness(&mut self) {
        let Some(reason) = self.state.borrow().exclusion().map(str::to_owned) else { return };
        self.resign().await;
        // The replicator logs why a node is unfit.
        if self.state.borrow().unfit.is_none() {
            self.log_once(format!("staying out of the election: {reason}"));
        }
        self.publish(Standing::Outside(reason));
        let mut states = self.state.subscribe();
        tokio::select! {
            _ = states.wait_for(|state| state.exclusion().is_none()) => {}
            never = self.follow_leader() => match never {},
        }
    }

    /// Makes the next campaign start at the back of the queue.
    pub(super) fn requeue(&mut self) {
        self.withdraw();
        self.publish(Standing::Standby);
    }

    /// Makes the next campaign start with a new key, and so with a new token.
    fn withdraw(&mut self) {
        self.relayed = None;
        self.former_key = self.key.take().or_else(|| self.former_key.take());
        self.state.send_modify(|state| state.token = None);
    }

    /// Keeps what is known of the leader up to date, without being a candidate.
    pub(super) async fn follow_leader(&mut self) -> Infallible {
        let mut read_at = self.now();
        loop {
            let read = async {
                let asked = self.election.connect().await?;
                asked.read(asked.client.read(None)).await
            };
            match read.await {
                Ok(Found { leader, .. }) => {
                    read_at = self.now();
                    self.state.send_modify(|state| note_other_leader(state, leader.as_ref()));
                }
                Err(error) => self.election.turn_from(&error),
            }
            // The whole cluster may have stopped.
            if self.now() >= read_at + self.base_ttl && self.state.borrow().successor == Successor::Awaited {
                self.state.send_modify(|state| state.successor = Successor::Nobody);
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
                let asked = self.election.connect().await?;
                asked.read(asked.client.delete(&key)).await
            };
            match deleted.await {
                Ok(()) => return (self.candidacy.log)("resigned"),
                Err(mut error) if self.now() >= until => {
                    self.fit_remedy(&mut error);
                    return (self.candidacy.log)(&format!("cannot resign, so the lease expires: {error}"));
                }
                Err(error) => self.election.turn_from(&error),
            }
            sleep(RETRY_AFTER).await;
        }
    }

    /// The usual remedies are to retry, or flags that have no effect here or that a pod cannot set.
    fn fit_remedy(&self, error: &mut ConnectError) {
        let needs_local_user = self.candidacy.is_in_pod && error.lacks_permission();
        if let ConnectError::Refused { code, hint, .. } = error {
            if needs_local_user {
                *hint = "; set spec.auth.localUser to a user that may read and write the election's keys";
            } else if matches!(code, Code::DeadlineExceeded | Code::Unavailable) {
                *hint = "";
            }
        }
    }

    async fn serve_connection(&mut self) -> Result<Infallible, ConnectError> {
        let asked = self.election.connect().await?;
        let (mut changes, mut states) = (asked.client.changes(), self.state.subscribe());
        loop {
            if self.key.is_none() {
                asked.read(self.register(&asked.client)).await?;
            }
            asked.read(self.renew(&asked.client)).await?;
            let is_outdated = |state: &State| {
                Some(state.wanted_ttl(self.now())) != self.ttl
                    || state.value(&self.candidacy.name, self.now()) != self.value
            };
            tokio::select! {
                () = sleep(self.base_ttl / 10) => {}
                _ = changes.next() => {}
                _ = states.wait_for(is_outdated) => {}
            }
        }
    }

    async fn register(&mut self, member: &E::Member) -> Result<(), Status> {
        let ttl = self.base_ttl;
        let lease = member.grant(ttl).await?;
        let entrances = String::from_iter(self.candidacy.entrances.iter().map(|it| format!("@{it}")));
        let key = format!("{}/{lease:x}{entrances}{KEY_SUFFIX}", self.candidacy.election);
        (self.key, self.ttl) = (Some(key.clone()), Some(ttl));
        let entry = self.entry(lease);
        member.enter(self.former_key.as_deref(), &key, entry).await?;
        if let Some(file) = &self.candidacy.key_file
            && let Err(error) = std::fs::write(file, &key)
        {
            (self.candidacy.log)(&format!(
                "cannot write {file:?}, so a restart of this container would wait for the lease: {error}"
            ));
        }
        Ok(())
    }

    /// Renews the lease, and publishes who leads.
    async fn renew(&mut self, member: &E::Member) -> Result<(), Status> {
        // The TTL counts from before the request, however late the response is.
        let (sent, key) = (self.now(), self.key.clone().unwrap_or_default());
        let Found { own: Some(own), leader: Some(leader) } = member.read(Some(&key)).await? else {
            return Err(self.lost());
        };
        if !member.keep_alive(own.lease).await? {
            return Err(self.lost());
        }
        self.state.send_modify(|state| {
            state.token = Some(own.create_revision);
            // The directive may have come while this candidate had no token.
            state.leave_if_outdated();
            if leader.key == own.key {
                (state.other_leader, state.successor) = (None, Successor::Awaited);
            } else {
                note_other_leader(state, Some(&leader));
            }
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
        if self.state.borrow().has_relays.is_none()
            && self.state.borrow().wanted_ttl(self.now()) > self.base_ttl
        {
            // A search that is cut short must not be repeated, because the sidecar waits for the lease.
            self.state.send_modify(|state| state.has_relays = Some(false));
            let has_relays = self.election.find_relays(member, own.lease).await;
            self.state.send_modify(|state| state.has_relays = Some(has_relays));
        }
        let wanted = self.state.borrow().wanted_ttl(self.now());
        if self.ttl != Some(wanted) {
            return self.change_lease(member, &own, wanted).await;
        }
        self.value = String::from_utf8_lossy(&own.value).into_owned();
        if self.value != self.state.borrow().value(&self.candidacy.name, self.now()) {
            member.update(&own, self.entry(own.lease)).await?;
        }
        Ok(())
    }

    /// Attaches the key to a new lease. A success also makes every earlier attempt fail its comparison.
    async fn change_lease(
        &mut self,
        member: &E::Member,
        own: &KeyValue,
        ttl: Duration,
    ) -> Result<(), Status> {
        let expires = self.now() + ttl;
        let lease = member.grant(ttl).await?;
        // From here on the key may have either lease, so the earlier expiry counts, and no renewal does.
        (self.ttl, self.relayed) = (None, None);
        self.set_expiry(|before| before.min(expires));
        // If this process froze after the write, the watchdog must already know the earlier deadline.
        let is_guarded = |state: &State| state.program.is_none_or(|program| program.guarded_until <= expires);
        drop(self.state.subscribe().wait_for(is_guarded).await);
        if member.update(own, self.entry(lease)).await? {
            self.ttl = Some(ttl);
            self.set_expiry(|_| expires);
            let is_relayed = ttl > self.base_ttl && self.state.borrow().has_relays == Some(true);
            self.relayed = is_relayed.then_some((lease, self.now() + HOLD));
        }
        Ok(())
    }

    /// So the lease of a hold can be short, and a standby does not wait long if this pod's node fails meanwhile.
    async fn renew_through_relay(&mut self) {
        let (Some((lease, until)), Some(ttl), sent) = (self.relayed, self.ttl, self.now()) else { return };
        let is_due = |state: &State| {
            state.keeps_running()
                && state.leadership().is_some_and(|held| sent + ttl >= held.expires + self.base_ttl / 10)
        };
        if sent + ttl <= until
            && is_due(&self.state.borrow())
            && self.election.renew_through_relay(lease).await
        {
            self.set_expiry(|_| sent + ttl);
        }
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

    fn entry(&mut self, lease: i64) -> Entry {
        self.value = self.state.borrow().value(&self.candidacy.name, self.now());
        Entry { value: self.value.clone(), lease }
    }

    fn now(&self) -> Duration {
        (self.candidacy.now)()
    }

    fn publish(&self, standing: Standing) {
        self.state.send_modify(|state| state.standing = standing);
    }

    fn log_once(&mut self, text: String) {
        // With several endpoints, the errors take turns.
        let is_another_retry = self.election.has_several_members()
            && [&text, &self.last_logged].iter().all(|it| it.starts_with("retrying"));
        if text != self.last_logged && !is_another_retry {
            (self.candidacy.log)(&text);
            self.last_logged = text;
        }
    }
}

/// A leader gets clients only once it has said that it serves. By then it has forgotten its own predecessor, so each gate that a
/// connection passes has a later token than the one before, and there is no loop. A wrapper without phases never both forwards and campaigns.
fn note_other_leader(state: &mut State, leader: Option<&KeyValue>) {
    state.other_leader = leader.and_then(phase);
    state.successor = match (leader, state.other_leader) {
        (None, _) => Successor::Nobody,
        (Some(_), Some(Phase::Standby | Phase::Starting | Phase::Stopping)) => Successor::Awaited,
        (Some(leader), Some(Phase::Ready | Phase::Verified | Phase::Held) | None) => {
            let key = String::from_utf8_lossy(&leader.key);
            let name = key.trim_end_matches(KEY_SUFFIX).rsplit('/').next().unwrap_or_default();
            Successor::Serving(name.split('@').filter_map(Entrance::parse).collect())
        }
    };
}

fn phase(candidate: &KeyValue) -> Option<Phase> {
    Phase::of_value(str::from_utf8(&candidate.value).ok()?).1
}
