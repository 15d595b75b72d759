//! Splits large appends into parts that a peer accepts.
//!
//! raft-rs joins all entries that go to a member within one flush into one message of any size. A message that is too large would
//! break the stream, and would be sent again on the next one.
//!
//! raft-rs counts the joined messages as its appends in flight, so it need not know of the parts.

use raft::eraftpb::{Entry, Message, MessageType};

/// Splits a large append into consecutive ones, each with at most so many bytes of entries or a single entry.
///
/// Any other message stays whole.
pub(in crate::node) fn split(mut message: Message, limit_bytes: usize) -> Vec<Message> {
    let size_bytes: usize = message.entries.iter().map(size_of).sum();
    if message.get_msg_type() != MessageType::MsgAppend || size_bytes <= limit_bytes {
        return vec![message];
    }
    let entries = std::mem::take(&mut message.entries);
    let mut parts: Vec<Message> = Vec::new();
    let mut room = 0;
    for entry in entries {
        let size = size_of(&entry);
        match parts.last_mut() {
            Some(part) if size <= room => part.entries.push(entry),
            last => {
                let before = last.and_then(|part| part.entries.last());
                let (index, log_term) =
                    before.map_or((message.index, message.log_term), |entry| (entry.index, entry.term));
                parts.push(Message { index, log_term, entries: vec![entry], ..message.clone() });
                room = limit_bytes;
            }
        }
        room = room.saturating_sub(size);
    }
    parts
}

fn size_of(entry: &Entry) -> usize {
    entry.data.len() + entry.context.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(sizes: &[usize]) -> Message {
        let mut message = Message { to: 2, term: 9, log_term: 3, index: 10, commit: 8, ..Message::default() };
        message.set_msg_type(MessageType::MsgAppend);
        let entry = |(n, size): (u64, &usize)| Entry {
            index: 11 + n,
            term: 4 + n / 2,
            data: vec![7; *size],
            ..Entry::default()
        };
        message.entries = (0..).zip(sizes).map(entry).collect();
        message
    }

    #[test]
    fn a_large_append_is_split_into_ones_that_follow_each_other() {
        let whole = append(&[400, 600, 1, 2_000, 1, 1]);
        let parts = split(whole.clone(), 1_000);
        let sizes: Vec<Vec<usize>> =
            parts.iter().map(|part| part.entries.iter().map(|entry| entry.data.len()).collect()).collect();
        assert_eq!(sizes, [vec![400, 600], vec![1], vec![2_000], vec![1, 1]]);
        let upon: Vec<(u64, u64)> = parts.iter().map(|part| (part.index, part.log_term)).collect();
        assert_eq!(upon, [(10, 3), (12, 4), (13, 5), (14, 5)]);
        for part in &parts {
            let same = Message { index: 10, log_term: 3, entries: Vec::new(), ..part.clone() };
            assert_eq!(same, Message { entries: Vec::new(), ..whole.clone() }, "all else is as it was");
        }
        assert_eq!(parts.into_iter().flat_map(|part| part.entries).collect::<Vec<_>>(), whole.entries);
    }

    #[test]
    fn what_is_small_enough_or_no_append_stays_as_it_is() {
        for sizes in [&[][..], &[1_000], &[2_000], &[400, 600]] {
            assert_eq!(split(append(sizes), 1_000), [append(sizes)]);
        }
        let mut other = append(&[2_000, 2_000]);
        other.set_msg_type(MessageType::MsgPropose);
        assert_eq!(split(other.clone(), 1_000), [other]);
    }
}
