//! What is found by looking at the program's processes now and then: its mappings, its sockets to itself, and databases elsewhere.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::sync::Weak;
use std::time::Duration;

use outrigger_files::Inode;
use outrigger_seccomp::Thread;

use super::unseen::Survey;
use super::{Monitor, State};
use crate::holders::{mappings_in, other_processes};
use crate::program::Program;
use crate::sockets::{Diagnostics, tcp_ends};
use crate::sqlite;

const INTERVAL: Duration = Duration::from_millis(500);
/// The mappings are read in every this many surveys. That finds those that have ended, and those of processes outside the filter.
const MAPS_EVERY: u64 = 8;
/// How many written files are remembered.
const MAX_WRITTEN: usize = 4096;
/// A file that is synced this often is taken for a database, whatever its format.
const DATABASE_SYNCS: u32 = 20;

/// The files that the program has written since the last survey.
#[derive(Debug, Default)]
pub(crate) struct Written {
    /// With its path unless it is stored, and how often it was synced.
    files: HashMap<Inode, (Option<PathBuf>, u32)>,
    /// The databases outside the directory that it has written, as long as they exist.
    pub(crate) databases: Vec<PathBuf>,
}

impl Written {
    pub(crate) fn is_unstored(&self, inode: Inode) -> Option<bool> {
        self.files.get(&inode).map(|(path, _)| path.is_some())
    }

    /// Takes the path of a file that is not stored, and returns whether there is one.
    pub(crate) fn note(&mut self, inode: Inode, path: Option<PathBuf>) -> bool {
        let is_unstored = path.is_some();
        if self.files.len() < MAX_WRITTEN {
            self.files.insert(inode, (path, 0));
        }
        is_unstored
    }

    pub(crate) fn note_sync(&mut self, inode: Inode) {
        if let Some((_, syncs)) = self.files.get_mut(&inode) {
            *syncs += 1;
        }
    }

    /// The file has turned out to be stored.
    pub(crate) fn forget(&mut self, inode: Inode) {
        self.files.remove(&inode);
    }
}

/// Surveys the program until its run has ended.
pub(super) fn repeat(monitor: &Weak<Monitor>) {
    let diagnostics = Diagnostics::new();
    let mut external = HashSet::new();
    for number in 1.. {
        std::thread::sleep(INTERVAL);
        let Some(monitor) = monitor.upgrade() else { return };
        let Some(program) = monitor.lock().program.clone() else { return };
        monitor.lock().not_lasting.clear();
        let mut suspects = std::mem::take(&mut monitor.lock().sockets.suspects);
        suspects.retain(|socket| !external.contains(socket));
        if number % MAPS_EVERY == 0 {
            survey_mappings(&monitor, &program);
            survey_databases(&monitor);
        }
        if suspects.is_empty() {
            continue;
        }
        // A command is a client like any other, because what it prints does not wait.
        let processes = program.sources.first().and_then(|source| (program.descendants)(source.helper).ok());
        let own = sockets_of(&processes.unwrap_or_default());
        suspects.retain(|socket| own.contains(socket));
        let internal = internal_among(&suspects, &own, &diagnostics);
        external.retain(|socket| own.contains(socket));
        external.extend(suspects.difference(&internal));
        let sockets = &mut monitor.lock().sockets;
        sockets.internal.retain(|socket| own.contains(socket));
        sockets.internal.extend(internal);
    }
}

fn survey_mappings(monitor: &Monitor, program: &Program) {
    let listed = program.processes();
    let mut survey = Survey { is_complete: listed.is_ok(), ..Survey::default() };
    let own: HashSet<u32> = listed.into_iter().flatten().collect();
    for process in own.iter().copied().chain(other_processes().filter(|other| !own.contains(other))) {
        let (is_own, found) = (own.contains(&process), mappings_in(process));
        survey.is_complete &= found.is_ok() || !is_own;
        for mapping in found.into_iter().flatten().flat_map(|(_, all)| all) {
            // Another process's files elsewhere are left alone, because their file system may hang.
            if mapping.is_writable && (is_own || monitor.scope.contains(&mapping.path)) {
                survey.writable.extend(mapping.inodes());
            } else if is_own {
                survey.read_only.extend(mapping.inodes().iter().map(|inode| inode.number));
            }
        }
    }
    let State { unseen, watcher, .. } = &mut *monitor.lock();
    unseen.note_survey(&survey, watcher);
}

fn survey_databases(monitor: &Monitor) {
    let (written, mut databases) = {
        let written = &mut monitor.lock().written;
        (std::mem::take(&mut written.files), written.databases.clone())
    };
    for (path, syncs) in written.into_values() {
        let Some(path) = path.filter(|path| !monitor.scope.contains(path)) else { continue };
        let database = sqlite::database_of(&path).unwrap_or(&path);
        let is_database = syncs >= DATABASE_SYNCS || sqlite::is_database(database);
        if is_database && databases.len() < MAX_WRITTEN && !databases.iter().any(|known| known == database) {
            databases.push(database.to_owned());
        }
    }
    databases.retain(|database| database.exists());
    monitor.lock().written.databases = databases;
}

pub(super) fn sockets_of(processes: &[u32]) -> HashSet<u64> {
    let of_process = |process: &u32| {
        let list = || {
            let targets = fs::read_dir(format!("/proc/{process}/fd"))?.flatten();
            let socket = |entry: fs::DirEntry| {
                let target = fs::read_link(entry.path()).ok()?;
                target.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
            };
            Ok(targets.filter_map(socket).collect::<Vec<u64>>())
        };
        Thread(*process).as_owner(list).unwrap_or_default()
    };
    processes.iter().flat_map(of_process).collect()
}

/// The sockets among `suspects` whose other end is among the program's own sockets.
fn internal_among(suspects: &HashSet<u64>, own: &HashSet<u64>, diagnostics: &Diagnostics) -> HashSet<u64> {
    let has_own_peer = |socket: &u64| diagnostics.unix_peer(*socket).is_some_and(|peer| own.contains(&peer));
    let mut internal: HashSet<u64> = suspects.iter().copied().filter(has_own_peer).collect();
    if internal.len() == suspects.len() {
        return internal;
    }
    let connections: HashMap<_, u64> =
        tcp_ends().filter(|(socket, _)| own.contains(socket)).map(|(socket, ends)| (ends, socket)).collect();
    let mirrored =
        connections.iter().filter(|([local, remote], _)| connections.contains_key(&[*remote, *local]));
    internal.extend(mirrored.map(|(_, socket)| *socket).filter(|socket| suspects.contains(socket)));
    internal
}
