//! `make test TARGET=PACKAGE` has the features of the build that all tests share.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Result, ensure};

/// Returns each crate of a test build, with its features.
fn crates(selection: &str) -> Result<BTreeSet<String>> {
    let tree = Command::new(env!("CARGO"))
        .args(["tree", "--locked", "--prefix=none", "--format={p} [{f}]", selection])
        .output()?;
    ensure!(tree.status.success(), "{}", String::from_utf8_lossy(&tree.stderr));
    let lines = String::from_utf8(tree.stdout)?;
    Ok(lines
        .lines()
        .filter(|line| !line.is_empty())
        .map(|line| line.trim_end_matches(" (*)").to_owned())
        .collect())
}

#[test]
fn this_package_enables_the_features_of_the_whole_workspace() -> Result<()> {
    let (shared, own) = (crates("--workspace")?, crates("--package=outrigger-features")?);
    let names: BTreeSet<_> = own.iter().filter_map(|line| line.split(' ').next()).collect();
    // A workspace crate that is not a dependency here has no library.
    let is_used = |line: &&String| {
        !line.contains(" (/") || line.split(' ').next().is_some_and(|name| names.contains(name))
    };
    let missing: Vec<_> = shared.difference(&own).filter(is_used).collect();
    ensure!(missing.is_empty(), "enable these in tests/features/Cargo.toml: {missing:#?}");
    Ok(())
}
