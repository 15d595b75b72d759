//! The benchmark and its load generator. `tests/scale` shares its clusters and its table.

pub mod bench;
pub mod histogram;
pub mod load;
