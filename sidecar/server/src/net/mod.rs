//! Listeners, TLS and DNS.

pub mod admin_socket;
pub mod detect;
pub mod discovery;
pub mod listener;
pub mod tls;
