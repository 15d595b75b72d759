"""Random lives of a backup store, made with the real commands. After each step, restores must equal the model or be refused.

docs/internals/testing.md lists the premises.
"""

import base64
import json
import os
import random
import re
import shutil
import signal
import time

import pytest
from backup_store import DAY_SECONDS, NAME, RELEASED, Store
from processes import until
from restore_model import Cluster, Model, State
from servers import OUTRIGGER, b64

STEPS = int(os.environ.get("OUTRIGGER_TEST_STEPS", "20"))
SEEDS = [int(seed) for seed in os.environ.get("OUTRIGGER_TEST_SEED", "0 1 2").split()]
# After each step: this many revisions and as many times, and the end.
POINTS = int(os.environ.get("OUTRIGGER_TEST_POINTS", "2"))
RETENTION_DAYS = 7


class Life:
    def __init__(self, site, seed):
        self.site, self.draw, self.store = site, random.Random(seed), Store(site.folder)
        self.model, self.drill, self.count = Model(self.store), None, 0

    def unique(self, word):
        self.count += 1
        return f"{word}{self.count}"

    def bootstrap(self, site, kubernetes, parent=None, revision=None):
        """Starts a cluster, empty or from a revision of `parent`. Returns None if the store does not have that revision."""
        flags = []
        if parent:
            file = self.site.folder / self.unique("restored")
            point = [f"--to-revision={revision}"] if revision else []
            fetched = self.store.run("fetch", f"--latest={NAME}/{parent.id}", *point, file, "-o", "json")
            if fetched.returncode:
                return None
            revision = json.loads(fetched.stdout)["revision"]
            if parent.member is None and parent.has_lost_files and not parent.at(revision):
                # The end of this released store is gone, and the model knows none of its other states.
                return None
            # With a small bump, the new cluster repeats revisions of the old one.
            flags = [f"--restore-from={file}", *self.draw.choice([[], [], ["--restore-revision-bump=2"]])]
        started = time.time()
        [member] = self.site.members(1, "--raise-level-after=0s", "--wal-segment-bytes=6MiB", *flags, found=True)
        header = member.call("kv/range", key=b64("a"))["header"]
        keys = {base64.b64decode(pair["key"]): base64.b64decode(pair.get("value", "")) for pair in member.keys()}
        if parent and not parent.states:
            # A released store has no client here. tests/tests/stored_data checks its end against what the release recorded.
            parent.states.append(State(revision, keys, 0, 0))
        assert keys == (parent.at(revision).keys if parent else {})
        first = State(int(header["revision"]), keys, started, started)
        cluster = Cluster(f"{int(header['cluster_id']):016x}", site, kubernetes, parent, revision or 0, [first], member)
        self.model.clusters.append(cluster)
        print("started", cluster.id, "at", site, "in", kubernetes, "from", parent and parent.id, revision, "with revision", first.revision)
        return cluster

    def env(self, cluster):
        env = {"OUTRIGGER_MEMBERS": f"{cluster.member.host}:2380", "OUTRIGGER_SITE": cluster.site, "OUTRIGGER_KUBERNETES_ID": cluster.kubernetes}
        return {name: value for name, value in env.items() if value}

    def elsewhere(self, cluster):
        """A site and a Kubernetes cluster from which nothing proves that this cluster is gone. The site may be its own."""
        site, other = self.draw.choice([cluster.site, cluster.site, self.unique("site"), None]), self.unique("kubernetes")
        return self.draw.choice([(site, None), (site or other, other)])

    def write(self, cluster):
        for _ in range(self.draw.randint(1, 4)):
            keys, key, sent = dict(cluster.states[-1].keys), f"k/{self.draw.randrange(6)}".encode(), time.time()
            if key in keys and self.draw.random() < 0.2:
                revision = int(cluster.member.call("kv/deleterange", key=b64(key))["header"]["revision"])
                del keys[key]
            else:
                keys[key] = self.unique("value").encode()
                revision = cluster.member.put(key, keys[key])
            cluster.states.append(State(revision, keys, sent, time.time()))
            # The times of commits are this test's input.
            time.sleep(self.draw.choice([0, 0.05, 0.3]))

    def start_archiver(self, cluster):
        if cluster.archiver is None:
            cluster.archiver = self.site.start(self.unique("archiver"), [OUTRIGGER, "backup", "archive"], self.store.env | self.env(cluster))
            until("the archiver to resume", lambda: "archiving" in cluster.archiver.log() and self.store.files(cluster.id, ("log",)))

    def stop_archiver(self, cluster, number=signal.SIGTERM):
        if cluster.archiver:
            cluster.archiver.child.send_signal(number)
            cluster.archiver.child.wait()
            cluster.archiver = None
            if not cluster.has_lost_files:
                cluster.stored = max(cluster.stored, self.store.named_revision(cluster.id))

    def write_and_archive(self, cluster):
        """A stopping archiver uploads at once, which saves the wait for its next segment."""
        self.start_archiver(cluster)
        self.write(cluster)
        self.write(cluster)
        self.stop_archiver(cluster)
        self.start_archiver(cluster)

    def pause_archiver(self, cluster):
        """Writes while the archiver is frozen, killed or stopped, and then restores the times of those writes."""
        number = self.draw.choice([signal.SIGSTOP, signal.SIGKILL, signal.SIGTERM])
        frozen = cluster.archiver if number == signal.SIGSTOP else None
        if frozen:
            frozen.child.send_signal(number)
        else:
            self.stop_archiver(cluster, signal.SIGKILL if number == signal.SIGKILL else signal.SIGTERM)
        end, before = time.monotonic() + self.draw.choice([0.1, 0.1, 1, 3]), len(cluster.states)
        while time.monotonic() < end:
            self.write(cluster)
            time.sleep(0.3)
        if frozen:
            frozen.child.send_signal(signal.SIGCONT)
        self.start_archiver(cluster)
        # A stopping archiver uploads what it has caught up on.
        self.stop_archiver(cluster)
        for state in cluster.states[before:][:POINTS]:
            self.model.check_time(state.acknowledged + 0.15)
        self.start_archiver(cluster)

    def save(self, cluster, *flags):
        """Takes a backup with retention, checks what that deletes, and follows the advice of its warnings."""
        retention = ["--scheduled", "--keep-last=2", "--restored", "--prune-replaced-clusters", *self.draw.choice([[], [f"--keep-days={RETENTION_DAYS}"]])]
        others = {other: {file: file.stat().st_mtime for file in self.store.files(other.id)} for other in self.model.clusters if other is not cluster}
        # A backup's name has whole seconds, and only a later one shows that an idle cluster is alive.
        until("the next second", lambda: all(int(file.stat().st_mtime) < int(time.time()) for file in self.store.files(cluster.id, ("scheduled",))))
        done = self.store.run("save", "--label=nightly", f"--attempt={self.unique('a')}", *retention, *flags, env=self.env(cluster))
        print("save", cluster.id, *flags, "->", done.returncode, done.stdout, done.stderr)
        assert done.returncode == 0 or "--base" in flags and "is stored, but no base" in done.stderr
        cluster.stored = cluster.states[-1].revision
        for other, files in others.items():
            if not all(file.exists() for file in files):
                assert time.time() - max(files.values()) > RETENTION_DAYS * DAY_SECONDS, f"it has deleted files of {other.id}, which was active"
                other.has_lost_files = True
                self.model.outcomes["replaced files deleted"] += 1
        for folder in re.findall(r"delete (shop/\S+?)\.?(?:\s|$)", done.stderr):
            assert folder == f"{NAME}/{cluster.id}" and "If this cluster is a drill" in done.stderr
        return done

    def take_base(self, cluster):
        # A base without an archiver takes long, because the command waits for one.
        if self.draw.random() < 0.85:
            self.start_archiver(cluster)
        done = self.save(cluster, "--base", f"--window-days={RETENTION_DAYS}", "--connect-retry=1s")
        if done.returncode == 0:
            is_behind = self.store.named_revision(cluster.id, ("log",)) < cluster.states[-1].revision
            assert not is_behind or "check that the archiver runs" in done.stderr
            cluster.first_base = cluster.first_base or cluster.states[-1]

    def stop(self, cluster):
        self.stop_archiver(cluster, self.draw.choice([signal.SIGTERM, signal.SIGTERM, signal.SIGKILL]))
        if cluster.member:
            cluster.member.process.kill()
            shutil.rmtree(self.site.folder / cluster.member.host)

    def any_source(self):
        """Usually production, and otherwise an earlier cluster ID."""
        clusters = [cluster for cluster in self.model.clusters if not cluster.is_drill]
        parent = self.draw.choice([self.model.production] * 3 + clusters)
        return parent, self.draw.choice([None, *(state.revision for state in parent.states[-6:])])

    def replace(self, how):
        """Replaces production by a rollback, by a restore elsewhere, or by an empty cluster."""
        self.end_drill()
        old, source = self.model.production, self.any_source()
        self.stop(old)
        place = self.elsewhere(old) if how == "move" else (old.site, old.kubernetes)
        new = None if how == "recreate" else self.bootstrap(*place, *source) or self.bootstrap(*place, old)
        new = self.model.production = new or self.bootstrap(*place)
        self.write(new)
        said = self.save(new).stderr
        old.is_rival = "--take-over" in said
        is_proven = how == "roll back" and old.kubernetes and new.parent
        assert old.is_rival or is_proven, "it has replaced production without a proof or a warning"
        assert not (old.is_rival and is_proven and new.parent is old), "the same RaftCluster needs no take-over"
        self.model.outcomes["taken over" if old.is_rival else "replaced by proof"] += 1
        if old.is_rival:
            self.check()
            self.save(new, "--take-over")
            old.is_rival = False
        if self.draw.random() < 0.8:
            self.take_base(new)

    def run_drill(self):
        production = self.model.production
        if self.drill is None:
            self.drill = self.bootstrap(*self.elsewhere(production), production)
            if self.drill is None:
                return
            self.drill.is_drill = self.drill.is_rival = True
            self.model.outcomes["drills at the same site"] += self.drill.site == production.site
        for _ in range(2):
            self.write(self.drill)
            said = self.save(self.drill).stderr
        assert f"delete {NAME}/{self.drill.id}" in said
        if self.draw.random() < 0.5:
            self.take_base(self.drill)
            self.write_and_archive(self.drill)

    def end_drill(self):
        if self.drill:
            self.stop(self.drill)
            shutil.rmtree(self.store.home / self.drill.id)
            self.model.clusters.remove(self.drill)
            self.drill = None

    def pass_days(self):
        running = [cluster for cluster in self.model.clusters if cluster.archiver]
        for cluster in running:
            self.stop_archiver(cluster)
        days = self.draw.choice([1, RETENTION_DAYS + 1])
        self.store.move_back(days)
        for cluster in self.model.clusters:
            # Retention moves the start of the recovery window.
            cluster.first_base = None
            for state in cluster.states:
                state.sent -= days * DAY_SECONDS
                state.acknowledged -= days * DAY_SECONDS
        for cluster in running:
            self.start_archiver(cluster)

    def delete_files(self):
        cluster = self.draw.choice([self.model.production] * 2 + self.model.clusters)
        self.stop_archiver(cluster)
        files, segments = self.store.files(cluster.id), self.store.files(cluster.id, ("log",))
        loses_log = self.draw.random() < 0.3
        for file in segments if loses_log else self.draw.sample(files, min(len(files), 2)):
            file.unlink()
        cluster.has_lost_files = True
        # The only loss that may go unnoticed is that of final files, which nothing in the store refers to. A base refers to its log.
        if not (loses_log and self.store.files(cluster.id, ("base",))):
            cluster.stored = min(cluster.stored, self.store.named_revision(cluster.id))

    def start(self):
        release = self.draw.choice([None, None, *RELEASED])
        if release is None:
            self.model.production = self.bootstrap(*self.draw.choice([(None, None), ("main", None), ("main", "main"), ("eu", "main")]))
            return self.take_base(self.model.production)
        self.model.production = Cluster(self.store.unpack(release), "main", self.draw.choice(["main", None]), None, 0, [])
        self.model.clusters.append(self.model.production)
        if self.draw.random() < 0.5:
            self.run_drill()
            self.model.check_latest()
        self.replace(self.draw.choice(["roll back", "move"]))

    def step(self):
        cluster = self.model.production
        steps = {
            "write": (2, lambda: self.write(cluster)),
            "write and archive": (5, lambda: self.write_and_archive(cluster)),
            "backup": (2, lambda: self.save(cluster)),
            "base": (3, lambda: self.take_base(cluster)),
            "pause the archiver": (2, lambda: self.pause_archiver(cluster)),
            "kill the archiver": (1, lambda: self.stop_archiver(cluster, signal.SIGKILL)),
            "roll back": (2, lambda: self.replace("roll back")),
            "move": (0.7, lambda: self.replace("move")),
            "recreate": (0.7, lambda: self.replace("recreate")),
            "drill": (1.5, self.run_drill),
            "end the drill": (2 * bool(self.drill), self.end_drill),
            "pass days": (1.5, self.pass_days),
            "delete files": (1, self.delete_files),
        }
        [name] = self.draw.choices(list(steps), [weight for weight, _ in steps.values()])
        print("STEP", name)
        steps[name][1]()

    def check(self):
        # An upload between a restore and the listing that judges it would look like a loss.
        archivers = [cluster.archiver.child for cluster in self.model.clusters if cluster.archiver]
        for archiver in archivers:
            archiver.send_signal(signal.SIGSTOP)
        self.model.check_latest()
        for _ in range(POINTS):
            cluster = self.draw.choice([self.model.production] * 2 + self.model.clusters)
            # Only the end of a released store is known.
            if cluster.member:
                archived = self.store.named_revision(cluster.id, ("log",)) if self.draw.random() < 0.8 else 0
                states = [state for state in cluster.states if state.revision <= archived] or cluster.states
                self.model.check_revision(self.draw.choice(states).revision + self.draw.choice([0, 0, 0, 3]))
                self.model.check_time(self.draw.choice(states).acknowledged + self.draw.choice([-0.02, 0.02, 0.15, 0.15, 0.5, 2]))
        for archiver in archivers:
            archiver.send_signal(signal.SIGCONT)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_restore_equals_the_model_or_is_refused(site, seed):
    life = Life(site, seed)
    life.start()
    for _ in range(STEPS):
        life.step()
        life.check()
    outcomes = life.model.outcomes
    if not outcomes["revision restored"]:
        # This life may never have drawn a base.
        life.end_drill()
        life.start_archiver(life.model.production)
        life.take_base(life.model.production)
        life.model.check_revision(life.model.production.states[-1].revision)
    print("OUTCOMES", json.dumps(outcomes))
    assert outcomes["latest restored"] and outcomes["revision restored"], f"too few restores to prove anything: {outcomes}"
