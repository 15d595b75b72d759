//! Gives a file that is in place its stored attributes, time, mode and owner. Whatever is right already causes no event.
//!
//! **A file has a set-ID bit only while it has both its stored owner and its stored group,** as after `cp -p`. It would otherwise run
//! with the rights of whoever has placed it.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use outrigger_capture::{Directory, as_owner_of, modified_nanos};
use outrigger_files::{ACCESS_ACL, Attribute, Attributes, CAPABILITIES, Entry, Kind, ROOT, Root};

use super::place::OPEN_MODE;
use super::{Placement, calls};
use crate::witness::Own;

const MODE_BITS: u32 = 0o7777;
const SET_GROUP: u32 = 0o2000;
const SET_IDS: u32 = 0o6000;
/// What the owner needs to read and write attributes in the namespace `user`.
const ATTRIBUTE_MODE: u32 = 0o600;

impl Placement<'_> {
    /// Sets the owner only if this process may, as `tar` does.
    pub(super) fn describe(&mut self, relative: &Path, entry: &Entry, found: &Metadata) -> io::Result<()> {
        let path = self.scope.root.join(relative);
        // An ACL includes the permission bits.
        let has_changed = self.set_attributes(relative, entry, found)?;
        let found = &if has_changed { Directory::status_of(&path)? } else { found.clone() };
        let is_owned = |found: &Metadata| (found.uid(), found.gid()) == (entry.user, entry.group);
        let time = entry.time().filter(|time| *time != modified_nanos(found));
        let mode = match entry.kind() {
            Kind::Link => None,
            Kind::File | Kind::Fifo if !is_owned(found) => Some(entry.mode & !SET_IDS),
            Kind::File | Kind::Fifo | Kind::Directory => Some(entry.mode),
        };
        let mode = mode.filter(|mode| *mode != found.mode() & MODE_BITS);
        let dated = match time.map_or(Ok(()), |time| calls::set_time(&path, time)) {
            // Unlike a file, another user's directory is not replaced. Only that user could set its time.
            Err(error) if calls::is_denied(&error) && found.is_dir() => Ok(()),
            dated => dated,
        };
        let changed = dated.and(mode.map_or(Ok(()), |mode| calls::set_mode(&path, mode)));
        let given = (!is_owned(found)).then(|| calls::set_owner(&path, entry.user, entry.group));
        let is_given = matches!(given, Some(Ok(())));
        if time.is_some() || mode.is_some() || is_given {
            self.did(relative, Own::Status);
        }
        match changed {
            Err(error) if calls::is_denied(&error) && self.is_provided(relative, found) => return Ok(()),
            changed => changed.map_err(calls::lacking("FOWNER"))?,
        }
        // A program that can become the stored user would find a file that is not its own.
        if Directory::root_lacks("CHOWN") && !Directory::root_lacks("SETUID") && self.witness.is_some() {
            given.unwrap_or(Ok(())).map_err(calls::lacking("CHOWN"))?;
        }
        // A change of the owner has removed the capabilities, and allows the set-ID bits.
        let has_capabilities = entry.attributes.as_ref().is_some_and(|it| it.get(CAPABILITIES).is_some());
        if is_given && !found.is_dir() && (entry.mode & SET_IDS != 0 || has_capabilities) {
            let latest = Directory::status_of(&path)?;
            return if is_owned(&latest) { self.describe(relative, entry, &latest) } else { Ok(()) };
        }
        if let Some(mode) = mode.filter(|mode| mode & SET_GROUP != 0)
            && (!found.is_dir() || Directory::acts_as_owners())
        {
            restore_set_group(&path, mode)?;
            self.did(relative, Own::Status);
        }
        Ok(())
    }

    /// The same for the directory itself, which keeps what is not stored. An export's also keeps its mode and owner, to stay private.
    pub(super) fn describe_root(&mut self) -> io::Result<()> {
        let mut root = self.loaded.tree.root().clone();
        if self.witness.is_none() {
            (root.mode, root.user, root.group) = (None, None, None);
        }
        let Root { mode, user, group, modified_nanos, mut attributes } = root;
        let path = &self.scope.root;
        let found = Directory::status_of(path)?;
        if let Some(stored) = attributes.as_mut().filter(|_| mode.is_none()) {
            *stored = stored.with(ACCESS_ACL, calls::attributes(path)?.get(ACCESS_ACL));
        }
        let entry = Entry {
            file: ROOT,
            kind: Kind::Directory.into(),
            // The wrapper's own files are in it.
            mode: mode.map_or(found.mode() & MODE_BITS, |mode| mode | OPEN_MODE),
            user: user.unwrap_or(found.uid()),
            group: group.unwrap_or(found.gid()),
            attributes,
            ..Entry::default()
        };
        self.describe(Path::new(""), &entry.with_time(modified_nanos), &found)
    }

    /// A container runtime makes the root and the directories that lead to a mount, and they stay its own.
    fn is_provided(&self, relative: &Path, found: &Metadata) -> bool {
        found.is_dir() && (self.scope.has_reserved_below(relative) || self.scope.is_pinned(relative))
    }

    /// Returns whether it has changed anything.
    fn set_attributes(&mut self, relative: &Path, entry: &Entry, found: &Metadata) -> io::Result<bool> {
        let Some(stored) = entry.attributes.as_ref().filter(|_| self.sets_attributes) else {
            return Ok(false);
        };
        match self.replace_attributes(relative, stored, found) {
            Err(error) if calls::is_denied(&error) && found.mode() & ATTRIBUTE_MODE != ATTRIBUTE_MODE => {
                let mode = (found.mode() & MODE_BITS & !SET_IDS) | ATTRIBUTE_MODE;
                calls::set_mode(&self.scope.root.join(relative), mode).map_err(|_| error)?;
                self.did(relative, Own::Status);
                self.replace_attributes(relative, stored, found).map(|_| true)
            }
            replaced => replaced,
        }
    }

    /// That also removes the ACLs that a new file has inherited from the directory in which it was made.
    fn replace_attributes(
        &mut self,
        relative: &Path,
        stored: &Attributes,
        found: &Metadata,
    ) -> io::Result<bool> {
        let path = self.scope.root.join(relative);
        let present = calls::attributes(&path)?;
        let removed = present.iter().filter(|it| stored.get(&it.name).is_none()).map(|it| (&it.name, None));
        let differing = stored.iter().filter(|it| present.get(&it.name) != Some(it.value.as_slice()));
        let mut changes: Vec<_> =
            removed.chain(differing.map(|it| (&it.name, Some(it.value.as_slice())))).collect();
        // A file has little room for attributes, so those that shrink come first. The access ACL may forbid further changes.
        changes.sort_by_key(|(name, value)| {
            (
                *name == ACCESS_ACL && value.is_some(),
                value.map(<[u8]>::len) > present.get(name).map(<[u8]>::len),
            )
        });
        for (name, value) in &changes {
            match calls::set_attribute(&path, name, *value) {
                Ok(()) => self.did(relative, Own::Status),
                Err(error)
                    if calls::is_denied(&error)
                        && Attribute::is_acl(name)
                        && self.is_provided(relative, found) => {}
                Err(error) => return Err(self.explain(name, &error)),
            }
        }
        Ok(!changes.is_empty())
    }

    fn explain(&self, name: &[u8], error: &io::Error) -> io::Error {
        let need = match (calls::is_denied(error), name) {
            (false, _) => "a file system that keeps such attributes, and has room for them",
            (true, CAPABILITIES) => "the capability SETFCAP",
            (true, _) if name.starts_with(b"user.") || Attribute::is_acl(name) => {
                "the rights of the file's owner"
            }
            (true, _) => "the capability SYS_ADMIN",
        };
        let other = if self.witness.is_none() { ", or an export as a tar archive" } else { "" };
        let name = name.escape_ascii();
        io::Error::new(
            error.kind(),
            format!("its extended attribute {name} cannot be set: {error}; that needs {need}{other}"),
        )
    }
}

/// The kernel silently drops this bit for a caller outside the file's group. Its owner, who is in that group, has it by now.
fn restore_set_group(path: &Path, mode: u32) -> io::Result<()> {
    let has_bit = || Directory::status_of(path).map(|found| found.mode() & SET_GROUP != 0);
    as_owner_of(path, || {
        if has_bit()? || calls::set_mode(path, mode).and_then(|()| has_bit())? {
            return Ok(());
        }
        Err(io::Error::new(
            io::ErrorKind::PermissionDenied,
            "its set-group-ID bit needs the capability FSETID",
        ))
    })
}
