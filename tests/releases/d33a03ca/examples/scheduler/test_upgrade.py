"""Checks the upgrade to version 2 without a cluster: python -m unittest discover examples/scheduler"""

import unittest

from outrigger.testing import Build, check_upgrade
from scheduler import Scheduler, decode, encode
from scheduler_v2 import SchedulerV2

TICK = encode({"op": "tick"})
COMMANDS = [encode({"op": "schedule", "name": "report", "every_seconds": 1}), encode({"op": "schedule", "name": "mail"}), b"invalid", *[TICK] * 30]
NEW_COMMANDS = [TICK, encode({"op": "cancel", "name": "report"})]


class UpgradeTest(unittest.TestCase):
    def test_version_2_can_be_rolled_out_and_back(self) -> None:
        old, new = Build(Scheduler, version=1, min_version=1), Build(SchedulerV2, version=2, min_version=1)
        results = check_upgrade(old, new, COMMANDS, NEW_COMMANDS)
        self.assertEqual(decode(results[-1]), {"cancelled": "report"})
