//! Starts, finds and signals processes, for the wrapper and for its watchdog.

use std::collections::HashSet;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use procfs::process::Process;
use rustix::io::Errno;
use rustix::process::{Pid, Signal, Uid, WaitStatus, getpid, kill_process, kill_process_group};
use rustix::thread::CapabilitySet;

use crate::args::elect::SchedulingArgs;

/// Other programs on the host may start processes all the time, so the rounds of one call are limited.
const QUICK_ROUNDS: usize = 10;
/// An ID that is reused during the walk to the root could make it a cycle.
const MAX_DEPTH: usize = 1024;

/// A process that could not be signalled.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot signal process {pid} ({name}) of the program: {error}; outrigger elect needs CAP_KILL, or the same user as the program"
)]
pub(super) struct Denied {
    pub(super) pid: Pid,
    name: String,
    error: Errno,
}

/// Makes this process the parent of its descendants' orphans, so that none can leave its tree.
pub(super) fn adopt_orphans() -> Result<()> {
    let is_own =
        std::fs::read_link("/proc/self").is_ok_and(|own| own == Path::new(&std::process::id().to_string()));
    ensure!(
        is_own,
        "/proc does not show this PID namespace: mount it, so that the program's processes can be found"
    );
    rustix::process::set_child_subreaper(Some(getpid())).context("cannot adopt the program's orphans")
}

/// Whether this process is PID 1. When that exits, the kernel kills all other processes of the namespace.
pub(super) fn is_init() -> bool {
    getpid().is_init()
}

/// Whether this process can stop every descendant, whichever user that becomes.
pub(super) fn can_stop_any() -> bool {
    let sufficient = CapabilitySet::KILL | CapabilitySet::SETUID;
    is_init()
        || rustix::thread::capabilities(None).is_ok_and(|own| own.effective.intersects(sufficient))
        || rustix::thread::no_new_privs().unwrap_or(false)
}

/// This process's group, if it has a controlling terminal.
pub(super) fn terminal_group() -> Option<Pid> {
    let own = Process::myself().and_then(|own| own.stat()).ok()?;
    Pid::from_raw(own.pgrp).filter(|_| own.tty_nr != 0)
}

/// `outrigger elect-hook VERB`, in a process group of its own.
pub(super) fn helper(verb: &str) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("outrigger").args(["elect-hook", verb]).process_group(0);
    command
}

/// A command that is killed when the calling thread ends.
pub(super) fn child(words: &[OsString], scheduling: &SchedulingArgs) -> Command {
    let mut command = helper("exec");
    command.arg(getpid().to_string()).args(scheduling.flags()).arg("--").args(words);
    command
}

/// The exit code that a shell would report.
pub(super) fn exit_code(status: WaitStatus) -> u8 {
    let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}

/// The descendants of this process, without `except` and theirs. Zombies count, so a fork during the scan cannot make the result empty.
pub(super) fn descendants(except: &[Pid]) -> io::Result<Vec<Pid>> {
    let all = all_processes()?.filter(|pid| !except.contains(pid));
    let mut others = Vec::from_iter(all.filter_map(|pid| Some((pid, parent(pid)?))));
    let (mut found, mut next) = (vec![getpid()], 0);
    while let Some(&ancestor) = found.get(next) {
        found.extend(others.extract_if(.., |(_, parent)| *parent == ancestor).map(|(pid, _)| pid));
        next += 1;
    }
    Ok(found.split_off(1))
}

fn all_processes() -> io::Result<impl Iterator<Item = Pid>> {
    let pid = |entry: std::fs::DirEntry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
    Ok(std::fs::read_dir("/proc")?.flatten().filter_map(pid))
}

fn parent(pid: Pid) -> Option<Pid> {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).ok()?;
    Pid::from_raw(String::from_utf8_lossy(&stat).rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?)
}

/// Whether `pid` is a descendant of this process, and not one of `except` or theirs.
fn is_descendant(pid: Pid, except: &[Pid]) -> bool {
    let mut ancestors = std::iter::successors(Some(pid), |pid| parent(*pid)).take(MAX_DEPTH);
    let own = getpid();
    pid != own && ancestors.find(|ancestor| *ancestor == own || except.contains(ancestor)) == Some(own)
}

