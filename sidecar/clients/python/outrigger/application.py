"""A replica of the state machine in this process."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Generic, TypeVar

from . import steps
from .connection import Connection, default_address
from .feed import Feed
from .options import DEFAULTS, Options
from .proposer import Proposal, Proposer
from .reader import Reader, read_version
from .watch import Watch

M = TypeVar("M")
T = TypeVar("T")


def start(
    new: Callable[[], M],
    address: str | None = None,
    *,
    streaming: bool | None = None,
    digest: bool | None = None,
    context: bool | None = None,
    thread_bound: bool | None = None,
    create_on_caller: bool = False,
    version: int = 0,
    min_version: int = 0,
    unrecorded_method: str | None = None,
) -> Application[M]:
    """Runs a state machine beside the member at `address` (default: OUTRIGGER_APP, or 127.0.0.1:2382), without waiting for the member.

    `new` creates a machine with an empty state, and is called again before each load. One thread creates the machine and calls its methods:

    - `apply(command) -> bytes`, or `apply(command, context) -> bytes` to receive a `Context`.
    - `save() -> bytes` and `load(state)`, or `save_to(writer)` and `load_from(reader)` to stream through a temporary file.
    - Optionally `digest() -> bytes`, which is equal for equal states. Members compare it to detect divergence.

    The library uses the methods that it finds. Set an option to True or False to decide yourself:

    - `streaming`: whether the state is saved with `save_to`. Set it if the class also has `save` and `load`.
    - `digest`: whether `digest` is called.
    - `context`: whether `apply` receives a `Context`.
    - `thread_bound`: whether read callbacks run on the machine's thread. It overrides the machine's attribute of that name.
    - `create_on_caller`: whether the first call of `new` runs on the calling thread. Later calls, and all methods, run on the machine's thread.

    A state is loaded by the counterpart of the method that saved it, so keep `load` when you add streaming. Libraries before 0.6.0 did not record
    that method. A machine that streams and also has `load` refuses their states until `unrecorded_method` names it: "save" or "save_to".

    `min_version` and `version` declare the oldest and the newest application version that this build supports. The version in force is
    `context.version`, and the last argument of `save(version)`, `load(state, version)`, `save_to(writer, version)` and `load_from(reader, version)`.
    These must take it unless the build supports only one version; `digest(version)` may. Outside its range the replica stays unready and retries.

    If `apply` or `load` raises, the process exits, because the state may be half changed. A failing `save` or `digest` is logged and reported to
    the member. `start` raises what `new` raises, and TypeError if `apply` is missing or `streaming` is needed. It logs an error if `save` or `load`
    is missing.
    """
    options = Options(
        streaming=streaming,
        digest=digest,
        context=context,
        thread_bound=thread_bound,
        create_on_caller=create_on_caller,
        version=version,
        min_version=min_version,
        unrecorded_method=unrecorded_method,
    )
    return Application(new, address or default_address(), options)


class BaseApplication:
    """The parts that the threaded and the asyncio interface share."""

    def __init__(self, new: Callable[[], Any], address: str, reads_on_machine_thread: bool, options: Options = DEFAULTS) -> None:
        self._process = os.getpid()
        self._connection = Connection(address)
        self._feed = Feed(new, address, options)
        self._reader = Reader(self._connection, self._feed, reads_on_machine_thread)
        self._proposer = Proposer(self._connection, self._reader.sessions_begun)

    def is_leader(self) -> bool:
        """Whether the local member leads, and this replica is connected to it and has caught up. It never blocks.

        It is a hint: two replicas can briefly both return True. Protect external effects with `Context.fencing_token`.
        """
        return self._feed.applier.changes.is_leader and not self._connection.is_closed and os.getpid() == self._process

    def stop(self) -> None:
        """Stops applying commands and closes the connections. In a forked child it leaves the parent's replica running."""
        self._connection.close()
        if os.getpid() == self._process:
            self._feed.stop()


class Application(BaseApplication, Generic[M]):
    """A running state machine. Threads may share it. Timeouts are in seconds, and None waits forever.

    While another process runs the member's state machine, calls wait for it to end, and raise `AlreadyConnected` when their time is over.
    """

    def __init__(self, new: Callable[[], M], address: str, options: Options = DEFAULTS) -> None:
        super().__init__(new, address, reads_on_machine_thread=False, options=options)

    def propose(
        self, command: bytes, key: str | bytes | None = None, timeout: float | None = 10.0, *, shrinks: bool = False, check_key: bool = True
    ) -> bytes:
        """Replicates the command and returns its result. It is retried until the timeout and applied at most once.

        A later call with the same idempotency `key` (1 to 256 bytes), on any member, returns the first result, or raises `KeyReused` if its
        command differs. Set `shrinks` for a command that makes the state smaller: it is accepted even when the state has outgrown its limit.
        `check_key` is deprecated and ignored.
        """
        return steps.run(self._proposer.propose(Proposal(command, key, shrinks), timeout))

    def propose_many(self, commands: Iterable[bytes], timeout: float | None = 10.0, *, key: str | bytes | None = None) -> list[bytes]:
        """Applies the commands in their order, each at most once, and returns their results. Other callers' commands may come between them.

        It raises what `propose` raises. The exception's `results` has an item for each command that is known to be applied, with None for a lost
        result. After `OutcomeUnknown`, up to 32 further commands may be applied. After `ResultLost`, all are.

        With an idempotency `key`, a later call with the same key and commands applies only those that are missing, and returns the first results
        of the others. Other commands under that key raise `KeyReused`.
        """
        return steps.run(self._proposer.propose_many(commands, timeout, key))

    def read(self, look: Callable[[M], T], timeout: float | None = 10.0) -> T:
        """Returns `look(machine)` once the machine has every command that was acknowledged before this call.

        `look` must not change the state, and must copy anything mutable that it returns. It runs on the calling thread, or on the machine's
        thread if the machine sets `thread_bound = True`. A callback that fails sqlite3's thread check is run again on the machine's thread.
        """
        return steps.run(self._reader.read(look, timeout)).get()

    def read_local(self, look: Callable[[M], T], timeout: float | None = 10.0) -> T:
        """Like `read`, but needs no quorum and may return stale data. After a start it waits until the replica has caught up once."""
        return steps.run(self._reader.read_local(look, timeout)).get()

    def wait_ready(self, timeout: float | None = 10.0) -> None:
        """Waits until the replica is connected and has caught up once.

        Without a timeout, it raises `AlreadyConnected` once another process has had its place for a second.
        """
        steps.run(self._reader.wait_ready(timeout))

    def version(self, timeout: float | None = 10.0) -> int:
        """Returns the application version in force, with a linearizable read. Only a restore from a backup lowers it."""
        return steps.run(read_version(self._connection, timeout, self._feed))

    def wait_for_change(self, seen: int | None = None, timeout: float | None = 10.0) -> int:
        """Returns a counter once it differs from `seen`, which is the previous result. With None or 0 it returns at once.

        The counter rises when commands are applied, the state is replaced, or `is_leader` changes. It has a meaning only in this process.
        Raises TimeoutError if nothing changes in time.
        """
        return steps.run(self._reader.wait_for_change(seen, timeout))

    def watch(self) -> Iterator[Any]:
        """Yields messages with `term`, `leader_id` and `members`, now and after each change.

        It is a hint: another member may lead by the time it is read. While the local member is unreachable, `leader_id` is 0.
        """
        return iter(Watch(self._connection))
