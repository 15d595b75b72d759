//! The command-line flags that exclude keys from a restore or a recovery, and the refusal for users who have not chosen.

use outrigger_proto::restore::prefix_problem;

use crate::crd::RaftClusterSpec;
use crate::crd::restore::OnRestore;

const STALE_LOCK_RISK: &str = "restored keys can give an expired lock back to its former holder, while the application's own data stays \
    as it is: a lagging replica may take the lead and discard acknowledged writes. Exclude such keys with spec.onRestore.excludeLeasedKeys \
    and excludePrefixes, or accept the risk with spec.onRestore.keepAllKeys";

/// Flags that amend `spec.onRestore`.
#[derive(clap::Args, Clone, Debug, Default, PartialEq, Eq)]
pub struct ExclusionArgs {
    /// Exclude all leases and their keys, such as locks.
    #[arg(long)]
    pub exclude_leased_keys: bool,
    /// Exclude the keys that start with PREFIX, in addition to those of spec.onRestore; repeatable.
    #[arg(long, value_name = "PREFIX", value_parser = prefix)]
    pub exclude_prefix: Vec<String>,
    /// Keep all keys, including stale locks.
    #[arg(long, conflicts_with_all = ["exclude_leased_keys", "exclude_prefix"])]
    pub keep_all_keys: bool,
}

/// Why the flags of an upload cannot be stored in `spec.onRestore`.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExclusionConflict {
    /// The spec has made another choice.
    #[error(
        "the flags differ from spec.onRestore, which also applies to later recoveries: edit that field, and omit the flags"
    )]
    OtherChoice,
    /// The API server has dropped the field.
    #[error("the installed RaftCluster CRD has no spec.onRestore: upgrade the operator and its CRDs")]
    OldCrd,
    /// See [`OnRestore::problem`] and [`missing_choice`].
    #[error("{0}")]
    Invalid(String),
}

impl ExclusionArgs {
    /// The effective choice. Exclusions add to those of the manifest, and `--keep-all-keys` overrides them.
    #[must_use]
    pub fn choice(&self, manifest: Option<&OnRestore>) -> OnRestore {
        let manifest = manifest.cloned().unwrap_or_default();
        if *self == Self::default() {
            return manifest;
        }
        if self.keep_all_keys {
            return OnRestore { keep_all_keys: true, ..OnRestore::default() };
        }
        let mut exclusions = manifest.exclusions();
        exclusions.leased_keys |= self.exclude_leased_keys;
        exclusions.prefixes.extend(self.exclude_prefix.iter().cloned());
        OnRestore::from(&exclusions)
    }

    /// The effective choice for a cluster, whose manifest or running recovery has chosen `standing`.
    ///
    /// # Errors
    /// The choice is invalid, or the cluster needs one and has none.
    pub fn checked_choice(
        &self,
        spec: &RaftClusterSpec,
        standing: Option<&OnRestore>,
    ) -> Result<OnRestore, String> {
        let choice = self.choice(standing);
        let missing = missing_choice(spec, &choice)
            .map(|why| format!("{why}. Or pass --exclude-leased-keys, --exclude-prefix or --keep-all-keys"));
        choice.problem().or(missing).map_or(Ok(choice), Err)
    }

    /// The value to store in `spec.onRestore` so that these flags take effect; `None` if the spec needs no change.
    ///
    /// # Errors
    /// [`ExclusionConflict`].
    pub fn spec_change(&self, manifest: Option<&OnRestore>) -> Result<Option<OnRestore>, ExclusionConflict> {
        let choice = self.choice(manifest);
        if let Some(problem) = choice.problem() {
            return Err(ExclusionConflict::Invalid(problem));
        }
        match manifest.filter(|manifest| manifest.is_stated()) {
            None => Ok(Some(choice).filter(OnRestore::is_stated)),
            Some(stated) if stated.exclusions() == choice.exclusions() => Ok(None),
            Some(_) => Err(ExclusionConflict::OtherChoice),
        }
    }
}

