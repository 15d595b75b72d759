"""The phases of `check_upgrade`.

Each build has a reference replica, which only applies commands, and one that keeps loading saved states. Comparing the two shows what a load has lost.
"""

from __future__ import annotations

from collections import Counter

from .testing_process import Build, ReplicaProcess
from .testing_run import FREQUENT_LOADS, Run, Saved

_ADVICE = {
    "mixed": "Until the version rises, both builds must apply commands alike and load each other's states. "
    "The new build must keep the old behavior and layout below its `version`, which must be higher than the old one.",
    "rollback": "A rollback would change an acknowledged command or lose state. New behavior must wait for a higher `version`.  "
    "While `context.version` is below it, treat new commands as the old build does, and keep the layout of any files.",
    "rise": "Look for state that the new layout leaves out, and for state that the new build collects before the rise but cannot save in the old layout.",
    "replay": "A replay must not depend on where it starts. Take the version from `context.version` and from the argument of `load`.",
    "restore": "After a restore from before the rise, the old build starts on the new build's files, so its `reset` must drop and recreate the schema. "
    "If you will delete the files instead, pass restore_keeps_files=False.",
}
_SAVES_NOTE = "Saved bytes were compared. If equal states can save different bytes, define `digest` or pass compare_saves=False."
_IGNORED_VERSION_NOTE = (
    "The new build's `save` ignores its version: it writes the same before and after the rise, and not what the old build writes. "
    "Write the old layout at the old version, or pass compare_saves=False."
)


def _contents(data: bytes) -> frozenset[tuple[int, int]]:
    """The count of each byte, which does not depend on the order of a set or a dict."""
    return frozenset(Counter(data).items())


