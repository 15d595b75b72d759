"""`outrigger migrate`, with the real etcd as its source and as the model."""

import os
import random
import re
import shutil
import signal
import subprocess
import time

import pytest
from processes import PATIENCE_SECONDS, run, until
from servers import ETCD, ETCDCTL, b64, debian_etcd, go

VERSIONS = {
    "3.4": lambda: debian_etcd() / "bin/etcd",
    "3.5": lambda: go("etcd35", "build"),
    "3.6": lambda: go("etcd36", "build"),
    "3.7": lambda: ETCD,
}
# For tests whose long leases have no holder.
UNHELD = "--unheld-prefix="


def write_randomly(servers, draw, leases, steps, leased=b""):
    """Sends the same requests to each server. Only keys with the prefix `leased` get leases."""
    keys = [b"\0", b"\xff\xff", "é\n".encode(), *(b"k/%d" % number for number in range(30))]
    for _ in range(steps):
        kind, chosen = draw.randrange(10), draw.sample(keys, 3)
        if kind == 0:
            leases.append(draw.randrange(1, 1 << 62))
            path, body = "lease/grant", {"ID": str(leases[-1]), "TTL": draw.randrange(3000, 4000)}
        elif kind == 1 and len(leases) > 2:
            path, body = "lease/revoke", {"ID": str(leases.pop(0))}
        elif kind == 2:
            path, body = "kv/deleterange", {"key": b64(chosen[0]), "range_end": b64(chosen[0] + b"5")}
        else:
            puts = [{"key": b64(key), "value": b64(draw.randbytes(draw.choice([0, 5, 900]))), "lease": str(draw.choice([0, *leases]))} for key in chosen[1:]]
            puts = [put if key.startswith(leased) else put | {"lease": "0"} for key, put in zip(chosen[1:], puts, strict=True)]
            operations = [{"request_delete_range": {"key": b64(chosen[0])}}, *({"request_put": put} for put in puts)]
            path, body = "kv/txn", {"success": draw.sample(operations, draw.randint(1, 3))}
        for server in servers:
            server.call(path, **body)


def contents(etcd):
    """Not the Raft index, because etcd also logs reads of users and roles."""
    lists = [sorted(etcd.ctl(kind, "list").split()) for kind in ("lease", "user", "role", "alarm")]
    return etcd.revision(), lists


@pytest.mark.parametrize(
    "version,seed", [("3.7", 1), *((version, seed) for version in VERSIONS for seed in range(2, 8))]
)
def test_kept_revisions_answer_every_read_and_watch_as_etcd_does(site, version, seed):
    # With a batch of one, the snapshot has an unfinished compaction.
    slow = ["--compaction-batch-limit=1", "--compaction-sleep-interval=1h"] * (version == "3.7" and seed % 2)
    etcd, members = site.etcd(*slow, program=VERSIONS[version]()), site.members(3)
    draw, leases, oldest = random.Random(seed), [], 1
    write_randomly([etcd], draw, leases, 80)
    if seed % 3:
        oldest = etcd.revision() if seed % 3 == 2 else draw.randint(2, etcd.revision())
        etcd.call("kv/compaction", revision=oldest)
    before = contents(etcd)
    assert "Stop etcd now" in site.migrate(etcd, members, "--keep-revisions", UNHELD)
    assert contents(etcd) == before, "the source was written"

    copy = members[seed % 3]
    assert until("the member to serve", copy.revision) == etcd.revision()
    write_randomly([etcd, copy], draw, leases, 40)
    last = etcd.revision()
    for revision in range(oldest, last + 1):
        assert copy.keys(revision) == etcd.keys(revision), revision
    for first in max(oldest - 1, 1), oldest, draw.randint(oldest, last):
        assert copy.events(first, last) == etcd.events(first, last), first


