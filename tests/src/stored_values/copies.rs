//! Finds and damages many [`Values`] in the files of a running member, without reading the whole files.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};

use super::{Values, files};
use crate::cluster::ClusterMember;

/// The metric that counts repaired values.
pub const REPAIRS: &str = "outrigger_value_repairs_total";
/// A value repeats a marker such as `<000123>`.
const MARKER_BYTES: usize = 8;
/// Any part of a value of this size contains a whole marker.
const SAMPLE_BYTES: usize = 2 * MARKER_BYTES;

/// A value in a file. The file stays open, because the member may delete it at any time.
#[derive(Debug)]
pub struct StoredCopy {
    /// The number of its key.
    pub number: usize,
    file: Arc<File>,
    /// Where one of its markers starts.
    offset: u64,
}

impl StoredCopy {
    /// Inverts one byte.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn flip(&self) -> Result<()> {
        self.file.write_all_at(&[!b'<'], self.offset).context("damaging a value")
    }
}

impl Values {
    /// Every copy of these values in a data directory. A value that was moved has several until its old file is deleted.
    ///
    /// # Errors
    /// When a value is in no file, as while it is in the member's write buffer.
    pub fn copies(&self, data: &Path) -> Result<Vec<StoredCopy>> {
        let mut copies = Vec::new();
        for path in files(data)? {
            let file = match File::options().read(true).write(true).open(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                file => Arc::new(file.with_context(|| format!("opening {}", path.display()))?),
            };
            for start in (0..file.metadata()?.len()).step_by(self.value_bytes - SAMPLE_BYTES) {
                let mut sample = [0; SAMPLE_BYTES];
                file.read_at(&mut sample, start)?;
                copies.extend(sample.windows(MARKER_BYTES).zip(start..).find_map(|(marker, offset)| {
                    let number = parse_marker(marker).filter(|number| self.numbers.contains(number))?;
                    Some(StoredCopy { number, file: Arc::clone(&file), offset })
                }));
            }
        }
        let found = copies.iter().map(|copy| copy.number).collect::<BTreeSet<_>>().len();
        ensure!(
            found == self.numbers.len(),
            "{} has {found} of the values {:?}",
            data.display(),
            self.numbers
        );
        Ok(copies)
    }
}

/// Checks a member's metrics for damaged files.
///
/// # Errors
/// While it has one, or a repair is not durable yet.
pub async fn check_undamaged(member: &ClusterMember) -> Result<()> {
    // Only the first is updated together with the count of repairs.
    for gauge in ["outrigger_value_files_damaged", "outrigger_damaged_files"] {
        ensure!(member.metric(gauge).await? == 0, "{gauge} of {} is not 0", member.name);
    }
    Ok(())
}

fn parse_marker(marker: &[u8]) -> Option<usize> {
    str::from_utf8(marker.strip_prefix(b"<")?.strip_suffix(b">")?).ok()?.parse().ok()
}
