//! Checks that the operator accepts the examples, those of the previous release, and the RaftClusters that earlier releases have stored.
//!
//! `tests/releases` has unchanged copies, so `examples/` is free to change.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use outrigger_resources::cluster::validate::validate;
use outrigger_resources::crd::load::{load, objects};
use outrigger_resources::crd::user::RaftUser;
use outrigger_resources::crd::{AccessScope, RaftBackup};
use serde::Deserialize as _;
use serde_json::Value;

use crate::repository;

const RECORDINGS: &str = "tests/releases";

#[test]
fn the_manifests_of_the_previous_release_are_accepted() -> Result<()> {
    let mut paths = manifests(RECORDINGS)?;
    paths.retain(|path| path.iter().any(|part| part == "examples"));
    check_manifests(&paths)
}

#[test]
fn the_clusters_of_earlier_releases_are_accepted() -> Result<()> {
    check_manifests(&repository::files(RECORDINGS, &["raftclusters.yaml"])?)
}

#[test]
fn example_manifests_are_valid_and_closed() -> Result<()> {
    let mut clusters = 0;
    for path in manifests("examples")? {
        for cluster in load(&repository::read(&path)?).with_context(|| path.display().to_string())? {
            let is_closed = cluster.spec.access.is_some_and(|access| access.scope() != AccessScope::Open);
            ensure!(is_closed, "{}: an example must restrict spec.access", path.display());
            clusters += 1;
        }
    }
    ensure!(clusters > 0, "no RaftCluster in examples/");
    Ok(())
}

fn manifests(directory: &str) -> Result<Vec<PathBuf>> {
    let mut paths = repository::files(directory, &[".yaml"])?;
    paths.retain(|path| !path.ends_with("kustomization.yaml"));
    Ok(paths)
}

fn check_manifests(paths: &[PathBuf]) -> Result<()> {
    ensure!(!paths.is_empty(), "{RECORDINGS} has no such manifest");
    paths.iter().try_for_each(|path| check_manifest(path).with_context(|| path.display().to_string()))
}

fn check_manifest(path: &Path) -> Result<()> {
    let text = repository::read(path)?;
    for cluster in load(&text)? {
        validate(&cluster).map_err(|error| anyhow!("{error:?}"))?;
    }
    // The loader skips the other kinds.
    for document in serde_yaml::Deserializer::from_str(&text) {
        for object in objects(Value::deserialize(document)?) {
            match object.get("kind").and_then(Value::as_str) {
                Some("RaftUser") => drop(RaftUser::deserialize(&object)?),
                Some("RaftBackup") => drop(RaftBackup::deserialize(&object)?),
                Some(_) | None => {}
            }
        }
    }
    Ok(())
}
