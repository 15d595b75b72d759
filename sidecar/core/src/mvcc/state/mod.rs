//! The immutable view and its rows.

pub(super) mod alarms;
pub(super) mod heads;
pub(super) mod row;
pub(super) mod scan;
pub(super) mod size;
pub(super) mod view;
