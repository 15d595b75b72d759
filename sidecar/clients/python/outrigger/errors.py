"""The library's exceptions. A plain `TimeoutError` or `ValueError` from a proposal means that the command was not applied."""


class OutcomeUnknown(Exception):
    """The command may or may not have been applied. Read the state, or propose it again with the same key."""


class ResultLost(Exception):
    """The command was applied, but its result is no longer available."""


class KeyReused(ValueError):
    """The idempotency key was first used for a different command. This one was not applied."""


class AlreadyConnected(TimeoutError):
    """The call's time ran out while another process ran this member's state machine."""


class ReentrantCall(RuntimeError):
    """The call came from a state machine method or a read callback, where it would deadlock."""


class Unsupported(RuntimeError):
    """The pod's replica does not support clients that only propose. Nothing was applied."""
