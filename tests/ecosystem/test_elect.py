"""`outrigger elect`: the election, and the hooks of a pod."""

import base64
import http.server
import os
import signal
import socket
import ssl
import subprocess
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
from election import (
    ESCAPING,
    IN_CONTAINER,
    STUBBORN,
    Election,
    container,
    direct,
    hook,
    needs_root,
    restart,
    ttls,
)
from processes import holds, until
from servers import ETCDCTL, OUTRIGGER, b64


@pytest.mark.gate
def test_a_handover_waits_for_the_program_and_not_for_the_lease(site, election):
    script = "trap 'touch reloaded' USR1; trap 'sleep 1; exit 7' TERM; touch up; while :; do sleep 0.1; done"
    first = election.join("a", script, "--ttl=3600")
    second, third = election.join("b", ESCAPING, "--ttl=3600"), election.join("c", "exit 1", "--ttl=3600")
    election.join("d", "cat /proc/self/status >status; exec sleep 600", "--ttl=3600")
    election.wait_for_file("up")
    first.child.send_signal(signal.SIGUSR1)
    election.wait_for_file("reloaded")
    third.child.terminate()
    assert third.child.wait(60) == 0
    first.child.terminate()
    assert first.child.wait(60) == 7
    election.wait_for_file("escaped")
    os.kill(election.run(1)[1], signal.SIGKILL)
    assert second.child.wait(60) == 137
    assert election.run(2)[0] == "d"
    status = until("the program's status", (site.folder / "status").read_text)
    own = next(line for line in Path("/proc/self/status").read_text().splitlines() if line.startswith("THP_enabled"))
    assert own in status


@pytest.mark.parametrize("fault", [pytest.param(signal.SIGKILL, marks=pytest.mark.gate), signal.SIGSTOP])
def test_the_program_does_not_outlive_a_dead_or_frozen_wrapper(election, fault):
    first, _ = election.join("a", STUBBORN), election.join("b")
    election.run(0)
    first.child.send_signal(fault)
    assert election.run(1)[0] == "b"
    if fault == signal.SIGSTOP:
        first.child.send_signal(signal.SIGCONT)
        until("the former leader to be a standby", lambda: "standby: b leads" in first.log())


def test_a_leader_that_is_cut_off_gets_sigterm_and_then_sigkill(site):
    election = Election(site, members := site.members(3, found=True))
    election.join("a", f"trap 'touch warned' TERM; {ESCAPING}; wait", members=members[2:])
    second = election.join("b", members=members[:1])
    election.wait_for_file("escaped")
    members[2].process.child.send_signal(signal.SIGSTOP)
    assert election.run(1)[0] == "b"
    assert (site.folder / "warned").exists()
    members[2].process.child.send_signal(signal.SIGCONT)
    second.child.terminate()
    assert election.run(2)[0] == "a"


def test_the_program_outlasts_the_loss_of_any_one_member(site):
    election = Election(site, members := site.members(3, found=True))
    election.join("a")
    election.join("b")
    election.run(0)
    for member in members:
        member.process.child.send_signal(signal.SIGSTOP)
        holds("the first run", lambda: election.is_running() and len(election.runs()) == 1, 6)
        restart(site, member)


def test_a_hold_outlasts_the_sidecar_and_ends_with_its_start(site):
    election, path = Election(site, members := site.members(3, found=True)), site.folder / "s"
    election.join("a", STUBBORN, f"--socket={path}", members=members[2:], env=container())
    election.join("b", members=members[:1])
    election.run(0)
    direct(path, "ExpectRestart")
    assert hook("ask", path, "hold", "--", "echo", "drained").stdout == "drained\n"
    members[2].process.kill()
    assert ttls(members[0]) == [5, 120]
    holds("the first run", lambda: election.is_running() and len(election.runs()) == 1, 8)
    assert hook("install", path, site.folder / "copy").returncode == 0
    restart(site, members[2])
    until("the short lease", lambda: ttls(members[0]) == [5, 5])
    members[2].process.kill()
    assert election.run(1)[0] == "b"


