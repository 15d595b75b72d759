//! Checks the documented output of `kubectl outrigger status`.

use anyhow::{Context, Result, ensure};

use crate::repository;

const PAGE: &str = "docs/operating/troubleshooting.md";
/// The renderer is private. These tests compare its whole output with string literals.
const RENDERER_TESTS: &str = "operator/plugin/src/render/tests.rs";

#[test]
fn the_sample_status_is_an_output_of_the_renderer() -> Result<()> {
    let page = repository::read(PAGE)?;
    let mut blocks = page.split("```").filter_map(|block| block.strip_prefix("text\n"));
    let sample = blocks.find(|block| block.starts_with("RaftCluster ")).context("no sample status")?;
    ensure!(
        repository::read(RENDERER_TESTS)?.contains(&format!("\"\\\n{sample}\";")),
        "{PAGE}: copy the sample status from {RENDERER_TESTS}"
    );
    Ok(())
}
