//! Checks that commit hashes appear only in the table of releases, because a user cannot tell them apart.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};

use crate::page::Page;
use crate::repository;

const PAGE: &str = "docs/internals/compatibility.md";
const RECORDINGS: &str = "tests/releases";
/// The shortest abbreviation that git prints.
const SHORT_LENGTH: usize = 7;

#[test]
fn the_table_of_releases_lists_every_recorded_release() -> Result<()> {
    let files = repository::files(RECORDINGS, &["wal.yaml"])?;
    let directories =
        files.iter().filter_map(|file| file.strip_prefix(RECORDINGS).ok()?.iter().next()?.to_str());
    let (recorded, listed) = (directories.map(short).collect::<BTreeSet<_>>(), listed()?);
    ensure!(
        !recorded.is_empty() && recorded.is_subset(&listed),
        "{PAGE} lists {listed:?}, but {RECORDINGS} has {recorded:?}"
    );
    Ok(())
}

#[test]
fn only_the_table_of_releases_has_commit_hashes() -> Result<()> {
    let releases = listed()?;
    let mut found = Vec::new();
    // Recordings of earlier releases cannot be edited.
    for file in repository::files("", &[".md"])?.iter().filter(|file| !file.starts_with(RECORDINGS)) {
        for (index, line) in repository::read(file)?.lines().enumerate() {
            let is_row = releases.iter().any(|commit| line.starts_with(&format!("| `{commit}")));
            let words = line.split(|character: char| !character.is_ascii_alphanumeric());
            let hashes = words.filter(|word| is_commit(word, &releases));
            let allowed = usize::from(is_row && file == Path::new(PAGE));
            found
                .extend(hashes.skip(allowed).map(|hash| format!("{}:{}: {hash}", file.display(), index + 1)));
        }
    }
    ensure!(found.is_empty(), "name a feature level, or link to {PAGE}#releases: {found:#?}");
    Ok(())
}

fn listed() -> Result<BTreeSet<String>> {
    Ok(Page::read(PAGE)?
        .rows("Commit")?
        .iter()
        .filter_map(|row| row.first())
        .map(|cell| short(cell))
        .collect())
}

fn short(hash: &str) -> String {
    hash.chars().take(SHORT_LENGTH).collect()
}

/// A hash without letters looks like a number, so it is recognized only if it is a release. Cluster and member IDs have 16 digits.
fn is_commit(word: &str, releases: &BTreeSet<String>) -> bool {
    let is_mixed = word.contains(char::is_numeric) && word.contains(char::is_alphabetic);
    matches!(word.len(), SHORT_LENGTH..=12 | 40)
        && word.bytes().all(|byte| byte.is_ascii_hexdigit())
        && !word.eq_ignore_ascii_case("ed25519")
        && (is_mixed || releases.contains(&short(word)))
}
