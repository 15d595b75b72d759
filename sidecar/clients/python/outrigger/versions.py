"""Passes the application version to a state machine's methods. A machine that declares no version never receives one."""

from __future__ import annotations

from typing import Any

from .inspection import accepts, attribute, has, parameters
from .options import Options
from .streaming import Streaming

# Each method's parameters before the version.
_PARAMETERS = {"save": (), "load": ("state",), "save_to": ("writer",), "load_from": ("reader",), "digest": ()}


def versioned_methods(machine: object, options: Options, streaming: Streaming) -> frozenset[str]:
    """The methods that receive the version. Raises TypeError if the machine supports several versions and would save or load without knowing which."""
    if not options.version:
        return frozenset()
    methods = frozenset(method for method in _PARAMETERS if _takes_version(machine, method))
    lacking = [method for method in streaming.methods() if method not in methods]
    if lacking and options.min_version < options.version:
        definitions = " and ".join(f"{method}({', '.join(['self', *_PARAMETERS[method], 'version'])})" for method in lacking)
        alternative = ", or pass streaming=False" if streaming.is_assumed else ""
        raise TypeError(
            f"{type(machine).__name__} supports the versions {options.min_version} to {options.version}, "
            f"so it must save and load the layout of the version in force: define {definitions}{alternative}"
        )
    return methods


class AtVersion:
    """A view of a machine in which the versioned methods already have their last argument."""

    def __init__(self, machine: object, methods: frozenset[str], version: int) -> None:
        self._machine, self._methods, self._version = machine, methods, version

    def __getattr__(self, name: str) -> Any:
        method = getattr(self._machine, name)
        return (lambda *arguments: method(*arguments, self._version)) if name in self._methods else method


def _takes_version(machine: object, method: str) -> bool:
    """An optional parameter may have another purpose, as in `save(self, indent=None)`, and so may `digest(self, data)`. There the name decides."""
    function, count = attribute(machine, method), len(_PARAMETERS[method])
    if not (has(machine, method) and accepts(function, count + 1)):
        return False
    is_named = [name.lstrip("_") for name in parameters(machine, method)[count : count + 1]] == ["version"]
    return is_named or (method != "digest" and not accepts(function, count))
