//! From which revision a watch is resumed, so that no event is missed and none is printed twice.

use outrigger_proto::etcdserverpb::WatchResponse;

use super::error::FollowError;
use crate::error::ConnectError;

/// Where a watch stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// The first revision whose events are not printed yet; 0 for the first one after the watch is created.
    next: i64,
    /// The cluster that answered first; another one has other revisions.
    cluster: Option<u64>,
}

impl Position {
    pub(super) fn new(start: i64) -> Self {
        Self { next: start, cluster: None }
    }

    /// Whether the watch was created once.
    pub(super) fn has_begun(self) -> bool {
        self.cluster.is_some()
    }

    /// The revision to begin with; 0 for what is written from now on.
    pub(super) fn next(self) -> i64 {
        self.next
    }

    /// The position after a response.
    ///
    /// # Errors
    /// `Compacted`, `WatchCancelled` or `OtherCluster` if the watch cannot go on.
    pub(super) fn after(self, response: &WatchResponse) -> Result<Self, FollowError> {
        if response.compact_revision > 0 {
            return Err(FollowError::Compacted { asked: self.next, oldest: response.compact_revision });
        }
        if response.canceled {
            return Err(FollowError::Connect(ConnectError::WatchCancelled(response.cancel_reason.clone())));
        }
        let header = response.header.unwrap_or_default();
        let cluster = self.cluster.unwrap_or(header.cluster_id);
        if cluster != header.cluster_id {
            return Err(FollowError::OtherCluster {
                first: cluster,
                now: header.cluster_id,
                next: self.next,
            });
        }
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        let next = match last {
            Some(kv) => kv.mod_revision + 1,
            // A watch from now on begins behind the revision at which it was created. One that begins at a revision is
            // told at creation what the newest is, not what it was sent.
            None if response.created && self.next > 0 => self.next,
            None => self.next.max(header.revision + 1),
        };
        Ok(Self { next, cluster: Some(cluster) })
    }
}

#[cfg(test)]
mod tests {
    use outrigger_proto::etcdserverpb::ResponseHeader;
    use outrigger_proto::mvccpb::{Event, KeyValue};

    use super::*;

    fn response(revision: i64, events: &[i64]) -> WatchResponse {
        let event = |revision: &i64| {
            let kv = KeyValue { mod_revision: *revision, ..KeyValue::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        WatchResponse {
            header: Some(ResponseHeader { cluster_id: 7, revision, ..ResponseHeader::default() }),
            events: events.iter().map(event).collect(),
            ..WatchResponse::default()
        }
    }

    #[test]
    fn a_watch_resumes_behind_what_it_was_sent() {
        let created = |revision| WatchResponse { created: true, ..response(revision, &[]) };
        for (start, responses, next) in [
            // From now on: the first write that can come is the one after the creation.
            (0, vec![created(9)], 10),
            (0, vec![created(9), response(14, &[11, 14])], 15),
            // From the past: nothing was sent yet, whatever the newest revision is.
            (3, vec![created(9)], 3),
            // A response that catches up may be headed by a revision beyond its last event.
            (3, vec![created(9), response(9, &[3, 5])], 6),
            (3, vec![created(9), response(9, &[3, 5]), response(9, &[])], 10),
            // From the future: progress below the start does not move it back.
            (50, vec![created(9), response(20, &[])], 50),
        ] {
            let mut position = Position::new(start);
            for response in &responses {
                position = position.after(response).unwrap();
            }
            assert_eq!(position.next(), next, "from {start}: {responses:?}");
        }
    }

    #[test]
    fn a_watch_that_cannot_go_on_says_why_and_where_to_start() {
        let position = Position::new(3).after(&response(9, &[])).unwrap();
        let compacted = WatchResponse { canceled: true, compact_revision: 12, ..response(0, &[]) };
        let text = position.after(&compacted).unwrap_err().to_string();
        assert!(text.contains("--rev 12"), "{text}");
        let refused =
            WatchResponse { canceled: true, cancel_reason: "permission denied".into(), ..response(9, &[]) };
        assert!(position.after(&refused).unwrap_err().to_string().contains("permission denied"));
        let mut other = response(9, &[]);
        other.header.as_mut().unwrap().cluster_id = 8;
        assert!(position.after(&other).unwrap_err().to_string().contains("another cluster"));
    }
}
