"""The test kit finds unsafe upgrades: python -m unittest"""

from __future__ import annotations

import json
import os
import pickle
import unittest
from functools import partial
from pathlib import Path
from typing import Any

import outrigger
from outrigger.testing import Build, Divergence, ReplicaFailed, check, check_upgrade

SELL, CANCEL = [b"sell %d" % number for number in range(6)], [b"cancel 1"]


class Old:
    """It hides faults well: it says "ok" to every change, has no digest, ignores unknown fields, and saves in hash order."""

    def __init__(self, mistake: str = "") -> None:
        self.mistake, self.sold = mistake, set()

    def apply(self, command: bytes, context: outrigger.Context) -> bytes:
        if command.startswith(b"sell "):
            self.sold.add(command[5:].decode())
        return b"%d at %d" % (len(self.sold), context.version) if command == b"count" else b"ok"

    def save(self) -> bytes:
        return json.dumps({"sold": list(self.sold)}).encode()

    def load(self, state: bytes) -> None:
        self.sold = set(json.loads(state).get("sold", []))


class New(Old):
    sales, loaded_version = 0, 2

    def apply(self, command: bytes, context: outrigger.Context) -> bytes:
        version = min(context.version, self.loaded_version) if self.mistake == "version of the load" else context.version
        if command.startswith(b"cancel ") and (version >= 2 or self.mistake == "early command"):
            self.sold.discard(command[7:].decode())
        self.sales += command.startswith(b"sell ") and (version >= 2 or self.mistake == "early field")
        return super().apply(command, context)

    def save(self, version: int = 0) -> bytes:
        if self.mistake == "one layout":
            return json.dumps({"sold": list(self.sold), "sales": self.sales}).encode()
        if version < 2 and self.mistake != "early layout":
            return super().save()
        return json.dumps({"hall": list(self.sold), "sales": self.sales}).encode()

    def load(self, state: bytes, version: int = 0) -> None:
        saved = json.loads(state)
        self.sold = set(saved["hall"] if "hall" in saved or self.mistake == "no old layout" else saved["sold"])
        self.sales, self.loaded_version = saved.get("sales", 0), version


class OldOnDisk(Old, outrigger.Durable):
    def __init__(self, field: str = "sold") -> None:
        super().__init__()
        self.field, self.path = field, Path(os.environ["DATA_DIR"], "state")
        stored = pickle.loads(self.path.read_bytes()) if self.path.exists() else {}
        self.sold, self.stored = stored.get(field, stored.get("sold", set())), stored.get("records", {})
        self.sales = stored.get("sales", 0)

    def records(self) -> Any:
        return self.stored

    def commit(self, records: Any, is_new: bool) -> None:
        self.stored = {**({} if is_new else self.stored), **records}
        self.path.write_bytes(pickle.dumps({self.field: self.sold, "sales": self.sales, "records": self.stored}))

    def reset(self) -> None:
        self.sold, self.sales = set(), 0


class NewOnDisk(New, OldOnDisk): ...


def new(mistake: str = "") -> Build:
    return Build(partial(New, mistake), version=2)


class UpgradeTest(unittest.TestCase):
    def found(self, build: Any, old: Any = Old, **options: Any) -> tuple[str, int, bytes]:
        with self.assertRaises(Divergence) as caught:
            check_upgrade(old, build, SELL, CANCEL, seed=1, **options)
        error = caught.exception
        self.assertIn(f'in the phase "{error.phase}" at command {error.number}', str(error))
        return error.phase, error.number, error.command

    def test_a_safe_upgrade_returns_the_results_before_and_after_the_rise(self) -> None:
        results = check_upgrade(OldOnDisk, Build(NewOnDisk, version=2), [*SELL, b"count"], [b"count", b"sell 9", *CANCEL, b"count"])
        self.assertEqual(results[6:], [b"6 at 0", b"6 at 2", b"ok", b"ok", b"6 at 2"])

    def test_the_rise_may_be_the_first_command(self) -> None:
        self.assertEqual(check_upgrade(Old, new(), [], [SELL[0], b"count"]), [b"ok", b"1 at 2"])

    def test_builds_that_declare_nothing_pass_if_they_behave_alike(self) -> None:
        self.assertEqual(check_upgrade(Old, New, SELL, [*CANCEL, b"count"])[-1], b"6 at 0")

    def test_a_layout_that_the_old_build_loads_as_empty_is_found(self) -> None:
        for build in new("early layout"), partial(New, "early layout"):
            self.assertEqual(self.found(build), ("mixed", 1, b"sell 0"))

    def test_a_save_that_ignores_its_version_is_found_although_the_old_build_loads_it(self) -> None:
        self.assertRaisesRegex(Divergence, "ignores its version", check_upgrade, Old, new("one layout"), SELL, CANCEL)
        self.assertEqual(len(check_upgrade(Old, new("one layout"), SELL, CANCEL, compare_saves=False)), 7)

    def test_a_command_that_a_rollback_undoes_is_found(self) -> None:
        for build in new("early command"), partial(New, "early command"):
            self.assertEqual(self.found(build), ("rollback", 7, b"cancel 1"))

    def test_files_that_the_old_build_misreads_are_found(self) -> None:
        self.assertEqual(self.found(Build(partial(NewOnDisk, "hall"), version=2), OldOnDisk)[0], "rollback")

    def test_state_that_the_old_layout_cannot_hold_is_found(self) -> None:
        self.assertEqual(self.found(new("early field")), ("rise", 7, b""))

    def test_a_version_that_is_kept_from_a_load_is_found(self) -> None:
        self.assertEqual(self.found(new("version of the load")), ("replay", 8, b"cancel 1"))

    def test_saves_must_be_identical_on_request(self) -> None:
        self.assertEqual(self.found(new(), compare_saves=True)[0], "mixed")

    def test_a_failure_names_the_phase_and_the_build(self) -> None:
        self.assertRaisesRegex(ReplicaFailed, '(?s)"mixed".*new replica 3 failed.*KeyError', check_upgrade, Old, new("no old layout"), SELL)

    def test_the_new_build_must_support_the_old_version(self) -> None:
        self.assertRaisesRegex(ValueError, "1 to 2.*version 0", check_upgrade, Old, Build(New, version=2, min_version=1), SELL)

    def test_check_runs_at_the_newest_version(self) -> None:
        self.assertEqual(check(New, [*SELL, *CANCEL, b"count"], replicas=2, version=2)[-1], b"5 at 2")
