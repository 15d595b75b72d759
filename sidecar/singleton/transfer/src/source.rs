//! Reads what is to be imported, and refuses it if the program would not find its data there. Nothing is stored before that.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use outrigger_capture::{Capture, CaptureError, sqlite, swap_within};
use outrigger_files::{Entry, Kind, LimitError, Root};
use outrigger_settings::files::Ignore;
use outrigger_text::PathError;

use super::archive;
use super::unpack::{self, Access, Listing, components};
use crate::error::{TransferError, failed};
use crate::options::ImportOptions;

/// What macOS and ext4 leave beside a folder.
const INCIDENTAL_NAMES: [&str; 3] = [".DS_Store", "__MACOSX", "lost+found"];

/// `scratch` is a directory for temporary files, which must outlive the capture.
pub(super) fn read(args: &ImportOptions, scratch: &Path) -> Result<Capture, TransferError> {
    swap_within(scratch);
    let (top, listing) = if args.source.is_dir() {
        (args.source.clone(), Listing::default())
    } else {
        let unpacked = scratch.join("files");
        let listing = unpack(&args.source, &unpacked)?;
        (unpacked, listing)
    };
    let root = match (&args.root, leading_folder(&top, &listing)) {
        (Some(root), _) => subdirectory(&top, root)?,
        (None, None) => PathBuf::new(),
        (None, Some(folder)) => {
            return Err(TransferError::LeadingFolder(folder));
        }
    };
    let mut capture = capture(&top.join(&root), args.ignore.clone())?;
    if !args.allow_damaged {
        sqlite::check_all(&top.join(&root), capture.paths()).map_err(TransferError::Damaged)?;
    }
    let (tree, names) = capture.tree_and_names();
    for (path, file) in names.walk() {
        let Some(entry) = tree.entries().get(&file) else { continue };
        let target = Path::new(OsStr::from_bytes(&entry.target));
        if !args.allow_outside_links && leads_out(&path, target) {
            return Err(TransferError::OutsideLink { path, target: target.to_owned() });
        }
        if let Some(access) = listing.get(&components(&root.join(&path))) {
            tree.set_entry(described(entry, access, path)?);
        }
    }
    if !listing.is_empty() {
        let Access { modified_nanos, attributes, .. } = listing.get(&components(&root)).unwrap_or_default();
        tree.set_root(Root::imported(modified_nanos, &attributes)).map_err(failed)?;
    }
    Ok(capture)
}

/// Gives the entry of an unpacked file what the archive says about it. A regular file has its time already.
fn described(entry: Entry, access: Access, path: PathBuf) -> Result<Entry, TransferError> {
    let Access { user, group, mode, modified_nanos, attributes, is_device, has_entry: _ } = access;
    if is_device {
        return Err(failed(CaptureError::Device(path)));
    }
    LimitError::check_attributes(&path, Some(&attributes)).map_err(failed)?;
    let time = modified_nanos.filter(|_| entry.kind() != Kind::File).or(entry.time());
    Ok(Entry { user, group, mode, attributes: Some(attributes), ..entry }.with_time(time))
}

/// Whether a link at this path leaves the directory on the way to its target. Any other entry has an empty target.
fn leads_out(path: &Path, target: &Path) -> bool {
    let depth = target.components().try_fold(path.iter().skip(1).count(), |depth, part| match part {
        Component::Normal(_) => Some(depth + 1),
        Component::CurDir => Some(depth),
        Component::ParentDir => depth.checked_sub(1),
        Component::RootDir | Component::Prefix(_) => None,
    });
    depth.is_none()
}

/// The folder that has all the files. An archive with an entry `.` has none: it says itself which directory was archived.
fn leading_folder(top: &Path, listing: &Listing) -> Option<PathBuf> {
    if listing.contains_key(&Vec::new()) {
        return None;
    }
    let is_incidental = |path: &Path| {
        path.iter().any(|name| {
            INCIDENTAL_NAMES.iter().any(|known| name == *known) || name.as_encoded_bytes().starts_with(b"._")
        })
    };
    let paths = || {
        listing
            .rows()
            .map(|(names, access)| (PathBuf::from_iter(names), access))
            .filter(|(path, _)| !is_incidental(path))
    };
    let (last, _) = paths().last()?;
    // The paths are sorted, so a folder precedes its contents.
    let has_all = |folder: &Path| {
        top.join(folder).symlink_metadata().is_ok_and(|found| found.is_dir()) && last.starts_with(folder)
    };
    let chain = || paths().take_while(|(folder, _)| has_all(folder));
    // `tar c var/lib/app` has no entries for the parents, so the folder that was named is the first with one.
    let named = chain().find(|(_, access)| access.has_entry);
    named.or_else(|| chain().last()).map(|(folder, _)| folder)
}

/// Checks `--root`. A link in an archive could lead anywhere.
fn subdirectory(top: &Path, root: &Path) -> Result<PathBuf, TransferError> {
    let is_directory = |path: &Path| {
        path.as_os_str().is_empty() || top.join(path).symlink_metadata().is_ok_and(|found| found.is_dir())
    };
    unpack::relative(root)
        .ok()
        .filter(|root| root.ancestors().all(is_directory))
        .ok_or_else(|| TransferError::NoRoot(root.to_owned()))
}

fn capture(directory: &Path, ignore: Ignore) -> Result<Capture, TransferError> {
    let in_use = |path: &Path| TransferError::InUse(path.to_owned());
    let capture = match Capture::of_source(directory, ignore) {
        Err(CaptureError::Changing(path)) => return Err(in_use(&path)),
        read => read.map_err(failed)?,
    };
    if let Some(mount_point) = capture.omitted_volume() {
        return Err(TransferError::OtherVolume(mount_point.to_owned()));
    }
    if capture.tree.entries().is_empty() {
        return Err(TransferError::EmptySource);
    }
    let locked = capture.paths().find(|path| sqlite::is_locked(&directory.join(path)));
    locked.map_or(Ok(capture), |path| Err(in_use(&path)))
}

fn unpack(source: &Path, to: &Path) -> Result<Listing, TransferError> {
    let unpacked = if source.as_os_str() == "-" {
        archive::refuse_terminal(
            &std::io::stdin(),
            "pipe the output of tar into it, and do not pass -t to kubectl exec",
        )?;
        fs::create_dir(to).and_then(|()| unpack::unpack(std::io::stdin().lock(), to))
    } else {
        fs::create_dir(to).and_then(|()| unpack::unpack(File::open(source)?, to))
    };
    Ok(unpacked.map_err(PathError::of(source, "read as a directory or a tar archive"))?)
}