@pytest.mark.parametrize("seconds", [pytest.param(13, marks=pytest.mark.gate), 100])
def test_other_members_renew_a_short_lease_while_the_sidecar_restarts(site, seconds):
    election, path = Election(site, members := site.members(3, found=True), "outrigger.dev/singleton"), site.folder / "s"
    first = election.join("a", STUBBORN, f"--socket={path}", members=members[2:], env=container())
    election.join("b", members=members[:1])
    election.run(0)
    direct(path, "ExpectRestart")
    hook("ask", path, "hold")
    members[2].process.kill()
    assert ttls(members[0]) == [5, 10]
    holds("the first run", lambda: election.is_running() and len(election.runs()) == 1, seconds)
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(f"http://{members[0].host}:2381/singleton/lease/1/{'0' * 64}")
    first.child.kill()
    began = time.monotonic()
    assert election.run(1)[0] == "b"
    print(f"the standby has started after {time.monotonic() - began:.1f} s")


def test_probes_apply_only_while_the_program_runs(site, election):
    def ask(name, *request):
        done = hook("ask", site.folder / name, *request, "--", "echo", "ran")
        return "failed" if done.returncode else done.stdout.strip() or "skipped"

    startup = ["--startup-period=1", "--startup-probe=test", "--startup-probe=-e"]
    first = election.join("a", "exec sleep 600", f"--socket={site.folder}/a", *startup, f"--startup-probe={site.folder}/up", "--startup-attempts=60")
    second = election.join("b", "exec sleep 600", f"--socket={site.folder}/b")
    third = election.join("c", "exec sleep 600", *startup, f"--startup-probe={site.folder}/never", "--startup-attempts=1")
    election.run(0)
    assert [ask("a", "live"), ask("a", "ready")] == ["skipped", "skipped"]
    (site.folder / "up").touch()
    until("the startup probe", lambda: ask("a", "ready") == "ran")
    assert [ask("a", "live"), ask("a", "live", "--delay=600"), ask("a", "stop")] == ["ran", "skipped", "ran"]
    assert {ask("b", request) for request in ("candidate", "live", "ready", "stop")} == {"skipped"}
    first.child.terminate()
    assert election.run(1)[0] == "c"
    assert third.child.wait(60) == 1 and "the startup probe has failed" in third.log()
    # The stop signal of Apache's image.
    second.child.send_signal(signal.SIGWINCH)
    assert second.child.wait(60) == 0
    site.start("d", [OUTRIGGER, "elect", "job", f"--endpoint={next(site.hosts)}:2379", f"--socket={site.folder}/d", "--", "true"])
    until("the reason", lambda: "cannot connect" in hook("ask", site.folder / "d", "candidate").stderr)


@pytest.mark.parametrize("scheme", ["http", "https"])
def test_network_probes_judge_as_the_kubelet_does(site, election, scheme):
    host, unused = next(site.hosts), next(site.hosts)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            code, _, location = self.path[1:].partition("?")
            self.send_response(int(code) if self.headers["Host"] == "a:b" else 400)
            self.send_header("Location", location or self.path)
            self.end_headers()

    def passes(protocol, host, port, *flags):
        return hook("check", protocol, str(port), f"--host={host}", *flags).returncode == 0

    with http.server.HTTPServer((host, 8080), Handler) as server:
        if scheme == "https":
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(*site.certificate())
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        expected = {"/200": True, "204": True, "/503": False, "/302?/200": True, "/302?/404": False, f"/302?http://{unused}/": True, "/302": False}
        found = {path: passes(scheme, host, 8080, f"--path={path}", "--header=Host:a:b") for path in expected}
        server.shutdown()
    assert found == expected
    member = election.members[0].host
    assert passes("tcp", member, 2379) and not passes("tcp", unused, 2379)
    assert passes("grpc", member, 2379) and not passes("grpc", member, 2379, "--path=unknown")


def test_it_shares_an_election_with_etcdctl_on_etcd_and_outlasts_its_auth_token(site):
    etcd = site.etcd()
    etcd.ctl("user", "add", "root:secret")
    etcd.ctl("auth", "enable")
    rival = site.start("rival", [ETCDCTL, f"--endpoints={etcd.url}", "--user=root:secret", "elect", "job", "rival"])
    until("etcdctl to lead", lambda: "rival" in rival.log())
    election = Election(site, [etcd])
    assert "standby: rival leads" in election.join("a", "exec sleep 600", "--user=root:secret").log()
    rival.child.terminate()
    election.run(0)
    # This invalidates the user's tokens.
    subprocess.run([ETCDCTL, f"--endpoints={etcd.url}", "--user=root:secret", "user", "passwd", "root", "--interactive=false"], input=b"secret\n", check=True)
    holds("the first run", lambda: election.is_running() and len(election.runs()) == 1, 6)
    for flags, program, error in [([], "true", "pass --user"), (["--user=root:x"], "true", "check --user"), ([], "no-such", "not an executable")]:
        done = subprocess.run([OUTRIGGER, "elect", "job", f"--endpoint={etcd.url}", *flags, "--", program], capture_output=True, text=True, timeout=60)
        assert done.returncode == 1 and error in done.stderr, done.stderr


