"""What `outrigger elect --files` cannot see waits or is refused. test_files_model.py runs some of these tests again with a planted bug."""

import contextlib
import errno
import os
import select
import signal
import socket
from pathlib import Path

import pytest
from election import child_of, needs_root
from processes import PATIENCE_SECONDS, ROOT, holds, run, until
from puppets import SOCKET, Client, puppet, restart, write
from singleton_files import INNER, Hosts, send
from unseen import MAPPED_BYTES, STORES, WITHOUT_PTRACE, has_main_thread

# The puppet's own directory is on its module path.
IMPORTS = "global ctypes, socket, socketserver, subprocess, unseen; import ctypes, socket, socketserver, subprocess, unseen"
RETURNED = "the call has returned"
# Standard output never waits, so it tells how far the program has come.
SAY_RETURNED = f"print({RETURNED!r}, flush=True)"
# A call that does not wait takes well under a millisecond.
WAIT_SECONDS = 0.5
RWF_NOAPPEND = 0x20
COPY_IN_GO = """package main
import ("io"; "net"; "os")
func main() {
    input, err := net.FileConn(os.Stdin)
    if err != nil { panic(err) }
    file, err := os.Create("copy")
    if err != nil { panic(err) }
    if _, err := io.Copy(file, input); err != nil { panic(err) }
}
"""
COPY_IN_RUST = """fn main() -> std::io::Result<()> {
    std::io::copy(&mut std::io::stdin(), &mut std::fs::File::create("copy")?).map(drop)
}
"""


def connect(host, *port):
    return Client(host, *port).do(IMPORTS)


def is_stored(hosts, host, name):
    return (hosts.export() / name).read_bytes() == (host.directory / name).read_bytes()


def heal(host, *clients):
    host.link.heal()
    for client in clients:
        assert client.socket.recv(3) == b"ok\n"


def check_that_output_waits(hosts, host, client, code):
    """The code sends b'done' on the socket `out`."""
    with socket.create_server((host.ip, 0)) as server:
        client.do(f"global out; out = socket.create_connection({server.getsockname()!r})")
        with server.accept()[0] as peer:
            peer.settimeout(PATIENCE_SECONDS)
            host.link.requests.clear()
            client.send(f"os.mkdir('job')\n{code}")
            until("the change", (host.directory / "job").exists)
            holds("no output", lambda: not select.select([peer], [], [], 0)[0], WAIT_SECONDS)
            heal(host, client)
            assert peer.recv(4) == b"done" and (hosts.export() / "job").exists()


@pytest.mark.parametrize("wrapper", ["filter", "opaque", "gate-only"])
@pytest.mark.parametrize("kind", STORES)
def test_each_store_to_a_mapping_is_stored_before_the_response(start, kind, wrapper):
    hosts, host = start(*["--gate-only"] * (wrapper == "gate-only"))
    client = connect(restart(hosts, host, WITHOUT_PTRACE) if wrapper == "opaque" else hosts.leader())
    client.do(write("db", f"'.' * {MAPPED_BYTES}"))
    if wrapper == "opaque":
        client.do("unseen.become_opaque()")
    client.do(f"global store; store = unseen.mapped_store('db', {kind!r})")
    for offset in range(3):
        client.do(f"store({offset}, 120)")
        assert (hosts.export() / "db").read_text().startswith("x" * (offset + 1))


@needs_root
@pytest.mark.gate
def test_a_program_that_drops_root_loses_no_store_to_a_mapping(start):
    hosts, host = start(SOCKET)
    client = connect(restart(hosts, host, WITHOUT_PTRACE)).do(write("db", "'...'"))
    client.do("global view; file = os.open('db', os.O_RDWR); os.setgid(12); os.setuid(34); view = mmap.mmap(file, 0)")
    for offset, expected in enumerate(["x..", "xx.", "xxx"]):
        client.do(f"view[{offset}] = 120")
        assert (hosts.export() / "db").read_text() == expected


def test_a_mapping_is_not_forgotten_after_the_main_thread_has_exited(start):
    hosts, host = start(SOCKET)
    client, program = connect(hosts.leader()), host.program_pid()
    client.do(write("db", "'.' * (4 << 20)")).do("global store; store = unseen.mapped_store('db', 'mapping'); store(0, 0)")
    until("the advice that names the mapping", lambda: host.report()["advice"])
    # The main thread calls this between two connections.
    client.do("socketserver.BaseServer.service_actions = lambda _: unseen.exit_thread()")
    until("the main thread to exit", lambda: not has_main_thread(program))
    # Three surveys must miss a mapping, and they are 4 s apart.
    holds("the mapping to stay known", lambda: host.report()["advice"], 15)
    for offset in range(1, 4):
        client.do(f"store({offset}, 0)")
        assert is_stored(hosts, host, "db")


