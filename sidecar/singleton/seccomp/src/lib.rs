//! A seccomp filter that reports a program's writes and sends, and the listener that lets them continue (seccomp_unotify(2)).
//!
//! Three processes take part. The program [enters the filter](enter_filter). Its parent is a helper with a [`Tracer`], which hides the
//! filter from it. The wrapper gets a [`Source`] from each such helper, and decides about the calls.
//!
//! The `libseccomp` crate needs a C library, which the static binary would have to link, and `seccompiler` has no listener. So this crate
//! makes the few system calls itself. The filter is no sandbox: it observes a program that does not try to escape it.

#[forbid(unsafe_code)]
mod call;
#[forbid(unsafe_code)]
mod destination;
mod filter;
#[forbid(unsafe_code)]
mod handover;
mod lease;
mod listener;
#[forbid(unsafe_code)]
mod mutant;
mod probe;
mod registers;
#[forbid(unsafe_code)]
mod source;
#[forbid(unsafe_code)]
mod thread;
mod tracee;
#[forbid(unsafe_code)]
mod tracer;

pub use call::{Call, Length, PathAt, Position};
pub use filter::Observation;
pub use handover::{FilterError, Handover, enter_filter};
pub use lease::has_writer;
pub use listener::Response;
pub use mutant::{is_planted, observation};
pub use probe::{check_filter, may_trace};
pub use source::{Notification, Source};
pub use thread::{Account, Rest, Thread, as_user};
pub use tracer::Tracer;
