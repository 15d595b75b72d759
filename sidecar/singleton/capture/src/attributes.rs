//! Reads a file's extended attributes.

use std::io;
use std::path::Path;

use outrigger_files::{Attribute, Attributes};
use rustix::fs::{getxattr, lgetxattr, listxattr, llistxattr};
use rustix::io::Errno;

/// The kernel allocates a buffer as large as the caller's, so a small one is tried first. The second is the kernel's limit.
const BUFFER_BYTES: [usize; 2] = [256, 64 << 10];

/// The stored attributes of a file. With `is_handle`, the path is a link in `/proc/self/fd`. No other link at its end is followed.
///
/// # Errors
/// If they cannot be read. A file system without attributes is no error.
pub fn read_attributes(path: &Path, is_handle: bool) -> io::Result<Attributes> {
    let list = |to: &mut [u8]| if is_handle { listxattr(path, to) } else { llistxattr(path, to) };
    let names = match filled(list) {
        Err(Errno::OPNOTSUPP) => Vec::new(),
        listed => listed?,
    };
    let read = |name: &[u8]| {
        match filled(|to| if is_handle { getxattr(path, name, to) } else { lgetxattr(path, name, to) }) {
            // It has just been removed, which has caused an event.
            Err(Errno::NODATA) => None,
            value => {
                Some(value.map(|value| Attribute { name: name.to_vec(), value }).map_err(io::Error::from))
            }
        }
    };
    names.split(|byte| *byte == 0).filter(|name| Attribute::is_stored(name)).filter_map(read).collect()
}

fn filled(call: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    let with = |bytes: usize| {
        let mut buffer = vec![0; bytes];
        let length = call(&mut buffer)?;
        Ok(buffer.get(..length).unwrap_or_default().to_vec())
    };
    let [small, large] = BUFFER_BYTES;
    match with(small) {
        Err(Errno::RANGE) => with(large),
        result => result,
    }
}
