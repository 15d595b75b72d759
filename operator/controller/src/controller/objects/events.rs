//! The Events of a cluster, as `kubectl describe` shows them: what changed between two statuses, and which steps were taken.
//!
//! Each kind has its own reason, so that it can be searched for. An Event that cannot be sent is only logged, because it must not stop a
//! repair.

#[cfg(test)]
mod properties;

use k8s_openapi::api::events::v1::Event;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, Client, Resource, ResourceExt as _};
use outrigger_resources::cluster::plan::{Decision, RecoveryStep, Step};
use outrigger_resources::cluster::recovery::Stage;
use outrigger_resources::cluster::status::text;
use outrigger_resources::crd::backup::BackupSummary;
use outrigger_resources::crd::conditions::{self, Reason, WaitReason};
use outrigger_resources::crd::events::EventReason;
use outrigger_resources::crd::{
    FoundingState, OperationStatus, OperationType, RaftClusterSpec, RaftClusterStatus,
};

use super::apply::MANAGER;

/// The content of an Event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Note {
    is_warning: bool,
    reason: String,
    text: String,
}

impl Note {
    pub(crate) fn normal(reason: EventReason, text: impl Into<String>) -> Self {
        Self { is_warning: false, reason: reason.as_str().to_owned(), text: text.into() }
    }

    pub(crate) fn warning(reason: EventReason, text: impl Into<String>) -> Self {
        Self { is_warning: true, reason: reason.as_str().to_owned(), text: text.into() }
    }
}

/// The Event that says which data a recovery from a backup is about to restore.
pub(crate) fn recovery_verified(result: &str) -> Note {
    Note::normal(EventReason::RecoveryVerified, result)
}

/// The Events for what changed between two statuses.
pub(crate) fn turned(before: &RaftClusterStatus, now: &RaftClusterStatus) -> Vec<Note> {
    let mut notes = Vec::new();
    if let (None, Some(cluster)) = (&before.cluster_id, &now.cluster_id) {
        // Without a permit, the cluster was not founded here: it was found on existing volumes, with its data.
        notes.push(if let Some(restored) = &now.restored {
            Note::normal(EventReason::Restored, format!("cluster {cluster} was restored from {restored}"))
        } else if before.founding.state == FoundingState::None {
            Note::normal(
                EventReason::TakenUp,
                format!("cluster {cluster} was adopted with its members' existing data"),
            )
        } else {
            Note::normal(EventReason::Founded, format!("cluster {cluster} was bootstrapped"))
        });
    }
    if let Some(leader) = &now.leader
        && before.leader.as_ref().map(|before| &before.id) != Some(&leader.id)
    {
        notes.push(Note::normal(
            EventReason::LeaderElected,
            format!("{} is the leader in term {}", leader.name, leader.term),
        ));
    }
    notes.extend(leader_service(before, now));
    notes.extend(operation(before, now));
    notes.extend(rollout(before, now));
    // Hibernation clears the condition `QuorumLost` and restores nothing.
    let asleep = [Reason::Wait(WaitReason::Hibernated), Reason::WakingUp].map(Reason::as_str);
    let is_awake =
        found(now, conditions::QUORUM_LOST).is_some_and(|lost| !asleep.contains(&lost.reason.as_str()));
    for (kind, when_true, when_false) in [
        (
            conditions::QUORUM_LOST,
            Some(EventReason::QuorumLost),
            Some(EventReason::QuorumRestored).filter(|_| is_awake),
        ),
        (conditions::ROLLOUT_STUCK, Some(EventReason::RolloutStuck), None),
        (conditions::STATE_MACHINE_DIVERGED, Some(EventReason::StateMachineDiverged), None),
        (conditions::APPLICATION_LOCKED_OUT, Some(EventReason::ApplicationLockedOut), None),
        (conditions::VOLUME_PINNED, Some(EventReason::VolumePinned), None),
        (conditions::EVICTIONS_BLOCKED, Some(EventReason::EvictionsBlocked), None),
        // While a cluster is being founded no member is in step yet, and nothing is wrong: only a ready cluster becomes degraded.
        (
            conditions::DEGRADED,
            Some(EventReason::Degraded).filter(|_| holds(before, conditions::READY)),
            None,
        ),
        (conditions::READY, None, None),
    ] {
        notes.extend(turn(before, now, kind, when_true, when_false));
    }
    notes.extend(stalled(before, now));
    notes.extend(writes_refused(before, now));
    notes.extend(backed_up(before, now));
    notes
}

