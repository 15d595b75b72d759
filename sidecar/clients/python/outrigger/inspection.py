"""Looks at a state machine's methods without calling them."""

from __future__ import annotations

import inspect
from typing import Any


def attribute(machine: object, name: str) -> Any:
    """None if there is no such attribute. A machine's own `__getattr__` may say so with any exception, such as KeyError."""
    try:
        return getattr(machine, name)
    except Exception:
        return None


def has(machine: object, method: str) -> bool:
    return callable(attribute(machine, method))


def accepts(method: Any, arguments: int) -> bool:
    try:
        inspect.signature(method, follow_wrapped=False).bind(*[None] * arguments)
    except TypeError:
        return False
    except ValueError:  # Extension methods may have no signature.
        pass
    return True


def parameters(machine: object, method: str) -> list[str]:
    try:
        return list(inspect.signature(getattr(machine, method)).parameters)
    except ValueError:
        return []
