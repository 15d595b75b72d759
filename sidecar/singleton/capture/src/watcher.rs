//! The two inotify queues. The first watches every stored directory. Both watch the files that are *counted* (`outrigger_files::Changes`).
//!
//! The kernel queues an event before the system call returns, so empty queues prove that no finished call has changed anything.

use std::collections::{HashMap, HashSet};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use inotify::{EventMask, Inotify, WatchMask};
use outrigger_files::{Changes, Event, Evidence, Inode, WatchId};

use crate::contents::as_owner_of;

const BUFFER_BYTES: usize = 64 << 10;
/// Watches are shared among all processes of a user on the node. Beyond this many files, counting begins anew.
const MAX_COUNTED: usize = 1024;
/// The default length of a queue.
const MAX_NAMED: usize = 16_384;

/// An event of a name in a watched directory.
#[derive(Debug)]
pub struct Named {
    /// The directory's watch.
    pub watch: WatchId,
    /// The name within the directory.
    pub name: Vec<u8>,
    /// What has happened.
    pub event: Event,
    /// Whether the name is that of a directory.
    pub is_directory: bool,
}

#[derive(Debug)]
pub(crate) struct Watcher {
    queues: [Inotify; 2],
    /// The files' own watches in each queue.
    files: [HashMap<WatchId, Inode>; 2],
    counted: HashSet<Inode>,
    /// Files with a hard link outside the directory. They keep their watch in the first queue.
    linked: HashMap<Inode, WatchId>,
    /// Files that were linked into place, and so may have a writer whose name for them is removed. They keep their watch too.
    unnamed: HashMap<Inode, WatchId>,
    /// From this many of those on, the ones without a writer should end.
    crowded_at: usize,
    /// A mapping can be made unseen, so the directories are also watched for the opening of files.
    is_blind: bool,
    /// The directories' watches in the second queue. Their events only keep the others apart.
    separators: HashSet<WatchId>,
    pub(crate) changes: Changes,
    buffer: Vec<u8>,
}

