"""What `outrigger elect --files` notices of a program, what that costs, and which of its output waits."""

import contextlib
import os
import re
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from election import cpu_limit, hook, needs_root
from processes import PATIENCE_SECONDS, ROOT, holds, run, until
from puppets import SOCKET, Client, restart, write
from servers import OUTRIGGER
from singleton_files import INNER

SEED = int(os.environ.get("OUTRIGGER_TEST_SEED", "1").split()[0])
BIG = "with open('big', 'wb') as file: file.write(os.urandom(20 << 20))"


def bytes_read(host):
    return int(re.search(r"rchar: (\d+)", Path(f"/proc/{host.wrapper_pid()}/io").read_text())[1])


def run_model(site, member, seed, script="calls_model.py", arguments=("400",), prefix=(), folder=None, **env):
    command = [*prefix, sys.executable, "-B", ROOT / "tests/files" / script, OUTRIGGER, f"{member.host}:2379", folder or site.folder, str(seed), *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=os.environ | env)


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


@needs_root
@pytest.mark.gate
def test_a_sync_waits_if_the_program_can_remove_its_input_from_another_volume(start, site):
    hosts, host = start(is_linked=True)
    inbox = site.folder / "inbox"
    inbox.mkdir()
    (inbox / "job").touch()
    restart(hosts, host, prefix=["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$0" && exec "$@"', inbox])
    client = Client(host).do("")
    host.link.requests.clear()
    client.send("file = open('job', 'w'); os.fsync(file.fileno()); os.remove('../inbox/job')")
    until("the change", (host.directory / "job").exists)
    holds("the input to stay", (inbox / "job").exists, 1)
    host.link.heal()
    until("the input to be removed", lambda: not (inbox / "job").exists())
    assert (hosts.export() / "job").exists()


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


def test_writes_that_the_filter_could_not_report_are_refused(start):
    hosts, _ = start()
    setup = "import ctypes, errno; libc = ctypes.CDLL(None, use_errno=True)"
    Client(hosts.leader()).do(f"{setup}; assert libc.syscall(425, 1, ctypes.create_string_buffer(120)) == -1 and ctypes.get_errno() == errno.ENOSYS")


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
@pytest.mark.parametrize("is_dumpable", [True, False])
def test_a_program_that_changes_its_user_is_followed_without_the_right_to_trace_it(start, is_dumpable):
    hosts, host = start(SOCKET, is_linked=True)
    restart(hosts, host, prefix=["setpriv", "--bounding-set=-sys_ptrace,-sys_admin"])
    change_user = f"import ctypes; os.setgid(12); os.setuid(34); ctypes.CDLL(None).prctl(4, {int(is_dumpable)}, 0, 0, 0)"
    client = Client(host, INNER).do(BIG).do("global big; big = os.open('big', os.O_RDWR)").do(change_user)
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
    assert is_dumpable or "SYS_PTRACE" in until("the advice", lambda: host.report()["advice"])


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


@pytest.mark.parametrize(("seed", "steps", "large"), [(SEED + 10, "400", "600000"), (SEED + 11, "40", "50000000")])
def test_the_random_sqlite_workload_with_more_steps_and_larger_transactions(site, seed, steps, large):
    done = run_model(site, *site.members(1, found=True), seed, "model.py", (steps, large))
    assert done.returncode == 0, done.stderr[-3000:]


@needs_root
@pytest.mark.parametrize("kind", ["ext4", "xfs", "tmpfs", "overlay"])
def test_the_model_of_random_calls_on_each_file_system(site, kind):
    run(["bash", "tests/deps.sh", "mkfs"])
    mounts = {
        "tmpfs": "mount -t tmpfs none mounted",
        "overlay": "mkdir -p lower upper work && mount -t overlay none -o lowerdir=lower,upperdir=upper,workdir=work mounted",
    }
    mount = mounts.get(kind, f"rm -f image && truncate -s 400M image && mkfs.{kind} -q image && mount -o loop image mounted")
    (site.folder / "mounted").mkdir()
    (member,) = site.members(1, found=True)
    prefix = ["unshare", "--mount", "sh", "-ec", f'cd "$0"; {mount} || exit 9; exec "$@"', site.folder]
    for seed in range(SEED, SEED + 3):
        done = run_model(site, member, seed, prefix=prefix, folder=site.folder / "mounted")
        assert done.returncode == 0, done.stderr[-3000:]


@pytest.mark.parametrize(
    ("mutant", "findings"),
    [("no-hold", "never had|of no single moment"), ("dropped-range", "never had|of no single moment|lacks a change"), ("early-release", "lacks a change")],
)
def test_the_model_of_random_calls_finds_a_planted_bug(site, monkeypatch, mutant, findings):
    # A release has no planted bugs.
    binary = Path(run(["bash", "tests/build.sh", "--quiet"], env={"PROFILE": "dev"}), "outrigger")
    monkeypatch.setitem(globals(), "OUTRIGGER", binary)
    (member,) = site.members(1, found=True)
    failures = (run_model(site, member, seed, OUTRIGGER_TEST_MUTANT=mutant) for seed in range(1, 20) if seed % 3)
    assert re.search(findings, next(done.stderr for done in failures if done.returncode))
