//! The keys whose current value no member has.
//!
//! A declaration destroys nothing: the row keeps its place, and a copy that turns up is served again.

use bytes::Bytes;

use super::apply::txn::orders_values;
use super::apply::write::Writer;
use super::commands::command::{Command, KvOp};
use super::commands::loss_command::{DeclareLoss, KeyVersion};
use super::commands::span::Span;
use super::state::view::View;
use super::values::spill::Spill;
use crate::values::{Owner, ValueId};

/// The first byte of an encoded command with this operation: field 14, length-delimited.
const FIRST_BYTE: u8 = 14 << 3 | 2;

impl DeclareLoss {
    /// The declaration in an encoded command. Any other command is rejected without decoding it.
    #[must_use]
    pub fn of(command: &[u8]) -> Option<Self> {
        command.first().filter(|byte| **byte == FIRST_BYTE)?;
        let KvOp::DeclareLoss(loss) = Command::from_bytes(command)?.op? else { return None };
        Some(loss)
    }
}

impl Command {
    /// Whether lengths and checksums leave the same state as the command's values would, unless two checksums collide.
    ///
    /// They cannot order values, so such a transaction fails. That leaves the same state only if neither branch writes.
    #[must_use]
    pub fn is_decided_by_checksums(&self) -> bool {
        !matches!(&self.op, Some(KvOp::Txn(txn)) if orders_values(txn) && !txn.is_read_only())
    }
}

impl From<DeclareLoss> for Command {
    fn from(loss: DeclareLoss) -> Self {
        Self::new(KvOp::DeclareLoss(loss))
    }
}

impl View {
    /// The lost values after this key, in the order of their keys.
    pub fn lost_values(&self, after_key: &[u8]) -> impl Iterator<Item = ValueId> + Send {
        self.lost.iter_from(|key| **key <= *after_key).filter_map(|key| self.row(key)).map(Owner::id)
    }

    /// The number of lost values.
    #[must_use]
    pub fn lost_count(&self) -> usize {
        self.lost.len()
    }

    /// Whether this version was declared lost, and is still the current one.
    #[must_use]
    pub fn is_lost(&self, id: &ValueId) -> bool {
        self.has_lost(&id.key) && self.row(&id.key).is_some_and(|row| row.mark().revision == id.revision)
    }

    /// The current values that cannot be read from this member's disk. Reads all of them.
    #[must_use]
    pub fn damaged_values(&self) -> Vec<ValueId> {
        self.current.iter().filter(|key| key.row.local_value().is_err()).map(|key| key.row.id()).collect()
    }

    /// The view after one more revision that deletes these keys.
    #[must_use]
    pub fn without(mut self, values: &[ValueId]) -> Self {
        let mut spill = Spill::default();
        let mut writer = Writer::new(&mut self, &mut spill);
        for id in values {
            writer.delete(Span::Point(&id.key));
        }
        self
    }

    pub(super) fn has_lost(&self, key: &[u8]) -> bool {
        self.lost.get(|lost| (**lost).cmp(key)).is_some()
    }

    pub(super) fn forget_loss(&mut self, key: &[u8]) {
        if self.has_lost(key) {
            self.lost.remove(|lost| (**lost).cmp(key));
        }
    }

    pub(super) fn declare(&mut self, loss: &DeclareLoss) {
        for version in &loss.lost {
            if self.is_current(version) {
                self.lost.insert(Bytes::copy_from_slice(&version.key));
            }
        }
        for version in &loss.found {
            if self.is_current(version) {
                self.forget_loss(&version.key);
            }
        }
    }

    fn is_current(&self, version: &KeyVersion) -> bool {
        self.row(&version.key).is_some_and(|row| row.mark().revision == version.revision)
    }
}