@pytest.mark.parametrize("cause", ["opaque", "gate-only"])
def test_a_file_that_may_be_mapped_is_compared_only_until_it_is_closed(start, cause):
    hosts, host = start(SOCKET, *["--gate-only"] * (cause == "gate-only"))
    client = connect(restart(hosts, host, WITHOUT_PTRACE)).do(write("db", "'.' * 100_000"))

    def compared_for_a_response():
        def count():
            return sum(comparisons["count"] for comparisons in host.report()["metrics"]["comparisons"].values())

        before = count()
        client.do("")
        return count() - before

    client.do("global file, view; unseen.become_opaque(); file = os.open('db', os.O_RDWR); view = mmap.mmap(file, 0)")
    assert all(compared_for_a_response() for _ in range(5)) and "open" in host.report()["metrics"]["comparisons"]
    client.do("view[0] = 0; view.close(); os.close(file)")
    assert is_stored(hosts, host, "db")
    until("a response without a comparison", lambda: not compared_for_a_response())
    holds("no further comparison", lambda: not compared_for_a_response(), 1)


@needs_root
def test_a_send_waits_although_proc_hides_its_process(start):
    hosts, host = start(SOCKET, is_linked=True)
    # The members of the mount's group see all processes, and that group is root's by default.
    prefix = ["unshare", "--mount", "sh", "-c", 'mount -t proc -o hidepid=2,gid=54321 proc /proc && exec "$@"', "-", *WITHOUT_PTRACE]
    client, program = connect(restart(hosts, host, prefix)), host.program_pid()
    client.do("unseen.become_opaque()")
    run([*prefix, "test", "!", "-e", f"/proc/{program}"])
    check_that_output_waits(hosts, host, client, "out.send(b'done')")


def test_a_leader_that_was_paused_beyond_its_lease_answers_nothing(site):
    with contextlib.closing(Hosts(site, puppet, "--ttl=3", size=1)) as hosts:
        # The response races with the wrapper's kill.
        for _ in range(3):
            host = hosts.start()
            client = Client(host, INNER).do(write("value"))
            wrapper, program = host.wrapper_pid(), host.program_pid()
            watchdog = child_of(wrapper, "watchdog")
            send(signal.SIGSTOP, wrapper, watchdog)
            try:
                until("the wrapper to stop", lambda wrapper=wrapper: all(") T " in (task / "stat").read_text() for task in threads(wrapper)))
                client.send("")
                until("the lease to expire", lambda: not hosts.candidates())
                delay_kill(wrapper, program)
                send(signal.SIGCONT, wrapper)
                select.select([client.socket], [], [], 2)
            finally:
                send(signal.SIGCONT, wrapper, watchdog)
            with contextlib.suppress(ConnectionResetError):
                assert client.socket.recv(3) == b"", "a deposed leader has answered"
            host.kill()
            hosts.outrigger("del", "--prefix", "job/")


def threads(process):
    return list(Path(f"/proc/{process}/task").iterdir())


def delay_kill(wrapper, program):
    """The wrapper's main thread, which kills the program, then runs only after the other threads of both."""
    for task in threads(wrapper) + threads(program):
        os.sched_setaffinity(int(task.name), {min(os.sched_getaffinity(0))})
    os.sched_setscheduler(wrapper, os.SCHED_IDLE, os.sched_param(0))


@pytest.mark.parametrize("place", [pytest.param("disk of the host", marks=pytest.mark.gate), pytest.param("volume of the pod", marks=needs_root)])
def test_a_lasting_change_outside_the_directory_waits_for_earlier_changes(start, site, place):
    inbox = site.folder / "inbox"
    inbox.mkdir()
    hosts, host = start(*[SOCKET] * (place == "volume of the pod"), is_linked=True)
    if place == "volume of the pod":
        restart(hosts, host, prefix=["unshare", "--mount", "sh", "-c", 'mount --bind "$0" "$0" && exec "$@"', inbox])
    client = Client(hosts.leader()).do("")

    def contents():
        return {path.name: path.read_text() for path in inbox.iterdir()}

    for name, flags, effect in [
        ("removed", 0, "os.fsync(file); os.remove(job)"),
        ("removed after O_SYNC", os.O_SYNC, "os.remove(job)"),
        ("renamed", 0, "os.rename(job, job + '.done')"),
        ("marked", 0, "open(job + '.done', 'x').close()"),
        ("overwritten", 0, "with open(job, 'r+') as mark: mark.write('done')"),
    ]:
        (inbox / name).write_text("paid")
        before = contents()
        host.link.requests.clear()
        copy = f"job = '../inbox/{name}'; file = os.open({name!r}, os.O_WRONLY | os.O_CREAT | {flags}); os.write(file, b'paid')"
        client.send(f"{copy}\n{effect}\nos.close(file)")
        until("the copy", (host.directory / name).read_text)
        holds(f"the input not to be {name}", lambda before=before: contents() == before, WAIT_SECONDS)
        heal(host, client)
        assert contents() != before and (hosts.export() / name).read_text() == "paid"