def test_a_later_write_is_named_and_stays_in_the_status_until_it_is_accepted(site):
    etcd, members = site.etcd(), site.members(1)
    etcd.call("lease/grant", ID=7, TTL=3000)
    etcd.put("lock", lease=7)
    last = etcd.put("order/1")
    assert "Nothing was copied" in site.migrate(etcd, members, "--dry-run")
    assert "nothing was copied" in site.migrate(etcd, members, answer="", code=1)
    assert members[0].phase() == "empty"
    assert "equal: keys 2, leases 1" in site.migrate(etcd, members, UNHELD)
    assert members[0].keys() == etcd.keys()
    assert "compacted" in members[0].events(last, last)

    members[0].put("order/new")
    assert "no client has written" in site.migrate(etcd, members, UNHELD) and "migration_problem" not in members[0].status()
    etcd.call("lease/revoke", ID=7)
    assert "7 was revoked with at least 29" in site.migrate(etcd, members, code=1)
    assert "last check failed" in members[0].status()["migration_problem"]
    assert "without --keep-revisions" in site.migrate(etcd, members, "--keep-revisions", code=1)
    etcd.ctl("compact", str(etcd.revision()))
    assert "perhaps by an expired lease" in site.migrate(etcd, members, code=1)
    etcd.put("order/2")
    etcd.ctl("del", "order/1")
    output = site.migrate(etcd, members, code=1)
    assert '"order/2" was written' in output and '"order/1" was deleted' in output
    etcd.ctl("compact", str(etcd.revision()))
    output = site.migrate(etcd, members, code=1)
    assert "deletions are unknown" in output and '"order/2" was written' in output
    assert "Accepted" in site.migrate(etcd, members, "--accept") and "migration_problem" not in members[0].status()
    assert f"since revision {etcd.revision()}" in site.migrate(etcd, members)
    revisions = [etcd.put(f"many/{number}") for number in range(30)]
    output = site.migrate(etcd, members, code=1)
    assert f"--rev {revisions[0]}`" in output and "order/2" not in output


def test_a_lease_holder_is_named_and_its_copied_lease_waits_for_the_switch(site):
    etcd, members = site.etcd(), site.members(1)
    holder = site.start("holder", [ETCDCTL, f"--endpoints={etcd.url}", "lock", "--ttl=3", "billing"])
    (lock,) = until("the lock", etcd.keys)
    assert 'was renewed, and holds "billing/' in site.migrate(etcd, members, code=1)
    holder.kill()
    until("the lease to expire in etcd", lambda: not etcd.keys())
    assert members[0].keys() == [lock] and "do not expire" in members[0].status()["migration_problem"]

    etcd.call("lease/grant", ID=7, TTL=12)
    etcd.put("service", lease=7)
    assert "Waiting" not in site.migrate(etcd, members, "--unheld-prefix=service")
    assert int(members[0].call("lease/timetolive", ID=7)["TTL"]) > int(etcd.call("lease/timetolive", ID=7)["TTL"])
    assert (members[0].keys(), members[0].leases()) == (etcd.keys(), {7: 12}) and "migration_problem" not in members[0].status()
    until("the lease to expire in both", lambda: not etcd.keys() and not members[0].keys())
    assert 'warning: etcd has deleted "service"' in site.migrate(etcd, members)


def test_a_holder_that_renews_late_is_found_and_a_stopped_ones_lock_is_free_at_the_switch(site):
    etcd, members = site.etcd(), site.members(1)
    site.migrate(etcd, members, "--prepare")
    etcd.call("lease/grant", ID=7, TTL=12)
    etcd.put("lock", lease=7)
    until("half of the TTL", lambda: int(etcd.call("lease/timetolive", ID=7)["TTL"]) <= 6)
    command = site.start("migrate", site.migration(etcd, members, "--yes"))
    until("the wait", lambda: "for etcd's leases" in command.log() or not command.is_running())
    etcd.renew(7)
    assert command.child.wait(PATIENCE_SECONDS) == 1 and 'was renewed, and holds "lock"' in command.log()
    assert "warning" not in site.migrate(etcd, members)
    assert (members[0].keys(), members[0].leases()) == (etcd.keys(), etcd.leases()) == ([], {})


def test_a_long_lease_fails_the_run_unless_all_its_keys_are_said_to_have_no_holder(site):
    etcd, members = site.etcd(), site.members(1)
    for lease in 7, 8:
        etcd.call("lease/grant", ID=lease, TTL=3000)
    etcd.put("events/1", lease=7)
    etcd.put("lock", lease=7)
    for flag in "--dry-run", "--prepare":
        assert 'of "lock" has a TTL of 3000 s' in site.migrate(etcd, members, flag, "--unheld-prefix=events/")
    assert 's left, and holds "lock"\n' in site.migrate(etcd, members, "--unheld-prefix=events/", code=1)
    assert "unfinished" in members[0].status()["migration_problem"]
    etcd.ctl("del", "lock")
    site.migrate(etcd, members, "--unheld-prefix=events/")
    assert (members[0].keys(), members[0].leases()) == (etcd.keys(), {7: 3000, 8: 3000})
    assert "may still hold" in site.migrate(etcd, members, code=1) and "migration_problem" not in members[0].status()


