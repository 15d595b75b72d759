//! The scripts in `tests/compat`, and etcd's messages as text. The process tests run the scripts against etcd and Outrigger.

pub mod protocol;
pub mod script;