@pytest.mark.gate
def test_the_log_a_temporary_file_without_a_name_and_a_sync_do_not_wait(start):
    hosts, host = start(is_linked=True)
    client = Client(hosts.leader()).do("")
    host.link.requests.clear()
    temporary = "file = os.open('..', os.O_TMPFILE | os.O_RDWR); os.write(file, b'x'); os.ftruncate(file, 9)"
    client.send(f"{write('job')}; file.flush(); os.fsync(file.fileno())\n{temporary}\n{SAY_RETURNED}")
    until("the calls to return", lambda: RETURNED in host.wrapper.log(), 20)
    assert client.is_waiting() and not (hosts.export() / "job").exists()
    heal(host, client)


@pytest.mark.parametrize("cause", ["shared volume", "mapping"])
def test_a_sync_waits_while_a_lasting_change_could_be_missed(start, site, monkeypatch, cause):
    if cause == "shared volume":
        monkeypatch.setenv("OUTRIGGER_FILES_SHARED_VOLUME", "true")
    hosts, host = start(is_linked=True)
    client = connect(hosts.leader())
    if cause == "mapping":
        (site.folder / "queue").write_bytes(bytes(MAPPED_BYTES))
        client.do("unseen.mapped_store('../queue', 'mapping')")
    host.link.requests.clear()
    client.send(f"{write('job')}\nos.fsync(os.open('job', os.O_RDONLY)); {SAY_RETURNED}")
    until("the change", (host.directory / "job").read_text)
    holds("the sync to wait", lambda: RETURNED not in host.wrapper.log(), WAIT_SECONDS)
    heal(host, client)
    assert RETURNED in host.wrapper.log() and is_stored(hosts, host, "job")


@pytest.mark.gate
def test_calls_that_could_not_be_accounted_for_are_refused(start):
    hosts, host = start()
    client = connect(hosts.leader())
    client.do("global file, pipe, libc; file, pipe = os.open('a', os.O_RDWR | os.O_CREAT), os.pipe(); libc = ctypes.CDLL(None, use_errno=True)")
    client.do("os.write(pipe[1], b'xx')")
    by_number = "if libc.syscall({}) == -1: raise OSError(ctypes.get_errno(), '')".format
    for name, call, expected in [
        ("splice", "os.splice(pipe[0], file, 1)", errno.EINVAL),
        ("pwritev2 with a known flag", "os.pwritev(file, [b'x'], 0, os.RWF_DSYNC)", 0),
        ("pwritev2 with another flag", f"os.pwritev(file, [b'y'], 0, {RWF_NOAPPEND})", errno.EOPNOTSUPP),
        ("io_uring_setup", by_number("425, 1, ctypes.create_string_buffer(120)"), errno.ENOSYS),
        ("a call that is newer than the filter", by_number("470, None, None, 0, 0"), errno.ENOSYS),
    ]:
        client.do(f"number = 0\ntry:\n  {call}\nexcept OSError as error:\n  number = error.errno\n{write('errno', 'str(number)')}")
        assert int((host.directory / "errno").read_text()) == expected, name
    assert (hosts.export() / "a").read_text() == "x"


def test_output_waits_although_the_program_tries_to_splice_it(start):
    hosts, host = start(is_linked=True)
    client = connect(hosts.leader()).do("global pipe; pipe = os.pipe(); os.write(pipe[1], b'done')")
    check_that_output_waits(hosts, host, client, "try: os.splice(pipe[0], out.fileno(), 4)\nexcept OSError: out.send(os.read(pipe[0], 4))")


@pytest.mark.parametrize("language", ["go", "rust"])
def test_the_copy_of_a_standard_library_falls_back_from_splice(start, site, language):
    # Go splices from a socket, and Rust from a pipe.
    name, text, compiler, channel = {
        "go": ("copy.go", COPY_IN_GO, ["go", "build"], "[end.detach() for end in socket.socketpair()]"),
        "rust": ("copy.rs", COPY_IN_RUST, ["rustc"], "os.pipe()"),
    }[language]
    (site.folder / name).write_text(text)
    run([*compiler, "-o", site.folder / "copy", site.folder / name], ROOT, {"CGO_ENABLED": "0"})
    hosts, _ = start()
    code = f"source, sink = {channel}; os.write(sink, b'0123456789' * 5000); os.close(sink); subprocess.run(['../copy'], stdin=source, check=True)"
    connect(hosts.leader()).do(code)
    assert (hosts.export() / "copy").read_bytes() == b"0123456789" * 5000


