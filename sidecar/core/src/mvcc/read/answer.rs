//! A command's answer, as of the moment when the command was applied: rows are not unpacked yet, ranges are not evaluated yet.
//!
//! Every member applies a command, but at most one has its caller. So applying evaluates only what decides the writes; the member
//! with the caller evaluates the rest, beside its applier, from the views that the answer holds.

use super::range::Lookup;
use super::selection::Selection;
use crate::app_log::Position;
use crate::mvcc::response::{KvRefusal, OpResponse, Response};
use crate::types::Revision;
use crate::values::Unreadable;

/// The answer to one command, and the revision that the store had after it.
#[derive(Clone, Debug)]
pub struct Answer {
    /// The store's revision after the command.
    pub revision: i64,
    /// The answer or the refusal.
    pub result: Result<OpAnswer, KvRefusal>,
}

/// One operation's answer.
#[derive(Clone, Debug)]
pub enum OpAnswer {
    /// The answer to a compaction, a grant, a revoke, or a change of alarms or of the application's limit.
    Done,
    /// The answer to an application's command: where it stands.
    Accepted(Position),
    /// The answer to a read, not evaluated yet.
    Range(Box<Lookup>),
    /// The answer to a put.
    Put {
        /// The previous pair, if it was requested.
        before: Selection,
    },
    /// The answer to a delete.
    DeleteRange {
        /// How many keys it deleted.
        deleted: i64,
        /// The deleted pairs, if they were requested.
        before: Selection,
    },
    /// The answer to a transaction.
    Txn {
        /// Whether its compares held.
        succeeded: bool,
        /// Its operations' answers, each with the store's revision after it.
        answers: Vec<(Revision, OpAnswer)>,
    },
}

impl Answer {
    /// The whole answer, evaluated and unpacked in memory; only for answers that are known to be small.
    #[must_use]
    pub fn whole(self) -> Response {
        Response { revision: self.revision, result: self.result.and_then(|answer| Ok(answer.whole()?)) }
    }
}

/// The limits for evaluating and encoding answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort {
    /// Rows to look at.
    pub rows: usize,
    /// Bytes to encode.
    pub bytes: usize,
}

impl Effort {
    /// The rest of this effort after a selection; `None` if the selection takes more.
    fn after(self, selection: &Selection) -> Option<Self> {
        let rows = self.rows.checked_sub(usize::try_from(selection.count()).ok()?)?;
        let mut bytes = 0;
        selection.each_len(|len| bytes += len);
        Some(Self { rows, bytes: self.bytes.checked_sub(bytes)? })
    }
}

impl OpAnswer {
    /// The rest of `effort` after this answer is evaluated and encoded; `None` if it takes more.
    ///
    /// The check looks at no more rows than `effort` allows.
    #[must_use]
    pub fn within(&self, effort: Effort) -> Option<Effort> {
        match self {
            Self::Done | Self::Accepted(_) => Some(effort),
            Self::Range(lookup) => {
                let rows = effort.rows.checked_sub(lookup.rows())?;
                let bytes = effort.bytes.checked_sub(lookup.bytes())?;
                Some(Effort { rows, bytes })
            }
            Self::Put { before } | Self::DeleteRange { before, .. } => effort.after(before),
            Self::Txn { answers, .. } => {
                answers.iter().try_fold(effort, |left, (_, answer)| answer.within(left))
            }
        }
    }

    /// As [`OpAnswer::whole`], unless a value would have to be read from the disk.
    #[must_use]
    pub fn try_whole(&self) -> Option<OpResponse> {
        Some(match self {
            Self::Done => OpResponse::Done,
            Self::Accepted(at) => OpResponse::Accepted(*at),
            Self::Range(lookup) => OpResponse::Range(lookup.try_whole()?),
            Self::Put { before } => OpResponse::Put { prev_kv: before.clone().try_whole()?.kvs.pop() },
            Self::DeleteRange { deleted, before } => {
                OpResponse::DeleteRange { deleted: *deleted, prev_kvs: before.clone().try_whole()?.kvs }
            }
            Self::Txn { succeeded, answers } => {
                let responses =
                    answers.iter().map(|(revision, answer)| Some((*revision, answer.try_whole()?)));
                OpResponse::Txn { succeeded: *succeeded, responses: responses.collect::<Option<_>>()? }
            }
        })
    }

    /// As [`Answer::whole`]. May block.
    ///
    /// # Errors
    /// When a value is damaged, and no member supplies it.
    pub fn whole(self) -> Result<OpResponse, Unreadable> {
        Ok(match self {
            Self::Done => OpResponse::Done,
            Self::Accepted(at) => OpResponse::Accepted(at),
            Self::Range(lookup) => OpResponse::Range(lookup.select()?.whole()?),
            Self::Put { before } => OpResponse::Put { prev_kv: before.whole()?.kvs.pop() },
            Self::DeleteRange { deleted, before } => {
                OpResponse::DeleteRange { deleted, prev_kvs: before.whole()?.kvs }
            }
            Self::Txn { succeeded, answers } => {
                let responses = answers.into_iter().map(|(revision, answer)| Ok((revision, answer.whole()?)));
                OpResponse::Txn { succeeded, responses: responses.collect::<Result<_, Unreadable>>()? }
            }
        })
    }
}

/// Compares the evaluated answers, for tests and simulations: two equal answers may hold different views.
impl PartialEq for Answer {
    fn eq(&self, other: &Self) -> bool {
        self.clone().whole() == other.clone().whole()
    }
}
