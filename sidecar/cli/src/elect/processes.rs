//! The program's processes, and the watchdog that kills them if this process dies or hangs.

use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::fs::Access;
use rustix::process::{Pid, Signal, WaitOptions, getpgid, getpid, kill_process, kill_process_group};

use super::now;
use super::state::Leadership;

/// The longest wait between two readings of the clock, because timers stand still during a suspend.
pub(super) const TICK: Duration = Duration::from_millis(100);

/// Makes this process the parent of the program's orphans, so that none outlives a run unseen.
pub(super) fn adopt_orphans() -> Result<()> {
    let is_own =
        std::fs::read_link("/proc/self").is_ok_and(|own| own == Path::new(&std::process::id().to_string()));
    ensure!(
        is_own,
        "/proc does not show this PID namespace: mount it, so that the program's processes can be found"
    );
    rustix::process::set_child_subreaper(Some(getpid())).context("cannot adopt the program's orphans")
}

pub(super) fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 == 1)
}

/// A standby must not find out only at the failover that it cannot run the program.
pub(super) fn ensure_executable(program: &OsStr) -> Result<()> {
    let is_executable = |path: &Path| path.is_file() && rustix::fs::access(path, Access::EXEC_OK).is_ok();
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    let is_found = if program.as_encoded_bytes().contains(&b'/') {
        is_executable(Path::new(program))
    } else {
        std::env::split_paths(&folders).any(|folder| is_executable(&folder.join(program)))
    };
    ensure!(is_found, "the program {program:?} is not an executable file: check its name, its mode and PATH");
    Ok(())
}

fn helper(verb: &str, process: Pid) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command
        .arg0("outrigger")
        .args(["elect-hook", verb, &process.as_raw_nonzero().to_string()])
        .process_group(0);
    command
}

fn child(words: &[OsString]) -> Command {
    let mut command = helper("exec", getpid());
    command.arg("--").args(words);
    command
}

pub(super) fn start_probe(words: &[OsString]) -> io::Result<Pid> {
    let started = child(words).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    started.map(|probe| Pid::from_child(&probe))
}

/// The next child that has exited, with the exit code that a shell would report.
pub(super) fn reap() -> Option<(Pid, u8)> {
    let (pid, status) = rustix::process::wait(WaitOptions::NOHANG).ok()??;
    let code = status.exit_status().or(status.terminating_signal().map(|signal| 128 + signal));
    Some((pid, code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)))
}

/// The descendants of `root`, without `except` and theirs. Zombies count, so a fork during the scan cannot make the result empty.
fn descendants(root: Pid, except: &[Pid]) -> io::Result<Vec<Pid>> {
    let with_parent = |entry: std::fs::DirEntry| {
        let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
        let stat = std::fs::read(entry.path().join("stat")).ok()?;
        let parent =
            String::from_utf8_lossy(&stat).rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?;
        Some((pid, Pid::from_raw(parent)?)).filter(|_| !except.contains(&pid))
    };
    let mut others: Vec<(Pid, Pid)> = std::fs::read_dir("/proc")?.flatten().filter_map(with_parent).collect();
    let (mut found, mut next) = (vec![root], 0);
    while let Some(&ancestor) = found.get(next) {
        found.extend(others.extract_if(.., |(_, parent)| *parent == ancestor).map(|(pid, _)| pid));
        next += 1;
    }
    Ok(found.split_off(1))
}

/// Signals a group, and those of `processes` that have left it. Any of them may have exited.
fn signal_all(group: Pid, processes: &[Pid], signal: Signal) {
    kill_process_group(group, signal).unwrap_or_default();
    for pid in processes.iter().filter(|pid| getpgid(Some(**pid)) != Ok(group)) {
        kill_process(*pid, signal).unwrap_or_default();
    }
}

/// One run of the program. Dropping it makes the watchdog kill the program.
pub(super) struct Program {
    pub(super) pid: Pid,
    /// Children that this process had before, for example from a shell script that ends with `exec`.
    unrelated: Vec<Pid>,
    watchdog: Option<Child>,
    guarded_until: Option<Duration>,
}

impl Program {
    pub(super) fn start(words: &[OsString], leadership: &Leadership) -> io::Result<Self> {
        let unrelated = descendants(getpid(), &[])?;
        let mut command = child(words);
        command
            .env("OUTRIGGER_FENCING_TOKEN", leadership.token.to_string())
            .env("OUTRIGGER_ELECTION_KEY", &leadership.key);
        Ok(Self { pid: Pid::from_child(&command.spawn()?), unrelated, watchdog: None, guarded_until: None })
    }

    /// Tells the watchdog when to kill the program.
    pub(super) fn guard(&mut self, deadline: Duration) -> io::Result<()> {
        if self.watchdog.is_none() {
            self.watchdog =
                Some(helper("watchdog", self.pid).stdin(Stdio::piped()).stdout(Stdio::null()).spawn()?);
            self.guarded_until = None;
        }
        if self.guarded_until.replace(deadline) != Some(deadline)
            && let Some(pipe) = self.watchdog.as_mut().and_then(|watchdog| watchdog.stdin.as_mut())
        {
            // A watchdog that was killed is replaced once it is reaped.
            pipe.write_all(format!("{}\n", deadline.as_millis()).as_bytes()).unwrap_or_default();
        }
        Ok(())
    }

    pub(super) fn note_exit(&mut self, pid: Pid) {
        self.watchdog.take_if(|watchdog| Pid::from_child(watchdog) == pid);
        self.unrelated.retain(|other| *other != pid);
    }

    pub(super) fn processes(&self) -> io::Result<Vec<Pid>> {
        let except = self.unrelated.iter().copied().chain(self.watchdog.as_ref().map(Pid::from_child));
        descendants(getpid(), &Vec::from_iter(except))
    }

    pub(super) fn signal(&self, signal: Signal) {
        signal_all(self.pid, &self.processes().unwrap_or_default(), signal);
    }

    /// Ends the watchdog of a program that has no process left.
    pub(super) fn finish(self) -> io::Result<()> {
        let Some(mut watchdog) = self.watchdog else { return Ok(()) };
        watchdog.kill().and_then(|()| watchdog.wait()).map(drop)
    }
}

/// The watchdog's process. It runs until its standard input ends.
pub(super) fn watchdog(group: Pid) {
    let (sender, deadlines) = mpsc::channel();
    std::thread::spawn(move || {
        let mut lines = io::stdin().lines().map_while(|line| line.ok()?.parse().ok());
        lines.try_for_each(|millis| sender.send(Duration::from_millis(millis)))
    });
    let mut deadline = deadlines.recv().unwrap_or_default();
    loop {
        match deadlines.recv_timeout(deadline.saturating_sub(now()).min(TICK)) {
            Ok(next) => deadline = next,
            Err(RecvTimeoutError::Timeout) if now() < deadline => {}
            Err(_) => break,
        }
    }
    signal_all(group, &descendants(group, &[]).unwrap_or_default(), Signal::KILL);
    deadlines.iter().for_each(drop);
}
