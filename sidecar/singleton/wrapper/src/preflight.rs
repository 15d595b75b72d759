//! Refuses a program that cannot run under the wrapper. A standby must not find that out only at the failover.

use std::ffi::OsStr;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, Mode};

use super::processes;
use crate::error::{Result, WrapperError};

/// How much of an entrypoint script is searched.
const SCRIPT_BYTES: u64 = 16 << 10;

pub(super) fn check(program: &OsStr) -> Result<()> {
    let file = find(program).ok_or_else(|| WrapperError::NotExecutable(program.to_owned()))?;
    let metadata = file.metadata()?;
    let becomes_root = Mode::from_raw_mode(metadata.mode()).contains(Mode::SUID) && metadata.uid() == 0;
    if becomes_root && !rustix::process::geteuid().is_root() && !processes::can_stop_any() {
        return Err(WrapperError::SetuidRoot(program.to_owned()));
    }
    let Some(script) = script(&file) else { return Ok(()) };
    let interpreter =
        script.trim_start_matches([' ', '\t']).split([' ', '\t', '\n']).next().unwrap_or_default();
    if interpreter.starts_with('/') && !Path::new(interpreter).exists() {
        return Err(WrapperError::NoInterpreter {
            program: program.to_owned(),
            interpreter: interpreter.to_owned(),
        });
    }
    if script.contains("exec s6-overlay-suexec") {
        return Err(WrapperError::NeedsInit(program.to_owned()));
    }
    Ok(())
}

/// `has_no_new_privs` says that the filter keeps the program from gaining privileges by executing a file.
pub(super) fn check_for_filter(program: &OsStr, has_no_new_privs: bool) -> Result<()> {
    let Some(file) = find(program) else { return Ok(()) };
    let mut start = [0; 5];
    let is_32_bit = std::fs::File::open(&file).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && start == *b"\x7fELF\x01";
    if is_32_bit {
        return Err(WrapperError::Not64Bit(program.to_owned()));
    }
    let is_privileged = Mode::from_raw_mode(file.metadata()?.mode()).intersects(Mode::SUID | Mode::SGID)
        || rustix::fs::getxattr(&file, "security.capability", &mut [0; 64][..]).is_ok();
    if is_privileged && has_no_new_privs && !rustix::thread::no_new_privs().unwrap_or(false) {
        super::log(&format!(
            "warning: the program {program:?} is setuid or has file capabilities, which have no effect under the system call filter: if it \
             needs them, give them to outrigger elect instead"
        ));
    }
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

/// The beginning of a script, after `#!`.
fn script(file: &Path) -> Option<String> {
    let mut start = Vec::new();
    std::fs::File::open(file).ok()?.take(SCRIPT_BYTES).read_to_end(&mut start).ok()?;
    Some(String::from_utf8_lossy(start.strip_prefix(b"#!")?).into_owned())
}
