"""Chooses between `save` and `save_to`, and between `load` and `load_from`.

A saved state does not record which method wrote it, so the choice depends only on the option `streaming` and on the methods' signatures.
"""

from __future__ import annotations

from typing import NamedTuple

from .inspection import has, parameters


class Streaming(NamedTuple):
    """Which streaming methods are used."""

    saves: bool
    loads: bool
    # The machine also has `save` and `load`, and no option has chosen between the two pairs.
    is_assumed: bool = False

    def methods(self) -> list[str]:
        """The names of the methods that are called."""
        return ["save_to" if self.saves else "save", "load_from" if self.loads else "load"]


def choose(machine: object, option: bool | None, is_durable: bool) -> Streaming:
    """`option` is the argument `streaming` of `start`. Raises TypeError if the machine lacks the methods that it asks for, or needs the option."""
    name = type(machine).__name__
    has_basic_pair = has(machine, "save") and has(machine, "load")
    if option is False:
        if not has_basic_pair:
            raise TypeError(f"streaming=False needs {name}.save and {name}.load: define both, or leave the option out")
        return Streaming(False, False)
    if option:
        if not (has(machine, "save_to") or has(machine, "load_from")):
            raise TypeError(f"streaming=True needs {name}.save_to or {name}.load_from: define them, or leave the option out")
        return Streaming(has(machine, "save_to"), has(machine, "load_from"))
    saves = _is_candidate(machine, "save_to", "writer", instead_of="save")
    loads = _is_candidate(machine, "load_from", "reader", instead_of="load")
    if is_durable or not has_basic_pair:
        return Streaming(saves, loads)
    if saves != loads:
        basic, streamed = ("save", "save_to") if saves else ("load", "load_from")
        raise TypeError(f"{name} has both `{basic}` and `{streamed}`: pass streaming=False to `start` to use `{basic}`, or streaming=True to use `{streamed}`")
    return Streaming(saves, loads, is_assumed=saves)


def _is_candidate(machine: object, method: str, parameter: str, instead_of: str) -> bool:
    """A class with `save` may have an unrelated `save_to(path)`, so the parameter's name decides if it has both."""
    return has(machine, method) and (not has(machine, instead_of) or parameters(machine, method)[:1] == [parameter])
