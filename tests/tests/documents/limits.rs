//! Compares documented limits with the constants that enforce them.
//!
//! A page states a limit as a link whose title is the constant: `[64 MiB](../listener.rs "CALL_BYTES")`.
//! The constants are private, so their values are read from the source.

use anyhow::{Context, Result, bail, ensure};

use crate::page::Page;
use crate::repository;

#[test]
fn documented_limits_equal_their_constants() -> Result<()> {
    let mut checked = 0;
    for page in Page::all()? {
        for link in page.links.iter().filter(|link| link.target.ends_with(".rs") && !link.title.is_empty()) {
            let place = format!("{}: {} in {}", page.path.display(), link.title, link.target);
            let source = repository::source(page.path.with_file_name(&link.target))?;
            let actual = constant(&source, &link.title).context(place.clone())?;
            ensure!(quantity(&link.text)? == actual, "{place} is {actual}, not {}", link.text);
            checked += 1;
        }
    }
    ensure!(checked > 0, "no page links a limit to its constant");
    Ok(())
}

/// Converts `1,024`, `64 MiB` or `30 s` to a count, bytes or seconds. Milliseconds stay as they are.
fn quantity(text: &str) -> Result<u64> {
    let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
    let factor = match unit {
        "" | "bytes" | "ms" | "s" => 1,
        "min" => 60,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        _ => bail!("unknown unit in {text:?}"),
    };
    Ok(number.replace(',', "").parse::<u64>().with_context(|| format!("invalid number {text:?}"))? * factor)
}

fn constant(source: &str, name: &str) -> Result<u64> {
    let declaration = format!("const {name}: ");
    let definitions: Vec<&str> = source.split(&declaration).skip(1).collect();
    let [definition] = definitions.as_slice() else { bail!("{name} is defined {} times", definitions.len()) };
    let value = definition.split(['=', ';']).nth(1).context("constant without a value")?;
    evaluate(&value.replace("Duration::from_secs", "").replace("Duration::from_millis", ""))
}

/// Evaluates integers, the sidecar's constants, parentheses, `<<`, `+` and `*`.
fn evaluate(expression: &str) -> Result<u64> {
    let expression = expression.trim();
    if let Some((before, rest)) = expression.rsplit_once('(') {
        let (inner, after) = rest.split_once(')').context("unbalanced parentheses")?;
        evaluate(&format!("{before}{}{after}", evaluate(inner)?))
    } else if let Some((left, right)) = expression.rsplit_once("<<") {
        Ok(evaluate(left)? << evaluate(right)?)
    } else if expression.contains('+') {
        expression.split('+').map(evaluate).sum()
    } else if expression.contains('*') {
        expression.split('*').map(evaluate).product()
    } else if let Ok(number) = expression.replace('_', "").parse() {
        Ok(number)
    } else {
        constant(&repository::sources("sidecar")?, expression)
    }
}
