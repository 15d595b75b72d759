//! What a person says about a transaction that compares a damaged value with `<` or `>`, and how that transaction is shown.

use std::fmt;
use std::str::FromStr;

use outrigger_core::applier::Blocked;
use outrigger_core::mvcc::{
    Command, Compare, CompareResult, CompareTarget, KeyRange, KvOp, Txn, TxnOp, TxnOperation,
};
use outrigger_core::types::Index;

/// A key or a value is cut after this many bytes, and a list after this many items.
const SHOWN_BYTES: usize = 64;
const SHOWN_ITEMS: usize = 8;

/// One `--assume [INDEX=]RESULT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assumption {
    /// The transaction's entry. Without it, every transaction that no other assumption names.
    pub index: Option<Index>,
    /// What happens to it.
    pub outcome: Outcome,
}

/// What happens to such a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Its comparisons of damaged values have these results, in order. It is never empty, and the last one repeats.
    Results(Vec<bool>),
    /// It fails, and writes nothing.
    Skip,
}

impl Outcome {
    /// The results, unless it is skipped.
    #[must_use]
    pub fn results(&self) -> Option<&[bool]> {
        match self {
            Self::Results(results) => Some(results),
            Self::Skip => None,
        }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(results) = self.results() else { return f.write_str("skip") };
        f.write_str(&results.iter().map(bool::to_string).collect::<Vec<_>>().join(","))
    }
}

impl FromStr for Assumption {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected true, false, a list such as true,false, or skip, optionally after an index, as in 47=true";
        let (index, outcome) = match text.split_once('=') {
            Some((index, outcome)) => (Some(Index(index.parse().map_err(|_| EXPECTED)?)), outcome),
            None => (None, text),
        };
        if outcome == "skip" {
            return Ok(Self { index, outcome: Outcome::Skip });
        }
        let results = outcome.split(',').map(str::parse).collect::<Result<_, _>>().map_err(|_| EXPECTED)?;
        Ok(Self { index, outcome: Outcome::Results(results) })
    }
}

pub(super) fn outcome_of(index: Index, assumptions: &[Assumption]) -> Option<&Outcome> {
    let naming = |index| assumptions.iter().find(|assumption| assumption.index == index);
    naming(Some(index)).or_else(|| naming(None)).map(|assumption| &assumption.outcome)
}

/// The transaction in one line, with the damaged key if that is known.
pub(super) fn describe(blocked: &Blocked, command: Option<&Command>) -> String {
    let damaged = blocked.value.iter().map(|id| format!("{} is damaged", quoted(&id.key)));
    let txn = if let Some(Command { op: Some(KvOp::Txn(txn)), .. }) = command { Some(txn) } else { None };
    txn.map(transaction).into_iter().chain(damaged).collect::<Vec<_>>().join(", where ")
}

fn transaction(txn: &Txn) -> String {
    let compares = list(txn.compare.iter().map(comparison), " and ");
    format!("if {compares} then {{{}}} else {{{}}}", writes(&txn.success), writes(&txn.failure))
}

fn comparison(compare: &Compare) -> String {
    let (target, given) = match compare.target.as_ref().unwrap_or(&CompareTarget::Version(0)) {
        CompareTarget::Version(given) => ("version", given.to_string()),
        CompareTarget::CreateRevision(given) => ("create", given.to_string()),
        CompareTarget::ModRevision(given) => ("mod", given.to_string()),
        CompareTarget::Lease(given) => ("lease", format!("{given:x}")),
        CompareTarget::Value(given) => ("value", quoted(given)),
    };
    let relation = match CompareResult::from_i32(compare.result) {
        Some(CompareResult::Equal) => "=",
        Some(CompareResult::NotEqual) => "!=",
        Some(CompareResult::Greater) => ">",
        Some(CompareResult::Less) => "<",
        None => "?",
    };
    format!("{target}({}) {relation} {given}", keys(&compare.range))
}

fn writes(branch: &[TxnOperation]) -> String {
    let write = |operation: &TxnOperation| match operation.op.as_ref()? {
        TxnOp::Put(put) => Some(format!("put {}", quoted(&put.key))),
        TxnOp::DeleteRange(delete) => Some(format!("del {}", keys(&delete.range))),
        TxnOp::Txn(txn) => Some(transaction(txn)),
        TxnOp::Range(_) => None,
    };
    list(branch.iter().filter_map(write), "; ")
}

fn list(mut items: impl Iterator<Item = String>, separator: &str) -> String {
    let mut shown: Vec<_> = items.by_ref().take(SHOWN_ITEMS).collect();
    shown.extend(items.next().map(|_| "...".to_owned()));
    shown.join(separator)
}

fn keys(KeyRange { key, end }: &KeyRange) -> String {
    if end.is_empty() { quoted(key) } else { format!("{}..{}", quoted(key), quoted(end)) }
}

fn quoted(bytes: &[u8]) -> String {
    let (start, rest) = bytes.split_at(bytes.len().min(SHOWN_BYTES));
    format!("\"{}\"{}", start.escape_ascii(), if rest.is_empty() { "" } else { "..." })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_assumption_with_an_index_overrides_one_without() {
        let assumptions = ["true", "7=false,true", "8=skip"].map(|text| text.parse::<Assumption>().unwrap());
        let outcomes = [6, 7, 8].map(|index| outcome_of(Index(index), &assumptions).unwrap().to_string());
        assert_eq!(outcomes, ["true", "false,true", "skip"]);
        assert_eq!(outcome_of(Index(6), &assumptions[1..]), None);
        for text in ["", "7", "7=", "=true", "x=true", "7=true,", "true,skip", "yes"] {
            assert!(text.parse::<Assumption>().is_err(), "{text}");
        }
    }
}