/// Why a restore or a recovery with this choice must not start; `None` if the user has chosen, or if the application has neither volumes
/// nor a leader Service.
///
/// No default is safe: keeping a lock can lose the application's writes, and a leased key may be data. A singleton's leader Service does
/// not count, because no wrapper resumes a restored candidacy.
#[must_use]
pub fn missing_choice(spec: &RaftClusterSpec, choice: &OnRestore) -> Option<String> {
    let fields = [
        (!spec.volume_claim_templates.is_empty(), "spec.volumeClaimTemplates"),
        (spec.leader_service.is_some() && spec.singleton.is_none(), "spec.leaderService"),
    ];
    let (_, field) = fields.into_iter().find(|(is_set, _)| *is_set && !choice.is_stated())?;
    Some(format!("spec.onRestore is required with {field}, because {STALE_LOCK_RISK}"))
}

fn prefix(text: &str) -> Result<String, String> {
    prefix_problem(&[text]).map_or_else(|| Ok(text.to_owned()), Err)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use serde_json::{Value, json};

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: ExclusionArgs,
    }

    fn flags(words: &[&str]) -> Result<ExclusionArgs, clap::Error> {
        Command::try_parse_from(["command"].iter().chain(words)).map(|command| command.args)
    }

    fn stated(fields: Value) -> OnRestore {
        serde_json::from_value(fields).unwrap()
    }

    #[test]
    fn flags_add_to_the_manifest_unless_they_keep_all_keys() {
        let manifest = stated(json!({"excludeLeasedKeys": true, "excludePrefixes": ["/b"]}));
        let choice = |words: &[&str]| flags(words).unwrap().choice(Some(&manifest));
        assert_eq!(choice(&[]), manifest);
        let both = stated(json!({"excludeLeasedKeys": true, "excludePrefixes": ["/a,c", "/b"]}));
        assert_eq!(choice(&["--exclude-prefix", "/a,c"]), both);
        assert_eq!(choice(&["--keep-all-keys"]), stated(json!({"keepAllKeys": true})));
        let keeps = stated(json!({"keepAllKeys": true}));
        let leased = flags(&["--exclude-leased-keys"]).unwrap();
        assert_eq!(leased.choice(Some(&keeps)), stated(json!({"excludeLeasedKeys": true})));
    }

    #[test]
    fn an_empty_prefix_and_contradictions_are_refused() {
        assert!(flags(&["--exclude-prefix", ""]).is_err());
        assert!(flags(&["--exclude-prefix", "/a", "--keep-all-keys"]).is_err());
        assert!(stated(json!({"keepAllKeys": true, "excludePrefixes": ["/a"]})).problem().is_some());
    }

    #[test]
    fn an_upload_stores_its_flags_but_never_replaces_a_choice() {
        let (leased, choice) =
            (flags(&["--exclude-leased-keys"]).unwrap(), stated(json!({"excludeLeasedKeys": true})));
        assert_eq!(leased.spec_change(None), Ok(Some(choice.clone())));
        assert_eq!(leased.spec_change(Some(&choice)), Ok(None));
        assert_eq!(ExclusionArgs::default().spec_change(None), Ok(None));
        let keeps = flags(&["--keep-all-keys"]).unwrap();
        assert_eq!(keeps.spec_change(Some(&choice)), Err(ExclusionConflict::OtherChoice));
    }

    #[test]
    fn without_a_choice_an_application_with_volumes_or_a_leader_service_is_refused() {
        let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        let volumes = json!({"volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]});
        let follows_key = json!({"leaderService": {"key": "/leader"}});
        for (spec, choice, is_refused) in [
            (json!({}), json!({}), false),
            (follows_key.clone(), json!({}), true),
            (follows_key, json!({"excludeLeasedKeys": true}), false),
            (json!({"leaderService": {}, "singleton": {"container": "app"}}), json!({}), false),
            (volumes.clone(), json!({"excludePrefixes": []}), true),
            (volumes.clone(), json!({"keepAllKeys": true}), false),
            (volumes, json!({"excludeLeasedKeys": true}), false),
        ] {
            let (spec, choice) = (serde_json::from_value(spec).unwrap(), stated(choice));
            let checked = |words| flags(words).unwrap().checked_choice(&spec, Some(&choice));
            assert_eq!(
                checked(&[]).is_err_and(|why| why.contains("--keep-all-keys")),
                is_refused,
                "{choice:?}"
            );
            assert!(checked(&["--keep-all-keys"]).is_ok());
        }
    }
}
