//! The manifests among the released examples are still accepted.
//!
//! `tests/releases/COMMIT/examples` has unchanged copies, so `examples/` is free to change.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use outrigger_resources::cluster::validate::validate;
use outrigger_resources::crd::load::{load, objects};
use outrigger_resources::crd::user::RaftUser;
use outrigger_resources::crd::{AccessScope, RaftBackup};
use outrigger_tests::releases;
use serde::Deserialize as _;
use serde_json::Value;

use crate::cluster_chart;
use crate::product::{Product, RELEASES, files};

/// The `orders.yaml` of the release that is being recorded, or else of the first release.
pub(crate) fn orders(product: &Product) -> PathBuf {
    let first = Path::new(RELEASES).join(releases::FIRST.commit);
    (if product.recording.is_some() { &product.src } else { &first }).join("examples/orders.yaml")
}

/// When recording, it first copies the manifests and the charts' values. Tests take a release's programs from git.
#[test]
fn released_manifests_are_accepted() -> Result<()> {
    let product = Product::selected()?;
    if let Some(directory) = product.recording_directory() {
        for path in manifests(&product.src)? {
            let copy = directory.join(path.strip_prefix(&product.src)?);
            fs::create_dir_all(copy.parent().context("no parent directory")?)?;
            fs::copy(path, copy)?;
        }
        for (chart, copy) in
            [("charts/outrigger", "values.yaml"), (cluster_chart::CHART, "cluster-values.yaml")]
        {
            let values = fs::read_to_string(product.src.join(chart).join("values.yaml"))?;
            let values = values
                .split_inclusive('\n')
                .filter(|line| !line.trim().is_empty() && !line.trim().starts_with('#'));
            fs::write(directory.join(copy), values.collect::<String>())?;
        }
        return check_manifests(&directory);
    }
    releases::WITH_INTERFACES
        .iter()
        .try_for_each(|release| check_manifests(&Path::new(RELEASES).join(release.commit)))
}

#[test]
fn example_manifests_are_valid_and_closed() -> Result<()> {
    let mut clusters = 0;
    for path in manifests(&Product::current()?.src)? {
        for cluster in load(&fs::read_to_string(&path)?).with_context(|| path.display().to_string())? {
            let is_closed = cluster.spec.access.is_some_and(|access| access.scope() != AccessScope::Open);
            ensure!(is_closed, "{}: an example must restrict spec.access", path.display());
            clusters += 1;
        }
    }
    ensure!(clusters > 0, "no RaftCluster in examples/");
    Ok(())
}

fn manifests(root: &Path) -> Result<Vec<PathBuf>> {
    let mut paths = files(&root.join("examples"), &["yaml"])?;
    paths.retain(|path| !path.ends_with("kustomization.yaml"));
    Ok(paths)
}

fn check_manifests(release: &Path) -> Result<()> {
    let manifests = manifests(release)?;
    ensure!(!manifests.is_empty(), "{} has no manifest", release.display());
    manifests.iter().try_for_each(|path| check_manifest(path).with_context(|| path.display().to_string()))
}

fn check_manifest(path: &Path) -> Result<()> {
    let text = fs::read_to_string(path)?;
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
