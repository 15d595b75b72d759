//! Every interface and default of a release is kept in the current build.
//!
//! `tests/releases/COMMIT/interfaces/*.txt` lists a release's interfaces, one item per line. Each test collects the same kind of item
//! from the current build and fails on those that are missing. Additions pass. The same tests record a new release:
//!
//! ```text
//! OUTRIGGER_RECORD=COMMIT cargo test --workspace --test interfaces
//! ```
//!
//! `superseded.txt` is not generated. It exempts the items of a release that a later release contradicts.

mod api_server;
mod cli;
mod client_port;
mod cluster_chart;
mod commands;
mod defaults;
mod elect;
mod examples;
mod http;
mod libraries;
mod local;
mod member;
mod operator;
mod operator_defaults;
mod product;
mod schemas;
