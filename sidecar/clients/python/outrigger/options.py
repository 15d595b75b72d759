"""The options of `start`, which say how the library uses a state machine."""

from __future__ import annotations

from dataclasses import dataclass, fields

MAX_VERSION = 2**32 - 1


@dataclass(frozen=True)
class Options:
    """`outrigger.start` describes the fields. None leaves a choice to the machine's definition."""

    streaming: bool | None = None
    digest: bool | None = None
    context: bool | None = None
    thread_bound: bool | None = None
    create_on_caller: bool = False
    version: int = 0
    min_version: int = 0
    unrecorded_method: str | None = None

    def __post_init__(self) -> None:
        for field in fields(self):
            value = getattr(self, field.name)
            if field.name in ("version", "min_version"):
                _check_version(field.name, value)
            elif field.name == "unrecorded_method":
                if value not in (None, "save", "save_to"):
                    raise ValueError(f'`unrecorded_method` is {value!r}: pass "save" or "save_to", or leave it out')
            elif not isinstance(value, bool) and value is not field.default:
                raise TypeError(f"`{field.name}` is {value!r}: pass True or False, or leave it out")
        if self.min_version > self.version:
            raise ValueError(f"`min_version` is {self.min_version}, above `version`, which is {self.version}: set `version` to the newest supported one")

    def supports(self, version: int) -> bool:
        return self.min_version <= version <= self.version


def _check_version(name: str, value: object) -> None:
    problem = f"`{name}` is {value!r}: pass an integer from 0 to {MAX_VERSION}"
    if isinstance(value, bool) or not isinstance(value, int):
        raise TypeError(problem)
    if not 0 <= value <= MAX_VERSION:
        raise ValueError(problem)


DEFAULTS = Options()
