//! The snapshot that a new cluster begins with, as its spec names it.

use outrigger_settings::job::{Command, Flag, Verb};

use crate::crd::RaftCluster;
use crate::crd::archive::RestorePoint;
use crate::crd::backup::{BackupPhase, BackupTarget, RaftBackup};
use crate::crd::bootstrap::RestoreSource;
use crate::crd::restore::RestoreUsers;

/// What an uploaded file is called where a staged one is named; the operator takes no other file for it.
pub const UPLOADED: &str = "the file of `kubectl outrigger upload`";

/// The name of a staged file, with the RaftCluster that it is for: a disk may still have one that was staged for a deleted RaftCluster of the same name.
#[must_use]
pub fn staged_for(cluster: &RaftCluster, name: &str) -> String {
    let uid: String = cluster.metadata.uid.iter().flat_map(|uid| uid.chars()).take(8).collect();
    // A member takes no more than 1,024 bytes; names differ at their ends.
    let name: String = name.chars().skip(name.chars().count().saturating_sub(240)).collect();
    format!("{name}, for RaftCluster {uid}")
}

/// Where a snapshot is, and how it is known again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    /// What it is called; [`staged_for`] makes the name of the staged file from it.
    pub name: String,
    /// Where to fetch it; `None` if a person brings it.
    pub stored: Option<Stored>,
}

/// A stored file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Where it is stored.
    pub at: BackupTarget,
    /// The account that the store is reached by.
    pub account: Option<String>,
    /// Its name there, or what the names begin with of which the newest is taken.
    pub file: File,
    /// Its SHA-256, in hexadecimal digits, if it is known.
    pub sha256: Option<String>,
    /// Whether the cluster starts empty if the store has no backup.
    pub is_optional: bool,
    /// Where the replay of an archive stops.
    pub point: RestorePoint,
    /// The Secret with the private key, if the source names one.
    pub identity: Option<String>,
    /// Which users and roles the restore has.
    pub users: Option<RestoreUsers>,
}

impl Stored {
    /// A command with the flags that select it.
    #[must_use]
    pub fn command(&self, verb: Verb) -> Command {
        let mut command = Command::new(verb);
        match &self.file {
            File::Key(key) => command.flag(Flag::KEY, key),
            File::Latest(prefix) => command.flag(Flag::LATEST, prefix),
        }
        command.flags(Flag::TO_TIME, &self.point.time);
        command.flags(Flag::TO_REVISION, self.point.revision);
        command.flags(Flag::BEFORE_COMMAND, self.point.before_command);
        command.switch(Flag::ALLOW_PARTIAL, self.point.allow_partial);
        command.flags(Flag::USERS, self.users.map(RestoreUsers::word));
        command
    }

    /// The SHA-256 that the staged file must have. Other users make it another file, so only the Job compares the stored one.
    #[must_use]
    pub fn staged_sha256(&self) -> Option<&str> {
        self.sha256.as_deref().filter(|_| self.users != Some(RestoreUsers::Latest))
    }
}

/// Which file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum File {
    /// The one of this name.
    Key(String),
    /// The newest whose name begins so.
    Latest(String),
}

