//! What a stream of watches answered, in a form that does not depend on time.
//!
//! What clients rely on stays: the order of `created`, and for each watcher the order of its events and how they are grouped. Left out is the
//! order between watchers, and for a watcher that starts in the past the grouping: it depends on how far the server was when it caught up.

use std::collections::BTreeMap;

use bytes::Bytes;
use outrigger_proto::Message as _;
use outrigger_proto::etcdserverpb::watch_request::RequestUnion;
use outrigger_proto::etcdserverpb::{WatchRequest, WatchResponse};
use outrigger_tests::compat::protocol;
use prost_reflect::MessageDescriptor;

use super::server::Received;

/// The responses of one watcher.
#[derive(Debug, Default)]
struct Watcher {
    starts_in_the_past: bool,
    /// Of a watcher that starts in the past: what came since its last other response.
    events: WatchResponse,
    lines: Vec<String>,
}

impl Watcher {
    /// Adds the events of one response to those before it.
    fn add(&mut self, response: WatchResponse) {
        let revision = response.header.unwrap_or_default().revision;
        let of = |event: Option<&outrigger_proto::mvccpb::Event>| {
            event.and_then(|event| event.kv.as_ref()).map_or(0, |kv| kv.mod_revision)
        };
        let (first, last) = (of(response.events.first()), of(response.events.last()));
        if last > revision {
            self.lines.push(format!("the header's revision {revision} is below that of an event, {last}"));
        }
        if first <= of(self.events.events.last()) && !self.events.fragment {
            self.lines.push(format!("the events of revision {first} are in two responses"));
        }
        self.events.watch_id = response.watch_id;
        self.events.fragment = response.fragment;
        self.events.events.extend(response.events);
    }

    fn write_events(&mut self, kind: &MessageDescriptor) {
        let events = std::mem::take(&mut self.events);
        if !events.events.is_empty() {
            self.lines.push(protocol::text(kind.clone(), &Bytes::from(events.encode_to_vec())));
        }
    }
}

/// The answer to `sent`, as text.
#[must_use]
pub(crate) fn text(kind: &MessageDescriptor, sent: &[Bytes], received: &Received) -> String {
    let mut starts = sent.iter().filter_map(start);
    let mut created = Vec::new();
    let mut watchers: BTreeMap<i64, Watcher> = BTreeMap::new();
    for message in &received.messages {
        let shown = protocol::text(kind.clone(), message);
        let Ok(response) = WatchResponse::decode(message.clone()) else {
            created.push(shown);
            continue;
        };
        let watcher = watchers.entry(response.watch_id).or_default();
        if response.created {
            let now = response.header.unwrap_or_default().revision;
            let start = starts.next().unwrap_or_default();
            watcher.starts_in_the_past = start != 0 && start <= now;
            created.push(shown);
        } else if watcher.starts_in_the_past && !response.events.is_empty() {
            watcher.add(response);
        } else {
            watcher.write_events(kind);
            watcher.lines.push(shown);
        }
    }
    let mut lines = created;
    for (id, mut watcher) in watchers {
        watcher.write_events(kind);
        lines.push(format!("# then watcher {id}"));
        lines.append(&mut watcher.lines);
    }
    lines.join("\n")
}

/// The revision that a request to create a watcher names; `None` for another request.
fn start(request: &Bytes) -> Option<i64> {
    match WatchRequest::decode(request.clone()).ok()?.request_union? {
        RequestUnion::CreateRequest(create) => Some(create.start_revision),
        RequestUnion::CancelRequest(_) | RequestUnion::ProgressRequest(_) => None,
    }
}

/// Whether the answer to the last request has come, as far as it can be told from the answers so far; `None` if there may be no answer.
#[must_use]
pub(crate) fn is_answered(sent: &[Bytes], received: &Received) -> Option<bool> {
    let last = WatchRequest::decode(sent.last()?.clone()).ok()?.request_union?;
    let responses = || received.messages.iter().filter_map(|one| WatchResponse::decode(one.clone()).ok());
    match last {
        RequestUnion::CreateRequest(_) => {
            let asked = sent.iter().filter_map(start).count();
            Some(responses().filter(|response| response.created).count() >= asked)
        }
        RequestUnion::CancelRequest(cancel) => {
            let of_watcher = || responses().filter(|response| response.watch_id == cancel.watch_id);
            of_watcher().next()?;
            Some(of_watcher().last().is_some_and(|response| response.canceled))
        }
        RequestUnion::ProgressRequest(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(create: &str, responses: &[&str]) -> String {
        let method = protocol::method("Watch/Watch").unwrap();
        let sent = protocol::encode(method.input(), create).unwrap();
        let messages =
            responses.iter().map(|text| protocol::encode(method.output(), text).unwrap()).collect();
        text(&method.output(), &[sent], &Received { messages, end: None })
    }

    #[test]
    fn the_groups_of_a_watcher_count_unless_it_catches_up() {
        let created = "header { revision: 9 } created: true";
        let together =
            "header { revision: 12 } events { kv { mod_revision: 3 } } events { kv { mod_revision: 4 } }";
        let parts = [
            "header { revision: 10 } events { kv { mod_revision: 3 } }",
            "header { revision: 12 } events { kv { mod_revision: 4 } }",
        ];
        let both =
            |create| [shown(create, &[created, together]), shown(create, &[created, parts[0], parts[1]])];
        let [one, other] = both("create_request { start_revision: 3 }");
        assert_eq!(one, other);
        let [one, other] = both("create_request {}");
        assert_ne!(one, other);
    }

    #[test]
    fn a_revision_in_two_responses_is_seen() {
        let event = "header { revision: 9 } events { kv { mod_revision: 3 } }";
        let text = shown(
            "create_request { start_revision: 3 }",
            &["header { revision: 9 } created: true", event, event],
        );
        assert!(text.contains("are in two responses"), "{text}");
    }
}
