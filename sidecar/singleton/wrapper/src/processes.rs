//! Starts, finds and signals processes, for the wrapper and for its watchdog.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use procfs::FromRead as _;
use procfs::process::{Process, Stat};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, Uid, WaitStatus, getpid, kill_process, kill_process_group};
use rustix::thread::CapabilitySet;

use crate::error::{Denied, Result, WrapperError};
use crate::options::Scheduling;

/// Makes this process the parent of its descendants' orphans, so that none can leave its tree.
pub(super) fn adopt_orphans() -> Result<()> {
    let is_own =
        std::fs::read_link("/proc/self").is_ok_and(|own| own == Path::new(&std::process::id().to_string()));
    if !is_own {
        return Err(WrapperError::ForeignProc);
    }
    rustix::process::set_child_subreaper(Some(getpid())).map_err(WrapperError::Subreaper)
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
pub(super) fn child(words: &[OsString], scheduling: &Scheduling) -> Command {
    let mut command = helper("exec");
    command.arg(getpid().to_string()).args(scheduling.flags()).arg("--").args(words);
    command
}

/// The exit code that a shell would report.
pub(super) fn exit_code(status: WaitStatus) -> u8 {
    let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}

/// The descendants of this process, without `except` and theirs. Zombies count, so a fork during the walk cannot make the result empty.
pub(super) fn descendants(except: &[Pid]) -> io::Result<Vec<Pid>> {
    let mut found = Vec::new();
    walk(except, |pid| found.push(pid))?;
    Ok(found)
}

/// The descendants of a helper, parents first. Unlike [`descendants`], it fails instead of leaving one out.
pub(super) fn all_below(helper: u32) -> io::Result<Vec<u32>> {
    outrigger_seccomp::observation()?;
    let (family, mut seen) = (Family::read()?, HashSet::new());
    let mut found =
        family.children(Pid::from_raw(helper.cast_signed()).ok_or(io::ErrorKind::InvalidInput)?)?;
    let mut next = 0;
    while let Some(pid) = found.get(next).copied() {
        found.extend(family.children(pid)?.into_iter().filter(|child| seen.insert(*child)));
        next += 1;
    }
    Ok(found.into_iter().map(|pid| pid.as_raw_pid().unsigned_abs()).collect())
}

/// Visits each descendant of this process, without `except` and theirs, before it looks for that one's children.
fn walk(except: &[Pid], mut visit: impl FnMut(Pid)) -> io::Result<()> {
    let family = Family::read()?;
    // An ID that is reused during the walk could make it a cycle.
    let mut seen: HashSet<Pid> = except.iter().copied().collect();
    let mut generation = family.children(getpid())?;
    while !generation.is_empty() {
        generation.retain(|pid| seen.insert(*pid));
        // The newest process is the most likely to be replaced soon.
        generation.iter().rev().copied().for_each(&mut visit);
        // If a process has exited, this one has adopted its children, and the next walk finds them.
        generation = generation.iter().flat_map(|pid| family.children(*pid).unwrap_or_default()).collect();
    }
    Ok(())
}

/// How the children of a process are found.
enum Family {
    /// The kernel lists them, so the time does not depend on the host's other processes.
    Listed,
    /// A kernel without `CONFIG_PROC_CHILDREN` only names the parent of each process.
    Scanned(HashMap<Pid, Vec<Pid>>),
}

impl Family {
    fn read() -> io::Result<Self> {
        let is_listed = Path::new(&format!("/proc/self/task/{}/children", getpid())).exists();
        if is_listed { Ok(Self::Listed) } else { Self::scan() }
    }

    fn scan() -> io::Result<Self> {
        let mut children: HashMap<Pid, Vec<Pid>> = HashMap::new();
        for entry in std::fs::read_dir("/proc")?.flatten() {
            if let Some(pid) = entry.file_name().to_str().and_then(parse_pid)
                && let Some(parent) = parent(pid)
            {
                children.entry(parent).or_default().push(pid);
            }
        }
        Ok(Self::Scanned(children))
    }

    fn children(&self, parent: Pid) -> io::Result<Vec<Pid>> {
        if let Self::Scanned(children) = self {
            return Ok(children.get(&parent).cloned().unwrap_or_default());
        }
        let mut children = Vec::new();
        for thread in std::fs::read_dir(format!("/proc/{parent}/task"))?.flatten() {
            match std::fs::read_to_string(thread.path().join("children")) {
                Ok(list) => children.extend(list.split_whitespace().filter_map(parse_pid)),
                // The thread has ended, and another one has got its children.
                Err(_) if !thread.path().exists() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(children)
    }
}

fn parse_pid(word: &str) -> Option<Pid> {
    Pid::from_raw(word.parse().ok()?)
}

fn parent(pid: Pid) -> Option<Pid> {
    Pid::from_raw(Stat::from_file(format!("/proc/{pid}/stat")).ok()?.ppid)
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
/// A killed process cannot fork any more, so each is killed before its children are listed. Callers repeat this until no child is left.
pub(super) fn kill_descendants(except: &[Pid], spared: Option<Pid>) -> Result<()> {
    let mut result = Ok(());
    let kill = |pid: Pid| {
        if Some(pid) == spared {
            return;
        }
        // A process may have forked and exited since it was listed, and its child is in its group at first.
        let group = rustix::process::getpgid(Some(pid)).ok().filter(|group| *group == pid);
        group.into_iter().for_each(kill_group);
        if let Err(denied) = signal(pid, Signal::KILL) {
            result = Err(denied);
        }
    };
    walk(except, kill).map_err(WrapperError::ListProcesses)?;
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

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::Stdio;

    use super::*;

    #[test]
    fn the_kernels_lists_and_a_scan_find_the_same_children() {
        let script = "sleep 60 & first=$!; setsid sleep 60 & echo $first $!; wait";
        let mut shell = Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        let line = BufReader::new(shell.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let started: Vec<Pid> = line.split(' ').filter_map(parse_pid).collect();
        let found = [Family::read().unwrap(), Family::scan().unwrap()]
            .map(|family| HashSet::from_iter(family.children(Pid::from_child(&shell)).unwrap()));
        signal_each(&started, Signal::KILL).unwrap();
        shell.wait().unwrap();
        assert_eq!(started.len(), 2);
        for children in found {
            assert_eq!(started.iter().copied().collect::<HashSet<Pid>>(), children);
        }
    }
}
