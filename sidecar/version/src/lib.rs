//! The text of `--version`.
//!
//! This is a macro for each `main.rs`, so that a new commit only relinks the programs. A build script would recompile their libraries too.

use std::path::Path;
use std::process::Command;

use proc_macro::{Literal, TokenStream};

/// The root of the workspace.
const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const COMMIT_DIGITS: usize = 8;

/// Expands to a `&'static str` such as `0.2.0 (1a2b3c4d)`.
///
/// The commit is `OUTRIGGER_COMMIT` if that is set at build time, or else the checkout's `HEAD`, or else `unknown commit`.
#[proc_macro]
pub fn version(_input: TokenStream) -> TokenStream {
    let named = std::env::var("OUTRIGGER_COMMIT").ok().filter(|commit| !commit.is_empty());
    let watched: &[&str] = if named.is_some() { &[] } else { &["HEAD", "logs/HEAD"] };
    let commit = named.or_else(|| git(&["rev-parse", "HEAD"]));
    let commit =
        commit.map_or("unknown commit".to_owned(), |commit| commit.chars().take(COMMIT_DIGITS).collect());
    let text = Literal::string(&format!("{} ({commit})", env!("CARGO_PKG_VERSION")));
    // Cargo recompiles the caller when a variable or file that it has read changes. Git appends to logs/HEAD whenever HEAD moves.
    let mut inputs = String::from(r#"const _: Option<&str> = option_env!("OUTRIGGER_COMMIT");"#);
    for name in watched {
        let path = git(&["rev-parse", "--git-path", name]).map(|path| Path::new(ROOT).join(path));
        if let Some(path) = path.filter(|path| path.is_file()) {
            inputs +=
                &format!("const _: &[u8] = include_bytes!({});", Literal::string(&path.to_string_lossy()));
        }
    }
    format!("{{ {inputs} {text} }}").parse().unwrap_or_default()
}

fn git(arguments: &[&str]) -> Option<String> {
    // With an explicit directory, git does not find another repository above unpacked sources.
    let output = Command::new("git").arg("--git-dir=.git").args(arguments).current_dir(ROOT).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
