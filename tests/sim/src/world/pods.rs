//! Pods, their volumes, and the kubelet that starts their processes again.

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::path::PathBuf;

use outrigger_core::roster::Route;
use outrigger_core::types::{ClusterId, MemberId};
use outrigger_plan::ids::Pool;
use outrigger_shell::fault;
use outrigger_storage::dump::{self, Item};
use outrigger_storage::identity::{DataDir, Fault, FaultKind, IDENTITY, IdentityError};
use outrigger_storage::segment::{BLOCK_BYTES, FIRST_FRAME_OFFSET};
use outrigger_storage::snapshot_store::snapshot_dir;

use super::event::{At, Happening, Input};
use super::leases::Clock;
use super::process::{Life, Process};
use super::{MS, SECOND, Time, World};
use crate::disk::{Counts, SimDisk, VALUE_FILE_PREFIX, lose_power};
use crate::observation::Observation;
use crate::random::Random;

const BLOCK: usize = BLOCK_BYTES as usize;

/// An ordinal of the StatefulSet: its pod, and its volume, which may outlive the pod.
#[derive(Debug)]
pub(super) struct Pod {
    pub(super) volume: Volume,
    pub(super) process: Option<Box<Process>>,
    /// The StatefulSet asks for this pod.
    pub(super) wanted: bool,
    /// Counted up to cancel a scheduled start.
    pub(super) life: u32,
    /// The number of its address, as DNS has it at present.
    pub(super) address: u32,
    /// The process runs but cannot read its directory: the member id that it reports, and the fault.
    pub(super) unreadable: Option<(MemberId, Fault)>,
    /// The pod runs another template than the StatefulSet's.
    pub(super) outdated: bool,
    pub(super) paused_until: Time,
    /// How many writes of its log are yet to be torn.
    pub(super) to_tear: u8,
    pub(super) slow_disk: (Time, Time),
    /// Until when no WAL write completes.
    pub(super) hung_disk: Time,
    pub(super) slow_applier: Time,
    /// Until when the state counts as having used up its quota, whatever its size.
    pub(super) without_quota_until: Time,
    pub(super) drift: (Time, u64),
    pub(super) clock: Clock,
}

/// A volume: a disk, and the mark on its claim.
#[derive(Debug)]
pub(super) struct Volume {
    pub(super) disk: SimDisk,
    pub(super) number: u64,
    pub(super) marked: Option<ClusterId>,
    /// Marked as maybe the only copy of the data.
    pub(super) is_kept: bool,
    /// The member has diverged from its leader, and its disk says so.
    pub(super) has_diverged: bool,
    /// The disk's counters when `feel_disk` last looked at them.
    pub(super) counted: Counts,
}

/// The addresses of pods; a freed one may go to the next pod, as in a real network of pods.
#[derive(Debug, Default)]
pub(super) struct Addresses {
    given: u32,
    freed: VecDeque<u32>,
}

impl Addresses {
    fn fresh(&mut self) -> u32 {
        self.given += 1;
        self.given
    }

    fn next(&mut self, reuses: bool) -> u32 {
        let freed = if reuses { self.freed.pop_front() } else { None };
        freed.unwrap_or_else(|| self.fresh())
    }
}

/// Where the data directory is on every disk.
pub(super) fn data_dir() -> PathBuf {
    PathBuf::from("/data")
}

/// An address by its number.
pub(super) fn address(number: u32) -> String {
    format!("10.0.0.{number}:2380")
}

impl World {
    pub(super) fn pod(&self, pod: u8) -> Option<&Pod> {
        self.pods.get(usize::from(pod))
    }

    pub(super) fn pod_mut(&mut self, pod: u8) -> Option<&mut Pod> {
        self.pods.get_mut(usize::from(pod))
    }

    pub(super) fn process(&self, pod: u8) -> Option<&Process> {
        self.pod(pod)?.process.as_deref()
    }

    pub(super) fn is_live(&self, at: At) -> bool {
        self.process(at.pod).is_some_and(|process| process.at == at)
    }

    /// Which pod answers at an address, if any does.
    pub(super) fn resolve(&self, wanted: &str) -> Option<u8> {
        (0_u8..)
            .zip(&self.pods)
            .find(|(_, there)| there.wanted && address(there.address) == wanted)
            .map(|(pod, _)| pod)
    }

    pub(super) fn address_of(&self, pod: u8) -> String {
        address(self.pod(pod).map_or(0, |pod| pod.address))
    }

    /// Gives the pod another address, sometimes one that was in use before.
    pub(super) fn moves(&mut self, pod: u8) {
        let reuses = self.chance.chance(500);
        let new = self.addresses.next(reuses);
        if let Some(there) = self.pod_mut(pod) {
            let old = std::mem::replace(&mut there.address, new);
            self.addresses.freed.push_back(old);
        }
    }

