//! The facts that writers store beside their files: the records of a history, and the position of each backup (ADR 21).

use std::collections::BTreeMap;

use outrigger_proto::ancestry::Ancestry;
use serde::{Deserialize, Serialize};

use crate::archive::Chain;
use crate::name::{cluster_folder, fingerprint, taken, under};
use crate::{Store, StoreError};

pub(crate) const FORMAT: u32 = 1;

/// What one writer knew about its history. The records of a history add up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub(crate) format: u32,
    /// By the writer's clock. It can make a time ambiguous, but never selects a history.
    pub(crate) written_millis: i64,
    /// `None` if the members have recorded none.
    pub(crate) ancestry: Option<Ancestry>,
    /// On Kubernetes, a site that the user has named is followed by `@` and the Kubernetes cluster's fingerprint.
    pub(crate) site: Option<String>,
    pub(crate) replaces: Vec<Replacement>,
    /// The chains that a rollback of all volumes has discarded, with their last entries.
    pub(crate) discarded_chains: BTreeMap<u64, u64>,
    /// The same for backups, as `KIND/FILE`.
    pub(crate) discarded_backups: Vec<String>,
}

/// A history that the record's history succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replacement {
    pub(crate) cluster: String,
    pub(crate) basis: Basis,
    pub(crate) seen: Seen,
}

/// How a replacement is known, from the weakest to the strongest evidence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Basis {
    /// The files of a history without records suggest it.
    Inferred,
    /// The successor was restored from the same family of histories, as the same RaftCluster.
    Restored,
    /// A person has confirmed it.
    TakenOver,
    /// A recovery has stopped the replaced cluster.
    Retired,
}

/// How far a history had got.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub(crate) index: u64,
    /// The latest time in a backup's name. A later one shows that an idle cluster is alive.
    pub(crate) backup_seconds: i64,
}

impl Record {
    /// Its key in the folder of a cluster ID, and its content.
    #[must_use]
    pub fn file(&self, cluster: &str) -> (String, Vec<u8>) {
        let content = format!("{:#}\n", serde_json::json!(self)).into_bytes();
        (key(cluster, &content), content)
    }

    /// Whether it says that a rollback of all volumes has discarded the chain's end.
    pub(crate) fn discards(&self, chain: &Chain) -> bool {
        let end = chain.end();
        self.discarded_chains.get(&end.chain) >= Some(&end.index)
    }

    pub(crate) fn is_key(key: &str) -> bool {
        let name = key.strip_prefix(cluster_folder(key)).and_then(|name| name.strip_prefix("/history/"));
        name.and_then(|name| name.strip_suffix(".json")).is_some_and(|sum| sum.len() == 32)
    }

    pub(crate) fn parse(stored_at: &str, content: &[u8]) -> Result<Self, String> {
        if key(cluster_folder(stored_at), content) != stored_at {
            return Err("it is damaged".to_owned());
        }
        let record = serde_json::from_slice::<Self>(content).ok().filter(|record| record.format == FORMAT);
        record.ok_or_else(|| "a newer version wrote it".to_owned())
    }
}

fn key(cluster: &str, content: &[u8]) -> String {
    format!("{cluster}/history/{}.json", fingerprint(content))
}

/// The last log entry in a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// Its index.
    pub index: u64,
    /// The revision after it.
    pub revision: i64,
}

impl Position {
    /// The key of the object that records this position for a backup.
    #[must_use]
    pub fn key(self, backup: &str) -> String {
        let (cluster, Self { index, revision }) = (cluster_folder(backup), self);
        format!("{cluster}/positions/{index:020}-{revision}-{}.position", Self::subject(backup))
    }

    /// The position that the store has recorded for a backup.
    ///
    /// # Errors
    /// The store's.
    pub async fn read(store: &Store, backup: &str) -> Result<Option<Self>, StoreError> {
        if taken(backup).is_none() {
            return Ok(None);
        }
        let (files, wanted) =
            (store.list(&under(cluster_folder(backup), "positions")).await?, Self::subject(backup));
        let mut positions = files.iter().filter_map(|file| Self::parse(&file.key));
        Ok(positions.find(|(_, subject)| *subject == wanted).map(|(position, _)| position))
    }

    /// What stands for a backup in such a key. It stays the same when the folder is copied elsewhere.
    pub(crate) fn subject(backup: &str) -> String {
        fingerprint(relative(backup).as_bytes())
    }

    /// The position in a key, and its subject.
    pub(crate) fn parse(key: &str) -> Option<(Self, &str)> {
        let mut fields = relative(key).strip_prefix("positions/")?.strip_suffix(".position")?.split('-');
        Some((
            Self { index: fields.next()?.parse().ok()?, revision: fields.next()?.parse().ok()? },
            fields.next()?,
        ))
    }
}

/// The `KIND/FILE` of a key.
pub(crate) fn relative(key: &str) -> &str {
    key.get(cluster_folder(key).len() + 1..).unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &str = r#"{"format": 1, "written_millis": 5, "site": "eu",
        "ancestry": {"cluster": "c", "from": ["a"], "index": 7, "revision": 3, "retired": ["b"]},
        "replaces": [{"cluster": "a", "basis": "taken_over", "seen": {"index": 9, "backup_seconds": 2}}],
        "discarded_chains": {"4": 8}, "discarded_backups": ["scheduled/x.db"]}"#;

    #[test]
    fn format_1_is_read_whole_and_anything_else_is_refused() {
        let parse = |text: &str| Record::parse(&key("n/c", text.as_bytes()), text.as_bytes());
        let (stored_at, content) = parse(FORMAT_1).unwrap().file("n/c");
        let json = |bytes| serde_json::from_slice::<serde_json::Value>(bytes).unwrap();
        assert_eq!(json(&content), json(FORMAT_1.as_bytes()));
        assert!(Record::is_key(&stored_at) && !Record::is_key("n/c/history/notes.json"));
        assert_eq!(Record::parse(&stored_at, &content[1..]).unwrap_err(), "it is damaged");
        assert!(parse(&FORMAT_1.replacen('1', "2", 1)).unwrap_err().contains("newer"));
        assert_eq!(
            Position { index: 7, revision: 3 }.key("n/c/scheduled/x.db"),
            "n/c/positions/00000000000000000007-3-4f62d02e798296e5fbd84a7ea30e9bd4.position"
        );
    }
}
