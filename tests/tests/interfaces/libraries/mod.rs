//! The public symbols and defaults of the three libraries, read from their source so that no other toolchain is needed.

mod rust;
mod rust_modules;

use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::product::Product;

const CLIENTS: &str = "sidecar/clients";

#[test]
fn python_symbols_and_defaults_are_kept() -> Result<()> {
    check_with_script("python")
}

#[test]
fn go_symbols_and_constants_are_kept() -> Result<()> {
    check_with_script("go")
}

#[test]
fn rust_symbols_and_constants_are_kept() -> Result<()> {
    let product = Product::selected()?;
    if product.predates(CLIENTS) {
        return Ok(());
    }
    product.check("library-rust", &rust::symbols(&product.src.join(CLIENTS).join("rust"))?)
}

fn check_with_script(language: &str) -> Result<()> {
    let product = Product::selected()?;
    if product.predates(CLIENTS) {
        return Ok(());
    }
    let output = Command::new("python3")
        .arg(format!("{}/tests/interfaces/libraries/{language}.py", env!("CARGO_MANIFEST_DIR")))
        .arg(product.src.join(CLIENTS).join(language))
        .args(product.recording.is_some().then_some("--record"))
        .output()
        .context("running python3")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let items = String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect();
    product.check(&format!("library-{language}"), &items)
}
