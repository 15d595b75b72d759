//! `snapshot stage FILE`: a member with an empty disk gets the snapshot that a new cluster begins with.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use outrigger_connect::transmit;
use outrigger_etcd_file as etcd_file;
use outrigger_proto::v1::{StageRequest, Staged, StatusRequest};
use serde_json::json;

use super::args::StageFileArgs;
use super::connect::Endpoints;
use super::error::CliError;
use crate::output::{Format, Output};

pub(super) async fn stage(
    endpoints: &Endpoints,
    args: &StageFileArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let Opened { from, bytes: total_bytes, sha256 } = open(args)?;
    let mut asked = endpoints.admin().await?;
    let status = asked.within.answer(asked.client.status(StatusRequest {})).await;
    let status = status.map_err(|status| asked.refused_read(&status))?.into_inner();
    let (member_id, before) = (status.member_id, status.staged);
    let source = args.source.clone().unwrap_or_else(|| args.file.display().to_string());
    let first =
        StageRequest { member_id, total_bytes, sha256: sha256.into(), source, ..StageRequest::default() };
    let staged = transmit(asked, first, (from, &args.file)).await?;
    let Staged { keys, revision, bytes, .. } = staged;
    match output.format() {
        Format::Json => output.json(&json!({ "keys": keys, "revision": revision, "bytes": bytes }))?,
        Format::Table => {
            output.line(&format!(
                "{keys} keys at revision {revision}, {bytes} bytes: staged, to bootstrap a cluster from"
            ))?;
            if let Some(Staged { keys, source, .. }) = before {
                output.line(&format!("it replaces {keys} keys that were staged before: {source}"))?;
            }
        }
    }
    Ok(())
}

/// A file that is to be sent.
struct Opened {
    from: Box<dyn Read + Send>,
    bytes: u64,
    sha256: Vec<u8>,
}

fn open(args: &StageFileArgs) -> Result<Opened, CliError> {
    let opened = find(args)?;
    if opened.bytes == 0 {
        // An empty request would drop what is staged.
        let said = "the file is empty: stage a snapshot, as `etcdctl snapshot save` writes it";
        return Err(CliError::Usage(said.to_owned()));
    }
    Ok(opened)
}

fn find(args: &StageFileArgs) -> Result<Opened, CliError> {
    let path: &Path = &args.file;
    if path.as_os_str() == "-" {
        let (Some(bytes), Some(sha256)) = (args.bytes, &args.sha256) else {
            return Err(CliError::Usage(
                "the file is read from standard input: pass --bytes and --sha256".to_owned(),
            ));
        };
        // Standard input may stay open after the file.
        let from = Box::new(io::stdin().take(bytes));
        return Ok(Opened { from, bytes, sha256: unhex(sha256)? });
    }
    let failed = |source| CliError::File { path: path.to_owned(), done: "read", source };
    let open = || File::open(path).map_err(failed);
    let bytes = open()?.metadata().map_err(failed)?.len();
    let sha256 = etcd_file::checksum(open()?).map_err(failed)?;
    Ok(Opened { from: Box::new(open()?), bytes, sha256: sha256.as_ref().to_vec() })
}

fn unhex(text: &str) -> Result<Vec<u8>, CliError> {
    let wrong =
        || CliError::Usage(format!("--sha256 {text:?} is not a SHA-256: expected 64 hexadecimal digits"));
    let bytes = data_encoding::HEXLOWER_PERMISSIVE.decode(text.as_bytes());
    bytes.ok().filter(|bytes| bytes.len() == 32).ok_or_else(wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_file_is_no_snapshot() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let args = |file: &Path| StageFileArgs {
            file: file.to_owned(),
            bytes: Some(0),
            sha256: Some("00".repeat(32)),
            source: None,
        };
        for file in [file.path(), Path::new("-")] {
            let refusal = open(&args(file)).err().map(|refusal| refusal.to_string()).unwrap_or_default();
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