/// The warning for an edit of the spec that asks for smaller volumes than there are.
pub(crate) fn kept_size(
    spec: &RaftClusterSpec,
    before: &RaftClusterStatus,
    now: &RaftClusterStatus,
) -> Option<Note> {
    let size = &spec.storage.size;
    let kept = now.storage_above(size).filter(|_| now.observed_generation != before.observed_generation)?;
    Some(Note::warning(
        EventReason::StorageNotShrunk,
        format!("spec.storage.size is {size}, but volumes cannot shrink: existing and new ones have {kept}"),
    ))
}

/// The Event for a step that was taken.
pub(crate) fn taken(step: &Step) -> Note {
    let said = text(&Decision::Act(step.clone()));
    match step {
        Step::SetPods { .. } => Note::normal(EventReason::PodsScaled, said),
        Step::WriteFounding { .. } => Note::normal(EventReason::RegisterWritten, said),
        Step::Stage { .. } => Note::normal(EventReason::SnapshotStaged, said),
        Step::Unstage { .. } => Note::normal(EventReason::SnapshotDropped, said),
        Step::Found { .. } => Note::normal(EventReason::FounderTold, said),
        Step::Abandon { .. } => Note::warning(EventReason::FoundingAbandoned, said),
        Step::Form { .. } => Note::normal(EventReason::Formed, said),
        Step::Admit { .. } => Note::normal(EventReason::RosterWritten, said),
        Step::Transfer { .. } => Note::normal(EventReason::LeadershipTransferred, said),
        Step::Requeue { .. } => Note::normal(EventReason::SingletonRequeued, said),
        Step::Scrub { .. } => Note::normal(EventReason::ScrubStarted, said),
        Step::ReplaceVolume { .. } => Note::warning(EventReason::VolumeReplaced, said),
        Step::Recover(step) => recovery(step, said),
        Step::RestartPod { .. } => Note::normal(EventReason::PodRestarted, said),
    }
}

fn recovery(step: &RecoveryStep, said: String) -> Note {
    match step {
        RecoveryStep::ForceDelete { .. } => Note::warning(EventReason::PodForceDeleted, said),
        RecoveryStep::Verify { .. } => Note::normal(EventReason::Recovering, said),
        RecoveryStep::StagePrevious { .. } => Note::normal(EventReason::SnapshotStaged, said),
        RecoveryStep::Record(record) => match record.stage {
            Stage::Complete => Note::warning(EventReason::Recovered, said),
            Stage::Refused => Note::warning(EventReason::RecoveryRefused, said),
            Stage::Canceled => Note::normal(EventReason::RecoveryCanceled, said),
            Stage::Stopping | Stage::Checking | Stage::Founding | Stage::Canceling => {
                Note::normal(EventReason::Recovering, said)
            }
        },
    }
}

/// The Event for a pod that got the new template without being recreated.
pub(crate) fn updated_in_place(text: String) -> Note {
    Note::normal(EventReason::SidecarUpdated, text)
}

/// The Event for a pod that could not be updated in place.
pub(crate) fn recreated(text: String) -> Note {
    Note::normal(EventReason::PodRestarted, text)
}

fn leader_service(before: &RaftClusterStatus, now: &RaftClusterStatus) -> Option<Note> {
    let service = now.leader_service.as_ref()?;
    let pod = service.pod.as_ref()?;
    let has_moved = before.leader_service.as_ref().is_none_or(|before| before.pod != service.pod);
    has_moved.then(|| {
        Note::normal(EventReason::LeaderServiceMoved, format!("Service {} selects {pod}", service.name))
    })
}

fn operation(before: &RaftClusterStatus, now: &RaftClusterStatus) -> Vec<Note> {
    let kind = |status: &RaftClusterStatus| status.operation.as_ref().map(|operation| operation.kind);
    let (was, is) = (kind(before), kind(now));
    if was == is {
        return Vec::new();
    }
    // A rolling update outlasts other operations, so its Events follow `status.rollout`.
    let end = was.filter(|was| *was != OperationType::Update).map(|was| ended(was, is));
    let begin = now.operation.as_ref().filter(|operation| operation.kind != OperationType::Update).map(begun);
    end.into_iter().chain(begin).collect()
}

fn rollout(before: &RaftClusterStatus, now: &RaftClusterStatus) -> Option<Note> {
    match (&before.rollout, &now.rollout) {
        (None, Some(_)) => now.operation.as_ref().map(begun),
        (Some(_), None) => Some(ended(OperationType::Update, None)),
        (None, None) | (Some(_), Some(_)) => None,
    }
}

