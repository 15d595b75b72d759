//! Compares or rewrites the generated section of a page.

use std::{env, fs};

use anyhow::{Context, Result, ensure};

use crate::repository;

const BEGIN: &str = "<!-- BEGIN GENERATED -->\n";
const END: &str = "<!-- END GENERATED -->";

/// Checks that the generated section of `page` is `content`. With `UPDATE=1`, writes it instead.
pub(crate) fn check(page: &str, content: &str) -> Result<()> {
    check_sections(page, &[content])
}

/// Like [`check`], for a page with several generated sections.
pub(crate) fn check_sections(page: &str, sections: &[&str]) -> Result<()> {
    let current = repository::read(page)?;
    let (mut expected, mut rest) = (String::new(), current.as_str());
    for content in sections {
        let (before, inside) = rest.split_once(BEGIN).with_context(|| format!("{page} lacks {BEGIN}"))?;
        (_, rest) = inside.split_once(END).with_context(|| format!("{page} lacks {END}"))?;
        expected += &format!("{before}{BEGIN}\n{}\n\n{END}", content.trim());
    }
    expected += rest;
    if current == expected {
        return Ok(());
    }
    ensure!(
        env::var("UPDATE").is_ok_and(|value| value == "1"),
        "{page} is out of date: run `UPDATE=1 cargo test --workspace --test documents`"
    );
    // Other tests read the page concurrently, so it is replaced atomically.
    let path = repository::absolute(page);
    let temporary = path.with_extension("tmp");
    fs::write(&temporary, expected)?;
    Ok(fs::rename(temporary, path)?)
}

/// Renders a Markdown table, or nothing if there are no rows.
pub(crate) fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut text = format!("| {} |\n|{}\n", header.join(" | "), " --- |".repeat(N));
    for row in rows {
        let cells = row.each_ref().map(|cell| cell.replace('\n', " ").replace('|', "\\|"));
        text += &format!("| {} |\n", cells.join(" | "));
    }
    text + "\n"
}
