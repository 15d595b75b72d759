"""What `outrigger elect --files` notices of a program, what that costs, and which of its output waits."""

import contextlib
import os
import re
import socket
import subprocess
from pathlib import Path

import pytest
from election import cpu_limit, hook, needs_root
from processes import PATIENCE_SECONDS, holds, until
from puppets import SOCKET, Client, restart, write
from servers import OUTRIGGER
from singleton_files import INNER
from unseen import PR_GET_DUMPABLE, PR_SET_DUMPABLE, WITHOUT_PTRACE

BIG = "with open('big', 'wb') as file: file.write(os.urandom(20 << 20))"


def bytes_read(host):
    return int(re.search(r"rchar: (\d+)", Path(f"/proc/{host.wrapper_pid()}/io").read_text())[1])


@pytest.mark.gate
@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=["tcp", "udp"])
def test_outgoing_traffic_waits_for_earlier_changes_but_the_programs_own_sockets_do_not(start, kind):
    hosts, host = start(SOCKET, is_linked=True)
    client = Client(hosts.leader())
    with socket.socket(type=kind) as peer:
        peer.bind((host.ip, 0))
        if kind == socket.SOCK_STREAM:
            peer.listen()
        client.do(f"import socket; global out, pair; out, pair = socket.socket(type={int(kind)}), socket.socketpair(); out.connect({peer.getsockname()!r})")
        receiver = peer.accept()[0] if kind == socket.SOCK_STREAM else peer
        receiver.settimeout(PATIENCE_SECONDS)

        def is_own_socket_free():
            """A survey must have seen the socket wait first."""
            host.link.requests.clear()
            (host.directory.parent / "passed").unlink(missing_ok=True)
            client.send(write("a") + "\npair[0].send(b'x'); os.mknod('../passed')")
            with contextlib.suppress(AssertionError):
                holds("the wait", lambda: not (host.directory.parent / "passed").exists(), 0.7)
            has_passed = (host.directory.parent / "passed").exists()
            host.link.heal()
            return client.socket.recv(3) and has_passed

        until("a send to the program itself to pass", is_own_socket_free)
        host.link.requests.clear()
        client.send(write("b") + "\nout.send(b'sent')")
        until("the change", (host.directory / "b").exists)
        receiver.setblocking(False)

        def nothing_has_left():
            with pytest.raises(BlockingIOError):
                receiver.recv(4)
            return True

        holds("no output", nothing_has_left, 1)
        assert hook("ask", host.socket, "live", "--", "false").returncode == 0, "a liveness probe counts although the program is held"
        host.link.heal()
        receiver.settimeout(PATIENCE_SECONDS)
        assert receiver.recv(4) == b"sent" and (hosts.export() / "b").exists()
        until("the liveness probe to count", lambda: hook("ask", host.socket, "live", "--", "false").returncode)


def test_a_held_send_fails_if_its_changes_will_never_be_stored(start):
    hosts, host = start(is_linked=True)
    client = Client(hosts.leader(), INNER).do("")
    host.link.requests.clear()
    client.send(write("a"))
    until("the change", (host.directory / "a").exists)
    hosts.outrigger("del", "--prefix", "job/")
    host.link.heal()
    with contextlib.suppress(ConnectionResetError):
        assert client.socket.recv(3) == b""


@pytest.mark.gate
@pytest.mark.parametrize(
    "change",
    [
        "with open('big', 'ab') as file: file.write(b'line')",
        "with open('big', 'r+b') as file: file.seek(7 << 20); file.write(os.urandom(9))",
        "file = os.open('big', os.O_RDWR); os.writev(file, [os.urandom(3), os.urandom(9000)]); os.ftruncate(file, os.fstat(file).st_size - 5); os.close(file)",
        "os.rename('big', 'moved'); client.sendall(b''); os.rename('moved', 'big'); os.chmod('big', 0o600)",
    ],
    ids=["append", "overwrite", "vectors", "rename"],
)
def test_a_small_change_of_a_large_file_reads_little(start, change):
    hosts, host = start()
    client = Client(hosts.leader()).do(BIG)
    before = bytes_read(host)
    for _ in range(20):
        client.do(change)
    assert bytes_read(host) - before < 20 << 20
    assert (hosts.export() / "big").read_bytes() == (host.directory / "big").read_bytes()