fn begun(operation: &OperationStatus) -> Note {
    Note::normal(EventReason::begun(operation.kind), operation.step.clone())
}

/// An operation that another one replaces may not be complete.
fn ended(kind: OperationType, next: Option<OperationType>) -> Note {
    let outcome =
        next.map_or_else(|| "is over".to_owned(), |next| format!("is superseded by {}", named(next)));
    Note::normal(EventReason::ended(kind), format!("{} {outcome}", named(kind)))
}

/// The operation's name in its Events.
fn named(kind: OperationType) -> &'static str {
    EventReason::begun(kind).as_str().trim_end_matches("Begun")
}

fn found<'a>(
    status: &'a RaftClusterStatus,
    kind: &str,
) -> Option<&'a k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition> {
    status.conditions.iter().find(|condition| condition.type_ == kind)
}

fn holds(status: &RaftClusterStatus, kind: &str) -> bool {
    found(status, kind).is_some_and(|condition| condition.status == "True")
}

fn turn(
    before: &RaftClusterStatus,
    now: &RaftClusterStatus,
    kind: &str,
    when_true: Option<EventReason>,
    when_false: Option<EventReason>,
) -> Option<Note> {
    let message = found(now, kind).map(|condition| condition.message.clone()).unwrap_or_default();
    match (holds(before, kind), holds(now, kind)) {
        (false, true) if kind == conditions::READY => Some(Note::normal(EventReason::Ready, message)),
        (false, true) => when_true.map(|reason| Note::warning(reason, message)),
        (true, false) => when_false.map(|reason| Note::normal(reason, message)),
        (true, true) | (false, false) => None,
    }
}

/// The Event when the leader begins to refuse writes, and when it accepts them again.
fn writes_refused(before: &RaftClusterStatus, now: &RaftClusterStatus) -> Option<Note> {
    let refused = |status| {
        let condition = found(status, conditions::AVAILABLE)?;
        (condition.reason == Reason::WritesRefused.as_str()).then_some(&condition.message)
    };
    match (refused(before), refused(now)) {
        (None, Some(why)) => Some(Note::warning(EventReason::WritesRefused, why.clone())),
        (Some(_), None) if holds(now, conditions::AVAILABLE) => {
            Some(Note::normal(EventReason::WritesAccepted, "the cluster accepts writes again"))
        }
        _ => None,
    }
}

/// The Events for a backup that is complete, has a warning or has failed, and for a restore that found none.
fn backed_up(before: &RaftClusterStatus, now: &RaftClusterStatus) -> Vec<Note> {
    let (was, is) = (before.backup.clone().unwrap_or_default(), now.backup.clone().unwrap_or_default());
    let mut notes = Vec::new();
    if (before.founding.state, now.founding.state) == (FoundingState::Staging, FoundingState::Permitted) {
        let why = "the store has no backup, or spec.bootstrap was removed";
        notes.push(Note::normal(EventReason::StartingEmpty, format!("no snapshot is restored: {why}")));
    }
    if let Some(warning) = is.warning.as_ref().filter(|_| is.warning != was.warning) {
        notes.push(Note::warning(EventReason::BackupWarning, warning));
    }
    let gap = |of: &BackupSummary| of.archive.as_ref()?.last_gap_after.clone();
    if let Some(after) = gap(&is).filter(|_| gap(&is) != gap(&was)) {
        notes.push(Note::warning(EventReason::ArchiveGap, format!("no member has the commits that follow {after}: no point from then until the next base backup can be restored")));
    }
    let failure = |of: &BackupSummary| {
        of.verification.as_ref().filter(|last| last.passed == Some(false))?.message.clone()
    };
    notes.extend(
        failure(&is)
            .filter(|_| failure(&is) != failure(&was))
            .map(|why| Note::warning(EventReason::VerificationFailed, why)),
    );
    if is.last_success > was.last_success {
        let name = is.name.unwrap_or_default();
        notes.push(Note::normal(EventReason::BackupComplete, format!("RaftBackup {name} is complete")));
    }
    if is.last_failure > was.last_failure {
        notes.push(Note::warning(EventReason::BackupFailed, is.failure.unwrap_or_default()));
    }
    notes
}

/// The Event for a new or changed reason why the cluster is stalled.
fn stalled(before: &RaftClusterStatus, now: &RaftClusterStatus) -> Option<Note> {
    let is = found(now, conditions::STALLED).filter(|condition| condition.status == "True")?;
    let was = found(before, conditions::STALLED).filter(|condition| condition.status == "True");
    let same = was.is_some_and(|was| was.reason == is.reason && was.message == is.message);
    (!same).then(|| Note { is_warning: true, reason: is.reason.clone(), text: is.message.clone() })
}