def test_a_deleted_key_ends_the_run_at_once(election):
    election.join("a", STUBBORN, "--ttl=3600")
    election.run(0)
    election.members[0].call("kv/deleterange", key=b64("job/"), range_end=b64("job0"))
    assert election.run(1)[0] == "a"


def test_nohup_reaches_the_program(election):
    command = ["nohup", OUTRIGGER, "elect", "job", f"--endpoint={election.members[0].url}", "--", "sh", "-c", "kill -HUP $$; exit 3"]
    assert subprocess.run(command, capture_output=True, timeout=60).returncode == 3


def values(member):
    return [base64.b64decode(key["value"]).decode() for key in sorted(member.keys(), key=lambda key: int(key["create_revision"]))]


@pytest.mark.gate
def test_a_pod_gets_traffic_after_its_probes_and_hands_over_as_the_kubelet_would_stop_it(site, election):
    member, folder = election.members[0], site.folder
    probe = {"command": ["test", "-e", f"{folder}/up"], "period": 600, "timeout": 5, "successes": 1}
    described = container(readiness=probe, preStop=["sh", "-c", f"echo hook >>{folder}/order"])
    first = election.join("a", "trap 'echo signal >>order; exit' TERM; sleep 600 & wait", f"--socket={folder}/a", env=described)
    election.join("b", "exec sleep 600", f"--socket={folder}/b", env=container())
    until("the start", lambda: values(member) == ["(a) starting", "(b) standby"])
    (folder / "up").touch()
    until("the probe, long before its period", lambda: values(member) == ["a verified", "(b) standby"])
    token = election.run(0)[2]
    direct(folder / "a", {"Requeue": token})
    until("the handover", lambda: values(member) == ["b verified", "(a) standby"])
    assert (folder / "order").read_text().split() == ["hook", "signal"] and first.is_running()


@pytest.mark.gate
def test_only_an_announced_restart_of_the_sidecar_takes_the_long_lease(site, election):
    member, path = election.members[0], site.folder / "a"
    election.join("a", STUBBORN, f"--socket={path}", env=container())
    until("the program", lambda: values(member) == ["a verified"])
    hook("ask", path, "hold")
    assert ttls(member) == [5]
    direct(path, "ExpectRestart")
    hook("ask", path, "hold")
    assert (ttls(member), values(member)) == ([120], ["a held"])
    hook("ask", path, "stop")
    until("the short lease", lambda: (ttls(member), values(member)) == ([5], ["a stopping"]))


@needs_root
def test_a_restarted_container_does_not_wait_for_its_own_lease(site, election):
    flags = ("--ttl=3600", f"--socket={site.folder}/socket")
    election.join("a", ESCAPING, *flags, prefix=IN_CONTAINER)
    election.join("b")
    election.run(0)
    os.kill(election.wrapper("a"), signal.SIGKILL)
    election.candidates["a"].child.wait(60)
    election.join("restarted", "exec sleep 600", *flags, prefix=IN_CONTAINER)
    assert election.run(1)[0] == "b"


@pytest.mark.gate
def test_a_network_probe_of_a_hung_program_fails_after_its_own_timeout(site, election):
    described, host = container(liveness={"command": ["true"], "period": 1, "timeout": 1}), next(site.hosts)
    election.join("a", "exec sleep 600", f"--socket={site.folder}/a", env=described)
    until("the program", lambda: values(election.members[0]) == ["a verified"])
    with socket.create_server((host, 8080)):
        done = hook("ask", site.folder / "a", "live", "--", OUTRIGGER, "elect-hook", "check", "http", "8080", f"--host={host}", env=described)
    assert done.returncode == 1 and "no response within 1 s" in done.stderr
