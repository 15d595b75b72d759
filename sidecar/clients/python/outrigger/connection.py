"""The gRPC channel to the member, and the guard against calls that would deadlock."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NamedTuple

import grpc

from .batches import Batches
from .errors import ReentrantCall
from .protocol import Consensus

# A dead member is noticed by pings, as the member notices a dead application.
OPTIONS = [
    ("grpc.max_receive_message_length", 4 * 1024 * 1024),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    # By default, pings stop after two on a quiet watch.
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.initial_reconnect_backoff_ms", 50),
    # A fixed HTTP/2 window. By default it grows with the sender's speed, and then holds much of a saved state that is loaded slowly.
    ("grpc.http2.bdp_probe", 0),
    ("grpc.http2.lookahead_bytes", 2 * 1024 * 1024),
    # Otherwise channels to one address share a connection.
    ("grpc.use_local_subchannel_pool", 1),
    # The member is in this pod.
    ("grpc.enable_http_proxy", 0),
]
# One response to `propose_many` has up to 32 results.
_CHANNEL_OPTIONS = list({**dict(OPTIONS), "grpc.max_receive_message_length": 17 * 1024 * 1024}.items())

_thread = threading.local()


def default_address() -> str:
    return os.environ.get("OUTRIGGER_APP", "127.0.0.1:2382")


class Opened(NamedTuple):
    channel: Any
    stub: Consensus
    batches: Batches


class Connection:
    """Each process opens its own channel on first use, because a channel does not survive a fork."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.is_closed = False
        # By process ID. A child keeps its parent's entry: closing that would shut down the parent's socket.
        self._channels: dict[int, Opened] = {}

    def stub(self) -> Consensus:
        return self.open().stub

    def open(self) -> Opened:
        """Raises ValueError after `close`, as gRPC does."""
        self.check_open()
        process = os.getpid()
        if process not in self._channels:
            channel = grpc.insecure_channel(self.address, options=_CHANNEL_OPTIONS)
            if self._channels.setdefault(process, Opened(channel, Consensus(channel), Batches(channel))).channel is not channel or self.is_closed:
                channel.close()
        return self._channels[process]

    def close(self) -> None:
        self.is_closed = True
        if opened := self._channels.get(os.getpid()):
            opened.channel.close()

    def check_open(self) -> None:
        if self.is_closed:
            raise ValueError("the connection to the member was closed by `stop` or `close`")

    @contextmanager
    def blocking(self, callback: str) -> Iterator[None]:
        """Marks this thread as running application code that this member's state machine waits for."""
        running = _thread.__dict__
        running[self.address] = callback
        try:
            yield
        finally:
            del running[self.address]

    def check_not_reentrant(self, call: str) -> None:
        if callback := _thread.__dict__.get(self.address):
            raise ReentrantCall(
                f"`{call}` was called from inside {callback} and would deadlock, because the state machine waits for that to return. "
                "Use the state directly, or make the call afterwards"
            )


def trailer(error: Any, name: str) -> Any:
    """A trailer of a failed call, or None."""
    return dict(error.trailing_metadata() or ()).get(name)


def reason(error: Any, earlier: str) -> str:
    """Why a call failed. The last retry often just runs out of time, and then the error before it is the cause."""
    return earlier if earlier and error.code() == grpc.StatusCode.DEADLINE_EXCEEDED else str(error.details())
