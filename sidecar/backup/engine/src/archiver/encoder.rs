//! Builds the file of the open segment.
//!
//! Each batch is encrypted and hashed as it arrives. Doing that for a whole segment would take a core from a member on the same node for
//! tens of milliseconds.

use std::io::{self, Write};

use outrigger_backup::encryption::{Recipients, Writer};
use outrigger_backup::name::Checksum;
use outrigger_shell::archive::{Batch, Segment};
use ring::digest;

pub(super) struct Encoder {
    recipients: Recipients,
    open: Option<Writer<Hashed>>,
    /// The last finished file. The next one reuses its memory, which saves a page fault for every 4 KiB.
    finished: Vec<u8>,
}

impl Encoder {
    pub(super) const fn new(recipients: Recipients) -> Self {
        Self { recipients, open: None, finished: Vec::new() }
    }

    pub(super) fn append(&mut self, cluster: u64, batch: &Batch) -> io::Result<()> {
        let file = self.take_or_start(cluster, Some(batch))?;
        batch.append_to(self.open.insert(file))
    }

    /// The file as it is stored. It may have no batches.
    pub(super) fn finish(&mut self, cluster: u64) -> io::Result<(&[u8], Checksum)> {
        let Hashed { bytes, sum } = self.take_or_start(cluster, None)?.finish()?;
        self.finished = bytes;
        Ok((&self.finished, Checksum::new(sum.finish().as_ref())))
    }

    fn take_or_start(&mut self, cluster: u64, first: Option<&Batch>) -> io::Result<Writer<Hashed>> {
        if let Some(file) = self.open.take() {
            return Ok(file);
        }
        let mut bytes = std::mem::take(&mut self.finished);
        bytes.clear();
        let mut file =
            self.recipients.writer(Hashed { bytes, sum: digest::Context::new(&digest::SHA256) })?;
        file.write_all(&Segment::head(cluster, first))?;
        Ok(file)
    }
}

struct Hashed {
    bytes: Vec<u8>,
    sum: digest::Context,
}

impl Write for Hashed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.sum.update(bytes);
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use outrigger_backup::encryption::{Identities, MAGIC};
    use outrigger_shell::archive::Link;

    use super::*;

    const PUBLIC: &str = "age1h880hvpt7ls0uleu2fsdxgd9m4nw94q8cjsrjq3uqrh9a8u9v3sq79hxhe";
    const PRIVATE: &str = "AGE-SECRET-KEY-1C5Q54QV29M903YDTM7DUDHNVK0JG92V6PT8PTRWS93A6LAUSLMRQ7A8KG3";

    fn batch(bytes: usize) -> Batch {
        let (after, entries) = (Link { index: 9, term: 2, checksum: 7 }, vec![0xa5; bytes].into());
        Batch {
            after,
            entries,
            seen_millis: 5,
            in_sync_millis: 4,
            revision: 3,
            later_decisions: vec!["a decision".into()],
        }
    }

    #[test]
    fn each_file_has_only_its_own_batches_and_checksum() {
        for keys in [vec![], vec![PUBLIC.to_owned()]] {
            let mut encoder = Encoder::new(Recipients::parse(&keys).unwrap());
            for (cluster, sizes) in [(1, vec![1, 127, 128, 70_000]), (2, vec![]), (2, vec![0, 5])] {
                let batches: Vec<Batch> = sizes.into_iter().map(batch).collect();
                batches.iter().try_for_each(|batch| encoder.append(cluster, batch)).unwrap();
                let (file, checksum) = encoder.finish(cluster).unwrap();
                assert_eq!(checksum, Checksum::new(digest::digest(&digest::SHA256, file).as_ref()));
                assert_eq!(file.starts_with(MAGIC), !keys.is_empty());
                let mut plaintext = Vec::new();
                Identities::parse(PRIVATE).unwrap().open(file).unwrap().read_to_end(&mut plaintext).unwrap();
                assert_eq!(Segment::from_file(&plaintext.into()).unwrap(), Segment { cluster, batches });
            }
        }
    }
}
