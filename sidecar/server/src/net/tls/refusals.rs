//! Logs refused connections at a limited rate: anyone who reaches a port could otherwise fill the log.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use outrigger_text::{LogThrottle, printable};

/// The refusals of one kind.
#[derive(Debug)]
pub(crate) struct RefusalLog {
    message: &'static str,
    throttle: Mutex<LogThrottle>,
}

impl RefusalLog {
    pub(crate) fn new(message: &'static str) -> Self {
        Self { message, throttle: Mutex::new(LogThrottle::new(1)) }
    }

    pub(crate) fn refused(&self, from: SocketAddr, error: &dyn Display) {
        let admitted = self.throttle.lock().unwrap_or_else(PoisonError::into_inner).admit(Instant::now());
        if admitted.is_some() {
            let (error, seconds) = (printable(&error.to_string()), LogThrottle::INTERVAL.as_secs());
            tracing::warn!(%from, %error, "{}; logged at most every {seconds} s", self.message);
        } else {
            tracing::debug!(%from, %error, "{}", self.message);
        }
    }
}
