"""Calls a state machine's save and load methods.

A saved state does not say which method wrote it. If a machine has two ways to load, the one after which it saves the same bytes again is the right one.
"""

from __future__ import annotations

import io
import logging
import zlib
from collections.abc import Callable
from typing import Any

from . import snapshot
from .snapshot import PIECE_BYTES, Spool
from .streaming import Streaming, rejects_binary_file

log = logging.getLogger("outrigger")

# `load` takes several times a state's size in memory. A larger state gets there only if a streaming method has failed.
MAX_COMPARED_BYTES = 16 * 1024 * 1024


class Codec:
    def __init__(self, name: str, streaming: Streaming) -> None:
        self._name, self._streaming = name, streaming
        # After one success, a failure of the chosen method is no sign that it is the wrong one.
        self._may_use_other_save = streaming.has_other_save

    def save(self, machine: Any) -> Spool:
        if not self._streaming.saves:
            state = machine.save()
            if state is None and self._may_use_other_save:
                return _save_to(machine)
            self._may_use_other_save = False
            return Spool(on_disk=False, data=as_bytes(state, "save"))
        try:
            data = _save_to(machine)
        except Exception as error:
            if not (self._may_use_other_save and rejects_binary_file(error)):
                raise
            return Spool(on_disk=False, data=as_bytes(machine.save(), "save"))
        self._may_use_other_save = self._may_use_other_save and not data.size
        return data

    def load(self, empty: Callable[[], Any], saved: Spool, span: range) -> None:
        """Loads a part of `saved` into the machine that `empty` last returned. Each call of `empty` discards the previous one."""
        streams = self._streaming.loads
        if not self._streaming.has_other_load:
            _load(empty(), saved, span, streams, closes=True)
            return
        try:
            if self._load_chosen(empty(), saved, span):
                return
        except Exception as error:
            if not self._load_other(empty, saved, span):
                log.error("%s has `load` and `load_from`, and %s failed: pass streaming=True or False to `start`", self._name, _loader(streams))
                raise error
        else:
            if not self._load_other(empty, saved, span):
                _load(empty(), saved, span, streams)
                return
        log.warning("%s's state was loaded with %s, which fits it: pass streaming=%s to `start`", self._name, _loader(not streams), not streams)

    def _load_chosen(self, machine: Any, saved: Spool, span: range) -> bool:
        """Returns False if the other method may be the right one."""
        _load(machine, saved, span, self._streaming.loads)
        if not self._streaming.loads:
            return True
        try:
            return _saves_again(machine, self._streaming.saves, saved, span) or len(span) > MAX_COMPARED_BYTES
        except Exception:
            return False

    def _load_other(self, empty: Callable[[], Any], saved: Spool, span: range) -> bool:
        """Returns whether the other method is certainly the right one."""
        machine = empty()
        try:
            _load(machine, saved, span, not self._streaming.loads)
            if self._streaming.saves:
                try:
                    if _saves_again(machine, True, saved, span):
                        return False
                except Exception as error:
                    if rejects_binary_file(error):
                        return True
            return _saves_again(machine, False, saved, span)
        except Exception:
            return False


def as_bytes(value: object, method: str) -> bytes:
    if not isinstance(value, (bytes, bytearray, memoryview)):
        raise TypeError(f"`{method}` has to return bytes, not {'None' if value is None else type(value).__name__}")
    # This copies only mutable buffers, which later commands could change.
    return bytes(value)


def _loader(streams: bool) -> str:
    return "`load_from`" if streams else "`load`"


def _save_to(machine: Any) -> Spool:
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


def _load(machine: Any, saved: Spool, span: range, streams: bool, closes: bool = False) -> None:
    """`closes` frees `saved` as early as possible."""
    if streams:
        machine.load_from(snapshot.reader(saved, span))
        return
    data = saved.read(span.start, len(span))
    if closes:
        saved.close()
    machine.load(data)


def _saves_again(machine: Any, streams: bool, saved: Spool, span: range) -> bool:
    """Whether the machine saves the bytes that it has loaded, in any order."""
    again, original = _Checksum(), _Checksum()
    if streams:
        with io.BufferedWriter(again) as writer:
            machine.save_to(writer)
    else:
        again.write(machine.save())
    for offset in span[::PIECE_BYTES]:
        original.write(saved.read(offset, min(PIECE_BYTES, span.stop - offset)))
    return again.value() == original.value()


class _Checksum(io.RawIOBase):
    """The number and the sum of the bytes. Neither depends on the order of a set or a dict."""

    _size, _adler = 0, 1

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._size, self._adler = self._size + len(data), zlib.adler32(data, self._adler)
        return len(data)

    def tell(self) -> int:
        return self._size

    def value(self) -> tuple[int, int]:
        # The low half of Adler-32 is the sum of the bytes.
        return self._size, self._adler & 0xFFFF