@pytest.mark.parametrize("writes,is_compacted", [(0, False), (2, False), (3, False), (3, True)])
@pytest.mark.parametrize("flag", ["--yes", "--prepare"])
def test_an_etcd_that_was_restored_after_the_copy_fails_the_run(site, flag, writes, is_compacted):
    """With two writes, every key has the revisions and the version that it has in the copy, and the last event is the same."""
    etcd, members, snapshot = site.etcd(), site.members(1), site.folder / "etcd.db"
    etcd.ctl("snapshot", "save", snapshot)
    etcd.put("config", "before")
    etcd.put("counter")
    site.migrate(etcd, members, "--prepare")
    etcd.process.kill()
    shutil.rmtree(site.folder / etcd.host)
    peer = f"http://{etcd.host}:2380"
    own = [f"--data-dir={site.folder / etcd.host}", f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}"]
    run([ETCD.with_name("etcdutl"), "snapshot", "restore", snapshot, *own])
    etcd.process = site.start("restored", etcd.process.child.args)
    until("etcd to serve", etcd.revision)
    for key in ["config", "counter", "counter"][:writes]:
        etcd.put(key)
    if is_compacted:
        etcd.call("kv/compaction", revision=etcd.revision())
    assert "restored" in site.migrate(etcd, members, flag, code=1)
    output = site.migrate(etcd, members, code=1)
    assert ('"config" has another value' if writes else "restored") in output and members[0].status()["migration_problem"]


@pytest.mark.parametrize("version", ["3.7", "3.4", "3.5", "3.6"])
def test_a_prepared_copy_is_brought_up_to_date_exactly(site, version):
    (etcd, *_), members = site.etcd_cluster(program=VERSIONS[version]()), site.members(3)
    draw, leases = random.Random(1), []
    for is_compacted in False, False, True:
        write_randomly([etcd], draw, leases, 60)
        if is_compacted:
            etcd.call("kv/compaction", revision=etcd.revision())
        output = site.migrate(etcd, members, "--prepare", UNHELD, answer="")
        assert "Do not switch" in output and ("compacted" in output) == ("again" in output) == is_compacted and "warning" not in output
        assert "unfinished" in members[1].status()["migration_problem"]
    write_randomly([etcd], draw, leases, 60)
    # etcd 3.4 has no hash for the revision that it has compacted.
    assert ("Compared" in site.migrate(etcd, members, "--yes", UNHELD)) == (version == "3.4")
    members[2].process.kill()
    assert (members[1].keys(), members[1].leases()) == (etcd.keys(), etcd.leases())
    members[0].ctl("snapshot", "save", site.folder / "backup.db")
    (restored,) = site.members(1, f"--restore-from={site.folder / 'backup.db'}", found=True)
    assert restored.keys() == etcd.keys() and "migration_problem" not in restored.status()


@pytest.mark.parametrize("early", [("kv/put", {"key": b64("order")}), ("lease/grant", {"ID": 9, "TTL": 300}), ("lease/revoke", {"ID": 7})])
def test_a_prepared_copy_that_a_client_has_changed_fails_and_is_left_alone(site, early):
    etcd, members = site.etcd(), site.members(1)
    etcd.call("lease/grant", ID=7, TTL=3000)
    site.migrate(etcd, members, "--prepare")
    members[0].call(early[0], **early[1])
    before = members[0].keys(), members[0].leases()
    for flag in "--yes", "--prepare", "--yes":
        output = site.migrate(etcd, members, flag, code=1)
        assert "in the new cluster before the switch" in output and "--accept" in output
        assert (members[0].keys(), members[0].leases()) == before
        etcd.put("order", "old")


def test_a_value_that_is_too_large_to_copy_later_is_named_until_it_is_gone(site):
    etcd, members = site.etcd("--max-request-bytes=6000000"), site.members(1, "--max-request-bytes=6MiB")
    site.migrate(etcd, members, "--prepare")
    etcd.put("large", os.urandom(5 << 20))
    assert '"large" was written with more than 4 MiB' in site.migrate(etcd, members, code=1)
    etcd.put("large", os.urandom(3 << 20))
    site.migrate(etcd, members)
    assert members[0].keys() == etcd.keys()


