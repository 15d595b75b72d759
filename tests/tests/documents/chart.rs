//! Checks the README's chart against the benchmarks page.

use std::io::Write;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::repository;

const PAGE: &str = "docs/reference/benchmarks.md";

fn draw(table: &str) -> Result<String> {
    let mut script = Command::new("python3")
        .arg(repository::absolute("scripts/bench_chart.py"))
        .env("PYTHONUTF8", "1")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    script.stdin.take().context("no standard input")?.write_all(table.as_bytes())?;
    let output = script.wait_with_output()?;
    ensure!(output.status.success(), "scripts/bench_chart.py failed");
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn the_chart_shows_the_figures_of_the_benchmarks_page() -> Result<()> {
    let chart = repository::read("docs/reference/benchmarks.svg")?;
    ensure!(draw(&repository::read(PAGE)?)? == chart, "redraw the chart with scripts/bench_chart.py");
    Ok(())
}

#[test]
fn the_chart_skips_the_column_of_a_previous_release() -> Result<()> {
    let row = "| put with tonic, 64 clients * | requests/s | 111 (1–999) | 222 (1–999) | 333 (1–999) | 3.00× | 1.50× | ↑ |";
    let chart = draw(&format!("{row}\n{}", repository::read(PAGE)?))?;
    ensure!(chart.contains(">111 etcd<") && chart.contains(">333 Outrigger<"), "{chart}");
    Ok(())
}
