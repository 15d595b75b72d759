//! Checks that every condition, reason, status value and Event has a row in the reference.

use std::collections::BTreeSet;

use anyhow::{Context, Result};
use outrigger_resources::crd::conditions::Reason;
use outrigger_resources::crd::events::EventReason;

use crate::crd;
use crate::page::Page;
use crate::repository::source;

const PAGE: &str = "docs/reference/conditions.md";

#[test]
fn every_condition_is_documented() -> Result<()> {
    let conditions = names_after(&source("operator/resources/src/crd/conditions.rs")?, &[": &str ="]);
    Page::read(PAGE)?.check_rows("Condition", &conditions)
}

#[test]
fn every_reason_has_a_meaning_and_an_action() -> Result<()> {
    let reasons: BTreeSet<String> = Reason::names().map(str::to_owned).collect();
    let page = Page::read(PAGE)?;
    for row in page.rows("Reason")? {
        row.get(2).with_context(|| format!("{PAGE}: no action in {row:?}"))?;
    }
    page.check_rows("Reason", &reasons)
}

#[test]
fn every_status_value_is_documented() -> Result<()> {
    let (page, schema) = (Page::read(PAGE)?, crd::schema("RaftCluster")?);
    for (column, field) in [
        ("Phase", "phase"),
        ("Health", "members/items/properties/health"),
        ("Lag", "members/items/properties/lag"),
        ("Role", "members/items/properties/role"),
        ("Operation", "operation/properties/type"),
    ] {
        let field = schema.pointer(&format!("/properties/status/properties/{field}")).context(field)?;
        page.check_rows(column, &crd::strings(field, "enum").into_iter().collect())?;
    }
    Ok(())
}

#[test]
fn every_event_is_documented() -> Result<()> {
    // The Events of the operations share two rows, for their suffixes.
    let row =
        |name: &'static str| ["Begun", "Ended"].into_iter().find(|end| name.ends_with(end)).unwrap_or(name);
    let events = EventReason::names().map(row).map(str::to_owned).collect();
    Page::read(PAGE)?.check_rows("Event", &events)
}

/// Finds the CamelCase string literals that follow one of `prefixes`.
fn names_after(source: &str, prefixes: &[&str]) -> BTreeSet<String> {
    let rests = prefixes.iter().flat_map(|prefix| source.split(*prefix).skip(1));
    let literals = rests.filter_map(|rest| rest.trim_start().strip_prefix('"')?.split('"').next());
    literals.filter(|literal| is_name(literal)).map(str::to_owned).collect()
}

fn is_name(word: &str) -> bool {
    word.starts_with(char::is_uppercase) && word.chars().all(char::is_alphanumeric)
}