impl Watcher {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self {
            queues: [Inotify::init()?, Inotify::init()?],
            files: Default::default(),
            counted: HashSet::new(),
            linked: HashMap::new(),
            unnamed: HashMap::new(),
            crowded_at: MAX_COUNTED,
            is_blind: false,
            separators: HashSet::new(),
            changes: Changes::default(),
            buffer: vec![0; BUFFER_BYTES],
        })
    }

    /// A directory keeps its watch when it is renamed, and a new one never gets an earlier watch. So the result identifies it.
    pub(crate) fn watch_directory(&mut self, directory: &File) -> io::Result<WatchId> {
        let changes = WatchMask::MODIFY | WatchMask::CLOSE_WRITE | WatchMask::ATTRIB;
        let names = WatchMask::CREATE | WatchMask::DELETE | WatchMask::MOVE | WatchMask::DELETE_SELF;
        let opens = if self.is_blind { WatchMask::OPEN } else { WatchMask::empty() };
        let [first, _] = &self.queues;
        add(first, &own_path(directory), changes | names | opens | WatchMask::EXCL_UNLINK)
    }

    pub(crate) const fn is_blind(&self) -> bool {
        self.is_blind
    }

    /// Says whether [`Self::watch_directory`] includes the opening of files from now on.
    pub(crate) const fn set_blind(&mut self, is_blind: bool) {
        self.is_blind = is_blind;
    }

    /// A file may be mapped now, and nobody knows which. The next round watches each directory anew, and looks at all its files.
    pub(crate) const fn become_blind(&mut self) {
        self.changes.is_incomplete |= !self.is_blind;
        self.is_blind = true;
    }

    /// The files that have been closed so far may have been mapped unseen.
    pub(crate) const fn doubt_closed(&mut self) {
        self.changes.doubts_closed = true;
    }

    /// Drops the events so far that say that these names were opened.
    pub(crate) fn forget_opens(&mut self, names: impl Iterator<Item = (WatchId, Vec<u8>)>) {
        self.drain();
        for name in names {
            self.changes.opened.remove(&name);
        }
    }

    /// In a blind run, the names whose file a writer may have closed since the changes were last taken. `None` stands for any.
    pub(crate) fn closed_since_round(&mut self) -> Option<Vec<(WatchId, Vec<u8>)>> {
        if !self.is_blind {
            return Some(Vec::new());
        }
        self.drain();
        // After a rename, the close has another name than the round knew.
        let closed =
            self.changes.names.iter().filter(|(_, changes)| changes.was_closed || changes.is_relinked);
        (!self.changes.has_overflowed).then(|| closed.map(|(name, _)| name.clone()).collect())
    }

    pub(crate) fn unwatch_directory(&mut self, watch: WatchId) {
        let [first, _] = &self.queues;
        remove(first, watch);
    }

    /// Writes through another name of the file cause no event in its directory. Returns whether they were not watched yet.
    pub(crate) fn watch_linked(&mut self, inode: Inode, file: &File) -> io::Result<bool> {
        let ([first, _], [files, _]) = (&self.queues, &mut self.files);
        let watch = add(first, &own_path(file), WatchMask::MODIFY | WatchMask::ATTRIB)?;
        files.insert(watch, inode);
        Ok(self.linked.insert(inode, watch) != Some(watch))
    }

    /// Watches a file that was linked into place.
    pub(crate) fn watch_unnamed(&mut self, inode: Inode, file: &File) -> io::Result<()> {
        let ([first, _], [files, _]) = (&self.queues, &mut self.files);
        let watch = add(first, &own_path(file), WatchMask::MODIFY | WatchMask::ATTRIB)?;
        files.insert(watch, inode);
        self.unnamed.insert(inode, watch);
        Ok(())
    }

    pub(crate) fn watched_unnamed(&self) -> Vec<Inode> {
        self.unnamed.keys().copied().collect()
    }

    /// Its watch ends with the next [`Self::stop_counting`].
    pub(crate) fn unwatch_unnamed(&mut self, inode: Inode) {
        self.unnamed.remove(&inode);
    }

    pub(crate) fn is_crowded(&self) -> bool {
        self.unnamed.len() >= self.crowded_at
    }

    /// This many of those watches are still needed.
    pub(crate) fn make_room_beyond(&mut self, needed: usize) {
        self.crowded_at = MAX_COUNTED.max(2 * needed);
    }

    pub(crate) fn is_counted(&self, inode: Inode) -> bool {
        self.counted.contains(&inode)
    }

    /// Counts the writes to a file in this directory. If that fails, the counts disagree, and the file is compared in full.
    pub(crate) fn count(&mut self, inode: Inode, file: &File, directory: &Path) -> io::Result<()> {
        for (queue, files) in self.queues.iter().zip(&mut self.files) {
            files.insert(add(queue, &own_path(file), WatchMask::MODIFY | WatchMask::MASK_ADD)?, inode);
        }
        let [_, second] = &self.queues;
        self.separators.insert(add(second, directory, WatchMask::MODIFY)?);
        self.counted.insert(inode);
        Ok(())
    }

    /// Makes the file's next call add its watches again. It may be in another directory now.
    pub(crate) fn recount(&mut self, inode: Inode) {
        self.counted.remove(&inode);
    }

    /// What the events and the calls say about the time since they were last taken.
    pub(crate) fn evidence(&mut self) -> Evidence {
        // The last cut has opened directories, which changes nothing.
        if self.is_blind {
            self.drain();
        }
        let [first, _] = &self.queues;
        let noted = if self.changes.is_empty() { Evidence::Unchanged } else { Evidence::Changed };
        noted.and(|| Evidence::of(rustix::io::ioctl_fionread(first).map(|bytes| bytes > 0)))
    }

    /// Reads the queues, and returns all that has happened.
    pub(crate) fn take(&mut self) -> Changes {
        self.drain();
        let [files, _] = &self.files;
        let kept = self.linked.len() + self.unnamed.len();
        if files.len().saturating_sub(kept).max(self.separators.len()) > MAX_COUNTED {
            self.stop_counting();
        }
        self.changes.doubts_closed |= self.is_blind;
        std::mem::take(&mut self.changes)
    }

    /// Moves the queued events into `changes`.
    pub(crate) fn drain(&mut self) {
        for (index, (queue, files)) in self.queues.iter_mut().zip(&mut self.files).enumerate() {
            loop {
                let events = match queue.read_events(&mut self.buffer) {
                    Ok(events) => events,
                    Err(error) => {
                        self.changes.has_overflowed |= error.kind() != io::ErrorKind::WouldBlock;
                        break;
                    }
                };
                for event in events {
                    let watch = event.wd.get_watch_descriptor_id();
                    // If the second queue overflows, the counts disagree.
                    self.changes.has_overflowed |= index == 0 && event.mask.contains(EventMask::Q_OVERFLOW);
                    match (event.name, files.get(&watch).copied()) {
                        (name, _) if event.mask.contains(EventMask::OPEN) => {
                            let is_wanted = self.is_blind && !event.mask.contains(EventMask::ISDIR);
                            let name = name.filter(|_| is_wanted).map(|name| name.as_bytes().to_vec());
                            name.into_iter().for_each(|name| self.changes.note_open(watch, name));
                        }
                        (Some(name), _) if index == 0 => {
                            self.changes.note(
                                watch,
                                name.as_bytes().to_vec(),
                                decode(event.mask, event.cookie),
                            );
                        }
                        (None, Some(inode)) if event.mask.contains(EventMask::IGNORED) => {
                            files.remove(&watch);
                            self.counted.remove(&inode);
                            for kept in [&mut self.linked, &mut self.unnamed] {
                                if index == 0 && kept.get(&inode) == Some(&watch) {
                                    kept.remove(&inode);
                                }
                            }
                        }
                        (None, Some(inode)) => {
                            let changes = self.changes.inodes.entry(inode).or_default();
                            changes.is_described |= event.mask.contains(EventMask::ATTRIB);
                            if let Some(count) = changes.modified.get_mut(index) {
                                *count += u64::from(event.mask.contains(EventMask::MODIFY));
                            }
                        }
                        // The root has no parent that would report its removal or its status.
                        (None, None) if event.mask.contains(EventMask::DELETE_SELF) => {
                            self.changes.note(watch, Vec::new(), Event::Deleted);
                        }
                        (None, None)
                            if index == 0 && event.mask.intersects(EventMask::ATTRIB | EventMask::MODIFY) =>
                        {
                            self.changes.note(watch, Vec::new(), Event::Described);
                        }
                        (Some(_), _) | (None, None) => {}
                    }
                }
            }
        }
    }

    /// Reads the first queue while no program runs. Returns `None` if events are lost, or more keep coming.
    pub(crate) fn take_named(&mut self) -> Option<Vec<Named>> {
        let ([first, _], mut named) = (&mut self.queues, Vec::new());
        while named.len() <= MAX_NAMED {
            let events = match first.read_events(&mut self.buffer) {
                Ok(events) => events,
                Err(error) => return (error.kind() == io::ErrorKind::WouldBlock).then_some(named),
            };
            for event in events.filter(|event| !event.mask.contains(EventMask::OPEN)) {
                if event.mask.contains(EventMask::Q_OVERFLOW) {
                    return None;
                }
                named.extend(event.name.map(|name| Named {
                    watch: event.wd.get_watch_descriptor_id(),
                    name: name.as_bytes().to_vec(),
                    event: decode(event.mask, event.cookie),
                    is_directory: event.mask.contains(EventMask::ISDIR),
                }));
            }
        }
        None
    }

    /// Whether a file has had a hard link outside the directory.
    pub(crate) fn has_linked(&self) -> bool {
        !self.linked.is_empty()
    }

    /// Keeps only the directories' watches, for a directory that has no [links](Self::has_linked).
    pub(crate) fn end_run(&mut self) {
        (self.unnamed, self.crowded_at) = (HashMap::new(), MAX_COUNTED);
        self.stop_counting();
    }

    /// Returns whether that has freed a watch.
    pub(crate) fn stop_counting(&mut self) -> bool {
        // The queued events of a watch could not be told apart afterwards.
        self.drain();
        let mut has_freed = !self.separators.is_empty();
        self.counted.clear();
        for (index, (queue, files)) in self.queues.iter().zip(&mut self.files).enumerate() {
            files.retain(|watch, inode| {
                let stays =
                    index == 0 && (self.linked.contains_key(inode) || self.unnamed.contains_key(inode));
                has_freed |= !stays;
                if !stays {
                    remove(queue, *watch);
                }
                stays
            });
        }
        let [_, second] = &self.queues;
        for watch in self.separators.drain() {
            remove(second, watch);
        }
        has_freed
    }
}

fn decode(mask: EventMask, cookie: u32) -> Event {
    let kinds = [
        (EventMask::CREATE, Event::Created),
        (EventMask::DELETE, Event::Deleted),
        (EventMask::MOVED_FROM, Event::MovedFrom(cookie)),
        (EventMask::MOVED_TO, Event::MovedTo(cookie)),
        (EventMask::MODIFY, Event::Modified),
        (EventMask::CLOSE_WRITE, Event::Closed),
    ];
    kinds.into_iter().find(|(bit, _)| mask.contains(*bit)).map_or(Event::Described, |(_, event)| event)
}

/// A path that refers to this very file, wherever it has been moved.
pub(crate) fn own_path(file: &File) -> std::path::PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

fn add(queue: &Inotify, path: &Path, mask: WatchMask) -> io::Result<WatchId> {
    outrigger_seccomp::observation()?;
    Ok(as_owner_of(path, || queue.watches().add(path, mask))?.get_watch_descriptor_id())
}

/// The kernel may have removed the watch already, with its file.
fn remove(queue: &Inotify, watch: WatchId) {
    rustix::fs::inotify::remove_watch(queue, watch).unwrap_or_default();
}
