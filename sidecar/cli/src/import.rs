//! `outrigger import`: writes the keys of `backup extract` through the etcd API, so that permissions, quotas and watches apply.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor};
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use futures::future::join_all;
use outrigger_connect::ClientChannel;
use outrigger_proto::etcdserverpb::kv_client::KvClient;
use outrigger_proto::etcdserverpb::{self as pb, compare, request_op};
use serde::Serialize;
use serde_json::Value;
use tonic::Code;

use super::args::archive::ImportArgs;
use super::connect::{Asked, Endpoints, or_socket};
use super::error::CliError;
use super::kv::lease_id;
use super::output::{Format, Output, note};

/// What is in flight at once. The command may run within a sidecar's memory limit.
const GROUP_KEYS: usize = 64;
const GROUP_BYTES: usize = 1 << 20;

#[derive(Debug, Default, Serialize)]
struct Counts {
    written: u64,
    existing: u64,
    lease_ended: u64,
    /// Any of these fails the command, which then prints no JSON.
    #[serde(skip)]
    too_large: u64,
}

struct Importer<'a> {
    endpoints: &'a Endpoints,
    client: Option<Asked<KvClient<ClientChannel>>>,
    overwrite: bool,
    counts: Counts,
}

pub(super) async fn import(
    endpoints: &Endpoints,
    args: &ImportArgs,
    output: &mut Output,
) -> Result<(), CliError> {
    let mut importer =
        Importer { endpoints, client: None, overwrite: args.overwrite, counts: Counts::default() };
    let done = importer.file(&args.file).await;
    let Counts { written, existing, lease_ended, too_large } = importer.counts;
    let done = done.and_then(|()| match too_large {
        0 => Ok(()),
        _ => Err(CliError::Incomplete(format!(
            "{too_large} of the keys did not fit in a request: raise --max-request-bytes (spec.clients.maxRequestSize), or import only those with --overwrite"
        ))),
    });
    let summary = format!(
        "{written} written, {existing} skipped because they exist, {lease_ended} skipped because their lease has ended"
    );
    match (&done, output.format()) {
        (Err(_), _) => note(&summary),
        (Ok(()), Format::Json) => output.json(&importer.counts)?,
        (Ok(()), Format::Table) => output.line(&summary)?,
    }
    done
}

impl Importer<'_> {
    async fn file(&mut self, path: &Path) -> Result<(), CliError> {
        let unreadable = |source| CliError::File { path: path.to_owned(), done: "read", source };
        let (mut expected, mut keys, mut group, mut bytes) = (None, 0, Vec::new(), 0);
        for document in serde_json::Deserializer::from_reader(open(path).map_err(unreadable)?).into_iter() {
            let document: Value = document.map_err(|error| CliError::Usage(format!("cannot read {path:?} as JSON lines ({error}): use the output of `outrigger backup extract`")))?;
            if let Some(count) = document.get("keys").and_then(Value::as_u64) {
                expected = Some(count.saturating_add(expected.unwrap_or(0)));
                continue;
            }
            keys += 1;
            let put = parse(&document).ok_or_else(|| CliError::Usage(format!("entry {keys} of {path:?} has no valid key, value or lease: use the output of `outrigger backup extract`")))?;
            bytes += put.key.len() + put.value.len();
            group.push(put);
            if group.len() >= GROUP_KEYS || bytes >= GROUP_BYTES {
                self.write(&mut group).await?;
                bytes = 0;
            }
        }
        self.write(&mut group).await?;
        match expected {
            None if keys == 0 => Err(CliError::Incomplete(format!(
                "{path:?} is empty: check that `outrigger backup extract` succeeded"
            ))),
            Some(expected) if keys < expected => Err(CliError::Incomplete(format!(
                "{path:?} ends after {keys} of {expected} keys: extract it again, or remove its first line if you deleted keys from it"
            ))),
            Some(_) | None => Ok(()),
        }
    }

    async fn write(&mut self, group: &mut Vec<pb::PutRequest>) -> Result<(), CliError> {
        if group.is_empty() {
            return Ok(());
        }
        or_socket(self.endpoints, async || self.send(group).await).await
    }

    /// Leaves the puts that failed in the group.
    async fn send(&mut self, group: &mut Vec<pb::PutRequest>) -> Result<(), CliError> {
        let asked = match self.client.take() {
            Some(asked) => asked,
            None => self.endpoints.kv().await?,
        };
        let calls = group.iter().map(async |put| {
            let mut client = asked.client.clone();
            // A transaction around the largest possible put would be too large.
            if self.overwrite {
                return asked.within.answer(client.put(put.clone())).await.map(|_| true);
            }
            asked.within.answer(client.txn(if_absent(put))).await.map(|response| response.get_ref().succeeded)
        });
        let (responses, mut failure) = (join_all(calls).await, None);
        for (put, response) in std::mem::take(group).into_iter().zip(responses) {
            let skip = |count: &mut u64, why: &str| {
                *count += 1;
                note(&format!("skipped {:?}: {why}", String::from_utf8_lossy(&put.key)));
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
                    failure.get_or_insert_with(|| CliError::from(asked.refused(&status)));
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
        Some(lease) => lease_id(lease.as_str()?).ok()?,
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
