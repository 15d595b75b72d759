//! `outrigger import`: writes the keys of `backup extract` through the etcd API, so that permissions, quotas and watches apply.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use futures::future::join_all;
use outrigger_connect::{Asked, ClientChannel, ConnectError, Endpoints, or_socket};
use outrigger_core::mvcc::FILES_PREFIX;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::{self as pb, compare, request_op};
use outrigger_text::PathError;
use serde::Serialize;
use serde_json::Value;
use tonic::Code;

use super::Pending;
use super::error::RestoreError;
use super::options::ImportOptions;

/// What is in flight at once. The command may run within a sidecar's memory limit.
const GROUP_KEYS: usize = 64;
const GROUP_BYTES: usize = 1 << 20;

/// What has become of the keys of an import.
#[derive(Debug, Default, Serialize)]
pub struct Counts {
    /// Keys that were written.
    pub written: u64,
    /// Keys that were skipped because they exist.
    pub existing: u64,
    /// Keys that were skipped because their lease has ended.
    pub lease_ended: u64,
    /// Any of these fails the command, which then prints no JSON.
    #[serde(skip)]
    too_large: u64,
    /// Keys of a singleton's stored files, which are valid only all together. They fail the command too.
    #[serde(skip)]
    of_files: u64,
}

struct Importer<'a> {
    endpoints: &'a Endpoints,
    client: Option<Asked<KvClient<ClientChannel>>>,
    options: ImportOptions<'a>,
    counts: &'a mut Counts,
}

/// Writes the keys of a file. `counts` says how far it has come, also after a failure.
pub fn import<'a>(
    endpoints: &'a Endpoints,
    options: ImportOptions<'a>,
    counts: &'a mut Counts,
) -> Pending<'a, ()> {
    Box::pin(async move {
        Importer { endpoints, client: None, options, counts }.file(options.file).await?;
        let (Counts { too_large, of_files, .. }, mut problems) = (&*counts, Vec::new());
        if *too_large > 0 {
            problems.push(format!(
                "{too_large} of the keys did not fit in a request: raise --max-request-bytes (spec.clients.maxRequestSize), or import only those with --overwrite"
            ));
        }
        if *of_files > 0 {
            problems.push(format!(
                "{of_files} of the keys were skipped, because they are a singleton's stored files ({FILES_PREFIX}): put those back with `outrigger backup extract-files` and `outrigger files import --replace`"
            ));
        }
        if problems.is_empty() { Ok(()) } else { Err(RestoreError::Incomplete(problems.join("; "))) }
    })
}

