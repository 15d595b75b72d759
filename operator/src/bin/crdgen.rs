//! Writes the definitions into `crds/` and the chart's copy of them from the Rust types, or checks that the files match the types.
//!
//! They are generated, so that the schema that users install and the types that the operator reads cannot drift apart.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::Parser;
use outrigger_resources::crd::definitions;
use outrigger_resources::crd::schema::yaml;

/// Writes the CustomResourceDefinitions.
#[derive(Parser, Debug)]
#[command(
    version,
    after_help = "Examples:\n  crdgen            writes crds/ and the chart's copy\n  crdgen --check    fails when a file is not what the types say\n  crdgen --out -    writes to standard output"
)]
struct Args {
    /// The folder of the files; `-` is standard output. May be given several times.
    #[arg(long, default_values = ["crds", "charts/outrigger/files"])]
    out: Vec<PathBuf>,
    /// Change nothing; exit 1 when a file differs.
    #[arg(long)]
    check: bool,
}

fn main() -> ExitCode {
    match run(&Args::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // If standard error cannot be written, there is nowhere to report it.
            drop(writeln!(std::io::stderr(), "crdgen: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn run(args: &Args) -> anyhow::Result<()> {
    for (name, definition) in definitions() {
        let yaml = yaml(&definition).with_context(|| format!("serializing {name}"))?;
        for folder in &args.out {
            let out = if folder.as_os_str() == "-" { folder.clone() } else { folder.join(name) };
            one(&out, &yaml, args.check)?;
        }
    }
    Ok(())
}

fn one(out: &Path, yaml: &str, check: bool) -> anyhow::Result<()> {
    if out.as_os_str() == "-" {
        return std::io::stdout().write_all(yaml.as_bytes()).context("writing to standard output");
    }
    let path = out.display();
    if !check {
        return std::fs::write(out, yaml).with_context(|| format!("writing {path}"));
    }
    let found = std::fs::read_to_string(out).with_context(|| format!("reading {path}"))?;
    if found != yaml {
        bail!("{path} is not what the types say: run `make generate` and commit the result");
    }
    Ok(())
}