    /// A new volume, empty.
    pub(super) fn new_volume(&mut self) -> Volume {
        self.known.disks += 1;
        Volume {
            disk: SimDisk::default(),
            number: self.known.disks,
            marked: None,
            is_kept: false,
            has_diverged: false,
            counted: Counts::default(),
        }
    }

    /// Makes a pool's StatefulSet ask for `count` pods.
    pub(super) fn set_pods(&mut self, pool: Pool, count: u8) {
        let last = pool.pods(count).last().map(|pod| usize::from(self.number_of(pod)));
        while Some(self.pods.len()) <= last {
            let volume = self.new_volume();
            let address = self.addresses.fresh();
            self.pods.push(Pod {
                volume,
                process: None,
                wanted: false,
                life: 0,
                address,
                unreadable: None,
                outdated: false,
                paused_until: 0,
                to_tear: 0,
                slow_disk: (0, 0),
                hung_disk: 0,
                slow_applier: 0,
                without_quota_until: 0,
                drift: (0, 1_000),
                clock: Clock::default(),
            });
        }
        let of_set = |pod: &u8| self.id_of(*pod).pool == pool;
        let all: Vec<u8> = (0..self.pods.len() as u8).filter(of_set).collect();
        for pod in all {
            let wanted = self.id_of(pod).ordinal < count;
            let Some(there) = self.pod_mut(pod) else { continue };
            if there.wanted == wanted {
                continue;
            }
            there.wanted = wanted;
            there.outdated &= !wanted;
            self.recoveries.pod_changes(pod, wanted);
            if wanted {
                self.start_pod_after(pod, 300 * MS, 3 * SECOND);
            } else {
                self.stop_pod(pod);
            }
        }
        self.follow_stateful_sets();
    }

    pub(super) fn start_pod_after(&mut self, pod: u8, low: Time, high: Time) {
        let delay = self.chance.within(low, high);
        let Some(there) = self.pod_mut(pod) else { return };
        there.life += 1;
        let life = there.life;
        self.after(delay, Happening::PodStarts(pod, life));
    }

    pub(super) fn pod_starts(&mut self, pod: u8, life: u32) {
        let is_due = self.pod(pod).is_some_and(|pod| pod.life == life && pod.wanted && pod.process.is_none());
        if !is_due || self.recoveries.away.contains(&pod) || self.database.holds_sidecar(pod, self.now) {
            return;
        }
        if let Some(there) = self.pod_mut(pod) {
            there.unreadable = None;
        }
        self.choose_version(pod);
        self.known.incarnations += 1;
        let at = At { pod, incarnation: self.known.incarnations };
        let mut random = Random::new(self.schedule.seed, 0xb007 ^ u64::from(at.incarnation) << 16);
        let (nonce, fresh) = (random.id(), MemberId(random.id()));
        let Some(there) = self.pod(pod) else { return };
        let (disk, number) = (there.volume.disk.clone(), there.volume.number);
        self.tell(Some(at), || format!("starts on disk {number}"), number);
        let before = disk.counts();
        match self.open_data_dir(pod, &disk, fresh) {
            Ok(dir) => {
                let member = dir.identity().member;
                let abandoned = dir.identity().abandoned.clone();
                let mut process = Box::new(Process::new(at, disk, dir, nonce, random));
                let seen = Observation::Opened { member, disk: number, abandoned };
                self.observe(ClusterId(0), &seen);
                process.life = Life::Opening;
                let ending = self.inspect_previous(&process).unwrap_or_else(|| self.live(&mut process));
                let tick = self.tick_of(pod);
                self.after(tick, Happening::Process(at, Input::Tick));
                self.put_back(process, ending);
            }
            Err(IdentityError::Io(error)) => {
                if self.pod(pod).is_some_and(|pod| !pod.volume.disk.counts().has_failed_since(&before)) {
                    self.broken("a process ends for a reason", format!("orders-{pod}: {error}"));
                }
                self.coverage.note("ended in opening the directory");
                self.tell(Some(at), || format!("cannot open its directory: {error}"), 0);
                let is_burnt = self.pod(pod).is_some_and(|pod| pod.volume.disk.is_burnt());
                self.feel_fuse(pod, is_burnt);
                self.crash_disk(pod);
                self.start_pod_after(pod, 500 * MS, 2 * SECOND);
            }
            Err(error) => {
                if !self.has_rotten(pod) {
                    self.broken("a crash leaves a directory that opens", format!("orders-{pod}: {error}"));
                }
                self.coverage.note("unreadable directory");
                self.tell(Some(at), || format!("cannot read its directory: {error}"), 1);
                // Any other error means that the directory does not say whose it is.
                let kind = fault::of_identity(&error).unwrap_or(FaultKind::Identity);
                if let Some(there) = self.pod_mut(pod) {
                    there.unreadable = Some((fresh, Fault { kind, text: error.to_string() }));
                }
            }
        }
    }

