//! Planted bugs, modelled on real bugs of such systems; the simulator has to find each within 500 seeds.
//!
//! The code that ships asks `mutant!(SkippedSync)` where the bug would have been made. Without the feature `alive` the answer is
//! the constant `false`, and the compiler drops the bug. No release has the feature: without debug assertions it does not
//! compile.

use std::sync::atomic::{AtomicU8, Ordering};

#[cfg(all(feature = "alive", not(debug_assertions)))]
compile_error!("planted bugs are for simulations, never for a release: turn the feature `alive` off");

/// Whether a planted bug is alive, by the name of its [`Mutant`]: `mutant!(SkippedSync)`.
#[macro_export]
macro_rules! mutant {
    ($name:ident) => {
        $crate::is_alive($crate::Mutant::$name)
    };
}

macro_rules! mutants {
    ($($(#[doc = $doc:literal])* $mutant:ident = $name:literal),* $(,)?) => {
        /// A planted bug.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Mutant {
            $($(#[doc = $doc])* $mutant),*
        }

        impl Mutant {
            /// All planted bugs.
            pub const ALL: &[Self] = &[$(Self::$mutant),*];

            /// Its name on the command line and in schedules.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$mutant => $name),*
                }
            }

            /// What the bug does, in a few words.
            #[must_use]
            pub const fn says(self) -> &'static str {
                match self {
                    $(Self::$mutant => concat!($($doc),*)),*
                }
            }
        }
    };
}

