"""A client without a replica, for worker processes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from . import steps
from .connection import Connection, default_address
from .proposer import Proposal, Proposer
from .reader import read_version
from .watch import Watch


def connect(address: str | None = None) -> Client:
    """Returns a client that only proposes, to the member at `address` (default: OUTRIGGER_APP, or 127.0.0.1:2382).

    Results come from the one process in the pod that called `start`. The client connects on first use, and threads and forked children may share it.
    Do not fork while another thread is in a call or a watch: gRPC can crash the child.
    """
    return Client(address or default_address())


class Client:
    """Proposes commands. To read, propose a command that changes nothing."""

    def __init__(self, address: str) -> None:
        self._connection = Connection(address)
        self._proposer = Proposer(self._connection)

    def propose(
        self, command: bytes, key: str | bytes | None = None, timeout: float | None = 10.0, *, shrinks: bool = False, check_key: bool = True
    ) -> bytes:
        """Works like `Application.propose`. Raises `Unsupported` if it needs a newer sidecar or replica."""
        return steps.run(self._proposer.propose(Proposal(command, key, shrinks), timeout))

    def propose_many(self, commands: Iterable[bytes], timeout: float | None = 10.0, *, key: str | bytes | None = None) -> list[bytes]:
        """Works like `Application.propose_many`."""
        return steps.run(self._proposer.propose_many(commands, timeout, key))

    def version(self, timeout: float | None = 10.0) -> int:
        """Works like `Application.version`."""
        return steps.run(read_version(self._connection, timeout))

    def watch(self) -> Iterator[Any]:
        """Works like `Application.watch`."""
        return iter(Watch(self._connection))

    def close(self) -> None:
        """Closes the connection. Proposals in flight raise `OutcomeUnknown`."""
        self._connection.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