class Upgrade:
    """`run` has two replicas of the old build, followed by two of the new one."""

    def __init__(self, run: Run, compare_saves: bool | None, restore_keeps_files: bool = True) -> None:
        self._run, self._compare_saves, self._restore_keeps_files = run, compare_saves, restore_keeps_files
        self._old_reference, self._old_loader, self._new_reference, self._new_loader = run.processes
        # One for each entry of the log.
        self._results: list[bytes] = []

    def play(self, commands: list[bytes], new_commands: list[bytes]) -> list[bytes]:
        run, old, new = self._run, self._old_reference.build, self._new_reference.build
        crosswise = {self._old_loader: self._new_reference, self._new_loader: self._old_reference}

        self._enter("mixed")
        empty = run.save(self._old_reference)
        self._propose(commands, crosswise)
        saved_by_old, saved_by_new = run.save(self._old_reference), run.save(self._new_reference)
        saves_before_rise = run.ask_all("save_data")

        self._enter("rollback")
        self._propose(new_commands, crosswise)
        self._replay(self._old_loader, saved_by_new)
        self._replace(self._new_loader, old)
        self._continue_after_rollback()
        if new.options.version == old.options.version:
            self._enter("mixed")
            self._replace(self._old_loader, new)
            return self._results

        self._enter("rise")
        self._rewind(saved_by_old)
        self._replace(self._old_loader, new)
        self._results.append(run.raise_version(new.options.version))
        self._check_version_is_used(saves_before_rise)
        after_rise = run.save(self._old_loader)
        self._propose(new_commands, {self._old_loader: self._old_loader})

        self._enter("replay")
        for saved in empty, saved_by_old, saved_by_new, after_rise:
            self._replay(self._old_loader, saved)
        results = self._results[: len(commands)] + self._results[len(commands) + 1 :]

        self._enter("restore")
        self._restore(saved_by_old)
        return results

    def _continue_after_rollback(self) -> None:
        """The old build must also write to the new one's files, not only open them."""
        run, process = self._run, self._new_loader
        process.replace(self._new_reference.build, keeps_files=False)
        process.ask("create", run.version)
        for command, _ in run.log:
            run.number = command.number
            run.compare("result", {self._old_reference: self._results[run.number - 1], process: process.ask("apply", command.SerializeToString())})
            if run.number == 1:
                saved = run.save(process)
                process.replace(self._old_reference.build)
                run.load(process, saved, may_restart=True)

    def _check_version_is_used(self, before: dict[ReplicaProcess, bytes]) -> None:
        """An old build that ignores unknown fields loads an early new layout, so no other check would notice it."""
        old, again, new = (_contents(before[each]) for each in (self._old_reference, self._old_loader, self._new_reference))
        if self._compare_saves is not False and old == again != new == _contents(self._new_reference.ask("save_data")):
            self._run.advice = _IGNORED_VERSION_NOTE
            self._run.compare("state", {each: before[each] for each in (self._old_reference, self._new_reference)})

    def _restore(self, backup: Saved) -> None:
        """Starts the old build on migrated files. A backup may have only commands, or a saved state."""
        run, process = self._run, self._old_loader
        run.number, run.version, run.processes = 0, backup.version, [self._old_reference, process]
        del run.log[backup.number :]
        process.replace(self._old_reference.build, self._restore_keeps_files)
        process.ask("restart", 0, run.version)
        process.ask("reset", run.version)
        for command, _ in run.log:
            run.number = command.number
            run.compare("result", {self._old_reference: self._results[run.number - 1], process: process.ask("apply", command.SerializeToString())})
        for each in run.processes:
            run.load(each, backup)
            self._compare_states()

    def _enter(self, phase: str) -> None:
        self._run.phase, self._run.advice = phase, _ADVICE[phase]

    def _propose(self, commands: list[bytes], sources: dict[ReplicaProcess, ReplicaProcess]) -> None:
        """Applies the commands on all replicas. In between, each key of `sources` loads what its value saves."""
        run = self._run
        self._reload(sources)
        for count, data in enumerate(commands, 1):
            self._results.append(run.propose(data))
            if run.random.random() < FREQUENT_LOADS / len(commands) or count == len(commands):
                self._reload(sources)
            else:
                run.compare_digests()

    def _reload(self, sources: dict[ReplicaProcess, ReplicaProcess]) -> None:
        """Compares states before the loads, which could hide a difference, and after them."""
        self._compare_states()
        for process, source in sources.items():
            self._run.load(process, self._run.save(source), may_restart=process is source and self._run.random.random() < 0.5)
        self._compare_states()

    def _replay(self, process: ReplicaProcess, saved: Saved) -> None:
        """Loads an earlier state, and expects the acknowledged results from the commands after it."""
        run = self._run
        run.number = saved.number
        run.load(process, saved)
        for command, _ in run.log[saved.number :]:
            run.number = command.number
            run.compare("result", {self._new_reference: self._results[run.number - 1], process: process.ask("apply", command.SerializeToString())})
        self._compare_states()

    def _replace(self, process: ReplicaProcess, build: Build) -> None:
        """Starts another build on a replica's files, as a rollout does."""
        saved = self._run.save(process)
        process.replace(build)
        self._run.load(process, saved, may_restart=True)
        self._compare_states()

    def _rewind(self, saved: Saved) -> None:
        """Drops the commands after `saved`, and the replicas that the rise does not need."""
        run = self._run
        run.number, run.processes = saved.number, [self._new_reference, self._old_loader]
        del run.log[saved.number :], self._results[saved.number :]
        run.load(self._old_loader, saved)
        self._new_reference.replace(self._new_reference.build, keeps_files=False)
        self._new_reference.ask("create", run.version)
        for command, _ in run.log:
            self._new_reference.ask("apply", command.SerializeToString())

    def _compare_states(self) -> None:
        run = self._run
        without_digest = run.compare_digests()
        compared = {None: without_digest, True: run.processes, False: []}[self._compare_saves]
        # Two builds may save equal states differently, so saved bytes are compared only within a build.
        for reference in self._old_reference, self._new_reference:
            saves = {process: process.ask("save_data") for process in compared if process.build is reference.build}
            if self._compare_saves or len({_contents(data) for data in set(saves.values())}) > 1:
                run.compare("state", saves, _SAVES_NOTE)