@pytest.mark.parametrize("differs_in", ["revision", "hash"])
def test_a_diverged_member_is_named_and_an_unreachable_one_too(site, differs_in):
    snapshots = [site.folder / "odd.db", site.folder / "usual.db"]
    for snapshot, values in zip(snapshots, [["open"] * (differs_in == "hash"), ["paid"]], strict=True):
        source = site.etcd()
        for value in ["open", *values]:
            source.put("order", value)
        source.ctl("snapshot", "save", snapshot)
    odd, usual, _ = site.etcd_cluster(snapshots=[*snapshots, snapshots[1]])
    members = site.members(1)
    for endpoint in odd, usual:
        output = site.migrate(endpoint, members, code=1)
        assert 'the member "e0"' in output and '"e1"' not in output and members[0].phase() == "empty"
    odd.process.kill()
    assert '"e0" could not be reached' in site.migrate(usual, members)


def test_a_member_that_no_majority_confirms_is_copied_only_on_request(site):
    (etcd, other, _), members = site.etcd_cluster(f"--advertise-client-urls=http://{next(site.hosts)}:2379"), site.members(1)
    output = site.migrate(etcd, members, code=1)
    assert "no majority" in output and '"e1" at' in output and members[0].phase() == "empty"
    assert '"e2" could not be reached' in site.migrate(etcd, members, "--dry-run", f"--endpoints={other.url}")
    site.migrate(etcd, members, "--allow-unreachable")


def test_kept_revisions_do_not_allow_the_end_of_a_lease(site):
    etcd, members = site.etcd(), site.members(1)
    etcd.call("lease/grant", ID=7, TTL=3000)
    etcd.put("lock", lease=7)
    assert 'holds "lock"' in site.migrate(etcd, members, "--keep-revisions", code=1) and members[0].phase() == "empty"
    site.migrate(etcd, members, "--keep-revisions", UNHELD)
    etcd.call("lease/revoke", ID=7)
    assert '"lock" was deleted with its lease' in site.migrate(etcd, members, code=1)


def test_a_forgotten_writer_fails_the_migration(site):
    etcd, members = site.etcd(), site.members(3)
    command = site.start("migrate", site.migration(etcd, members, "--yes"))
    while command.is_running():
        etcd.put("forgotten")
    assert command.child.returncode == 1 and '"forgotten" was written' in command.log()


def test_an_interrupted_migration_is_completed_and_compared_by_the_next_run(site):
    etcd, members = site.etcd(), site.members(3)
    fill(etcd, 5000)
    command = site.start("migrate", site.migration(etcd, members, "--yes"))
    until("the checks", lambda: "at revision" in command.log())
    members[2].process.child.send_signal(signal.SIGSTOP)
    until("the bootstrap", lambda: members[0].phase() == "member")
    command.kill()
    members[2].process.child.send_signal(signal.SIGCONT)
    assert "equal: keys 5000" in site.migrate(etcd, members)


def test_a_run_that_starts_while_the_member_loads_the_snapshot_continues(site):
    etcd, members = site.etcd(), site.members(1)
    fill(etcd, 20_000)
    command = site.start("migrate", site.migration(etcd, members, "--yes"))
    until("the load", lambda: "bootstrapping" in command.log())
    command.kill()
    assert "equal: keys 20000" in site.migrate(etcd, members)


def test_the_checks_name_settings_with_which_the_migration_succeeds(site):
    etcd = site.etcd("--max-request-bytes=4000000", "--max-txn-ops=1000")
    for _ in range(10):
        etcd.put("large", os.urandom(2 << 20))
    etcd.call("kv/txn", success=[{"request_put": {"key": b64(str(key))}} for key in range(200)])
    fill(etcd, 40_000, value_bytes=1)
    small = site.members(1, "--quota-bytes=16MiB", "--memory-limit=128MiB")
    output = site.migrate(etcd, small, "--keep-revisions", "--yes", code=1)
    assert '"large"' in output and "--max-txn-ops" in output and small[0].phase() == "empty"
    advice = dict(re.findall(r"(--[a-z-]+) (\d+MiB)", output))
    assert set(advice) == {"--quota-bytes", "--memory-limit", "--max-request-bytes"}
    members = site.members(1, *map("=".join, advice.items()))
    site.migrate(etcd, members, "--keep-revisions", "--yes")
    assert members[0].keys(5) == etcd.keys(5)
    members[0].put("large", os.urandom(2 << 20))


