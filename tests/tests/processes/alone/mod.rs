//! Tests whose result depends on time or memory: no other test runs beside them.

mod bad_bodies;
mod bad_input;
mod deletions;
mod fake_peer;
mod large_answers;
mod leader_lost;
mod learners;
mod leases;
mod many_clients;
mod misdirected;
mod peer_messages;
mod restore_memory;
mod strace;
mod unfinished;
mod watchers;
mod wrong_passwords;
