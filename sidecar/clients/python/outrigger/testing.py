"""Tests a state machine for determinism and safe upgrades without a cluster, from pytest or unittest.

    def test_seats_are_deterministic():
        outrigger.testing.check(Seats, [b"book ann", b"book bob", b"cancel ann"])
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from .testing_process import Build
from .testing_run import (
    FREQUENT_LOADS,
    RARE_LOADS,
    SEED_VARIABLE,
    Divergence,
    ReplicaFailed,
    Run,
    command_list,
)
from .testing_upgrade import Upgrade

__all__ = ["SEED_VARIABLE", "Build", "Divergence", "ReplicaFailed", "check", "check_upgrade"]


def check(
    new: Callable[[], Any],
    commands: Iterable[bytes],
    *,
    replicas: int = 3,
    seed: int | None = None,
    compare_saves: bool = False,
    **start_options: Any,
) -> list[bytes]:
    """Applies the commands to several replicas and returns the results. Raises `Divergence` at the first difference.

    Each replica is a process with its own PYTHONHASHSEED and an empty DATA_DIR, so `new` must be defined at module level (or be a
    `functools.partial` of such a class). Replica 0 never loads. The others load saved states at random points, and durable ones also restart.

    Results are compared after every command, and so are digests if the machine has `digest`. Set `compare_saves` to compare saved bytes too, if
    equal states save equal bytes. `seed` (default: OUTRIGGER_TEST_SEED, or random) fixes the hash seeds, the contexts and the loads.

    `start_options` are the options that the program passes to `outrigger.start`, such as `digest=False`. The commands run at `version`, as in a new cluster.
    """
    build, commands = Build(new, **start_options), command_list(commands)
    if replicas < 2:
        raise ValueError(f"comparing needs at least 2 replicas, not {replicas}")
    run, results = Run(seed, build.options.version), []
    with run.replicas([build] * replicas):
        _reload_some(run, len(commands), compare_saves)
        for data in commands:
            results.append(run.propose(data))
            _reload_some(run, len(commands), compare_saves)
    return results


def check_upgrade(
    old: Build | Callable[[], Any],
    new: Build | Callable[[], Any],
    commands: Iterable[bytes],
    new_commands: Iterable[bytes] = (),
    *,
    seed: int | None = None,
    compare_saves: bool | None = None,
    restore_keeps_files: bool = True,
) -> list[bytes]:
    """Checks that `new` can replace `old`, and be rolled back until the version rises. Returns the results of `commands` and `new_commands`.

    A build is a class that declares nothing, or a `Build`, such as `Build(Seats, version=2, min_version=1)`. `new_commands` are those that only
    the new build knows. A `Divergence` or `ReplicaFailed` names the command and one of these phases:

    - "mixed": both builds apply `commands` at the old version, and load each other's saved states.
    - "rollback": `new_commands` arrive before the rise, and the old build replays them. The new build must have treated them as the old one does.
    - "rise": starting again after `commands`, the version rises and the new build applies `new_commands`. The rise takes one command number.
    - "replay": the new build replays across the rise from earlier saved states.
    - "restore": a backup from before the rise is restored, and the old build starts on the new one's files, unless `restore_keeps_files` is False.

    Builds with the same `version` have only the first two phases. States are compared by `digest`. Without one, the saves of a build must have the
    same bytes in any order. `compare_saves=True` requires identical saves, and False compares none. `check` describes the processes and `seed`.
    """
    before, after = (build if isinstance(build, Build) else Build(build) for build in (old, new))
    commands, new_commands, version = command_list(commands), command_list(new_commands), before.options.version
    if not after.options.supports(version):
        raise ValueError(
            f"the new build supports the versions {after.options.min_version} to {after.options.version}, "
            f"so a cluster at the old build's version {version} would refuse it: include {version} in its range"
        )
    run = Run(seed, version)
    run.phase = "mixed"
    with run.replicas([before.named("old")] * 2 + [after.named("new")] * 2):
        return Upgrade(run, compare_saves, restore_keeps_files).play(commands, new_commands)


def _reload_some(run: Run, total: int, compare_saves: bool) -> None:
    """Compares states before the loads, which could hide a difference, and after them."""
    _compare_states(run, compare_saves)
    has_loaded = False
    for index, process in enumerate(run.processes[1:], 1):
        chance = FREQUENT_LOADS / max(total, 1) if index == 1 else min(0.3, RARE_LOADS / max(total, 1))
        if run.random.random() < chance or run.number == total:
            source = process if index == 1 else run.random.choice(run.processes)
            run.load(process, run.save(source), may_restart=run.random.random() < 0.5)
            has_loaded = True
    if has_loaded:
        _compare_states(run, compare_saves)


def _compare_states(run: Run, compare_saves: bool) -> None:
    run.compare_digests()
    if compare_saves:
        run.compare("state", run.ask_all("save_data"))