/// Finds the snapshot that a spec names; `backup` is the RaftBackup that it names, if it names one that exists.
///
/// # Errors
/// There is none, in words that say what to do.
pub fn source(of: &RestoreSource, backup: Option<&RaftBackup>) -> Result<Source, String> {
    if of.upload {
        return Ok(Source { name: UPLOADED.to_owned(), stored: None });
    }
    // A file that was staged with the other users must not count.
    let users = if of.users == Some(RestoreUsers::Latest) { ", with the latest users" } else { "" };
    if let Some(from) = &of.from {
        let file = match (&from.key, &from.latest) {
            (Some(key), _) => File::Key(key.clone()),
            (None, latest) => File::Latest(latest.clone().unwrap_or_default()),
        };
        // The name is stored with a staged file and hashed into the Job's name, so its words must not change.
        let kind = if from.persistent_volume_claim.is_some() { "claim" } else { "bucket" };
        let place = format!("the {kind} {}", from.target().settings().name);
        let point = RestorePoint {
            time: from.to_time.clone(),
            revision: from.to_revision,
            before_command: from.before_command,
            allow_partial: from.allow_partial,
        };
        let name = match &file {
            File::Key(key) => format!("{key} in {place}"),
            File::Latest(prefix) if point != RestorePoint::default() => {
                format!("{prefix} in {place}, {point}")
            }
            File::Latest(prefix) => format!("the newest below {prefix} in {place}"),
        };
        let account = from.service_account_name.clone();
        let is_optional = from.start_empty_if_none == Some(true) && from.key.is_none();
        let stored = Stored {
            at: from.target(),
            account,
            file,
            sha256: None,
            is_optional,
            point,
            identity: of.identity_secret.clone(),
            users: of.users,
        };
        return Ok(Source { name: name + users, stored: Some(stored) });
    }
    let wanted = of.backup.as_deref().unwrap_or_default();
    let backup = backup.ok_or_else(|| {
        format!("there is no RaftBackup {wanted} in this namespace: `kubectl get rbk` lists them; name another in spec.bootstrap.restoreFrom.backup or --from-backup")
    })?;
    let status = backup.status.clone().unwrap_or_default();
    match (status.phase, status.to, status.key) {
        (Some(BackupPhase::Complete), Some(at), Some(key)) => {
            let (account, sha256) = (status.service_account_name, status.sha256);
            let stored = Stored {
                at,
                account,
                file: File::Key(key),
                sha256,
                is_optional: false,
                point: RestorePoint::default(),
                identity: of.identity_secret.clone(),
                users: of.users,
            };
            Ok(Source { name: format!("the backup {wanted}{users}"), stored: Some(stored) })
        }
        (Some(BackupPhase::Failed), _, _) => {
            let why = status.message.unwrap_or_default();
            Err(format!(
                "the RaftBackup {wanted} has no file, because it failed ({why}): edit spec.bootstrap.restoreFrom.backup"
            ))
        }
        _ => Err(format!("the RaftBackup {wanted} is not complete yet")),
    }
}

/// The folder of a cluster's own backups, if they go to the store of `stored` with the same credentials.
///
/// Files in it can show that the source is wrong or outdated.
#[must_use]
pub fn own_folder(cluster: &RaftCluster, stored: &Stored) -> Option<String> {
    let backup = cluster.spec.backup.as_ref()?;
    let (to, from) = (backup.to.settings(), stored.at.settings());
    let is_same = (to.server, to.name, to.credentials_secret)
        == (from.server, from.name, from.credentials_secret)
        && (to.server.is_none() || backup.service_account_name == stored.account);
    is_same.then(|| home(cluster, &backup.to))
}

