"""The options of `start`, which say how the library uses a state machine."""

from __future__ import annotations

from dataclasses import dataclass, fields


@dataclass(frozen=True)
class Options:
    """`outrigger.start` describes the fields. None leaves a choice to the machine's definition."""

    streaming: bool | None = None
    digest: bool | None = None
    context: bool | None = None
    thread_bound: bool | None = None
    create_on_caller: bool = False

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            if not isinstance(value, bool) and value is not field.default:
                raise TypeError(f"`{field.name}` is {value!r}: pass True or False, or leave it out")


DEFAULTS = Options()
