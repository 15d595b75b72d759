//! The name of a restore Job: a hash of the founder and the source. There is another Job after an edit of the source, or on a new disk.
//!
//! An upgraded operator finds a running Job by this name, so the hashed text must never change for a source that a release accepts. It is
//! the text that 0.2.0 hashed, written field by field. Add a new field to it only if the field has another value than its default.

use outrigger_resources::backup::{File, Source, Stored};
use outrigger_resources::cluster::ids::{ClusterName, MemberId};
use outrigger_resources::crd::archive::RestorePoint;
use outrigger_resources::crd::backup::{AzureTarget, BackupTarget, ClaimTarget, GcsTarget, S3Target};
use ring::digest;

/// The name of a new Job.
pub(super) fn current(cluster: &ClusterName, source: &Source, founder: MemberId) -> String {
    name(cluster, &source_text(source, source.stored.as_ref().map(stored_text)), founder)
}

/// The names that the releases before 0.2.0 gave to the Job, newest first.
///
/// A release that lacks a field of the source has no name here, because its Job restores something else.
pub(super) fn earlier(cluster: &ClusterName, source: &Source, founder: MemberId) -> Vec<String> {
    let texts = source.stored.iter().flat_map(earlier_stored_texts);
    texts.map(|stored| name(cluster, &source_text(source, Some(stored)), founder)).collect()
}

fn name(cluster: &ClusterName, source: &str, founder: MemberId) -> String {
    let digest = digest::digest(&digest::SHA256, format!("{founder} {source}").as_bytes());
    let short: String = digest.as_ref().iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    format!("{cluster}-restore-{short}")
}

fn source_text(Source { name, stored: _ }: &Source, stored: Option<String>) -> String {
    format!("Source {{ name: {name:?}, stored: {} }}", optional(stored))
}

fn stored_text(stored: &Stored) -> String {
    let Stored { at, account, file, sha256, is_optional, point, identity } = stored;
    let BackupTarget { s3, azure, gcs, persistent_volume_claim } = at;
    // The source's name has the command.
    let RestorePoint { time, revision, allow_partial, before_command: _ } = point;
    format!(
        "Stored {{ at: BackupTarget {{ s3: {}, azure: {}, gcs: {}, persistent_volume_claim: {} }}, account: {account:?}, file: {}, \
         sha256: {sha256:?}, is_optional: {is_optional}, \
         point: RestorePoint {{ time: {time:?}, revision: {revision:?}, allow_partial: {allow_partial} }}, identity: {identity:?} }}",
        optional(s3.as_ref().map(s3_text)),
        optional(azure.as_ref().map(azure_text)),
        optional(gcs.as_ref().map(gcs_text)),
        optional(persistent_volume_claim.as_ref().map(claim_text)),
        file_text(file),
    )
}

/// The texts of the releases c27cb4c8 and 696bd0b. The second has no `startEmptyIfNone`.
fn earlier_stored_texts(stored: &Stored) -> Vec<String> {
    let Stored { at, account, file, sha256, is_optional, point, identity } = stored;
    let BackupTarget { s3, azure, gcs, persistent_volume_claim } = at;
    if azure.is_some() || gcs.is_some() || *point != RestorePoint::default() || identity.is_some() {
        return Vec::new();
    }
    let fields = format!(
        "at: BackupTarget {{ s3: {}, persistent_volume_claim: {} }}, account: {account:?}, file: {}, sha256: {sha256:?}",
        optional(s3.as_ref().map(s3_text)),
        optional(persistent_volume_claim.as_ref().map(claim_text)),
        file_text(file),
    );
    let mut texts = vec![format!("Stored {{ {fields}, is_optional: {is_optional} }}")];
    if !is_optional {
        texts.push(format!("Stored {{ {fields} }}"));
    }
    texts
}

fn s3_text(s3: &S3Target) -> String {
    let S3Target {
        endpoint,
        region,
        bucket,
        prefix,
        path_style,
        credentials_secret,
        ca_config_map,
        allow_plaintext,
    } = s3;
    format!(
        "S3Target {{ endpoint: {endpoint:?}, region: {region:?}, bucket: {bucket:?}, prefix: {prefix:?}, path_style: {path_style}, \
         credentials_secret: {credentials_secret:?}, ca_config_map: {ca_config_map:?}, allow_plaintext: {allow_plaintext} }}"
    )
}

fn azure_text(azure: &AzureTarget) -> String {
    let AzureTarget {
        account,
        container,
        prefix,
        endpoint,
        credentials_secret,
        ca_config_map,
        allow_plaintext,
    } = azure;
    format!(
        "AzureTarget {{ account: {account:?}, container: {container:?}, prefix: {prefix:?}, endpoint: {endpoint:?}, \
         credentials_secret: {credentials_secret:?}, ca_config_map: {ca_config_map:?}, allow_plaintext: {allow_plaintext} }}"
    )
}

