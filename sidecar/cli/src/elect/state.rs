//! What the campaign, the supervisor and the hooks share, and the decisions that follow from it. Pure: times are those of [`super::now`].

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::args::elect::Request;

/// The TTL during a planned restart of the sidecar, which includes an image pull.
pub(super) const HOLD: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    /// It has never been a candidate, for this reason.
    Outside(String),
    Standby,
    Leading(Leadership),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) key: String,
    /// The key's create revision.
    pub(super) token: i64,
    /// The earliest time at which the lease can expire.
    pub(super) expires: Duration,
}

/// A program that runs and is not being stopped.
#[derive(Clone, Copy, Debug)]
pub(super) struct Running {
    pub(super) since: Duration,
    /// Its startup probe has passed, or it has none.
    pub(super) has_started: bool,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Deadlines {
    pub(super) terminate: Duration,
    pub(super) kill: Duration,
}

/// What a hook does with its command.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    Run,
    Skip,
    Fail(String),
}

#[derive(Debug)]
pub(super) struct State {
    ttl: Duration,
    pub(super) standing: Standing,
    pub(super) program: Option<Running>,
    /// This process was told to stop, and starts no program any more.
    pub(super) is_stopping: bool,
    held_until: Duration,
}

impl State {
    pub(super) fn new(ttl: Duration) -> Self {
        let standing = Standing::Outside("it has just started".to_owned());
        Self { ttl, standing, program: None, is_stopping: false, held_until: Duration::ZERO }
    }

    pub(super) const fn leadership(&self) -> Option<&Leadership> {
        if let Standing::Leading(leadership) = &self.standing { Some(leadership) } else { None }
    }

    /// When the program that got `token` must be stopped. The last tenth of the TTL is for clock drift, and for the kill to take effect.
    pub(super) fn deadlines(&self, token: i64) -> Deadlines {
        let held = self.leadership().filter(|leadership| leadership.token == token);
        held.map_or_else(Deadlines::default, |Leadership { expires, .. }| Deadlines {
            terminate: expires.saturating_sub(self.ttl * 3 / 10),
            kill: expires.saturating_sub(self.ttl / 10),
        })
    }

    pub(super) fn wanted_ttl(&self, now: Duration) -> Duration {
        let is_held = now < self.held_until && self.program.is_some() && !self.is_stopping;
        if is_held { self.ttl.max(HOLD) } else { self.ttl }
    }

    /// Whether the longer lease of a hold is wanted and not confirmed yet.
    pub(super) fn awaits_hold(&self, now: Duration) -> bool {
        self.wanted_ttl(now) > self.ttl
            && self.leadership().is_some_and(|held| held.expires <= now + self.ttl)
    }

    /// `delay` is a probe's initial delay, which counts from the start of the program.
    pub(super) fn respond(&mut self, request: Request, delay: Duration, now: Duration) -> Response {
        let is_due = self.program.map(|program| program.has_started && now >= program.since + delay);
        match (request, is_due) {
            (Request::Candidate, _) => match &self.standing {
                Standing::Outside(reason) => {
                    Response::Fail(format!("not a candidate of the election: {reason}"))
                }
                Standing::Standby | Standing::Leading(_) => Response::Skip,
            },
            (Request::Live | Request::Ready, Some(true)) => Response::Run,
            (Request::Ready, Some(false)) => Response::Fail("the program is starting".to_owned()),
            (Request::Live | Request::Ready, _) => Response::Skip,
            (Request::Stop, _) => {
                self.is_stopping = true;
                self.program.map_or(Response::Skip, |_| Response::Run)
            }
            (Request::Hold | Request::Release, _) => {
                self.held_until = if request == Request::Hold { now + HOLD } else { now };
                Response::Run
            }
        }
    }
}
