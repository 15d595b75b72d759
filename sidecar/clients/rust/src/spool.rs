//! Holds a streamed state between `save_to` and the end of its upload.
//!
//! The length of the state precedes it in the saved format, so the upload cannot start before `save_to` has returned.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::PathBuf;

use crate::saved::Saved;

/// A state up to this size stays in memory.
const MEMORY_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Spool {
    /// Where the file goes; taken by the one attempt to create it.
    directory: Option<PathBuf>,
    memory: Vec<u8>,
    file: Option<File>,
    /// The first failed write. `save_to` may not see it, as when its own `BufWriter` flushes on drop.
    failure: Option<io::Error>,
}

impl Spool {
    pub(crate) const fn new(directory: PathBuf) -> Self {
        Self { directory: Some(directory), memory: Vec::new(), file: None, failure: None }
    }

    pub(crate) fn finish(self) -> io::Result<Saved> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        let Some(mut file) = self.file else { return Ok(self.memory.into()) };
        let total_bytes = file.stream_position()?;
        file.rewind()?;
        Ok(Saved { reader: Box::new(file), total_bytes })
    }

    fn spill(&mut self) {
        let Some(directory) = self.directory.take() else { return };
        let file = tempfile::tempfile_in(&directory)
            .and_then(|mut file| file.write_all(&self.memory).map(|()| file));
        match file {
            Ok(file) => (self.file, self.memory) = (Some(file), Vec::new()),
            Err(error) => tracing::warn!(
                %error,
                ?directory,
                "cannot write a temporary file, so the saved state is buffered in memory: set TMPDIR to a writable volume"
            ),
        }
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.memory.len() + bytes.len() > MEMORY_BYTES {
            self.spill();
        }
        let Some(file) = &mut self.file else { return self.memory.write(bytes) };
        file.write_all(bytes).map(|()| bytes.len()).map_err(|error| {
            let text = format!("cannot write the state to a temporary file: {error}; set TMPDIR to a volume with enough space");
            self.failure.get_or_insert_with(|| io::Error::new(error.kind(), text.clone()));
            io::Error::new(error.kind(), text)
        })
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_write_fails_the_save_even_if_the_application_ignores_it() {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let mut spool = Spool { file: Some(full), ..Spool::new(PathBuf::new()) };
        assert!(spool.write_all(b"state").is_err());
        assert_eq!(spool.finish().err().map(|error| error.kind()), Some(io::ErrorKind::StorageFull));
    }

    #[test]
    fn a_large_state_goes_to_an_unlinked_file_or_else_to_memory() {
        let directory = tempfile::tempdir().unwrap();
        let (writable, missing) = (directory.path().to_owned(), directory.path().join("missing"));
        for (path, length, has_file) in
            [(&writable, 1 << 20, false), (&writable, 3 << 20, true), (&missing, 3 << 20, false)]
        {
            let state: Vec<u8> = (0..=250).cycle().take(length).collect();
            let mut spool = Spool::new(path.clone());
            state.chunks(100_000).for_each(|chunk| spool.write_all(chunk).unwrap());
            assert_eq!((spool.file.is_some(), spool.memory.is_empty()), (has_file, has_file));
            assert_eq!(writable.read_dir().unwrap().count(), 0);
            let (mut saved, mut bytes) = (spool.finish().unwrap(), Vec::new());
            saved.reader.read_to_end(&mut bytes).unwrap();
            assert!(bytes == state && saved.total_bytes == length as u64);
        }
    }
}