fn gcs_text(gcs: &GcsTarget) -> String {
    let GcsTarget { bucket, prefix, endpoint, credentials_secret, ca_config_map, allow_plaintext } = gcs;
    format!(
        "GcsTarget {{ bucket: {bucket:?}, prefix: {prefix:?}, endpoint: {endpoint:?}, \
         credentials_secret: {credentials_secret:?}, ca_config_map: {ca_config_map:?}, allow_plaintext: {allow_plaintext} }}"
    )
}

fn claim_text(ClaimTarget { claim_name, path }: &ClaimTarget) -> String {
    format!("ClaimTarget {{ claim_name: {claim_name:?}, path: {path:?} }}")
}

fn file_text(file: &File) -> String {
    match file {
        File::Key(key) => format!("Key({key:?})"),
        File::Latest(prefix) => format!("Latest({prefix:?})"),
    }
}

fn optional(text: Option<String>) -> String {
    text.map_or_else(|| "None".to_owned(), |text| format!("Some({text})"))
}

#[cfg(test)]
mod tests {
    use outrigger_resources::backup::source;
    use outrigger_resources::cluster::plan::fixture;
    use serde_json::{Value, json};

    use super::*;

    /// The names of the Job for a `spec.bootstrap.restoreFrom`, the current one first.
    fn names(restore_from: Value) -> Vec<String> {
        let backup = json!({
            "apiVersion": "outrigger.dev/v1alpha1", "kind": "RaftBackup", "metadata": {"name": "last"}, "spec": {"cluster": "orders"},
            "status": {
                "phase": "Complete", "to": {"persistentVolumeClaim": {"claimName": "files", "path": "prod"}}, "key": "a/b.db",
                "sha256": "00", "serviceAccountName": "backups",
            },
        });
        let backup = serde_json::from_value(backup).unwrap();
        let found = source(&serde_json::from_value(restore_from).unwrap(), Some(&backup)).unwrap();
        let (cluster, founder) = (ClusterName("orders".to_owned()), fixture::member(0));
        [vec![current(&cluster, &found, founder)], earlier(&cluster, &found, founder)].concat()
    }

    /// The hashes are those of d33a03ca, c27cb4c8 and 696bd0b, as far as a release accepts the source. Never edit them to make the test pass.
    #[test]
    fn the_names_are_those_of_the_releases() {
        let claim = json!({"claimName": "files"});
        let s3 = json!({
            "endpoint": "http://a", "region": "eu", "bucket": "abc", "prefix": "prod", "pathStyle": true, "credentialsSecret": "s3",
            "caConfigMap": "ca", "allowPlaintext": true,
        });
        let azure = json!({
            "account": "acc", "container": "box", "prefix": "prod", "endpoint": "https://b", "credentialsSecret": "azure", "caConfigMap": "ca",
        });
        let gcs = json!({"bucket": "abc", "prefix": "prod", "endpoint": "https://c", "credentialsSecret": "gcs", "caConfigMap": "ca"});
        let rows = [
            (json!({"backup": "last"}), "4c0e4c59 e2abfed0 38d15dce"),
            (
                json!({"from": {"persistentVolumeClaim": claim, "latest": "shop/orders"}}),
                "d3a47a05 ce5f9dbb 4b996686",
            ),
            (
                json!({"from": {"persistentVolumeClaim": claim, "latest": "shop/orders", "startEmptyIfNone": true}}),
                "d934e94f d00bd5ee",
            ),
            (json!({"from": {"s3": s3, "key": "ä \"b\".db"}}), "83f94f26 11dc1972 5321e3a8"),
            (
                json!({"from": {"azure": azure, "latest": "x", "toTime": "2026-11-29T12:00:00Z"}, "identitySecret": "key"}),
                "ff06b61c",
            ),
            (json!({"from": {"gcs": gcs, "latest": "x", "toRevision": 7, "allowPartial": true}}), "1d00a27b"),
        ];
        for (restore_from, hashes) in rows {
            let expected: Vec<_> = hashes.split(' ').map(|hash| format!("orders-restore-{hash}")).collect();
            assert_eq!(names(restore_from.clone()), expected, "{restore_from}");
        }
    }

    #[test]
    fn an_edited_source_shares_no_name_with_the_original() {
        let original =
            json!({"from": {"s3": {"endpoint": "https://a", "bucket": "abc"}, "latest": "shop/orders"}});
        let before = names(original.clone());
        for (parent, field, value) in [
            ("", "identitySecret", json!("key")),
            ("/from", "latest", json!("shop/carts")),
            ("/from", "toRevision", json!(7)),
            ("/from", "beforeCommand", json!(7)),
            ("/from", "allowPartial", json!(true)),
            ("/from", "startEmptyIfNone", json!(true)),
            ("/from", "serviceAccountName", json!("restores")),
            ("/from/s3", "endpoint", json!("https://b")),
            ("/from/s3", "credentialsSecret", json!("s3")),
        ] {
            let mut edited = original.clone();
            edited.pointer_mut(parent).unwrap()[field] = value;
            assert!(names(edited).iter().all(|name| !before.contains(name)), "{field}");
        }
    }
}
