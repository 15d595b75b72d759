//! `snapshot save` and `snapshot stage`: a local snapshot file from a member, or to one with an empty disk.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use outrigger_connect::{Endpoints, transmit};
use outrigger_etcd_file as etcd_file;
use outrigger_proto::v1::{SnapshotRequest, StageRequest, Staged, StatusResponse};
use outrigger_text::PathError;

use super::Pending;
use super::connection::{Connection, Content};
use super::error::RestoreError;
use super::options::StageFileOptions;
use super::reporter::Reporter;

/// Streams a member's snapshot into a file that is there whole or not at all, and returns its length.
pub fn save_file<'a>(
    endpoints: &'a Endpoints,
    path: &'a Path,
    reporter: &'a dyn Reporter,
) -> Pending<'a, u64> {
    Box::pin(async move {
        let mut connection = Connection(endpoints.admin().await?);
        connection.receive(Content::Snapshot, SnapshotRequest::default(), path, reporter).await
    })
}

/// Gives a member the snapshot that a new cluster begins with. Returns what is staged, and what that has replaced.
pub fn stage_file<'a>(
    endpoints: &'a Endpoints,
    args: StageFileOptions<'a>,
) -> Pending<'a, (Staged, Option<Staged>)> {
    Box::pin(async move {
        let Opened { from, bytes: total_bytes, sha256 } = open(&args)?;
        let mut connection = Connection(endpoints.admin().await?);
        let StatusResponse { member_id, staged: before, .. } = connection.status().await?;
        let source = args.source.map_or_else(|| args.file.display().to_string(), str::to_owned);
        let first =
            StageRequest { member_id, total_bytes, sha256: sha256.into(), source, ..StageRequest::default() };
        Ok((transmit(connection.0, first, (from, args.file)).await?, before))
    })
}

/// A file that is to be sent.
struct Opened {
    from: Box<dyn Read + Send>,
    bytes: u64,
    sha256: Vec<u8>,
}

fn open(args: &StageFileOptions<'_>) -> Result<Opened, RestoreError> {
    let opened = find(args)?;
    if opened.bytes == 0 {
        // An empty request would drop what is staged.
        let said = "the file is empty: stage a snapshot, as `etcdctl snapshot save` writes it";
        return Err(RestoreError::Usage(said.to_owned()));
    }
    Ok(opened)
}

fn find(args: &StageFileOptions<'_>) -> Result<Opened, RestoreError> {
    let path = args.file;
    if path.as_os_str() == "-" {
        let (Some(bytes), Some(sha256)) = (args.bytes, args.sha256) else {
            return Err(RestoreError::Usage(
                "the file is read from standard input: pass --bytes and --sha256".to_owned(),
            ));
        };
        // Standard input may stay open after the file.
        let from = Box::new(io::stdin().take(bytes));
        return Ok(Opened { from, bytes, sha256: unhex(sha256)? });
    }
    let failed = PathError::of(path, "read");
    let open = || File::open(path).map_err(failed);
    let bytes = open()?.metadata().map_err(failed)?.len();
    let sha256 = etcd_file::checksum(open()?).map_err(failed)?;
    Ok(Opened { from: Box::new(open()?), bytes, sha256: sha256.as_ref().to_vec() })
}

fn unhex(text: &str) -> Result<Vec<u8>, RestoreError> {
    let wrong =
        || RestoreError::Usage(format!("--sha256 {text:?} is not a SHA-256: expected 64 hexadecimal digits"));
    let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes());
    bytes.ok().filter(|bytes| bytes.len() == 32).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_file_is_no_snapshot() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let sha256 = "00".repeat(32);
        for file in [file.path(), Path::new("-")] {
            let args = StageFileOptions { file, bytes: Some(0), sha256: Some(&sha256), source: None };
            let refusal = open(&args).err().map(|refusal| refusal.to_string()).unwrap_or_default();
            assert!(refusal.contains("the file is empty"), "{refusal}");
        }
    }

    #[test]
    fn a_digest_is_64_digits() {
        assert_eq!(unhex(&"0f".repeat(32)).unwrap(), [15; 32]);
        for wrong in ["", "0f", &"0g".repeat(32), &"0f".repeat(33)] {
            assert!(unhex(wrong).is_err(), "{wrong}");
        }
    }
}
