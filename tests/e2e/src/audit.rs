//! The operator's requests to the API server, read from the server's audit log.

use std::collections::BTreeSet;
use std::io::SeekFrom;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};
use tokio::time::Instant;

/// Pause between two looks at the log.
const POLL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Request {
    verb: String,
    resource: String,
    code: i64,
    message: String,
    /// The chart was upgraded or uninstalled after this pod started: the pod ends soon, and may lose its permissions before.
    is_outdated: bool,
    /// The pod that it asks to give the leader Service's label.
    leader: Option<String>,
}

impl Request {
    /// Whether it changes something; the Lease does not count, because the leading operator renews it at rest too.
    pub(crate) fn is_write(&self) -> bool {
        !matches!(self.verb.as_str(), "get" | "list" | "watch") && self.resource != "leases"
    }

    /// The pod that got the leader Service's label, if this is such a patch and it was accepted.
    pub(crate) fn labeled_leader(&self) -> Option<&str> {
        self.leader.as_deref().filter(|_| self.code == 200)
    }

    /// Whether the operator lacked a permission; a refusal by a quota or a policy has the same code.
    fn was_denied(&self) -> bool {
        self.code == 403 && self.message.contains("cannot ") && !self.is_outdated
    }
}

/// The API server's audit log. It grows to hundreds of MB, so each look reads only what is new.
pub(crate) struct AuditLog {
    path: PathBuf,
    read_to: u64,
    requests: Vec<Request>,
    /// The operator's pods.
    pods: BTreeSet<String>,
    /// Those of them that started before the operator's permissions were last written.
    outdated: BTreeSet<String>,
}

