"""`outrigger migrate`, with the real etcd as its source and as the model."""

import os
import random
import re
import shutil
import signal
import time

import pytest
from processes import until
from servers import ETCD, b64, debian_etcd, go

VERSIONS = {"3.4": lambda: debian_etcd() / "bin/etcd", "3.5": lambda: go("etcd35", "build"), "3.7": lambda: ETCD}


def write_randomly(servers, draw, leases, steps):
    """Sends the same requests to each server."""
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
            operations = [{"request_delete_range": {"key": b64(chosen[0])}}, *({"request_put": put} for put in puts)]
            path, body = "kv/txn", {"success": draw.sample(operations, draw.randint(1, 3))}
        for server in servers:
            server.call(path, **body)


def contents(etcd):
    """Not the Raft index, because etcd also logs reads of users and roles."""
    lists = [sorted(etcd.ctl(kind, "list").split()) for kind in ("lease", "user", "role", "alarm")]
    return etcd.revision(), lists


@pytest.mark.parametrize(
    "version,seed", [pytest.param("3.7", 1, marks=pytest.mark.gate), *((version, seed) for version in VERSIONS for seed in range(2, 8))]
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
    assert "Stop etcd now" in site.migrate(etcd, members, "--keep-revisions")
    assert contents(etcd) == before, "the source was written"

    copy = members[seed % 3]
    assert until("the member to serve", copy.revision) == etcd.revision()
    write_randomly([etcd, copy], draw, leases, 40)
    last = etcd.revision()
    for revision in range(oldest, last + 1):
        assert copy.keys(revision) == etcd.keys(revision), revision
    for first in max(oldest - 1, 1), oldest, draw.randint(oldest, last):
        assert copy.events(first, last) == etcd.events(first, last), first


@pytest.mark.gate
def test_a_later_write_is_named_and_an_ended_lease_is_not_a_write(site):
    etcd, members = site.etcd(), site.members(1)
    etcd.call("lease/grant", ID=7, TTL=3000)
    etcd.put("lock", lease=7)
    last = etcd.put("order/1")
    assert "Nothing was copied" in site.migrate(etcd, members, "--dry-run")
    assert "nothing was copied" in site.migrate(etcd, members, answer="", code=1)
    assert members[0].phase() == "empty"
    assert "equal: keys 2, leases 1" in site.migrate(etcd, members)
    assert members[0].keys() == etcd.keys()
    assert "compacted" in members[0].events(last, last)

    members[0].put("order/new")
    etcd.call("lease/revoke", ID=7)
    assert 'warning: etcd has deleted "lock"' in site.migrate(etcd, members)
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


def test_kept_revisions_do_not_allow_the_end_of_a_lease(site):
    etcd, members = site.etcd(), site.members(1)
    etcd.call("lease/grant", ID=7, TTL=3000)
    etcd.put("lock", lease=7)
    site.migrate(etcd, members, "--keep-revisions")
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
    # etcd 3.4 does not report its auth revision.
    if version != "3.4":
        etcd.ctl(*tls, "--user=root:secret", "user", "delete", "robot")
        assert "a user" in site.migrate(etcd, members, *tls, "--user=root:secret", code=1)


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
@pytest.mark.parametrize("keys,runs", [(100_000, 3), (1_000_000, 1)])
def test_pause(site, keys, runs, capsys):
    etcd = site.etcd("--quota-backend-bytes=8000000000")
    fill(etcd, keys)
    for _ in range(runs):
        members, started = site.members(3, "--quota-bytes=4GiB", "--memory-limit=1GiB"), time.monotonic()
        assert f"equal: keys {keys}" in site.migrate(etcd, members, "--yes")
        members[0].put("first")
        with capsys.disabled():
            print(f"{keys} keys of 1 KiB: {time.monotonic() - started:.1f} s")
        for member in members:
            member.process.kill()
            shutil.rmtree(site.folder / member.host)
