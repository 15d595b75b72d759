//! Values that are stored in files.

pub(super) mod read_ahead;
pub(super) mod spill;
pub(super) mod value_reader;
pub(super) mod value_sort;