impl AuditLog {
    pub(crate) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            read_to: 0,
            requests: Vec::new(),
            pods: BTreeSet::new(),
            outdated: BTreeSet::new(),
        }
    }

    /// The operator's requests that were read so far, in order.
    pub(crate) fn requests(&self) -> &[Request] {
        &self.requests
    }

    /// Reads on, and returns the operator's requests that are new.
    ///
    /// # Errors
    /// The log cannot be read, or has no request of the operator's at all: then every check of its requests would pass.
    pub(crate) async fn read_on(&mut self) -> Result<&[Request]> {
        let path = self.path.clone();
        let context = || format!("reading {}", path.display());
        let mut file = tokio::fs::File::open(&path).await.with_context(context)?;
        file.seek(SeekFrom::Start(self.read_to)).await.with_context(context)?;
        let mut text = Vec::new();
        file.read_to_end(&mut text).await.with_context(context)?;
        // The last line may be half-written.
        text.truncate(text.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1));
        self.read_to += u64::try_from(text.len())?;
        let known = self.requests.len();
        for line in text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            self.take(&serde_json::from_slice(line).with_context(context)?);
        }
        ensure!(!self.requests.is_empty(), "{} has no request of the operator's", path.display());
        Ok(self.requests.get(known..).unwrap_or_default())
    }

    /// Reads on, and checks that the operator had the permission for each request after the first `known`.
    ///
    /// # Errors
    /// As [`Self::read_on`], and when a request was denied.
    pub(crate) async fn ensure_permitted(&mut self, known: usize) -> Result<()> {
        self.read_on().await?;
        let denied: Vec<&Request> = self.requests.iter().skip(known).filter(|one| one.was_denied()).collect();
        ensure!(denied.is_empty(), "the operator was denied what it needs: {denied:?}");
        Ok(())
    }

    /// Waits until the operator has written nothing for `calm`.
    ///
    /// # Errors
    /// As [`Self::read_on`], and when it still writes after `patience`.
    pub(crate) async fn at_rest(&mut self, calm: Duration, patience: Duration) -> Result<()> {
        self.read_on().await?;
        // Counted from the end of a look: what is written during a slow one is seen by the next.
        let (began, mut since) = (Instant::now(), Instant::now());
        loop {
            tokio::time::sleep(POLL).await;
            let is_calm = since.elapsed() >= calm;
            match self.read_on().await?.iter().rfind(|request| request.is_write()) {
                None if is_calm => return Ok(()),
                None => {}
                Some(write) => {
                    ensure!(began.elapsed() < patience, "it never came to rest: {write:?}");
                    since = Instant::now();
                }
            }
        }
    }

    fn take(&mut self, event: &Value) {
        let of = |path: &str| event.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
        if of("/stage") != "ResponseComplete" {
            return;
        }
        let (verb, resource) = (of("/verb"), of("/objectRef/resource"));
        if of("/user/username").starts_with("system:serviceaccount:outrigger-system:") {
            let pod = of("/user/extra/authentication.kubernetes.io~1pod-name/0");
            let is_outdated = self.outdated.contains(&pod);
            self.pods.insert(pod);
            let labels_leader = !of("/requestObject/metadata/labels/outrigger.dev~1leader-of").is_empty();
            self.requests.push(Request {
                leader: labels_leader.then(|| of("/objectRef/name")),
                verb,
                resource,
                code: event.pointer("/responseStatus/code").and_then(Value::as_i64).unwrap_or_default(),
                message: of("/responseStatus/message"),
                is_outdated,
            });
        } else if matches!(
            resource.as_str(),
            "roles" | "clusterroles" | "rolebindings" | "clusterrolebindings"
        ) && of("/objectRef/name").starts_with("outrigger")
            && matches!(verb.as_str(), "create" | "patch" | "update" | "delete")
        {
            self.outdated.clone_from(&self.pods);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn event(verb: &str, name: &str) -> String {
        let user = "system:serviceaccount:outrigger-system:outrigger";
        let event = serde_json::json!({
            "stage": "ResponseComplete",
            "verb": verb,
            "user": {"username": user},
            "objectRef": {"resource": "raftclusters", "name": name},
        });
        format!("{event}\n")
    }

    #[tokio::test]
    async fn half_a_line_is_a_request_once_it_is_whole() -> Result<()> {
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(event("update", "before").as_bytes())?;
        let mut log = AuditLog::new(file.path());
        ensure!(log.read_on().await?.len() == 1, "the first look reads all");
        let line = event("update", "later");
        let (begin, end) = line.split_at(20);
        file.write_all(begin.as_bytes())?;
        ensure!(log.read_on().await?.is_empty(), "it is half");
        file.write_all(end.as_bytes())?;
        ensure!(log.read_on().await?.len() == 1, "it is whole");
        Ok(())
    }

    #[tokio::test]
    async fn a_denial_counts_for_each_scenario_that_began_before_it_was_read() -> Result<()> {
        let mut file = tempfile::NamedTempFile::new()?;
        let mut denied: Value = serde_json::from_str(&event("update", "denied"))?;
        denied["responseStatus"] = serde_json::json!({"code": 403, "message": "it cannot update"});
        file.write_all(event("update", "permitted").as_bytes())?;
        let mut log = AuditLog::new(file.path());
        log.ensure_permitted(0).await?;
        writeln!(file, "{denied}")?;
        for known in [0, 1] {
            ensure!(log.ensure_permitted(known).await.is_err(), "it is missed after {known} requests");
        }
        log.ensure_permitted(2).await
    }

    #[tokio::test(start_paused = true)]
    async fn rest_begins_with_the_last_write() -> Result<()> {
        let mut file = tempfile::NamedTempFile::new()?;
        file.write_all(event("update", "first").as_bytes())?;
        let mut log = AuditLog::new(file.path());
        let (calm, began) = (POLL * 4, Instant::now());
        let writes = async {
            for _ in 0..5 {
                tokio::time::sleep(POLL * 3).await;
                file.write_all(event("update", "next").as_bytes())?;
            }
            anyhow::Ok(())
        };
        let (rested, written) = tokio::join!(log.at_rest(calm, calm * 10), writes);
        rested.and(written)?;
        ensure!(began.elapsed() >= POLL * 15 + calm, "at rest after {:?}", began.elapsed());
        Ok(())
    }
}
