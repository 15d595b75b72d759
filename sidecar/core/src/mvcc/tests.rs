//! The key space against tables of etcd's rules, and against a model that keeps every state whole.

mod alarms;
mod amend;
mod app_keys;
mod app_log;
mod app_stamps;
mod app_versions;
mod auth;
mod auto_compact;
mod build;
mod first_layouts;
mod leases;
mod lost;
mod model;
mod properties;
mod reads;
mod singleton_files;
mod snapshots;
mod stored;
mod txns;
mod writes;
