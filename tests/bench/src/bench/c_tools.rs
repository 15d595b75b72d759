//! Builds the C programs in this directory. They make system calls that Rust has no safe API for.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

/// Compiles `<name>.c` into `folder`, unless it is there already.
pub(super) fn built(name: &str, folder: &Path) -> Result<PathBuf> {
    let program = folder.join(name);
    if !program.exists() {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("src/bench/{name}.c"));
        let output = Command::new("cc").args(["-O2", "-Wall", "-o"]).arg(&program).arg(&source).output();
        let output = output.context("running cc, which `make deps` installs")?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "compiling {}: {errors}", source.display());
    }
    Ok(program)
}
