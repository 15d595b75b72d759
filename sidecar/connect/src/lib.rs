//! Connects a command to a member: endpoints, TLS, users, and failover between members.
//!
//! [`Endpoints`] checks the [`Options`], and makes a client for the client port or for the admin service. A member is chosen before the
//! command's request is sent, so a client repeats no request. The operations of [`follow`] do.

mod client_port;
mod endpoints;
mod error;
mod failover;
pub mod follow;
mod options;
mod requests;

pub use client_port::{ClientChannel, Token};
pub use endpoints::{Asked, Endpoints, Within, address, default_to_etcdctl};
pub use error::ConnectError;
pub use options::{ClientOptions, Options};
pub use requests::{first_answer, or_socket, prefix_end, transmit};
