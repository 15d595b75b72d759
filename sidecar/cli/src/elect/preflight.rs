//! Refuses a program that cannot run under the wrapper. A standby must not find that out only at the failover.

use std::ffi::OsStr;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use rustix::fs::{Access, Mode};

use super::processes;

/// How much of an entrypoint script is searched.
const SCRIPT_BYTES: u64 = 16 << 10;

pub(super) fn check(program: &OsStr) -> Result<()> {
    let file = find(program).with_context(|| {
        format!("the program {program:?} is not an executable file: check its name, its mode and PATH")
    })?;
    let metadata = file.metadata()?;
    let becomes_root = Mode::from_raw_mode(metadata.mode()).contains(Mode::SUID) && metadata.uid() == 0;
    ensure!(
        !becomes_root || rustix::process::geteuid().is_root() || processes::can_stop_any(),
        "the program {program:?} is setuid root, and outrigger elect lacks CAP_KILL to stop it: run outrigger elect as root or as the \
         program's user instead"
    );
    ensure!(
        !is_s6_overlay(&file),
        "the program {program:?} starts s6-overlay, which runs only as PID 1: set the command to the service's own program"
    );
    Ok(())
}

fn find(program: &OsStr) -> Option<PathBuf> {
    let is_executable = |path: &PathBuf| path.is_file() && rustix::fs::access(path, Access::EXEC_OK).is_ok();
    if program.as_encoded_bytes().contains(&b'/') {
        return Some(PathBuf::from(program)).filter(is_executable);
    }
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    std::env::split_paths(&folders).map(|folder| folder.join(program)).find(is_executable)
}

fn is_s6_overlay(file: &Path) -> bool {
    let mut start = Vec::new();
    let is_read =
        std::fs::File::open(file).and_then(|it| it.take(SCRIPT_BYTES).read_to_end(&mut start)).is_ok();
    is_read && start.starts_with(b"#!") && String::from_utf8_lossy(&start).contains("exec s6-overlay-suexec")
}