@pytest.mark.gate
def test_writes_from_outside_the_filter_are_stored_beside_the_programs_own(start):
    hosts, host = start()
    client = Client(hosts.leader()).do(BIG).do("global big; big = os.open('big', os.O_RDWR); os.pwrite(big, b'first', 0)")
    outside = host.directory.parent / "link"
    os.link(host.directory / "big", host.directory / "second name")
    with open(host.directory / "second name", "r+b", 0) as unnamed:
        client.do("")
        os.remove(host.directory / "second name")
        os.link(host.directory / "big", outside)
        for number, path in enumerate([host.directory / "big", outside, None] * 3):
            with open(path, "r+b", 0) if path else contextlib.nullcontext(unnamed) as file:
                os.pwrite(file.fileno(), os.urandom(9), (number + 1) << 20)
            client.do(f"os.pwrite(big, b'own', {number * 5000})")
            assert (hosts.export() / "big").read_bytes() == outside.read_bytes(), path


def test_a_write_through_a_mapping_is_stored_before_the_response(start):
    hosts, host = start(SOCKET)
    client = Client(hosts.leader()).do(BIG).do("global view; file = open('big', 'r+b'); view = mmap.mmap(file.fileno(), 0); file.close()")
    for number in range(3):
        client.do(f"view[{number << 20}] ^= 1")
        assert (hosts.export() / "big").read_bytes() == (host.directory / "big").read_bytes()
    assert '"big" is written through a memory mapping' in until("the advice", lambda: host.report()["advice"])
    client.do("view.close()")
    until("no advice", lambda: not host.report()["advice"])


def test_responses_pass_while_the_program_renames_without_pause(start):
    hosts, host = start()
    client = Client(hosts.leader()).do(write("0", "'kept'"))
    Client(host).send("for n in range(10**9): os.rename(str(n), str(n + 1))")
    for _ in range(20):
        client.do("")
        assert [file.read_text() for file in hosts.export().iterdir()] == ["kept"]


def test_a_database_outside_the_directory_is_named(start):
    hosts, host = start(SOCKET)
    Client(hosts.leader()).do("db = sqlite3.connect('../elsewhere.db'); db.executescript('CREATE TABLE t (a)'); db.close()").do(write("../a.log"))
    (warning,) = until("the warning", lambda: host.report()["warnings"])
    assert "elsewhere.db" in warning and warning in host.wrapper.log()


def test_under_another_listener_the_wrapper_needs_gate_only(start, site):
    hosts, host = start()
    hosts.leader()

    def nested(*flags):
        own = [OUTRIGGER, "elect", "inner", f"--endpoint={host.ip}:2379", f"--files={site.folder}/inner", f"--gate={host.ip}:8100:8101", *flags]
        outer = [OUTRIGGER, "elect", "outer", f"--endpoint={host.ip}:2379", f"--files={site.folder}/outer", "--"]
        return subprocess.run([*outer, *own, "--", "touch", site.folder / "inner/a"], capture_output=True, text=True, timeout=PATIENCE_SECONDS)

    assert "--gate-only" in nested().stderr and not (site.folder / "inner/a").exists()
    assert nested("--gate-only").returncode == 0
    hosts.outrigger("files", "export", "--election=inner", site.folder / "copy")
    assert (site.folder / "copy/a").exists()


