//! What identifies a snapshot file of this machine.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use ring::digest;

use crate::cluster::ids::Sha256;

/// Reads a whole file: its length, and its SHA-256.
///
/// # Errors
/// It cannot be read.
pub fn measure(path: &Path) -> io::Result<(u64, Sha256)> {
    let (mut file, mut buffer) = (File::open(path)?, vec![0; 256 << 10]);
    let (mut sum, mut bytes) = (digest::Context::new(&digest::SHA256), 0);
    loop {
        let read = file.read(&mut buffer)?;
        let Some(part) = buffer.get(..read).filter(|part| !part.is_empty()) else { break };
        sum.update(part);
        bytes += part.len() as u64;
    }
    let sum = sum.finish().as_ref().try_into().map_err(io::Error::other)?;
    Ok((bytes, Sha256(sum)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_known_by_its_length_and_digest() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        std::fs::write(&path, "abc").unwrap();
        let (bytes, sha256) = measure(&path).unwrap();
        assert_eq!((bytes, &sha256.to_string()[..8]), (3, "ba7816bf"));
    }
}
