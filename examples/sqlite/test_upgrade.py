"""Checks that the ledger can return after a later build has added a column: python -m unittest discover examples/sqlite"""

import json
import unittest

from ledger import Ledger
from outrigger.testing import Build, ReplicaFailed, check_upgrade


class FreezingLedger(Ledger):
    """At version 1 it adds a column, and knows only the command `freeze`."""

    def migrate(self):
        if not self.db.in_transaction:
            self.db.execute("BEGIN")
        if len(self.db.execute("PRAGMA table_info(accounts)").fetchall()) == 3:
            self.db.execute("ALTER TABLE accounts ADD COLUMN frozen DEFAULT 0")

    def apply(self, command, context):
        if context.version < 1:
            return super().apply(command, context)
        self.migrate()
        return b"%d" % self.db.execute("UPDATE accounts SET frozen = ?", (command == b"freeze",)).rowcount

    def save_to(self, writer, version):
        super().save_to(writer)

    def load_from(self, reader, version):
        self.reset()
        for row in map(json.loads, reader):
            if len(row) == 4:
                self.migrate()
            self.db.execute(f"INSERT INTO accounts VALUES ({','.join('?' * len(row))})", row)


class HastyLedger(FreezingLedger):
    """It changes the schema before the rise, in a way that only the old build's writes notice."""

    def apply(self, command, context):
        self.db.create_function("audit", 0, lambda: None)
        self.db.execute("CREATE TRIGGER IF NOT EXISTS audited AFTER INSERT ON accounts BEGIN SELECT audit(); END")
        return super().apply(command, context)


class DeletingLedger(Ledger):
    def reset(self):
        self.db.execute("DELETE FROM accounts")


def upgrade(old, **options):
    return check_upgrade(old, Build(FreezingLedger, version=1), [b'{"to": "ann", "amount": 100}'], [b"freeze"], **options)[-1]


class UpgradeTest(unittest.TestCase):
    def test_the_ledger_starts_on_a_migrated_file(self):
        self.assertEqual(upgrade(Ledger), b"1")

    def test_a_reset_that_only_deletes_rows_needs_the_file_deleted(self):
        self.assertRaisesRegex(ReplicaFailed, '(?s)"restore".*4 columns.*drop and recreate', upgrade, DeletingLedger)
        self.assertEqual(upgrade(DeletingLedger, restore_keeps_files=False), b"1")

    def test_the_ledger_must_be_able_to_write_after_a_rollback(self):
        commands = [b'{"to": "ann", "amount": 100}', b'{"to": "bob", "amount": 1}']
        self.assertRaisesRegex(ReplicaFailed, '(?s)"rollback".*audit', check_upgrade, Ledger, Build(HastyLedger, version=1), commands, [])
