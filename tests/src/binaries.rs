//! Finds the executables under test: Outrigger's own beside the test, the real etcd and etcdctl in the cache.
//!
//! `make test` builds the sidecar before the tests run; a test that finds none fails and says what to do.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

/// The version of etcd and etcdctl that everything here is compared with; `etcd/*/go.mod` pins the same.
pub const ETCD_VERSION: &str = "3.7.3";

/// The `outrigger` executable: `OUTRIGGER_BIN`, or beside the running test's own folder.
///
/// # Errors
/// When there is none, saying how to make one.
pub fn outrigger() -> Result<PathBuf> {
    ours("OUTRIGGER_BIN", "outrigger")
}

/// The sidecar of the test build, even when `OUTRIGGER_BIN` names a release build: `OUTRIGGER_HOOKS_BIN`, or beside the running test's own folder.
///
/// # Errors
/// When there is none, saying how to make one.
pub fn with_test_hooks() -> Result<PathBuf> {
    ours("OUTRIGGER_HOOKS_BIN", "outrigger")
}

/// The `outrigger-local` executable: `OUTRIGGER_LOCAL_BIN`, or beside the running test's own folder.
///
/// # Errors
/// When there is none, saying how to make one.
pub fn local_runner() -> Result<PathBuf> {
    ours("OUTRIGGER_LOCAL_BIN", "outrigger-local")
}

/// The application of `examples/queue`, beside the running test's own folder.
///
/// # Errors
/// When there is none, saying how to make one.
pub fn queue() -> Result<PathBuf> {
    ours("OUTRIGGER_QUEUE_BIN", "queue")
}

/// The directory of a released commit, with its sources in `src` and its executables in `bin`; built from git on first use.
///
/// # Errors
/// When the commit is not in this clone, or does not build.
pub fn release(commit: &str) -> Result<PathBuf> {
    built("releases", &[commit])
}

/// One program of a released commit. The sidecar is built without the others, which takes half the time.
///
/// # Errors
/// As for [`release`].
pub fn released_program(commit: &str, name: &str) -> Result<PathBuf> {
    let directory = if name == "outrigger" { built("releases", &[commit, name])? } else { release(commit)? };
    Ok(directory.join("bin").join(name))
}

/// The real etcd server, built on first use.
///
/// # Errors
/// When it cannot be built: Go missing, or a registry that does not answer.
pub fn etcd() -> Result<PathBuf> {
    Ok(built("etcd", &[])?.join("etcd"))
}

/// The real etcdctl, built on first use.
///
/// # Errors
/// As for [`etcd`].
pub fn etcdctl() -> Result<PathBuf> {
    Ok(built("etcd", &[])?.join("etcdctl"))
}

/// The real etcdutl, built on first use.
///
/// # Errors
/// As for [`etcd`].
pub fn etcdutl() -> Result<PathBuf> {
    Ok(built("etcd", &[])?.join("etcdutl"))
}

/// The S3 server for backups, `tests/cluster/modules/s3`, built on first use.
///
/// # Errors
/// As for [`etcd`].
pub fn s3() -> Result<PathBuf> {
    Ok(built("cluster", &["where", "s3"])?.join("versitygw"))
}

/// The directory with Azurite and fake-gcs-server.
///
/// # Errors
/// As for [`etcd`].
pub fn stores() -> Result<PathBuf> {
    built("stores", &[])
}

/// The watchers that use etcd's Go client, from `tests/etcd/watchers`; built each time.
///
/// # Errors
/// As for [`etcd`].
pub fn watchers() -> Result<PathBuf> {
    built("etcd", &["watchers"])
}

/// A client or example program. Those in Rust are part of the test build; `tests/clients/build.sh` builds the others.
///
/// # Errors
/// As for [`etcd`].
pub fn client_in(language: &str) -> Result<PathBuf> {
    match language {
        "rust" => ours("OUTRIGGER_RUST_CLIENT_BIN", "rust-client"),
        "queue" => queue(),
        _ => built("clients", &[language]),
    }
}

fn ours(variable: &str, name: &str) -> Result<PathBuf> {
    if let Some(path) = env::var_os(variable) {
        let path = PathBuf::from(path);
        if !path.is_file() {
            bail!("{variable} is {}, which is no file: build it, or unset the variable", path.display());
        }
        return Ok(path);
    }
    // A test runs as target/<profile>/deps/<test>, a binary as target/<profile>/<name>.
    let own = env::current_exe().context("asking where this executable is")?;
    let beside = own.ancestors().skip(1).take(2).map(|folder| folder.join(name));
    let found = beside.into_iter().find(|path| path.is_file());
    found.with_context(|| {
        format!("no `{name}` beside {}: run `make test-build` first, or set {variable}", own.display())
    })
}

/// Runs the `build.sh` of a folder, which prints a path.
fn built(folder: &str, arguments: &[&str]) -> Result<PathBuf> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join("build.sh");
    let output = Command::new("bash")
        .arg(&script)
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("running {}", script.display()))?;
    if !output.status.success() {
        bail!("building with {} failed: {}", script.display(), String::from_utf8_lossy(&output.stderr));
    }
    let path = String::from_utf8(output.stdout).context("build.sh printed a path that is not UTF-8")?;
    Ok(PathBuf::from(path.trim_end()))
}