/// Those of `processes` that read another one's output from a pipe, as `tee` does. They end when their input does.
pub(super) fn pipe_readers(processes: &[Pid]) -> Vec<Pid> {
    let pipe = |pid: Pid, descriptor: u8| {
        let target = std::fs::read_link(format!("/proc/{pid}/fd/{descriptor}")).ok();
        target.filter(|target| target.as_os_str().as_encoded_bytes().starts_with(b"pipe:"))
    };
    let outputs: Vec<PathBuf> =
        processes.iter().flat_map(|pid| [pipe(*pid, 1), pipe(*pid, 2)]).flatten().collect();
    processes
        .iter()
        .copied()
        .filter(|pid| pipe(*pid, 0).is_some_and(|input| outputs.contains(&input)))
        .collect()
}

/// Signals a process, which may have exited.
pub(super) fn signal(pid: Pid, signal: Signal) -> Result<(), Denied> {
    let as_owner = |error: Errno| signal_as_owner(pid, signal).unwrap_or(Err(error));
    checked(pid, kill_process(pid, signal).or_else(as_owner))
}

/// Checks that a process could be signalled without changing the user.
pub(super) fn ensure_stoppable(pid: Pid) -> Result<(), Denied> {
    checked(pid, rustix::process::test_kill_process(pid))
}

/// Signals all of them, and returns the first error.
pub(super) fn signal_each(processes: &[Pid], kind: Signal) -> Result<(), Denied> {
    processes.iter().map(|pid| signal(*pid, kind)).fold(Ok(()), Result::and)
}

/// Kills a process group with one call. That succeeds if it reaches any one process, so callers also signal each, which reports errors.
pub(super) fn kill_group(group: Pid) {
    kill_process_group(group, Signal::KILL).unwrap_or_default();
}

/// Kills the descendants of this process, without `except` and theirs, and without the process `spared` itself.
///
/// Reading the parent of every process takes long on a busy host, and a program can replace its processes faster than that. So the first
/// round is followed by quick ones, which look only at processes that are new, and kill each at once.
pub(super) fn kill_descendants(except: &[Pid], spared: Option<Pid>) -> Result<()> {
    const UNLISTED: &str = "cannot list the program's processes";
    let mut seen: HashSet<Pid> = all_processes().context(UNLISTED)?.chain(spared).collect();
    let mut found = descendants(except).context(UNLISTED)?;
    found.retain(|pid| Some(*pid) != spared);
    let mut result = signal_each(&found, Signal::KILL);
    for _ in 0..QUICK_ROUNDS {
        let new = Vec::from_iter(all_processes().context(UNLISTED)?.filter(|pid| seen.insert(*pid)));
        if new.is_empty() {
            break;
        }
        for pid in new.into_iter().rev().filter(|pid| is_descendant(*pid, except)) {
            // A process may have forked since it was listed, and its child is in its group at first.
            let group = rustix::process::getpgid(Some(pid)).ok().filter(|group| *group == pid);
            group.into_iter().for_each(kill_group);
            result = result.and(signal(pid, Signal::KILL));
        }
    }
    Ok(result?)
}

/// Even root needs `CAP_KILL` to signal another user. A container that drops it often keeps `CAP_SETUID`, for `gosu` or nginx, and a
/// thread can use that to become the process's user.
fn signal_as_owner(pid: Pid, signal: Signal) -> Option<Result<(), Errno>> {
    let owner = match Process::new(pid.as_raw_pid()).and_then(|process| process.status()) {
        Ok(status) => Uid::from_raw(status.ruid),
        Err(_) => return Some(kill_process(pid, signal)),
    };
    let send = move || {
        rustix::thread::set_thread_res_uid(None, owner, None)?;
        kill_process(pid, signal)
    };
    std::thread::Builder::new().spawn(send).ok()?.join().ok()
}

fn checked(pid: Pid, sent: Result<(), Errno>) -> Result<(), Denied> {
    match sent {
        Ok(()) | Err(Errno::SRCH) => Ok(()),
        Err(error) => {
            let name = std::fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
            Err(Denied { pid, name: name.trim().escape_debug().to_string(), error })
        }
    }
}
