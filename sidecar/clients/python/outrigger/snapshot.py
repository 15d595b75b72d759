"""Saved states: one SessionState message, framed by hand so that the application's part is never copied as a whole."""

from __future__ import annotations

import io
import logging
import tempfile
from collections.abc import Iterator
from typing import Any, BinaryIO

from .sessions import Sessions, SessionState

log = logging.getLogger("outrigger")

PIECE_BYTES = 512 * 1024
_VARINT, _FIXED64, _LENGTH_DELIMITED, _FIXED32 = 0, 1, 2, 5
_DATA_TAG = SessionState.DESCRIPTOR.fields_by_name["data"].number << 3 | _LENGTH_DELIMITED
# No protobuf message begins with this byte, so libraries before 0.6.0 refuse the state.
_FORMAT_2 = b"\x17"


class Spool:
    """Bytes that are appended and then read. On disk they are in an unlinked temporary file, and move to memory if that cannot be written."""

    def __init__(self, *, on_disk: bool, data: bytes = b"") -> None:
        # BytesIO shares `data` until it is written to.
        self._file: BinaryIO = io.BytesIO(data)
        self.size = len(data)
        if on_disk:
            try:
                self._file = tempfile.TemporaryFile(buffering=0)
            except OSError as error:
                _warn_of_memory(error)

    def append(self, data: bytes | memoryview) -> None:
        rest = memoryview(data)
        self._file.seek(self.size)
        while rest:
            try:
                written = self._file.write(rest)
            except OSError as error:
                _warn_of_memory(error)
                self._move_to_memory()
                continue
            self.size += written
            rest = rest[written:]

    def read(self, offset: int, size: int) -> bytes:
        self._file.seek(offset)
        return self._file.read(size)

    def pieces(self) -> Iterator[bytes]:
        for offset in range(0, self.size, PIECE_BYTES):
            yield self.read(offset, PIECE_BYTES)

    def close(self) -> None:
        self._file.close()

    def _move_to_memory(self) -> None:
        memory = io.BytesIO()
        memory.writelines(self.pieces())
        self._file.close()
        self._file = memory


def _warn_of_memory(error: OSError) -> None:
    log.warning("buffering the saved state in memory; set TMPDIR to a writable volume with room for it: %s", error)


class _Appender(io.RawIOBase):
    def __init__(self, spool: Spool) -> None:
        self._spool = spool

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self._spool.append(data)
        return len(data)

    def tell(self) -> int:
        return self._spool.size


class _Window(io.RawIOBase):
    def __init__(self, spool: Spool, span: range) -> None:
        self._spool, self._span, self._offset = spool, span, 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        self._offset = max(0, offset + (0, self._offset, len(self._span))[whence])
        return self._offset

    def readinto(self, buffer: Any) -> int:
        data = self._take(min(len(buffer), PIECE_BYTES))
        buffer[: len(data)] = data
        return len(data)

    def readall(self) -> bytes:
        # The default joins small pieces, which takes twice the memory.
        return self._take(len(self._span))

    def _take(self, size: int) -> bytes:
        size = max(0, min(size, len(self._span) - self._offset))
        data = self._spool.read(self._span.start + self._offset, size)
        self._offset += len(data)
        return data


def writer(spool: Spool) -> BinaryIO:
    """A file object that appends to the spool. Closing it leaves the spool open."""
    return io.BufferedWriter(_Appender(spool), 64 * 1024)


def reader(spool: Spool, span: range) -> BinaryIO:
    """A file object for a part of the spool. Closing it leaves the spool open."""
    return io.BufferedReader(_Window(spool, span), 64 * 1024)


class Snapshot:
    """A saved state: the method that wrote `data`, and then the bytes of `Sessions.save`. It owns `data`, the application's part."""

    def __init__(self, sessions: Sessions, data: Spool, method: int, needs_record: bool) -> None:
        record = (_FORMAT_2 if needs_record else b"") + SessionState(method=method).SerializeToString()
        state = sessions.to_message()
        self._tail = SessionState(begun=state.begun, applied=state.applied).SerializeToString()
        state.begun = state.applied = 0
        self._head = record + state.SerializeToString() + (_varint(_DATA_TAG) + _varint(data.size) if data.size else b"")
        self.data = data
        self.size = len(self._head) + data.size + len(self._tail)

    def pieces(self) -> Iterator[bytes]:
        """Yields the state in pieces of up to PIECE_BYTES. The last one is the only one that may be empty."""
        for offset in range(0, len(self._head), PIECE_BYTES):
            yield self._head[offset : offset + PIECE_BYTES]
        yield from self.data.pieces()
        yield self._tail


def parse(saved: Spool) -> tuple[Sessions, range, int]:
    """Returns the sessions of a saved state, where the application's part is, and the method that wrote it."""
    file, others, data = reader(saved, range(saved.size)), bytearray(), range(0)
    if file.read(1) != _FORMAT_2:
        file.seek(0)
    while (start := file.tell()) < saved.size:
        tag = _read_varint(file)
        size = _skip_to_value(file, tag & 7)
        value = range(file.tell(), file.tell() + size)
        if value.stop > saved.size:
            raise ValueError("the saved state is truncated")
        if tag == _DATA_TAG:
            data = value
            file.seek(value.stop)
        else:
            file.seek(start)
            others += file.read(value.stop - start)
    state = SessionState.FromString(bytes(others))
    return Sessions.from_message(state), data, state.method


def _skip_to_value(file: BinaryIO, wire_type: int) -> int:
    """Returns how many bytes of the field remain."""
    if wire_type == _LENGTH_DELIMITED:
        return _read_varint(file)
    if wire_type == _VARINT:
        _read_varint(file)
        return 0
    if wire_type in (_FIXED64, _FIXED32):
        return 8 if wire_type == _FIXED64 else 4
    raise ValueError("the saved state was not written by an Outrigger client library")


def _varint(value: int) -> bytes:
    encoded = bytearray()
    while value > 0x7F:
        encoded.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes(encoded) + bytes([value])


def _read_varint(file: BinaryIO) -> int:
    value = 0
    for shift in range(0, 70, 7):
        byte = file.read(1)
        if not byte:
            raise ValueError("the saved state is truncated")
        value |= (byte[0] & 0x7F) << shift
        if byte[0] < 0x80:
            return value
    raise ValueError("the saved state was not written by an Outrigger client library")
