"""The asyncio interface. It has the methods of `outrigger.Application` and `outrigger.Client`, and none of them blocks the event loop.

    counter = outrigger.aio.start(Counter)
    await counter.propose(b"1")
    await counter.read(lambda state: state.value)

The state machine's methods and read callbacks are ordinary functions, and run on the machine's thread. A cancelled proposal may still be applied.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import AsyncGenerator, Callable, Iterable
from contextlib import suppress
from typing import Any, Generic, TypeVar

from .application import BaseApplication
from .batches import Batched
from .connection import Connection, default_address
from .options import DEFAULTS, Options
from .proposer import Proposal, Proposer
from .reader import read_version
from .steps import PAUSE_SECONDS, Call, Step, Steps, Wait
from .watch import Watch

__all__ = ["Application", "Client", "connect", "start"]

M = TypeVar("M")
T = TypeVar("T")


def start(
    new: Callable[[], M],
    address: str | None = None,
    *,
    streaming: bool | None = None,
    digest: bool | None = None,
    context: bool | None = None,
    create_on_caller: bool = False,
    version: int = 0,
    min_version: int = 0,
    unrecorded_method: str | None = None,
) -> Application[M]:
    """Works like `outrigger.start`. It needs no running event loop, and returns once `new` has returned."""
    options = Options(
        streaming=streaming,
        digest=digest,
        context=context,
        create_on_caller=create_on_caller,
        version=version,
        min_version=min_version,
        unrecorded_method=unrecorded_method,
    )
    return Application(new, address or default_address(), options)


def connect(address: str | None = None) -> Client:
    """Works like `outrigger.connect`. It needs no running event loop."""
    return Client(address or default_address())


class Application(BaseApplication, Generic[M]):
    """See `outrigger.Application`."""

    def __init__(self, new: Callable[[], M], address: str, options: Options = DEFAULTS) -> None:
        super().__init__(new, address, reads_on_machine_thread=True, options=options)

    async def propose(
        self, command: bytes, key: str | bytes | None = None, timeout: float | None = 10.0, *, shrinks: bool = False, check_key: bool = True
    ) -> bytes:
        return await _run(self._proposer.propose(Proposal(command, key, shrinks), timeout))

    async def propose_many(self, commands: Iterable[bytes], timeout: float | None = 10.0, *, key: str | bytes | None = None) -> list[bytes]:
        return await _run(self._proposer.propose_many(commands, timeout, key))

    async def read(self, look: Callable[[M], T], timeout: float | None = 10.0) -> T:
        return (await _run(self._reader.read(look, timeout))).get()

    async def read_local(self, look: Callable[[M], T], timeout: float | None = 10.0) -> T:
        return (await _run(self._reader.read_local(look, timeout))).get()

    async def wait_ready(self, timeout: float | None = 10.0) -> None:
        await _run(self._reader.wait_ready(timeout))

    async def version(self, timeout: float | None = 10.0) -> int:
        return await _run(read_version(self._connection, timeout, self._feed))

    async def wait_for_change(self, seen: int | None = None, timeout: float | None = 10.0) -> int:
        return await _run(self._reader.wait_for_change(seen, timeout))

    def watch(self) -> AsyncGenerator[Any, None]:
        return _watch(self._connection)


class Client:
    """See `outrigger.Client`."""

    def __init__(self, address: str) -> None:
        self._connection = Connection(address)
        self._proposer = Proposer(self._connection)

    async def propose(
        self, command: bytes, key: str | bytes | None = None, timeout: float | None = 10.0, *, shrinks: bool = False, check_key: bool = True
    ) -> bytes:
        return await _run(self._proposer.propose(Proposal(command, key, shrinks), timeout))

    async def propose_many(self, commands: Iterable[bytes], timeout: float | None = 10.0, *, key: str | bytes | None = None) -> list[bytes]:
        return await _run(self._proposer.propose_many(commands, timeout, key))

    def watch(self) -> AsyncGenerator[Any, None]:
        return _watch(self._connection)

    async def version(self, timeout: float | None = 10.0) -> int:
        return await _run(read_version(self._connection, timeout))

    def close(self) -> None:
        self._connection.close()

    async def __aenter__(self) -> Client:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


async def _run(steps: Steps[T]) -> T:
    try:
        step = next(steps)
        while True:
            try:
                response = await _perform(step)
            except Exception as error:
                step = steps.throw(error)
            else:
                step = steps.send(response)
    except StopIteration as end:
        return end.value
    finally:
        steps.close()


async def _perform(step: Step) -> Any:
    if isinstance(step, Batched):
        return await step.run_async()
    if isinstance(step, Call):
        call = step.method.future(step.request, timeout=step.seconds)
        try:
            await _until_done(call, None)
        finally:
            call.cancel()
        return call.result()
    if isinstance(step, Wait):
        await _until_done(step.future, step.seconds)
    else:
        await asyncio.sleep(PAUSE_SECONDS)
    return None


async def _until_done(future: Any, seconds: float | None) -> None:
    """Waits for a future of gRPC or of concurrent.futures."""
    loop, done = asyncio.get_running_loop(), asyncio.Event()
    future.add_done_callback(lambda _: _call_on(loop, done.set))
    timer = None if seconds is None else loop.call_later(seconds, done.set)
    try:
        await done.wait()
    finally:
        if timer:
            timer.cancel()


def _call_on(loop: asyncio.AbstractEventLoop, callback: Callable[..., None], *arguments: Any) -> None:
    with suppress(RuntimeError):  # The loop is closed, so nobody waits.
        loop.call_soon_threadsafe(callback, *arguments)


async def _watch(connection: Connection) -> AsyncGenerator[Any, None]:
    loop, watch = asyncio.get_running_loop(), Watch(connection)
    # It grows by one small message per election or membership change that is not consumed.
    changes: asyncio.Queue[Any] = asyncio.Queue()

    def forward() -> None:
        try:
            for change in watch:
                _call_on(loop, changes.put_nowait, change)
        finally:
            _call_on(loop, changes.put_nowait, None)

    threading.Thread(target=forward, name="outrigger-watch", daemon=True).start()
    try:
        while (change := await changes.get()) is not None:
            yield change
    finally:
        watch.cancel()
