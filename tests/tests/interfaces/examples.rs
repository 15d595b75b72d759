//! The released examples stay unchanged, apart from comments and the line with `spec.access`.
//!
//! The e2e tests run `examples/` on the current product. That proves compatibility only while nobody adapts an example to a change.

use std::fs;

use anyhow::{Context, Result, ensure};
use outrigger_operator::crd::AccessScope;
use outrigger_operator::crd::load::load;

use crate::product::{Items, Product, files};

/// These may change, because `tests/conformance/test_release.py` takes their released versions from git.
const STATE_MACHINES: [&str; 3] = ["counter/counter.py", "queue/src/main.rs", "shardmap/main.go"];

#[test]
fn released_examples_are_unchanged() -> Result<()> {
    let (product, mut items) = (Product::selected()?, Items::new());
    for path in files(&product.src.join("examples"), &["go", "py", "rs", "yaml"])? {
        if STATE_MACHINES.iter().any(|program| path.ends_with(program)) {
            continue;
        }
        let has_slashes = path.extension().is_some_and(|extension| extension == "go" || extension == "rs");
        let checksum = checksum(&fs::read_to_string(&path)?, if has_slashes { "//" } else { "#" });
        items.insert(format!("{} {checksum:016x}", path.strip_prefix(&product.src)?.display()));
    }
    product
        .check("examples", &items)
        .context("the code of a released example changed: restore it and add a new example")
}

#[test]
fn example_manifests_are_valid_and_closed() -> Result<()> {
    let mut clusters = 0;
    for path in files(&Product::current()?.src.join("examples"), &["yaml"])? {
        for cluster in load(&fs::read_to_string(&path)?).with_context(|| path.display().to_string())? {
            let is_closed = cluster.spec.access.is_some_and(|access| access.scope() != AccessScope::Open);
            ensure!(is_closed, "{}: an example must restrict spec.access", path.display());
            clusters += 1;
        }
    }
    ensure!(clusters > 0, "no RaftCluster in examples/");
    Ok(())
}

/// FNV-1a of the text without blank lines, line comments and `spec.access`, which every example sets and no release had.
fn checksum(text: &str, comment: &str) -> u64 {
    let trailing = format!(" {comment} ");
    let lines = text.lines().filter(|line| !line.trim().is_empty() && !line.trim().starts_with(comment));
    let lines = lines.filter(|line| !line.starts_with("  access: {scope: "));
    let code = lines.filter_map(|line| line.split(&trailing).next());
    let bytes = code.flat_map(|line| line.trim_end().bytes().chain(*b"\n"));
    bytes.fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}