def test_a_failed_truncation_does_not_explain_a_write_from_outside(start):
    hosts, host = start(SOCKET, is_linked=True)
    client, other = Client(hosts.leader()).do(write("db", "'.' * 100_000")), Client(host).do("")
    # The write makes the wrapper count the file's events.
    client.do("global writer, reader; writer, reader = os.open('db', os.O_RDWR), os.open('db', os.O_RDONLY); os.pwrite(writer, b'a', 0)")
    with open(host.directory / "db", "r+b", 0) as outside:
        # No cut begins while one is being stored, so the write and the truncation will be in the same one.
        host.link.requests.clear()
        other.send("os.mkdir('unrelated')")
        until("a cut that is not stored", lambda: host.report()["metrics"]["longestWaitMicros"] > 300_000)
        os.pwrite(outside.fileno(), b"outside", 5000)
        client.send(f"try: os.ftruncate(reader, 99_999)\nexcept OSError: {SAY_RETURNED}")
        until("the truncation to fail", lambda: RETURNED in host.wrapper.log())
        heal(host, client, other)
        assert is_stored(hosts, host, "db")


def test_a_mapping_that_was_read_only_for_a_long_time_is_followed_when_it_is_writable_again(start):
    hosts, host = start(SOCKET)
    client = connect(hosts.leader()).do(write("db", "'.' * (4 << 20)"))
    client.do("global view, protect; view = mmap.mmap(os.open('db', os.O_RDWR), 0); protect = ctypes.CDLL(None).mprotect")
    client.do("global start; start = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(view)))")
    until("the advice that names the mapping", lambda: host.report()["advice"])
    client.do("assert protect(start, len(view), mmap.PROT_READ) == 0")
    until("the mapping to be forgotten", lambda: not host.report()["advice"])
    client.do("assert protect(start, len(view), mmap.PROT_READ | mmap.PROT_WRITE) == 0; view[0] = 0")
    assert is_stored(hosts, host, "db")


def test_mapping_a_file_on_a_lasting_disk_waits_for_earlier_changes(start, site):
    (site.folder / "queue").write_text("open")
    hosts, host = start(is_linked=True)
    client = Client(hosts.leader()).do("")
    host.link.requests.clear()
    client.send(f"{write('job')}\nmmap.mmap(os.open('../queue', os.O_RDWR), 0)[:4] = b'done'")
    until("the change", (host.directory / "job").read_text)
    holds("the job to stay open", lambda: (site.folder / "queue").read_text() == "open", WAIT_SECONDS)
    heal(host, client)
    assert (site.folder / "queue").read_text() == "done" and is_stored(hosts, host, "job")


def test_a_truncation_through_a_link_that_the_program_has_just_made_is_stored(start):
    hosts, host = start()
    Client(hosts.leader()).do(write("db"))
    # A file that was there before the run has no watch of its own.
    Client(restart(hosts, host)).do("os.link('db', '../link'); os.truncate('../link', 0)")
    assert (hosts.export() / "db").read_text() == ""


@needs_root
def test_without_the_filter_a_busy_program_that_has_dropped_root_gets_its_responses(start):
    hosts, host = start(SOCKET, "--gate-only")
    client = connect(restart(hosts, host, WITHOUT_PTRACE))
    client.do("global file; file = os.open('db', os.O_RDWR | os.O_CREAT); os.setgid(12); os.setuid(34)")
    Client(host).send("while True: pass")
    for number in range(5):
        client.do(f"os.write(file, b'{number}')")
    assert (hosts.export() / "db").read_text() == "01234" and host.report()["metrics"]["pauses"] > 0


def test_without_the_filter_responses_pass_while_another_process_writes_an_ignored_file(start):
    hosts, host = start("--gate-only", "--ignore=*.log")
    client = Client(hosts.leader()).do("global file; file = os.open('db', os.O_RDWR | os.O_CREAT); os.write(file, os.urandom(4 << 20))")
    host.site.start("logger", ["sh", "-c", 'while :; do echo line >>"$0"; done', host.directory / "busy.log"])
    until("the log", (host.directory / "busy.log").exists)
    for _ in range(3):
        client.do("os.write(file, b'x')")
    assert is_stored(hosts, host, "db")
