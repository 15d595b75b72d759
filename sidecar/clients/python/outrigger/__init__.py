"""A state machine of your own, replicated by the Outrigger sidecar beside it.

    class Counter:
        value = 0

        def apply(self, command):  # bytes; the same on every member, in the same order
            self.value += int(command)
            return str(self.value).encode()

        def save(self):
            return str(self.value).encode()

        def load(self, state):
            self.value = int(state)

    counter = outrigger.start(Counter)
    counter.propose(b"1")                      # applied once, whatever breaks
    counter.read(lambda state: state.value)    # has all that was acknowledged before

The state must follow from the commands alone. For time and randomness, define `apply(self, command, context)`: see `Context`.

`connect` is for worker processes, `Durable` for state on disk, `outrigger.aio` for asyncio, and `outrigger.testing` for unit tests.
"""

from . import aio
from .application import Application, start
from .client import Client, connect
from .errors import (
    AlreadyConnected,
    KeyReused,
    OutcomeUnknown,
    ReentrantCall,
    ResultLost,
    Unsupported,
)
from .machine import Context, Durable

__version__ = "0.6.0"

__all__ = [
    "AlreadyConnected",
    "Application",
    "Client",
    "Context",
    "Durable",
    "KeyReused",
    "OutcomeUnknown",
    "ReentrantCall",
    "ResultLost",
    "Unsupported",
    "aio",
    "connect",
    "start",
]
