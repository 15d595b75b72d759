//! The key `run` records who has had the files last. A run writes it before its program starts, and an import at its end.

use outrigger_files::{Head, Operation, Transaction};
use serde::{Deserialize, Serialize};

use crate::error::Failure;
use crate::keyspace::Keyspace;
use crate::store::{OnFailure, Store};

/// The key's value, as JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct LastRun {
    /// The fencing token.
    pub(crate) token: i64,
    /// The name of the host on which the program has last run.
    pub(crate) host: Option<String>,
    pub(crate) is_import: bool,
}

impl<K: Keyspace> Store<K> {
    /// Returns `None` if nothing is recorded about the head's writer: it has failed first, or is of a release without this key.
    pub(crate) async fn last_run(
        &mut self,
        head: &Head,
        on_failure: OnFailure<'_>,
    ) -> Result<Option<LastRun>, Failure> {
        Ok(self.recorded_run(on_failure).await?.filter(|run| run.token >= head.writer))
    }

    pub(crate) async fn recorded_run(
        &mut self,
        on_failure: OnFailure<'_>,
    ) -> Result<Option<LastRun>, Failure> {
        let found = self.get(self.run_key(), on_failure).await?;
        Ok(found.and_then(|found| serde_json::from_slice(&found.value).ok()))
    }

    /// Whether a key says that files have been stored. Both are written only after the first cut.
    pub(crate) async fn has_had_files(&mut self, on_failure: OnFailure<'_>) -> Result<bool, Failure> {
        Ok(self.get(self.run_key(), on_failure).await?.is_some()
            || self.get(self.keys.versions(), on_failure).await?.is_some())
    }

    pub(crate) fn recording(&self, run: &LastRun) -> Transaction {
        let value = serde_json::to_vec(run).unwrap_or_default();
        Transaction::beside_files(Operation::Put { key: self.run_key(), value })
    }

    fn run_key(&self) -> String {
        format!("{}run", self.keys.prefix())
    }
}