mutants! {
    /// clients are served before the cluster is formed
    ServedBeforeFormed = "served-before-formed",
    /// the record that a cluster was abandoned is kept in memory only
    AbandonNotDurable = "abandon-not-durable",
    /// tombstones come when a joint configuration is entered, not when it is left
    TombstoneAtEnterJoint = "tombstone-at-enter-joint",
    /// pods are deleted before the new majority knows that their members left
    PodsDeletedEarly = "pods-deleted-early",
    /// an entry from before a restart acknowledges a new proposal that has the same number
    OldBootAccepted = "old-boot-accepted",
    /// a frame begins in the block in which the one before it ends
    SharedBlock = "shared-block",
    /// a new segment does not repeat term and vote
    ForgottenVote = "forgotten-vote",
    /// after a torn tail, new frames go right behind the cut instead of into a new segment
    AppendBehindCut = "append-behind-cut",
    /// messages of a Ready with nothing to persist leave before the one before it is durable
    EarlyMessages = "early-messages",
    /// the log is not synced
    SkippedSync = "skipped-sync",
    /// a follower acknowledges entries that are not on its disk yet
    EarlyAcknowledgement = "early-acknowledgement",
    /// a leader answers reads without asking whether it still leads
    StaleReads = "stale-reads",
    /// a proposal that arrives twice is applied twice
    AppliedTwice = "applied-twice",
    /// a snapshot's file is not synced before it is named
    SnapshotNotSynced = "snapshot-not-synced",
    /// a snapshot refers to values that are not synced
    ValuesNotSynced = "values-not-synced",
    /// a value file is deleted while the snapshot on disk still refers to it
    ValueFilesNotPinned = "value-files-not-pinned",
    /// a value is served without a look at its checksum
    ValueChecksumIgnored = "value-checksum-ignored",
    /// a peer's copy of a value is stored without a look at its checksum
    RepairUnchecked = "repair-unchecked",
    /// the scrub leaves out the value files
    ValuesNotScrubbed = "values-not-scrubbed",
    /// no snapshot follows a repair
    RepairNotPersisted = "repair-not-persisted",
    /// an applier fails a transaction on its own when it cannot read a value
    FailsWithoutValue = "fails-without-value",
    /// a member keeps waiting for a value that its peers have compacted
    StateNotReplaced = "state-not-replaced",
    /// a value counts as lost although a member has not responded
    SilentMemberLacksValue = "silent-member-lacks-value",
    /// a transaction fails although a member that may have applied it has not responded
    SilentMemberHolds = "silent-member-holds",
    /// a transaction fails although an earlier process may have applied it
    ReplayedEntryFails = "replayed-entry-fails",
    /// a person's confirmation fails a transaction that may have been acknowledged
    ConfirmedEntryFails = "confirmed-entry-fails",
    /// a snapshot install discards the only intact copy of a value
    InstallDropsOnlyCopy = "install-drops-only-copy",
    /// a held entry is applied as soon as its value can be read
    HoldIgnored = "hold-ignored",
    /// a restart forgets that an entry is held
    HoldNotDurable = "hold-not-durable",
    /// the replay of an archive applies a transaction that failed for a lost value
    ArchivedDecisionIgnored = "archived-decision-ignored",
    /// a transaction that failed for a lost value is archived without the later entry that decided it
    DecisionArchivedLate = "decision-archived-late",
    /// a vote is not written down
    VoteNotDurable = "vote-not-durable",
    /// a log that is damaged in its middle is cut there
    CutInTheMiddle = "cut-in-the-middle",
    /// a snapshot does not carry which proposals were applied
    WindowsNotInSnapshot = "windows-not-in-snapshot",
    /// an empty disk takes the id that its pod had before
    OldIdOnEmptyDisk = "old-id-on-empty-disk",
    /// a change of the configuration is put into the log while another one is in flight
    ChangeNotAwaited = "change-not-awaited",
    /// a command is proposed before the cluster has the feature level that it needs
    LevelNotAwaited = "level-not-awaited",
    /// entries that a leader overwrites stay in memory
    OverwrittenKept = "overwritten-kept",
    /// a vote is given to whoever asks for it, whatever its log has
    VoteUnchecked = "vote-unchecked",
    /// the log is released up to the last applied entry, not up to the newest snapshot
    ReleasedTooFar = "released-too-far",
    /// recovery forgets the last entry if it is not known to be committed
    LastEntryForgotten = "last-entry-forgotten",
    /// entries are taken in behind whatever entry is there
    AppendUnchecked = "append-unchecked",
    /// a restored key hangs on no lease
    LeasesNotRestored = "leases-not-restored",
    /// each write of a transaction has a revision of its own
    SplitTransaction = "split-transaction",
    /// a cluster is permitted to an empty disk, whatever the others hold
    PermittedUnasked = "permitted-unasked",
    /// after a restore whose founder was lost, an empty cluster is permitted
    RetriedRestoreEmpty = "retried-restore-empty",
    /// a volume is replaced although it may have the only copy: its member diverged, or nobody knows whose log it is
    DivergedReplaced = "diverged-replaced",
    /// an application that has much to answer misses a command
    GapFed = "gap-fed",
    /// a snapshot lacks the newest of the application's commands
    AppCommandForgotten = "app-command-forgotten",
    /// a snapshot lacks the application's state that is being saved
    AppSaveForgotten = "app-save-forgotten",
    /// a piece of an application's state is taken in, whichever save it is of
    AppSavesMixed = "app-saves-mixed",
    /// a piece of an application's state that comes twice is taken in twice
    AppPieceTwice = "app-piece-twice",
    /// an application that comes back with its state misses the first command after it
    AppResumedLate = "app-resumed-late",
    /// a piece of an application's state is taken in although one before it is missing
    AppPieceSkipped = "app-piece-skipped",
    /// an application's state counts as saved although pieces are missing
    AppSaveIncomplete = "app-save-incomplete",
    /// a save takes over from another one without asking whether that has moved
    AppTakeoverUnchecked = "app-takeover-unchecked",
    /// commands are dropped up to the newest saved state, not up to the one before it
    AppDroppedEarly = "app-dropped-early",
    /// an application's commands are kept beyond their limit
    AppLimitUnchecked = "app-limit-unchecked",
    /// a batch of commands that does not fit is accepted in part
    AppBatchUnchecked = "app-batch-unchecked",
    /// a result goes to the caller of the next command
    AppWrongCaller = "app-wrong-caller",
    /// a read of an application's memory waits for the member, but not for the application
    AppReadEarly = "app-read-early",
    /// the answer to a saved state is compared with the other replicas' results of its last command
    AppLoadCompared = "app-load-compared",
    /// a replayed command has the newest application version
    AppReplayedAtNewVersion = "app-replayed-at-new-version",
    /// a later replica sets the cluster's first application version again
    AppVersionStartedTwice = "app-version-started-twice",
    /// a late rise lowers the application version
    AppVersionLowered = "app-version-lowered",
    /// a snapshot leaves out the application versions
    AppVersionsForgotten = "app-versions-forgotten",
    /// a replica that is too old gets states and commands
    AppOldReplicaFed = "app-old-replica-fed",
    /// a replica gets states and commands of a version that it no longer supports
    AppNewReplicaFed = "app-new-replica-fed",
    /// the application version rises although a replica is absent
    AppRisesWithoutAbsent = "app-rises-without-absent",
    /// the application version rises although a replica is older
    AppRisesPastOlder = "app-rises-past-older",
    /// the application version rises before its delay
    AppRisesEarly = "app-rises-early",
    /// a leader whose replica is down keeps the leadership
    LeaderWithoutReplicaStays = "leader-without-replica-stays",
    /// every eighth proposal has the number of the one before it
    ReusedNumber = "reused-number",
    /// a peer that once did not answer is not dialled again
    NotRedialled = "not-redialled",
    /// a disk that was full once counts as full for ever
    DiskNotAskedAgain = "disk-not-asked-again",
    /// a batch in whose middle the first watcher came counts as kept from its beginning
    KeptFromTheMiddle = "kept-from-the-middle",
    /// the watches hear of a batch before it is published
    FedBeforePublished = "fed-before-published",
    /// watchers that had everything count as having what an install or an overflow has passed over, too
    PassedOverForgotten = "passed-over-forgotten",
    /// a watcher that finds no room for its events goes on after them
    OverflowForgotten = "overflow-forgotten",
    /// a part of the log may end within a revision, and the next one begins after it
    HalfRevisionDropped = "half-revision-dropped",
    /// progress overtakes the events that wait for the client
    ProgressOvertakes = "progress-overtakes",
    /// a watcher that is catching up gets headers with the newest revision
    HeaderAhead = "header-ahead",
    /// a watcher that is canceled while it is behind gets a header with the newest revision
    CancelHeaderAhead = "cancel-header-ahead",
    /// a watcher below an automatic compaction is canceled although its keys did not change
    SummaryIgnored = "summary-ignored",
    /// the summary of compacted history leaves out deletes
    DeletesNotSummarized = "deletes-not-summarized",
    /// a client's compaction keeps the summary of an earlier automatic one
    SummaryOutlivesCompact = "summary-outlives-compact",
    /// a watcher without a start revision begins after what the hub has given out, not after what is published
    StartsAfterGivenOut = "starts-after-given-out",
    /// an install lets watchers that read the log go on after it
    InstallResetsWatchers = "install-resets-watchers",
    /// a leader keeps leases alive without asking whether it still leads
    KeptUnproved = "kept-unproved",
    /// a lease is kept alive while the entry that ends it is under way
    KeptWhileItEnds = "kept-while-it-ends",
    /// what is applied while a new leader reads the leases is lost to it
    LeaseChangesLost = "lease-changes-lost",
    /// a member that leads again goes on with the time of leases that it counted before
    OldCountdown = "old-countdown",
    /// a leader with a stalled WAL or applier keeps the leadership
    StalledLeaderStays = "stalled-leader-stays",
    /// a leader that receives nothing keeps the leadership
    QuorumUnchecked = "quorum-unchecked",
    /// leases expire while their renewals are stuck
    StuckRenewalsIgnored = "stuck-renewals-ignored",
    /// the time of all leases stands still while a keepalive takes longer than a tick
    SlowRenewalsStretchLeases = "slow-renewals-stretch-leases",
    /// a stalled member counts peers that are just as slow as healthy
    SlowPeersHealthy = "slow-peers-healthy",
    /// a user's permissions are checked when a command is proposed, but not when it is applied
    PermissionNotRechecked = "permission-not-rechecked",
    /// a command without a user is applied as the cluster's own, although auth has been enabled since it was proposed
    AnonymousTrusted = "anonymous-trusted",
    /// a role keeps its merged ranges when a permission is revoked
    RevokedRangeCached = "revoked-range-cached",
    /// a permanent learner is promoted once it has caught up
    LearnerPromoted = "learner-promoted",
    /// a permanent learner serves linearizable reads without asking the leader
    LearnerReadsAlone = "learner-reads-alone",
    /// a read index also serves the batches that were issued after its own
    LaterBatchesAnswered = "later-batches-answered",
    /// a follower's read request also confirms the leader's own reads
    RequestConfirmsOthers = "request-confirms-others",
    /// the leader and one voter count as a quorum of any configuration
    PairOfFive = "pair-of-five",
    /// the leader and a learner count as a quorum
    PairWithLearner = "pair-with-learner",
    /// the fast paths do not wait for the leader's first commit or for a membership change
    PairAtOnce = "pair-at-once",
    /// the leader announces entries that it has not persisted
    AnnouncedBeforeSync = "announced-before-sync",
    /// a follower commits announced entries that it has not persisted
    CommittedBeforeSync = "committed-before-sync",
    /// a follower commits all that it has persisted after any announcement
    CommittedBeyondAnnouncement = "committed-beyond-announcement",
    /// a follower commits an announced index whatever the term of its entry
    AnnouncedEntryUnchecked = "announced-entry-unchecked",
    /// a follower uses an announcement in a later term
    AnnouncementOutlivesTerm = "announcement-outlives-term",
    /// a heartbeat round's read index ignores what followers may have committed
    LeaderReadBelowFloor = "leader-read-below-floor",
    /// a follower's read index ignores what the other follower may have committed
    FollowerReadBelowFloor = "follower-read-below-floor",
    /// the leader forgets its announcements to a follower that restarts
    FloorLostAtRestart = "floor-lost-at-restart",
    /// the floor is ignored while the fast paths are off
    FloorLostWhenOff = "floor-lost-when-off",
    /// reads keep waiting for announced entries that no follower can persist
    FloorNeverLowered = "floor-never-lowered",
    /// one follower's persisted index lowers the floor for both
    FloorLoweredByOne = "floor-lowered-by-one",
    /// a follower commits with an announcement that was withdrawn
    WithdrawalIgnored = "withdrawal-ignored",
    /// a follower relies on an announcement to its earlier boot
    AnnouncementOutlivesBoot = "announcement-outlives-boot",
    /// a call is told that it holds a lock although another call of its session may still delete the key
    LockToldUnprotected = "lock-told-unprotected",
    // The simulator looks for the bugs whose names begin with `application-` only in runs with a database.
    /// an update takes the application's leader in the order of its ordinal
    ApplicationLeaderIgnored = "application-leader-ignored",
    /// a storage class change takes the application's leader in the order of its ordinal
    ApplicationLeaderMoved = "application-leader-moved",
    /// the application's leader is updated out of turn as soon as its sidecar is down
    ApplicationLeaderTakenForDead = "application-leader-taken-for-dead",
    /// the application's leader restarts although a standby has only just become ready
    ApplicationStandbyNotAwaited = "application-standby-not-awaited",
    /// the application's leader restarts just after a failover or the removal of a standby
    ApplicationTopologyIgnored = "application-topology-ignored",
    /// the application's leader restarts while a newer template is being applied
    ApplicationTemplateUntried = "application-template-untried",
    /// an update goes on during a failover
    ApplicationFailoverNotAwaited = "application-failover-not-awaited",
    /// a revert stops at a standby that needs a leader to become ready
    ApplicationRevertBlocked = "application-revert-blocked",
    /// a scale-down removes the application's leader
    ApplicationLeaderRemoved = "application-leader-removed",
    /// a scale-down does not wait for the previous pod to terminate
    ApplicationPodsRemovedTogether = "application-pods-removed-together",
    /// a scale-down goes on while the application has no leader
    ApplicationLeaderNotNeeded = "application-leader-not-needed",
    /// a scale-down goes on while a remaining pod is not ready
    ApplicationReadinessIgnored = "application-readiness-ignored",
    /// an application's volume is deleted as soon as its pod is gone
    ApplicationVolumeDeletedEarly = "application-volume-deleted-early",
    /// a leader Service without an endpoint does not affect the phase
    ApplicationOutageHidden = "application-outage-hidden",
    /// an arbiter keeps the leadership although another voter could lead
    ArbiterKeepsLeadership = "arbiter-keeps-leadership",
    /// an arbiter counts as a member whose replica is not connected
    ArbiterBlocksRise = "arbiter-blocks-rise",
    /// a pod or an arbiter is removed before the one that replaces it votes
    ArbiterSwapUnordered = "arbiter-swap-unordered",
    /// the arbiter is removed while the application keeps a surplus pod
    ApplicationLosesArbiter = "application-loses-arbiter",
    /// a snapshot loses the list of arbiters
    ArbitersForgotten = "arbiters-forgotten",
    /// a command whose idempotency key is known is accepted again
    KeyRepeatAccepted = "key-repeat-accepted",
    /// a command of a bulk call is accepted out of order
    KeyPositionUnchecked = "key-position-unchecked",
    /// a key that may have expired during its call counts as new
    KeyExpiryUnchecked = "key-expiry-unchecked",
    /// the key of a command that the log has refused counts as used
    KeyOfRefusedCommandKept = "key-of-refused-command-kept",
    /// the key of a skipped command stays used
    KeyOutlivesSkip = "key-outlives-skip",
    /// a snapshot loses the idempotency keys
    KeysForgotten = "keys-forgotten",
}

static ALIVE: AtomicU8 = AtomicU8::new(u8::MAX);

/// Makes this bug the only one alive in this process; with `None`, no bug is alive.
pub fn plant(mutant: Option<Mutant>) {
    ALIVE.store(mutant.map_or(u8::MAX, |mutant| mutant as u8), Ordering::Relaxed);
}

/// Whether planted bugs can be alive in this build.
pub const ENABLED: bool = cfg!(feature = "alive");

/// Whether this bug is alive.
#[inline]
#[must_use]
pub fn is_alive(mutant: Mutant) -> bool {
    ENABLED && ALIVE.load(Ordering::Relaxed) == mutant as u8
}

/// The bug with this name.
#[must_use]
pub fn by_name(name: &str) -> Option<Mutant> {
    Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name)
}