/// The Event for a resource that cannot be read: its status cannot be written either.
pub(crate) fn unreadable(why: &str) -> Note {
    Note::warning(
        EventReason::Unreadable,
        format!("this resource is not reconciled until it is fixed, and its members keep running: {why}"),
    )
}

/// Sends each note as an Event of its own.
///
/// kube's recorder would merge Events of one reason and keep the first text, so that a second `LeaderElected` would still name the first
/// leader.
#[derive(Clone)]
pub(crate) struct Teller {
    client: Client,
    instance: String,
}

impl Teller {
    pub(crate) fn new(client: Client, instance: &str) -> Self {
        Self { client, instance: instance.to_owned() }
    }

    /// Sends the notes about one object.
    pub(crate) async fn tell<K>(&self, of: &K, notes: Vec<Note>)
    where
        K: Resource<DynamicType = ()>,
    {
        let namespace = of.namespace().unwrap_or_default();
        let api: Api<Event> = Api::namespaced(self.client.clone(), &namespace);
        for note in notes {
            let reason = note.reason.clone();
            if let Err(error) = api.create(&PostParams::default(), &self.event(of, &namespace, note)).await {
                tracing::warn!(reason, %error, "cannot publish an Event");
            }
        }
    }

    fn event<K>(&self, of: &K, namespace: &str, note: Note) -> Event
    where
        K: Resource<DynamicType = ()>,
    {
        Event {
            metadata: ObjectMeta {
                generate_name: Some(format!("{}-", of.name_any())),
                namespace: Some(namespace.to_owned()),
                ..ObjectMeta::default()
            },
            type_: Some(if note.is_warning { "Warning" } else { "Normal" }.to_owned()),
            action: Some("Reconcile".to_owned()),
            reason: Some(note.reason),
            note: Some(cut(note.text)),
            event_time: Some(MicroTime(Timestamp::now())),
            regarding: Some(of.object_ref(&())),
            reporting_controller: Some(MANAGER.to_owned()),
            reporting_instance: Some(self.instance.clone()),
            ..Event::default()
        }
    }
}

