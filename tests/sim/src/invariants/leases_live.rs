//! A lease lives for its time, counted from the last request that was answered, and what is told of it is true.

use std::collections::BTreeMap;
use std::time::Duration;

use outrigger_core::types::LeaseId;

use super::Invariant;
use crate::observation::{Leased, Observation};

/// The newest grant of an id.
#[derive(Debug)]
struct Known {
    granted: Duration,
    ttl: Duration,
    /// When the last request was sent that was answered with a full TTL.
    kept: Duration,
    ended: Option<Ended>,
}

#[derive(Clone, Copy, Debug)]
struct Ended {
    at: Duration,
    is_expired: bool,
}

#[derive(Debug, Default)]
pub(super) struct LeasesLive(BTreeMap<LeaseId, Known>);

impl Invariant for LeasesLive {
    fn name(&self) -> &'static str {
        "a lease lives for its time"
    }

    fn observe(&mut self, seen: &Observation) -> Result<(), String> {
        let Observation::Leased(seen) = seen else { return Ok(()) };
        match *seen {
            Leased::Unknown => self.0.clear(),
            Leased::Granted { id, ttl, at } => {
                self.0.insert(id, Known { granted: at, ttl, kept: at, ended: None });
            }
            Leased::Ended { id, is_expired, at } => {
                let Some(known) = self.0.get_mut(&id) else { return Ok(()) };
                known.ended = Some(Ended { at, is_expired });
                return if is_expired { known.is_early(id, at) } else { Ok(()) };
            }
            Leased::Told { id, lives, asked } => {
                // What was asked before the grant may be about the one before it.
                let Some(known) = self.0.get_mut(&id).filter(|known| known.granted < asked) else {
                    return Ok(());
                };
                return known.told(id, lives, asked);
            }
        }
        Ok(())
    }
}

impl Known {
    fn is_early(&self, id: LeaseId, at: Duration) -> Result<(), String> {
        if at >= self.kept + self.ttl {
            return Ok(());
        }
        let Self { granted, ttl, kept, .. } = self;
        Err(format!(
            "{id:?}, granted at {granted:?} for {ttl:?} and kept alive at {kept:?}, expired at {at:?}"
        ))
    }

    fn told(&mut self, id: LeaseId, lives: bool, asked: Duration) -> Result<(), String> {
        match self.ended {
            None if !lives => {
                Err(format!("{id:?} is there, and a client that asked at {asked:?} was told that it is not"))
            }
            Some(Ended { at, .. }) if lives && at < asked => Err(format!(
                "{id:?} ended at {at:?}, and a client that asked at {asked:?} was told that it lives"
            )),
            None | Some(_) if !lives => Ok(()),
            ended => {
                self.kept = self.kept.max(asked);
                match ended {
                    Some(Ended { at, is_expired: true }) => self.is_early(id, at),
                    Some(_) | None => Ok(()),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::traces::*;
    use super::*;

    const ID: LeaseId = LeaseId(7);
    const NAME: &str = "a lease lives for its time";

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn granted(seconds: u64) -> Observation {
        Observation::Leased(Leased::Granted { id: ID, ttl: at(5), at: at(seconds) })
    }

    fn ended(seconds: u64, is_expired: bool) -> Observation {
        Observation::Leased(Leased::Ended { id: ID, is_expired, at: at(seconds) })
    }

    fn told(asked: u64, lives: bool) -> Observation {
        Observation::Leased(Leased::Told { id: ID, lives, asked: at(asked) })
    }

    #[test]
    fn an_early_end() {
        breaks_only(NAME, &[granted(1), ended(5, true)]);
        breaks_only(NAME, &[granted(1), told(3, true), ended(7, true)]);
        breaks_only(NAME, &[granted(1), ended(6, true), told(4, true)]);
        breaks_only(NAME, &[granted(1), ended(6, true), granted(7), ended(8, true)]);
    }

    #[test]
    fn a_wrong_answer() {
        breaks_only(NAME, &[granted(1), told(2, false)]);
        breaks_only(NAME, &[granted(1), ended(2, false), told(3, true)]);
    }

    #[test]
    fn leases_that_end_as_they_should() {
        breaks_nothing(&[granted(1), told(3, true), ended(8, true), told(7, false), told(9, false)]);
        breaks_nothing(&[
            granted(1),
            ended(2, false),
            told(1, true),
            granted(3),
            told(2, false),
            told(4, true),
        ]);
        breaks_nothing(&[granted(1), Observation::Leased(Leased::Unknown), ended(2, true), told(3, true)]);
    }
}
