"""Chooses between `save` and `save_to`, and between `load` and `load_from`.

A saved state records the method that wrote it, and only that method's counterpart loads it. docs/reference/state-machine-protocol.md has the rules.
"""

from __future__ import annotations

from typing import NamedTuple

from .inspection import has, parameters
from .options import Options
from .sessions import SessionState

UNRECORDED, SAVE, SAVE_TO, SAVE_VERSION = SessionState.METHOD_UNSPECIFIED, SessionState.SAVE, SessionState.SAVE_TO, SessionState.SAVE_VERSION


class Streaming(NamedTuple):
    """Which methods save and load a machine."""

    # Whether the streaming methods handle the states of this build.
    saves: bool
    loads: bool
    # Whether it has the counterpart of the method that it does not save with.
    loads_other: bool
    # The method that wrote the states without a record; UNRECORDED if that is ambiguous.
    unrecorded: int
    # The machine also has `save` and `load`, and no option has chosen between the two pairs.
    is_assumed: bool

    @property
    def method(self) -> int:
        """The SessionState.method of this build's states."""
        return int(SAVE_TO if self.saves else SAVE)

    @property
    def needs_record(self) -> bool:
        """Whether a library that ignores the record might load this build's states with another method."""
        return self.unrecorded != self.method

    def methods(self) -> list[str]:
        """The names of the methods that handle the states of this build."""
        return ["save_to" if self.saves else "save", "load_from" if self.loads else "load"]

    def streams_load_of(self, recorded: int) -> bool:
        """Whether `load_from` loads a state with this SessionState.method. Raises TypeError if no method is known to load it."""
        method = recorded or self.unrecorded
        if method in (self.method, SAVE_VERSION):
            return self.loads
        if method == UNRECORDED:
            raise TypeError(
                "a library before 0.6.0 saved this state without recording the method, and the state machine has both `load` and `load_from`: "
                'pass unrecorded_method="save" to `start` if the builds with that library saved with `save`, or unrecorded_method="save_to" if they streamed'
            )
        if method not in (SAVE, SAVE_TO):
            raise TypeError(f"this state was saved with the unknown method {method}: upgrade the library")
        if self.loads_other:
            return not self.saves
        if method == SAVE:
            raise TypeError("this state was saved with `save`, and the state machine has no `load`: keep the `load` of the build that saved it")
        raise TypeError(
            "this state was saved with `save_to`, and the state machine has no `load_from`: "
            "keep the `load_from` of the build that saved it, and pass streaming=False to `start` to save with `save`"
        )


def choose(machine: object, options: Options) -> Streaming:
    """Raises TypeError if the machine lacks the methods that the option `streaming` asks for, or needs that option."""
    saves, loads = _own_methods(machine, options.streaming)
    loads_other = has(machine, "load") if saves else loads or (options.streaming is False and has(machine, "load_from"))
    has_two_ways = saves and loads and loads_other
    only_way = UNRECORDED if has_two_ways else SAVE_TO if saves else SAVE
    unrecorded = {"save": SAVE, "save_to": SAVE_TO, None: only_way}[options.unrecorded_method]
    return Streaming(saves, loads, loads_other, unrecorded, is_assumed=has_two_ways and has(machine, "save") and options.streaming is None)


def _own_methods(machine: object, option: bool | None) -> tuple[bool, bool]:
    """Whether `save_to` saves, and whether `load_from` loads what this build saves."""
    name = type(machine).__name__
    has_basic_pair = has(machine, "save") and has(machine, "load")
    if option is False:
        if not has_basic_pair:
            raise TypeError(f"streaming=False needs {name}.save and {name}.load: define both, or leave the option out")
        return False, False
    if option:
        if not (has(machine, "save_to") or has(machine, "load_from")):
            raise TypeError(f"streaming=True needs {name}.save_to or {name}.load_from: define them, or leave the option out")
        return has(machine, "save_to"), has(machine, "load_from")
    saves = _is_candidate(machine, "save_to", "writer", instead_of="save")
    loads = _is_candidate(machine, "load_from", "reader", instead_of="load")
    if has_basic_pair and saves != loads:
        basic, streamed = ("save", "save_to") if saves else ("load", "load_from")
        raise TypeError(
            f"{name} has both `{basic}` and `{streamed}`: pass streaming=False to `start` to use `{basic}`, "
            f"or streaming=True to use `{streamed}`, which must then have the format of `{basic}`"
        )
    return saves, loads


def _is_candidate(machine: object, method: str, parameter: str, instead_of: str) -> bool:
    """A class with `save` may have an unrelated `save_to(path)`, so the parameter's name decides if it has both."""
    return has(machine, method) and (not has(machine, instead_of) or parameters(machine, method)[:1] == [parameter])
