"""What each cluster has held according to its clients, and the checks of a restore against that."""

import collections
import re
from dataclasses import dataclass, field

from backup_store import NAME, rfc3339

# A restore by time may lack the commits of this last moment. The times of the command line and the store have whole milliseconds.
PRECISION_SECONDS = 0.1
ROUNDING_SECONDS = 0.002


@dataclass
class State:
    """The keys at a revision. The write that made it was committed between `sent` and `acknowledged`."""

    revision: int
    keys: dict
    sent: float
    acknowledged: float


@dataclass(eq=False)
class Cluster:
    id: str
    site: str | None
    # The Kubernetes cluster whose operator would run its backups.
    kubernetes: str | None
    parent: "Cluster | None"
    # The parent's revision that it started with.
    inherited: int
    states: list
    member: object = None
    archiver: object = None
    is_drill: bool = False
    # A restore of its end must have at least this revision.
    stored: int = 0
    # The store cannot tell whether production has replaced it.
    is_rival: bool = False
    has_lost_files: bool = False
    first_base: State | None = None

    def at(self, revision):
        return next((state for state in self.states if state.revision == revision), None)

    def kept(self):
        """The states that it has inherited, and its own."""
        return [state for state in (self.parent.kept() if self.parent else []) if state.revision <= self.inherited] + self.states

    def lacks_base(self, store):
        """Whether its log has commits that no base leads to."""
        return store.files(self.id, ("log",)) and not store.files(self.id, ("base",))

    def had(self, restored, complete_until, moment):
        """Whether a restore has all its commits that were acknowledged until one time, and none that was sent after another."""
        state, following = self.at(restored.revision), self.at(restored.revision + 1)
        is_complete = following is None or following.acknowledged > complete_until
        return state is not None and state.keys == restored.keys and state.sent <= moment and is_complete


@dataclass
class Model:
    store: object
    clusters: list = field(default_factory=list)
    production: Cluster | None = None
    outcomes: collections.Counter = field(default_factory=collections.Counter)

    def is_contested(self):
        return any(cluster.is_rival for cluster in self.clusters)

    def restore(self, kind, *flags):
        done = self.store.extract(*flags)
        print("extract", *flags, "->", done.revision, done.stderr.strip())
        self.outcomes[f"{kind} {'refused' if done.returncode else 'restored'}"] += 1
        if done.returncode:
            assert done.returncode in (1, 2) and len(re.findall(r"\. [A-Z]", done.stderr.splitlines()[-1])) < 3, done.stderr
        return done

    def is_released(self, restored):
        """Whether a restore has returned an inherited state of a released store, of which the model knows only the end."""
        released = self.clusters[0]
        if released.member or f"chose {NAME}/{released.id} " not in restored.stderr:
            return False
        return restored.revision < released.states[0].revision

    def check_latest(self, *flags):
        done, cluster = self.restore("latest", *flags), self.production
        if done.returncode:
            assert self.is_contested() or cluster.has_lost_files or cluster.lacks_base(self.store), done.stderr
            return self.follow_advice(done, flags, self.check_latest)
        assert flags or not self.is_contested(), "the store has two current cluster IDs"
        state = cluster.at(done.revision)
        assert state and state.keys == done.keys, f"this is no state of {cluster.id}"
        assert done.revision >= max(cluster.stored, self.store.named_revision(cluster.id)), "stored commits are missing"

    def check_revision(self, revision, *flags):
        done, cluster = self.restore("revision", f"--to-revision={revision}", *flags), self.production
        if done.returncode:
            is_promised = cluster.first_base and cluster.first_base.revision <= revision <= self.store.named_revision(cluster.id, ("log",))
            assert self.is_contested() or cluster.has_lost_files or not is_promised, done.stderr
            return self.follow_advice(done, (f"--to-revision={revision}", *flags), lambda folder: self.check_revision(revision, folder))
        # The current cluster's own revision comes first, then an inherited one, and only then one that a restore has left behind.
        kept = [state for state in cluster.kept() if state.revision == revision]
        if not kept and self.is_released(done):
            assert done.revision == revision
            return
        candidates = kept[-1:] or [other.at(revision) for other in self.clusters if other.at(revision) and not other.is_drill]
        assert done.revision == revision and done.keys in [state.keys for state in candidates]

    def check_time(self, moment, *flags):
        done = self.restore("time", f"--to-time={rfc3339(moment)}", *flags)
        if done.returncode:
            self.outcomes["time in a pause"] += "does not date the commits" in done.stderr
            return self.follow_advice(done, (f"--to-time={rfc3339(moment)}", *flags), lambda folder: self.check_time(moment, folder))
        complete_until = moment - PRECISION_SECONDS - ROUNDING_SECONDS
        started = [cluster for cluster in self.clusters if cluster.states[0].sent <= moment + ROUNDING_SECONDS]
        production = [cluster for cluster in started if not cluster.is_drill][-1:]
        assert any(cluster.had(done, complete_until, moment + ROUNDING_SECONDS) for cluster in production), [cluster.id for cluster in production]

    def follow_advice(self, refused, flags, again_in):
        """Does what a refusal suggests. That must never return data that a restore has discarded."""
        advice, cluster = refused.stderr.splitlines()[-1], self.production
        if "set --latest" in advice and f"{NAME}/{cluster.id} (" in advice:
            again_in(f"--latest={NAME}/{cluster.id}")
        elif "--allow-partial" in advice:
            done = self.restore("partial", *flags, "--allow-partial")
            assert done.returncode == 0 and f"The last reachable point is revision {done.revision} " in advice
            kept = [state for other in self.clusters if other is cluster or (other.is_rival and not other.is_drill) for state in other.kept()]
            is_kept = any((state.revision, state.keys) == (done.revision, done.keys) for state in kept)
            assert is_kept or (self.is_released(done) and self.clusters[0].states[0] in kept), "the advice has undone a rollback"
