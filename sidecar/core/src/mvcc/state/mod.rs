//! The immutable view and its rows.

pub(super) mod alarms;
pub(super) mod heads;
mod packed;
mod place_cell;
pub(super) mod row;
pub(super) mod scan;
pub(super) mod size;
pub(super) mod view;
