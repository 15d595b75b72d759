//! Generates the metrics reference and checks the documented alerts.
//!
//! Metrics are read from the `register` calls in the source, because a scrape omits families without samples.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};

use crate::page::Page;
use crate::{generated, repository};

const ALERTS: &str = "charts/outrigger/alerts.yaml";
const DASHBOARD: &str = "charts/outrigger/dashboard.json";

/// Name, type and help text.
type Metric = [String; 3];

#[test]
fn the_metrics_reference_is_current() -> Result<()> {
    let mut text = String::new();
    for (title, metrics) in [("Member", member_metrics()?), ("Operator", operator_metrics()?)] {
        let rows: Vec<_> =
            metrics.into_iter().map(|[name, kind, help]| [format!("`{name}`"), kind, help]).collect();
        text +=
            &format!("## {title} metrics\n\n{}", generated::table(["Metric", "Type", "Description"], &rows));
    }
    generated::check("docs/reference/metrics.md", &text)
}

#[test]
fn alerts_and_runbooks_use_metrics_that_exist() -> Result<()> {
    let known = [member_metrics()?, operator_metrics()?].concat();
    let reference = ["diagnostics", "tls", "authentication", "backups"]
        .map(|page| format!("docs/reference/{page}.md").into());
    let runbooks = repository::files("docs/operating", &[".md"])?.into_iter().chain(reference);
    for file in runbooks.chain([ALERTS.into(), DASHBOARD.into()]) {
        let text = repository::read(&file)?;
        let words = text.split(|character: char| !character.is_alphanumeric() && character != '_');
        for word in words.filter(|word| word.starts_with("outrigger_") && !word.ends_with('_')) {
            let word = word.strip_suffix("_bucket").unwrap_or(word);
            ensure!(known.iter().any(|[name, ..]| name == word), "{}: unknown metric {word}", file.display());
        }
    }
    Ok(())
}

#[test]
fn every_alert_has_a_runbook() -> Result<()> {
    let rules = repository::read(ALERTS)?;
    let alerts = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: "));
    Page::read("docs/operating/monitoring.md")?.check_rows("Alert", &alerts.map(str::to_owned).collect())
}

/// A healthy cluster has no series for most of these, so no scrape would show a misspelled one.
#[test]
fn alerts_select_conditions_and_reasons_that_exist() -> Result<()> {
    let (rules, reference) = (repository::read(ALERTS)?, repository::read("docs/reference/conditions.md")?);
    for matcher in ["condition=", "reason="] {
        let values = rules.split(matcher).skip(1).filter_map(|rest| rest.split('"').nth(1));
        for word in values.flat_map(|value| value.split('|')) {
            ensure!(reference.contains(&format!("\n| `{word}` |")), "{ALERTS}: unknown {matcher}{word}");
        }
    }
    Ok(())
}

fn member_metrics() -> Result<Vec<Metric>> {
    registered(&repository::sources("sidecar/server/src/metrics")?, "outrigger_")
}

fn operator_metrics() -> Result<Vec<Metric>> {
    registered(
        &repository::source("operator/controller/src/controller/manager/metrics.rs")?,
        "outrigger_operator_",
    )
}

/// Parses each `.register("name", "help", owner.field.clone())`.
fn registered(source: &str, prefix: &str) -> Result<Vec<Metric>> {
    let mut metrics = Vec::new();
    for call in source.split(".register(").skip(1).filter_map(|call| call.trim_start().strip_prefix('"')) {
        let (name, help, field) = arguments(call).context("unexpected arguments of `register`")?;
        let kind = field_type(source, field)?;
        let is_standard = ["process_", "etcd_", "grpc_server_"].iter().any(|start| name.starts_with(start));
        let prefix = if is_standard { "" } else { prefix };
        let suffix = if kind == "Counter" { "_total" } else { "" };
        metrics.push([format!("{prefix}{name}{suffix}"), kind.to_lowercase(), help.to_owned()]);
    }
    metrics.sort();
    Ok(metrics)
}

fn arguments(call: &str) -> Option<(&str, &str, &str)> {
    let mut parts = call.split_once(".clone()")?.0.split('"');
    Some((parts.next()?, parts.nth(1)?, parts.next()?.rsplit(['.', ' ']).next()?))
}

fn field_type(source: &str, field: &str) -> Result<&'static str> {
    let declaration = format!(" {field}: ");
    let types: BTreeSet<_> = source
        .lines()
        .filter(|line| line.contains(&declaration))
        .filter_map(|line| ["Counter", "Gauge", "Histogram"].into_iter().find(|kind| line.contains(kind)))
        .collect();
    ensure!(types.len() < 2, "metric fields named `{field}` have different types: rename one");
    types.first().copied().with_context(|| format!("no metric field is named `{field}`"))
}
