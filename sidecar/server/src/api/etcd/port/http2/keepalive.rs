//! Detects a dead client with HTTP/2 pings, which are sent only while it makes no calls.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use h2::{Ping, PingPong};
use tokio::time::{Instant, Sleep};

use crate::net::listener::Limits;

/// The pings of one connection.
pub(super) struct Keepalive {
    pings: PingPong,
    interval: Duration,
    timeout: Duration,
    /// When the last request or pong arrived.
    last_heard: Instant,
    is_ping_sent: bool,
    /// The end of the timeout if a ping is sent, else the earliest time for the next ping.
    timer: Pin<Box<Sleep>>,
}

impl Keepalive {
    pub(super) fn new(pings: PingPong, limits: Limits) -> Self {
        let (interval, timeout) = (limits.keepalive_interval, limits.keepalive_timeout);
        let timer = Box::pin(tokio::time::sleep(interval));
        Self { pings, interval, timeout, last_heard: Instant::now(), is_ping_sent: false, timer }
    }

    /// Postpones the next ping.
    pub(super) fn note_request(&mut self) {
        self.last_heard = Instant::now();
    }

    /// Ready when a ping was not answered in time.
    pub(super) fn poll_silent(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            if self.is_ping_sent {
                if !matches!(self.pings.poll_pong(cx), Poll::Ready(Ok(_))) {
                    return self.timer.as_mut().poll(cx);
                }
                (self.is_ping_sent, self.last_heard) = (false, Instant::now());
                self.timer.as_mut().reset(self.last_heard + self.interval);
            }
            ready!(self.timer.as_mut().poll(cx));
            let (now, due) = (Instant::now(), self.last_heard + self.interval);
            self.is_ping_sent = due <= now;
            if self.is_ping_sent {
                // It fails only on a closed connection, which the timeout ends at the latest.
                drop(self.pings.send_ping(Ping::opaque()));
            }
            self.timer.as_mut().reset(if self.is_ping_sent { now + self.timeout } else { due });
        }
    }
}