@needs_root
@pytest.mark.parametrize("made_dumpable_by", ["program", "wrapper", None])
def test_a_program_that_changes_its_user_is_followed_without_the_right_to_trace_it(start, made_dumpable_by):
    hosts, host = start(SOCKET, *["--keep-dumpable"] * (made_dumpable_by == "wrapper"), is_linked=True)
    restart(hosts, host, prefix=WITHOUT_PTRACE)
    is_dumpable = made_dumpable_by is not None
    change_user = "import ctypes; global prctl; prctl = ctypes.CDLL(None).prctl; os.setgid(12); os.setuid(34)"
    change_user += f"; prctl({PR_SET_DUMPABLE}, 1, 0, 0, 0)" * (made_dumpable_by == "program")
    client = Client(host, INNER).do(BIG).do("global big; big = os.open('big', os.O_RDWR)").do(change_user)
    client.do(f"assert (prctl({PR_GET_DUMPABLE}, 0, 0, 0, 0) == 1) == {is_dumpable}")
    before = bytes_read(host)
    for number in range(3):
        client.do(f"os.writev(big, [b'{number}'])")
    assert (bytes_read(host) - before < 20 << 20) == is_dumpable
    assert (hosts.export() / "big").read_bytes().startswith(b"012")
    host.link.requests.clear()
    client.send("os.write(big, b'3')")
    holds("no response", client.is_waiting, 1)
    host.link.heal()
    assert client.socket.recv(3) == b"ok\n"
    if is_dumpable:
        assert not host.report()["advice"]
    else:
        assert "keepDumpable" in until("the advice", lambda: host.report()["advice"])


@needs_root
def test_a_busy_program_under_a_cpu_limit_keeps_its_leadership_and_its_writes(start):
    hosts, host = start()
    with cpu_limit("files") as prefix:
        restart(hosts, host, prefix=prefix)
        token, client = hosts.election()[0], Client(host).do("")
        Client(host).send("file = open('busy', 'wb', 0)\nwhile True: file.seek(0); file.write(os.urandom(100_000))")
        for number in range(20):
            client.do(write("a", repr(str(number))))
        assert (hosts.export() / "a").read_text() == "19" and hosts.election()[0] == token


@pytest.mark.gate
def test_the_metrics_count_waits_cuts_and_comparisons(start):
    hosts, host = start(SOCKET, is_linked=True)
    client = Client(hosts.leader()).do(write("a", "'x' * 100_000"))

    def metrics():
        return host.report()["metrics"]

    before = metrics()
    assert before["cuts"] > 0 and before["cutBytes"] >= 100_000 and before["lagMicros"] is None
    client.do("")
    quiet = metrics()
    assert quiet["waits"]["counts"][0] > before["waits"]["counts"][0], "output that passes at once is in the first bucket"
    assert (quiet["cuts"], quiet["waits"]["sumMicros"], quiet["longestWaitMicros"]) == (before["cuts"], before["waits"]["sumMicros"], 0)
    host.link.requests.clear()
    client.send("os.mkdir('b')")
    until("a long wait", lambda: metrics()["longestWaitMicros"] > 300_000)
    host.link.heal()
    assert client.socket.recv(3) == b"ok\n"
    after = metrics()
    assert after["cuts"] == before["cuts"] + 1 and after["longestWaitMicros"] == 0
    assert after["waits"]["sumMicros"] - before["waits"]["sumMicros"] > 300_000 and after["recentWaits"]["sumMicros"] > 300_000
    client.do("global view; view = mmap.mmap(os.open('a', os.O_RDWR), 0); view[0] = 0")
    mapped = metrics()["comparisons"]["mapped"]
    assert "mapped" not in after["comparisons"] and mapped["bytes"] == 100_000 * mapped["count"] > 0


def test_the_lag_of_a_standby_grows_while_it_is_cut_off(start):
    hosts, _ = start(SOCKET, size=3, is_linked=True)
    client, standby = Client(hosts.leader()).do(write("a")), hosts.all[1]
    standby.start()
    until("the standby to follow", (standby.directory / "a").exists)
    standby.link.responses.clear()
    client.do(write("b"))
    until("the lag to grow", lambda: standby.report()["metrics"]["lagMicros"] > 3_000_000)
    standby.link.heal()
    until("the lag to shrink", lambda: standby.report()["metrics"]["lagMicros"] < 3_000_000 and (standby.directory / "b").exists())