    /// Deletes the pod at once; whatever its process was doing is cut off.
    pub(super) fn stop_pod(&mut self, pod: u8) {
        self.end_process(pod, false);
        if let Some(there) = self.pod_mut(pod) {
            there.life += 1;
            there.unreadable = None;
        }
    }

    /// Deletes the volume and the pod; the pod comes back on an empty volume.
    pub(super) fn replace_volume(&mut self, pod: u8) {
        self.end_process(pod, false);
        let volume = self.new_volume();
        if let Some(there) = self.pod_mut(pod) {
            there.volume = volume;
            there.unreadable = None;
        }
        self.start_pod_after(pod, 500 * MS, 3 * SECOND);
    }

    /// The id, name and address of the pod's member.
    pub(super) fn own_route(&self, dir: &mut DataDir, pod: u8) -> Result<Route, IdentityError> {
        let (name, address) = (self.name_of(pod), self.address_of(pod));
        let address_version = dir.set_address(&name, &address, 0)?;
        let id = dir.identity().member;
        let level = self.versions.understood(pod);
        Ok(Route { id, name, address, address_version, level, ..Route::default() })
    }

    /// Changes the disk to what the next process finds after a kill or a power cut.
    pub(super) fn crash_disk(&mut self, pod: u8) {
        self.feel_disk(pod);
        let power = self.nemesis.loses_power(pod);
        let Some(disk) = self.pod(pod).map(|pod| pod.volume.disk.clone()) else { return };
        if power {
            lose_power(&disk, &mut self.chance);
        } else {
            disk.end_process();
        }
    }
}

/// A byte that is known to have been durable: of the identity, of a snapshot, or of the log.
pub(super) fn durable_byte(disk: &SimDisk, random: &mut Random) -> Option<(PathBuf, usize)> {
    if random.chance(100) {
        let path = data_dir().join(IDENTITY);
        let length = disk.content(&path)?.len();
        return Some((path, random.below(length)));
    }
    if random.chance(250) {
        let dir = snapshot_dir(&data_dir());
        let names = disk.files(&dir).into_iter().filter(|name| !name.starts_with(VALUE_FILE_PREFIX));
        let files: Vec<PathBuf> = names.map(|name| dir.join(name)).collect();
        let path = random.pick(&files)?.clone();
        let length = disk.content(&path)?.len();
        return Some((path, random.below(length)));
    }
    byte_of_log(disk, random)
}

/// A block of the log to damage, and what it is to hold.
///
/// That is another block of the log, as after a misdirected write, or zeros, as after a lost write.
pub(super) fn misplaced_block(disk: &SimDisk, random: &mut Random) -> Option<(PathBuf, usize, Vec<u8>)> {
    let (path, offset) = byte_of_log(disk, random)?;
    let (other, elsewhere) = byte_of_log(disk, random)?;
    let begin = offset / BLOCK * BLOCK;
    let found = if random.chance(300) {
        vec![0; BLOCK]
    } else {
        let begin = elsewhere / BLOCK * BLOCK;
        disk.content(&other)?.get(begin..begin + BLOCK)?.to_vec()
    };
    let content = disk.content(&path)?;
    // The block must change in a byte of a frame: the padding behind a frame says nothing.
    let differs = found.get(offset - begin) != content.get(offset);
    (differs && begin + BLOCK <= content.len()).then_some((path, begin, found))
}

/// A byte of any frame of the log but the last, or of the segment's header before such a frame.
///
/// Damage to the last frame cannot be told from a torn write, so the format promises nothing there. Half of the bytes are of the
/// newest segment, where only a later frame proves the damage.
fn byte_of_log(disk: &SimDisk, random: &mut Random) -> Option<(PathBuf, usize)> {
    let mut frames = Vec::new();
    let mut path = PathBuf::new();
    let visited = dump::visit(disk, &data_dir(), &mut |item| {
        match item {
            Item::Segment(segment) => path = segment.path,
            Item::Frame(frame) if !frame.is_sealed_off => {
                let end = (frame.offset + frame.bytes) as usize;
                let begin = if frame.offset == FIRST_FRAME_OFFSET { 0 } else { frame.offset as usize };
                frames.push((path.clone(), begin..end));
            }
            Item::Frame(_) | Item::Identity(_) | Item::Damage(_) => {}
        }
        ControlFlow::Continue(())
    });
    visited.ok()?;
    frames.pop()?;
    let newest = frames.last()?.0.clone();
    if random.chance(500) {
        frames.retain(|(path, _)| *path == newest);
    }
    let (path, frame) = random.pick(&frames)?.clone();
    let content = disk.content(&path)?;
    let written: Vec<usize> = frame.filter(|at| content.get(*at).is_some_and(|byte| *byte != 0)).collect();
    Some((path, *random.pick(&written)?))
}
