//! Applying commands: permissions, transactions and writes.

mod amend;
pub(super) mod reading;
pub(super) mod rights;
pub(super) mod txn;
pub(super) mod write;
