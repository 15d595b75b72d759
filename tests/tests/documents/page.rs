//! Parses a Markdown page into anchors, links and tables.

use std::collections::BTreeSet;
use std::mem::take;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::repository;

/// The plain text of a table row's cells.
pub(crate) type Row = Vec<String>;

/// `[text](target "title")`
pub(crate) struct Link {
    pub(crate) text: String,
    pub(crate) target: String,
    pub(crate) title: String,
}

#[derive(Default)]
pub(crate) struct Page {
    pub(crate) path: PathBuf,
    pub(crate) anchors: BTreeSet<String>,
    pub(crate) links: Vec<Link>,
    tables: Vec<Vec<Row>>,
}

impl Page {
    pub(crate) fn all() -> Result<Vec<Self>> {
        repository::files("", &[".md"])?.into_iter().map(Self::read).collect()
    }

    pub(crate) fn read(path: impl AsRef<Path>) -> Result<Self> {
        let markdown = repository::read(&path)?;
        let mut page = Self { path: path.as_ref().to_owned(), ..Self::default() };
        let (mut text, mut row, mut table) = (String::new(), Vec::new(), Vec::new());
        let mut open = Vec::new();
        for event in Parser::new_ext(&markdown, Options::ENABLE_TABLES) {
            if let Event::Text(part) | Event::Code(part) = &event {
                text.push_str(part);
            } else if let Event::Start(tag) = event {
                open.push((tag, text.len()));
            } else if let Event::End(end) = event
                && let Some((tag, start)) = open.pop()
            {
                let text = text.split_at(start).1.to_owned();
                if let Tag::Link { dest_url, title, .. } | Tag::Image { dest_url, title, .. } = tag {
                    page.links.push(Link { text, target: dest_url.to_string(), title: title.to_string() });
                } else if matches!(end, TagEnd::Heading(_)) {
                    page.add_anchor(&text);
                } else if end == TagEnd::TableCell {
                    row.push(text);
                } else if matches!(end, TagEnd::TableHead | TagEnd::TableRow) {
                    table.push(take(&mut row));
                } else if end == TagEnd::Table {
                    page.tables.push(take(&mut table));
                }
            }
        }
        Ok(page)
    }

    /// Returns the body rows of all tables whose first column is named `column`.
    pub(crate) fn rows(&self, column: &str) -> Result<Vec<&Row>> {
        let tables = self.tables.iter().filter_map(|table| table.split_first());
        let named = tables.filter(|(header, _)| header.first().is_some_and(|first| first == column));
        let rows: Vec<&Row> = named.flat_map(|(_, body)| body).collect();
        ensure!(!rows.is_empty(), "{} has no table whose first column is {column:?}", self.path.display());
        Ok(rows)
    }

    /// Checks that the tables named `column` have a complete row for each of `expected`, and no other rows.
    pub(crate) fn check_rows(&self, column: &str, expected: &BTreeSet<String>) -> Result<()> {
        let path = self.path.display();
        let mut documented = BTreeSet::new();
        for row in self.rows(column)? {
            ensure!(row.iter().all(|cell| !cell.is_empty()), "{path}: empty cell in {row:?}");
            documented.extend(row.first().cloned());
        }
        ensure!(
            documented == *expected,
            "{path}, table {column:?}: add {:?}, remove {:?}",
            expected - &documented,
            &documented - expected
        );
        Ok(())
    }

    /// Derives the anchor as GitHub does, which numbers repeated headings.
    fn add_anchor(&mut self, heading: &str) {
        let mut slug = heading.to_lowercase().replace(' ', "-");
        slug.retain(|character| character.is_alphanumeric() || "-_".contains(character));
        let (mut anchor, mut repeats) = (slug.clone(), 0);
        while !self.anchors.insert(anchor) {
            repeats += 1;
            anchor = format!("{slug}-{repeats}");
        }
    }
}
