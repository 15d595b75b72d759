//! The process tests of `make test`: real members on loopback addresses.
//!
//! A test belongs here if it takes a few seconds with unoptimized binaries and needs neither Go, pip nor root. All other
//! process tests are in the target `processes`.

mod admin_socket;
mod archive;
mod backup_retry;
mod certificates;
mod command_line;
mod compressed;
mod demo;
mod diverged;
mod elect;
mod files;
mod fixture;
mod lease;
mod quiet_watch;
mod restore;
mod shutdown;
mod three_members;
mod watch_command;
