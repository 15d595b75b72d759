//! `outrigger-local list`: the clusters that have data below the working directory.

use std::io;
use std::path::{Path, PathBuf};

use outrigger_resources::crd::Phase;
use outrigger_text::age;
use outrigger_text::{error_chain, table};
use serde::Serialize;

use crate::errors::LocalError;
use crate::layout::Layout;
use crate::record::Record;

/// One cluster. A stopped one has no phase, leader or ready members.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Entry {
    name: String,
    running: bool,
    replicas: u8,
    ready_replicas: i64,
    phase: Option<Phase>,
    leader: Option<String>,
    age_seconds: i64,
    data_dir: String,
    /// Why the directory cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

/// The cluster in `directory`, or else those in its subdirectories. `now` is in seconds since 1970.
pub(crate) fn find(directory: &Path, now: i64) -> Result<Vec<Entry>, LocalError> {
    if let Some(only) = entry(directory, now) {
        return Ok(vec![only]);
    }
    let children: io::Result<Vec<PathBuf>> =
        directory.read_dir().and_then(|children| children.map(|child| Ok(child?.path())).collect());
    let mut children = match children {
        Ok(children) => children,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        Err(source) => return Err(LocalError::File { what: "read", path: directory.to_owned(), source }),
    };
    children.sort();
    Ok(children.iter().filter_map(|child| entry(child, now)).collect())
}

fn entry(root: &Path, now: i64) -> Option<Entry> {
    if !root.is_dir() {
        return None;
    }
    let layout = Layout::new(root.to_owned());
    let mut entry = Entry {
        // Older records have no name.
        name: root.file_name().unwrap_or_default().to_string_lossy().into_owned(),
        running: matches!(layout.is_free(), Ok(false)),
        data_dir: root.display().to_string(),
        ..Entry::default()
    };
    let content = match Record::peek(&layout.record()) {
        Ok(content) => content?,
        Err(error) => return Some(Entry { error: Some(error_chain(&error)), ..entry }),
    };
    if !content.name.is_empty() {
        entry.name = content.name;
    }
    entry.replicas = content.scaled.or(content.followed.map(|file| file.replicas)).unwrap_or(content.pods)
        + u8::from(content.arbiter);
    entry.age_seconds = now.saturating_sub(content.created_unix_seconds);
    if entry.running {
        entry.ready_replicas = content.status.ready_replicas.into();
        entry.phase = content.status.phase;
        entry.leader = content.status.leader.map(|leader| leader.name);
    }
    Some(entry)
}

/// A table, followed by the errors.
pub(crate) fn render(entries: &[Entry]) -> String {
    let row = |entry: &Entry| {
        let phase = match (&entry.error, entry.running, entry.phase) {
            (Some(_), ..) => "Unreadable".to_owned(),
            (None, false, _) => "Stopped".to_owned(),
            (None, true, None) => "Starting".to_owned(),
            (None, true, Some(phase)) => format!("{phase:?}"),
        };
        vec![
            entry.name.clone(),
            format!("{}/{}", entry.ready_replicas, entry.replicas),
            entry.leader.clone().unwrap_or_else(|| "<none>".to_owned()),
            phase,
            age(entry.age_seconds),
            entry.data_dir.clone(),
        ]
    };
    let rows: Vec<_> = entries.iter().map(row).collect();
    let mut text = table(&["NAME", "READY", "LEADER", "PHASE", "AGE", "DATA"], &rows);
    text.extend(entries.iter().filter_map(|entry| entry.error.as_ref()).map(|error| format!("{error}\n")));
    text
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const RECORD: &str = "{createdUnixSeconds: 100, pods: 3, initialSize: 3, status: \
        {phase: Healthy, readyReplicas: 3, leader: {name: a-1, id: '7', term: 2}}}";

    #[test]
    fn running_stopped_and_unreadable_clusters_are_listed() {
        let parent = tempfile::tempdir().unwrap();
        let cluster = |name: &str, record: &str| {
            let layout = Layout::create(&parent.path().join(name)).unwrap();
            fs::write(layout.record(), record).unwrap();
            layout
        };
        let (stopped, running) = (cluster("b", RECORD), cluster("a", RECORD));
        cluster("c", "pods: [");
        fs::create_dir(parent.path().join("empty")).unwrap();
        fs::write(parent.path().join("file"), "").unwrap();
        let _lock = running.lock("a").unwrap();

        let text = render(&find(parent.path(), 160).unwrap());
        let rows: Vec<String> =
            text.lines().map(|line| line.split_whitespace().take(5).collect::<Vec<_>>().join(" ")).collect();
        assert_eq!(
            rows[1..4],
            ["a 3/3 a-1 Healthy 60s", "b 0/3 <none> Stopped 60s", "c 0/0 <none> Unreadable 0s"]
        );
        assert!(rows.len() == 5 && rows[4].contains("status.yaml cannot be read"), "{text}");
        assert_eq!(find(stopped.root(), 160).unwrap().len(), 1);
        assert!(find(&parent.path().join("missing"), 160).unwrap().is_empty());
    }
}
