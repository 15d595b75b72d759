//! Ranges, responses and watch events, read from a view.

pub(super) mod answer;
pub(super) mod event;
pub(super) mod pair;
pub(super) mod range;
pub(super) mod selection;