/// The folder of a cluster's backups in a store.
#[must_use]
pub fn home(cluster: &RaftCluster, store: &BackupTarget) -> String {
    let parts =
        [store.settings().prefix, cluster.metadata.namespace.as_deref(), cluster.metadata.name.as_deref()];
    parts.into_iter().flatten().collect::<Vec<_>>().join("/")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn of(spec: Value) -> RestoreSource {
        serde_json::from_value(spec).unwrap()
    }

    fn backup(status: Value) -> RaftBackup {
        serde_json::from_value(json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "metadata": {"name": "last"},
            "spec": {"cluster": "orders"}, "status": status,
        }))
        .unwrap()
    }

    #[test]
    fn only_a_complete_backup_is_a_source_and_it_is_where_it_was_stored() {
        let wanted = of(json!({"backup": "last"}));
        let to = json!({"persistentVolumeClaim": {"claimName": "files"}});
        let complete = backup(json!({"phase": "Complete", "to": to, "key": "a/b.db", "sha256": "00"}));
        let found = source(&wanted, Some(&complete)).unwrap();
        let stored = found.stored.unwrap();
        assert_eq!((found.name.as_str(), stored.file), ("the backup last", File::Key("a/b.db".to_owned())));
        assert_eq!(stored.at.persistent_volume_claim.unwrap().claim_name, "files");
        for (found, said) in [
            (None, "no RaftBackup last"),
            (Some(backup(json!({"phase": "Running"}))), "not complete"),
            (Some(backup(json!({"phase": "Failed", "message": "no such bucket"}))), "no such bucket"),
        ] {
            let refused = source(&wanted, found.as_ref()).unwrap_err();
            assert!(refused.contains(said), "{refused}");
        }
    }

    #[test]
    fn a_backup_with_the_latest_users_is_another_file() {
        let to = json!({"persistentVolumeClaim": {"claimName": "files"}});
        let complete = backup(json!({"phase": "Complete", "to": to, "key": "a/b.db", "sha256": "00"}));
        let [unstated, restored, latest] = [Value::Null, json!("Restored"), json!("Latest")]
            .map(|users| source(&of(json!({"backup": "last", "users": users})), Some(&complete)).unwrap());
        assert!(unstated.name == restored.name && restored.name != latest.name);
        let [restored, latest] = [restored, latest].map(|found| found.stored.unwrap());
        assert_eq!((restored.staged_sha256(), latest.staged_sha256()), (Some("00"), None));
        assert_eq!(latest.command(Verb::Stage).arguments, ["--key=a/b.db", "--users=latest"]);
    }

    #[test]
    fn a_staged_file_is_for_one_cluster() {
        let cluster = |uid: &str| {
            let live = json!({
                "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftCluster", "spec": {"replicas": 3},
                "metadata": {"name": "orders", "uid": uid},
            });
            serde_json::from_value::<RaftCluster>(live).unwrap()
        };
        let name = "ä".repeat(2000);
        let [one, other] = ["3f2a91bc-1", "77aa00cc-2"].map(|uid| staged_for(&cluster(uid), &name));
        assert!(one != other && one.len() <= 1024, "{one}");
    }

    #[test]
    fn each_place_has_its_own_name_which_is_the_same_in_every_release() {
        let claim = |name: &str| json!({"claimName": name});
        let files = [
            json!({"from": {"persistentVolumeClaim": claim("a"), "key": "x"}}),
            json!({"from": {"persistentVolumeClaim": claim("b"), "key": "x"}}),
            json!({"from": {"persistentVolumeClaim": claim("a"), "latest": "x"}}),
            json!({"from": {"s3": {"endpoint": "https://a", "bucket": "abc"}, "key": "x"}}),
            json!({"upload": true}),
        ];
        let released = [
            "x in the claim a",
            "x in the claim b",
            "the newest below x in the claim a",
            "x in the bucket abc",
            "the file of `kubectl outrigger upload`",
        ];
        assert_eq!(files.map(|file| source(&of(file), None).unwrap().name), released);
    }

    #[test]
    fn the_own_folder_is_checked_only_in_the_same_store() {
        let s3 = |bucket: &str| json!({"s3": {"endpoint": "https://a", "bucket": bucket, "prefix": "prod"}});
        let claim = |name: &str| json!({"persistentVolumeClaim": {"claimName": name}});
        for (to, mut from, expected) in [
            (s3("one"), s3("one"), Some("prod/shop/orders")),
            (claim("one"), claim("one"), Some("shop/orders")),
            (s3("one"), s3("two"), None),
            (claim("one"), claim("two"), None),
            (claim("one"), s3("one"), None),
        ] {
            from["latest"] = json!("typo");
            let stored = source(&of(json!({ "from": from })), None).unwrap().stored.unwrap();
            let mut cluster =
                RaftCluster::new("orders", serde_json::from_value(json!({"backup": {"to": to}})).unwrap());
            cluster.metadata.namespace = Some("shop".to_owned());
            assert_eq!(own_folder(&cluster, &stored).as_deref(), expected, "{from}");
        }
    }
}