@pytest.mark.parametrize("version", VERSIONS)
def test_users_move_over_mutual_tls(site, version):
    cert, key = site.certificate()
    etcd = site.etcd(f"--cert-file={cert}", f"--key-file={key}", f"--trusted-ca-file={cert}", program=VERSIONS[version](), scheme="https")
    tls, members = [f"--cacert={cert}", f"--cert={cert}", f"--key={key}"], site.members(1)
    for line in [
        "user add root:secret",
        "user add app:app",
        "user add robot --no-password",
        "role add app",
        "role grant-permission app --prefix read app/",
        "user grant-role app app",
        "put app/1 one",
        "auth enable",
    ]:
        etcd.ctl(*tls, *line.split())
    assert "--cacert" in site.migrate(etcd, members, code=1)
    assert "role root" in site.migrate(etcd, members, *tls, "--user=app:app", code=1)
    output = site.migrate(etcd, members, *tls, "--user=root", answer="secret\nyes\n")
    assert "equal: keys 1, leases 0, users 3" in output and '"robot"' in output
    assert members[0].ctl("--user=app:app", "get", "app/1", "--print-value-only") == "one"
    root = [*tls, "--user=root:secret"]
    assert "no client has written" in site.migrate(etcd, members, *root)
    subprocess.run([ETCDCTL, f"--endpoints={etcd.url}", *root, "user", "passwd", "app", "--interactive=false"], input=b"new\n", check=True)
    assert "a password" in site.migrate(etcd, members, *root, code=1)
    etcd.ctl(*root, "auth", "disable")
    assert "authentication was disabled" in site.migrate(etcd, members, *root, code=1)


def test_what_is_ambiguous_is_refused(site):
    etcd, other, members = site.etcd(), site.etcd(), site.members(1)
    assert "different clusters" in site.migrate(etcd, members, f"--endpoints={other.url}", code=1)
    assert "never overwritten" in site.migrate(etcd, site.members(1, found=True), code=1)
    assert "--cluster-size 3" in site.migrate(etcd, site.members(3)[:2], code=2)
    site.migrate(etcd, members)
    assert "--endpoints names" in site.migrate(other, members, code=1)


def test_a_learner_and_a_stopped_member_among_the_endpoints_are_passed_over(site):
    etcd, members, host = site.etcd(), site.members(1), next(site.hosts)
    etcd.put("k")
    etcd.ctl("member", "add", "learner", "--learner", f"--peer-urls=http://{host}:2380")
    peers = f"--initial-cluster=default=http://{etcd.host}:2380,learner=http://{host}:2380"
    learner = site.etcd("--name=learner", peers, "--initial-cluster-state=existing", host=host)
    assert "names a voter" in site.migrate(learner, members, code=1)
    assert "equal: keys 1" in site.migrate(learner, members, f"--endpoints=http://{next(site.hosts)}:2379,{etcd.url}")


def fill(etcd, keys, value_bytes=1024):
    for first in range(0, keys, 100):
        puts = [{"key": b64(f"key/{number * 7919 % keys:08}"), "value": b64(os.urandom(value_bytes))} for number in range(first, first + 100)]
        etcd.call("kv/txn", success=[{"request_put": put} for put in puts])


@pytest.mark.benchmark
@pytest.mark.parametrize("is_prepared", [True, False])
@pytest.mark.parametrize("keys,runs", [(100_000, 3), (1_000_000, 1)])
def test_pause(site, keys, runs, is_prepared, capsys):
    """Between the two steps of a prepared migration, clients change 1 % of the keys."""
    etcd = site.etcd("--quota-backend-bytes=8000000000")
    fill(etcd, keys)
    for _ in range(runs):
        members = site.members(3, "--quota-bytes=4GiB", "--memory-limit=1GiB")
        if is_prepared:
            assert f"equal: keys {keys}" in site.migrate(etcd, members, "--prepare")
            fill(etcd, keys // 100)
        started = time.monotonic()
        assert "Switch the clients" in site.migrate(etcd, members, "--yes")
        members[0].put("first")
        with capsys.disabled():
            print(f"{keys} keys of 1 KiB, {'prepared' if is_prepared else 'in one step'}: {time.monotonic() - started:.1f} s")
        for member in members:
            member.process.kill()
            shutil.rmtree(site.folder / member.host)
