"""Calls a state machine's save and load methods."""

from __future__ import annotations

from typing import Any

from . import snapshot
from .snapshot import Spool
from .streaming import Streaming


def save(machine: Any, streaming: Streaming) -> Spool:
    if not streaming.saves:
        return Spool(on_disk=False, data=as_bytes(machine.save(), "save"))
    data = Spool(on_disk=True)
    try:
        with snapshot.writer(data) as writer:
            returned = machine.save_to(writer)
        if isinstance(returned, (bytes, bytearray, str)) and returned and not data.size:
            raise TypeError("`save_to` has to write the state to its argument, not return it")
    except BaseException:
        data.close()
        raise
    return data


def load(machine: Any, streams: bool, saved: Spool, span: range) -> None:
    """Loads a part of `saved`, which it may close."""
    if streams:
        machine.load_from(snapshot.reader(saved, span))
        return
    data = saved.read(span.start, len(span))
    saved.close()
    machine.load(data)


def as_bytes(value: object, method: str) -> bytes:
    if not isinstance(value, (bytes, bytearray, memoryview)):
        raise TypeError(f"`{method}` has to return bytes, not {'None' if value is None else type(value).__name__}")
    # This copies only mutable buffers, which later commands could change.
    return bytes(value)