/// Shortens a note, because an API server accepts at most 1,024 bytes.
fn cut(mut text: String) -> String {
    const MOST: usize = 1_000;
    if text.len() > MOST {
        let end = (0..=MOST).rev().find(|end| text.is_char_boundary(*end)).unwrap_or(0);
        text.truncate(end);
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
    use k8s_openapi::jiff::Timestamp;
    use outrigger_kube::FakeApi;
    use outrigger_resources::cluster::facts::Facts;
    use outrigger_resources::cluster::ids::Pool;
    use outrigger_resources::cluster::plan::fixture::*;
    use outrigger_resources::cluster::plan::plan;
    use outrigger_resources::cluster::status::{Context, status};
    use outrigger_resources::crd::RaftCluster;

    use super::*;

    fn of(facts: &Facts, previous: &RaftClusterStatus) -> RaftClusterStatus {
        let now = Time(Timestamp::from_second(9).unwrap());
        status(facts, &plan(facts), Context { previous, generation: Some(1), now: &now })
    }

    fn reasons(notes: &[Note]) -> Vec<&str> {
        notes.iter().map(|note| note.reason.as_str()).collect()
    }

    #[test]
    fn each_turn_is_told_once() {
        let healthy_status = of(&healthy(3), &RaftClusterStatus::default());
        let found = turned(&RaftClusterStatus::default(), &healthy_status);
        assert_eq!(reasons(&found), ["TakenUp", "LeaderElected", "Ready"], "nothing was permitted here");
        let mut permitted = RaftClusterStatus::default();
        permitted.founding.state = FoundingState::Permitted;
        assert_eq!(reasons(&turned(&permitted, &healthy_status)), ["Founded", "LeaderElected", "Ready"]);
        assert_eq!(turned(&healthy_status, &healthy_status), []);

        let mut facts = healthy(3);
        silence(&mut facts, 0);
        let degraded = of(&facts, &healthy_status);
        assert_eq!(reasons(&turned(&healthy_status, &degraded)), ["Degraded"]);
        silence(&mut facts, 1);
        let lost = of(&facts, &degraded);
        let notes = turned(&degraded, &lost);
        assert!(reasons(&notes).contains(&"QuorumLost"), "{notes:?}");
        assert!(reasons(&turned(&lost, &healthy_status)).contains(&"QuorumRestored"));
    }

    #[test]
    fn refused_writes_are_told_when_they_begin_and_when_they_end() {
        let healthy_status = of(&healthy(3), &RaftClusterStatus::default());
        let mut facts = healthy(3);
        edit(&mut facts, 1, |report| report.writes_refused = "it is full".to_owned());
        let refusing = of(&facts, &healthy_status);
        assert_eq!(reasons(&turned(&healthy_status, &refusing)), ["WritesRefused"]);
        assert_eq!(turned(&refusing, &refusing), []);
        assert_eq!(reasons(&turned(&refusing, &healthy_status)), ["WritesAccepted"]);
    }

    #[test]
    fn an_operation_is_told_when_it_begins_and_when_it_ends() {
        let before = of(&healthy(3), &RaftClusterStatus::default());
        let mut facts = healthy(3);
        facts.pools[Pool::Main].replicas = 5;
        let scaling = of(&facts, &before);
        assert_eq!(reasons(&turned(&before, &scaling)), ["ScaleUpBegun"]);
        assert_eq!(reasons(&turned(&scaling, &before)), ["ScaleUpEnded", "Ready"]);
    }

    #[test]
    fn an_interrupted_operation_is_not_over() {
        let scaling = with_replicas(healthy(3), 5);
        let begun = of(&scaling, &RaftClusterStatus::default());
        let mut leaderless = with_pods_wanted(scaling.clone(), 5);
        silence(&mut leaderless, 1);
        for facts in [Facts { paused: true, ..scaling }, leaderless] {
            let notes = turned(&begun, &of(&facts, &begun));
            assert!(!reasons(&notes).contains(&"ScaleUpEnded"), "{notes:?}");
        }
    }

    #[test]
    fn what_is_in_the_way_is_told_again_only_when_it_is_another_thing() {
        let before = RaftClusterStatus::default();
        let stalled = |message: &str| {
            let mut status = before.clone();
            let verdict = conditions::Verdict::yes(Reason::Refused, message);
            let now = Time(Timestamp::from_second(9).unwrap());
            conditions::upsert(&mut status.conditions, conditions::STALLED, verdict, None, &now);
            status
        };
        assert_eq!(reasons(&turned(&before, &stalled("a"))), ["Refused"]);
        assert_eq!(turned(&stalled("a"), &stalled("a")), []);
        assert_eq!(reasons(&turned(&stalled("a"), &stalled("b"))), ["Refused"]);
    }

    #[test]
    fn each_backup_is_told_once() {
        let at = |second: i64| Some(Time(Timestamp::from_second(second).unwrap()));
        let none = RaftClusterStatus::default();
        let mut good = none.clone();
        good.backup.get_or_insert_default().last_success = at(5);
        let mut bad = good.clone();
        bad.backup.get_or_insert_default().last_failure = at(6);
        assert_eq!(reasons(&turned(&none, &good)), ["BackupComplete"]);
        assert_eq!(reasons(&turned(&good, &bad)), ["BackupFailed"]);
        assert_eq!(turned(&bad, &bad), []);
        let mut warned = good.clone();
        warned.backup.get_or_insert_default().warning = Some("another cluster".to_owned());
        assert_eq!(reasons(&turned(&good, &warned)), ["BackupWarning"]);
        assert_eq!(turned(&warned, &warned), []);
    }

    #[test]
    fn a_long_note_is_cut_between_two_characters() {
        let short = cut("é".repeat(600));
        assert!(short.len() <= 1_003 && short.ends_with("é…"), "{}", short.len());
        assert_eq!(cut("short".to_owned()), "short");
    }

    #[tokio::test]
    async fn events_with_one_reason_keep_their_own_messages() {
        let mut cluster = RaftCluster::new("orders", serde_json::from_str("{}").unwrap());
        cluster.metadata.namespace = Some("shop".into());
        let api = FakeApi::default();
        let teller = Teller::new(api.client(), "test");
        let messages = ["orders-0 is the leader", "orders-1 is the leader", "orders-2 is the leader"];
        let [first, second, third] =
            messages.map(|message| Note::normal(EventReason::LeaderElected, message));
        teller.tell(&cluster, vec![first]).await;
        teller.tell(&cluster, vec![second, third]).await;
        let events = api.list("/apis/events.k8s.io/v1/namespaces/shop/events");
        let mut published: Vec<&str> = events.iter().map(|event| event["note"].as_str().unwrap()).collect();
        published.sort_unstable();
        assert_eq!(published, messages);
    }
}
