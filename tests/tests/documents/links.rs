//! Checks that links to files and headings resolve. External URLs are not fetched.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::page::Page;
use crate::repository;

const SOURCE_SUFFIXES: [&str; 10] =
    [".rs", ".go", ".py", ".sh", ".proto", ".toml", ".yaml", ".json", ".txt", "Makefile"];

#[test]
fn links_in_pages_resolve() -> Result<()> {
    let mut broken = Vec::new();
    for page in Page::all()? {
        for link in page.links.iter().filter(|link| !link.target.contains("://")) {
            if !resolves(&page.path, &link.target)? {
                broken.push(format!("{}: {}", page.path.display(), link.target));
            }
        }
    }
    ensure!(broken.is_empty(), "broken links: {broken:#?}");
    Ok(())
}

#[test]
fn pages_named_in_source_code_and_charts_exist() -> Result<()> {
    let mut broken = Vec::new();
    // Recordings of earlier releases cannot be edited.
    let files = repository::files("", &SOURCE_SUFFIXES)?;
    for file in files.iter().filter(|file| !file.starts_with("tests/releases")) {
        let text = repository::read(file)?;
        for (start, _) in text.match_indices("docs/") {
            let mut words =
                text.split_at(start).1.split(|c: char| !c.is_alphanumeric() && !"/.#-_".contains(c));
            let target = words.next().unwrap_or_default().trim_end_matches('.');
            if target.contains(".md") && !resolves(Path::new("README.md"), target)? {
                broken.push(format!("{}: {target}", file.display()));
            }
        }
    }
    ensure!(broken.is_empty(), "broken references: {broken:#?}");
    Ok(())
}

fn resolves(from: &Path, target: &str) -> Result<bool> {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { from.to_owned() } else { from.with_file_name(file) };
    Ok(repository::absolute(&path).exists()
        && (anchor.is_empty() || Page::read(path)?.anchors.contains(anchor)))
}