impl Importer<'_> {
    async fn file(&mut self, path: &Path) -> Result<(), RestoreError> {
        let unreadable = PathError::of(path, "read");
        let (mut expected, mut keys, mut group, mut bytes) = (None, 0, Vec::new(), 0);
        for document in serde_json::Deserializer::from_reader(open(path).map_err(unreadable)?).into_iter() {
            let document: Value = document.map_err(|error| RestoreError::Usage(format!("cannot read {path:?} as JSON lines ({error}): use the output of `outrigger backup extract`")))?;
            if let Some(count) = document.get("keys").and_then(Value::as_u64) {
                expected = Some(count.saturating_add(expected.unwrap_or(0)));
                continue;
            }
            keys += 1;
            let put = parse(&document).ok_or_else(|| RestoreError::Usage(format!("entry {keys} of {path:?} has no valid key, value or lease: use the output of `outrigger backup extract`")))?;
            if put.key.starts_with(FILES_PREFIX.as_bytes()) {
                self.counts.of_files += 1;
                continue;
            }
            bytes += put.key.len() + put.value.len();
            group.push(put);
            if group.len() >= GROUP_KEYS || bytes >= GROUP_BYTES {
                self.write(&mut group).await?;
                bytes = 0;
            }
        }
        self.write(&mut group).await?;
        match expected {
            None if keys == 0 => Err(RestoreError::Incomplete(format!(
                "{path:?} is empty: check that `outrigger backup extract` succeeded"
            ))),
            Some(expected) if keys < expected => Err(RestoreError::Incomplete(format!(
                "{path:?} ends after {keys} of {expected} keys: extract it again, or remove its first line if you deleted keys from it"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    async fn write(&mut self, group: &mut Vec<pb::PutRequest>) -> Result<(), RestoreError> {
        if group.is_empty() {
            return Ok(());
        }
        let reporter = self.options.reporter;
        let note = |text: &str| reporter.note(text);
        Ok(or_socket(self.endpoints, ConnectError::lacks_permission, note, async || self.send(group).await)
            .await?)
    }

    /// Leaves the puts that failed in the group.
    async fn send(&mut self, group: &mut Vec<pb::PutRequest>) -> Result<(), ConnectError> {
        let asked = match self.client.take() {
            Some(asked) => asked,
            None => self.endpoints.kv().await?,
        };
        let calls = group.iter().map(async |put| {
            let mut client = asked.client.clone();
            // A transaction around the largest possible put would be too large.
            if self.options.overwrite {
                return asked.within.answer(client.put(put.clone())).await.map(|_| true);
            }
            asked.within.answer(client.txn(if_absent(put))).await.map(|response| response.get_ref().succeeded)
        });
        let (responses, mut failure) = (join_all(calls).await, None);
        for (put, response) in std::mem::take(group).into_iter().zip(responses) {
            let skip = |count: &mut u64, why: &str| {
                *count += 1;
                self.options
                    .reporter
                    .note(&format!("skipped {:?}: {why}", String::from_utf8_lossy(&put.key)));
            };
            match response {
                Ok(true) => self.counts.written += 1,
                Ok(false) => skip(&mut self.counts.existing, "it exists"),
                Err(status) if put.lease != 0 && status.code() == Code::NotFound => {
                    skip(&mut self.counts.lease_ended, "its lease has ended");
                }
                Err(status)
                    if ["too large", "larger than max"]
                        .iter()
                        .any(|text| status.message().contains(text)) =>
                {
                    skip(&mut self.counts.too_large, "the request is too large");
                }
                Err(status) => {
                    failure.get_or_insert_with(|| asked.refused(&status));
                    group.push(put);
                }
            }
        }
        self.client = failure.is_none().then_some(asked);
        failure.map_or(Ok(()), Err)
    }
}

fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    let mut file: Box<dyn BufRead> = if path.as_os_str() == "-" {
        Box::new(io::stdin().lock())
    } else {
        Box::new(BufReader::new(File::open(path)?))
    };
    // PowerShell's redirection writes a byte order mark.
    if matches!(file.fill_buf()?, [0xef | 0xfe | 0xff, ..]) {
        return Ok(Box::new(Cursor::new(outrigger_text::read_text(file)?)));
    }
    Ok(file)
}

fn parse(line: &Value) -> Option<pb::PutRequest> {
    let bytes = |name: &str| match line.get(name) {
        Some(text) => Some(Bytes::from(text.as_str()?.to_owned())),
        None => BASE64_STANDARD.decode(line.get(format!("{name}_base64"))?.as_str()?).ok().map(Bytes::from),
    };
    let lease = match line.get("lease").filter(|lease| !lease.is_null()) {
        Some(lease) => i64::from_str_radix(lease.as_str()?, 16).ok()?,
        None => 0,
    };
    Some(pb::PutRequest { key: bytes("key")?, value: bytes("value")?, lease, ..pb::PutRequest::default() })
}

fn if_absent(put: &pb::PutRequest) -> pb::TxnRequest {
    let is_absent = pb::Compare {
        key: put.key.clone(),
        target: compare::CompareTarget::Create.into(),
        target_union: Some(compare::TargetUnion::CreateRevision(0)),
        ..pb::Compare::default()
    };
    pb::TxnRequest {
        compare: vec![is_absent],
        success: vec![pb::RequestOp { request: Some(request_op::Request::RequestPut(put.clone())) }],
        failure: Vec::new(),
    }
}
