//! A seccomp filter that reports a program's writes and sends, and the listener that lets them continue (seccomp_unotify(2)).
//!
//! The `libseccomp` crate needs a C library, which the static binary would have to link, and `seccompiler` has no listener. So this crate
//! makes the few system calls itself. The filter is no sandbox: it observes a program that does not try to escape it.

mod call;
mod filter;
#[forbid(unsafe_code)]
mod handover;
mod listener;
#[forbid(unsafe_code)]
mod shells;
mod tracee;

pub use call::{Call, Length, Position};
pub use filter::{Installed, install};
pub use handover::{FilterError, Handover, check_filter, enter_filter};
pub use listener::{Listener, Notification, Response};
pub use shells::{follow_shells, resume_shell};
pub use tracee::{Stop, Tracee};
