//! Checks the documentation against the code without depending on its wording.
//!
//! Pages are read at run time. `UPDATE=1 cargo test --workspace --test documents` rewrites their generated sections.

mod access;
mod chart;
mod cli;
mod client_code;
mod conditions;
mod crd;
mod etcd;
mod examples;
mod generated;
mod limits;
mod links;
mod memory;
mod metrics;
mod page;
mod releases;
mod repository;
mod restarts;
mod status;
