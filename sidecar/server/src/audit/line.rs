//! The fields of an audit line, and their JSON.

use std::net::SocketAddr;

use outrigger_core::error::Refusal;
use serde::Serialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::text::Text;

/// A longer line loses its `request`. Only lists can make it so long: a line with four escaped [`Text`]s is shorter.
const LINE_BYTES: usize = 32 << 10;

/// How a request reached the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Via {
    #[default]
    Client,
    Peer,
    Http,
    Socket,
    /// There was no request.
    Member,
}

/// Who made a request.
#[derive(Clone, Debug)]
pub(crate) struct Actor {
    pub(crate) via: Via,
    /// A verified or existing name: what a client typed as its name may be a password.
    pub(crate) user: Option<Text>,
    pub(crate) source: Option<SocketAddr>,
}

/// How a request ended. The texts are the member's own, and never quote the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Ok,
    /// It succeeded, and the keyspace had this revision afterwards.
    Applied(i64),
    Denied(&'static str),
    Failed(String),
    /// It may have taken effect, or may still do so.
    Unknown(String),
}

impl Outcome {
    /// Whether a proposal may be applied despite this refusal.
    pub(crate) const fn is_unknown_after(refusal: &Refusal) -> bool {
        matches!(
            refusal,
            Refusal::Timeout | Refusal::OutcomeUnknown | Refusal::LeaderChanged | Refusal::Stopped
        )
    }

    /// The caller did not wait for the response.
    pub(crate) fn abandoned() -> Self {
        Self::Unknown("the request ended without a response".to_owned())
    }
}

/// What every line has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event<'a> {
    pub(crate) name: &'a str,
    pub(crate) actor: &'a Actor,
    pub(crate) outcome: &'a Outcome,
}

/// `audit` is first, so that a line's beginning tells it from the other logs of the container.
#[derive(Serialize)]
struct Line<'a, R> {
    audit: &'a str,
    time: &'a str,
    member: &'a str,
    via: Via,
    user: Option<&'a Text>,
    source: Option<SocketAddr>,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<i64>,
    request: Option<&'a R>,
}

impl<'a> Event<'a> {
    /// Something that the member did or saw without a request.
    pub(crate) fn own(name: &'a str, outcome: &'a Outcome) -> Self {
        static MEMBER: Actor = Actor { via: Via::Member, user: None, source: None };
        Self { name, actor: &MEMBER, outcome }
    }

    /// The line with its newline.
    pub(super) fn line(self, member: &str, request: &impl Serialize) -> Vec<u8> {
        let (outcome, error, revision) = match self.outcome {
            Outcome::Ok => ("ok", None, None),
            Outcome::Applied(revision) => ("ok", None, Some(*revision)),
            Outcome::Denied(reason) => ("denied", Some(*reason), None),
            Outcome::Failed(error) => ("failed", Some(error.as_str()), None),
            Outcome::Unknown(error) => ("unknown", Some(error.as_str()), None),
        };
        let time = OffsetDateTime::now_utc().format(&Rfc3339).unwrap_or_default();
        let Actor { via, user, source } = self.actor;
        let line = Line {
            audit: self.name,
            time: &time,
            member,
            via: *via,
            user: user.as_ref(),
            source: *source,
            outcome,
            error,
            revision,
            request: Some(request),
        };
        let mut bytes = Vec::with_capacity(256);
        if serde_json::to_writer(&mut bytes, &line).is_err() || bytes.len() >= LINE_BYTES {
            bytes = serde_json::to_vec(&Line { request: None, ..line }).unwrap_or_default();
        }
        bytes.push(b'\n');
        bytes
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn only_a_long_list_is_left_out_of_a_line() {
        let longest = Text::new([0; 5000]);
        let actor = Actor { via: Via::Client, user: Some(longest.clone()), source: None };
        for (texts, is_kept) in [(3, true), (100, false)] {
            let line = Event { name: "Admit", actor: &actor, outcome: &Outcome::Ok }
                .line("db-0", &vec![&longest; texts]);
            assert!(line.len() <= LINE_BYTES && line.starts_with(br#"{"audit":"Admit","time":"2"#));
            assert_eq!(serde_json::from_slice::<Value>(&line).unwrap()["request"].is_array(), is_kept);
        }
    }
}
