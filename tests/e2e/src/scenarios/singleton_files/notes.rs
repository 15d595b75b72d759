//! Clients of PocketBase, through the leader Service and the kube-proxy of node-1.

use std::collections::HashSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use serde::Deserialize;
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;

use crate::kubectl::Kubectl;
use crate::seen;
use crate::subject::CHANGE;

const PATH: &str = "/api/collections/notes/records";
const WRITERS: usize = 3;
const PAUSE: Duration = Duration::from_millis(100);
const TIMEOUT: Duration = Duration::from_secs(3);

/// How often a visitor comes, and how long it waits.
const VISIT_INTERVAL: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(60);
/// A former leader's gate has closed within this time after a handover.
const AFTERMATH: Duration = Duration::from_secs(6);

/// Visitors use no ephemeral port. After a fault, conntrack sends the ports of unanswered connections to the same pod for two minutes.
static NEXT_PORT: AtomicU16 = AtomicU16::new(12_000);

/// An acknowledged record. If it has an upload, that contains its text.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Note {
    id: String,
    collection_id: String,
    text: String,
    upload: String,
}

/// They write until they are stopped or dropped.
pub(super) struct Writers {
    written: Arc<Mutex<Vec<Note>>>,
    _tasks: JoinSet<()>,
}

impl Writers {
    pub(super) async fn start(kubectl: &Kubectl) -> Result<Self> {
        let address = service(kubectl).await?;
        let written: Arc<Mutex<Vec<Note>>> = Arc::default();
        let mut tasks = JoinSet::new();
        for writer in 0..WRITERS {
            let written = Arc::clone(&written);
            tasks.spawn(async move {
                for number in 0_u64.. {
                    if let Ok(note) = create(address, &format!("{writer}-{number}"), number % 10 == 0).await {
                        written.lock().unwrap_or_else(PoisonError::into_inner).push(note);
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            });
        }
        let writers = Self { written, _tasks: tasks };
        writers.after_progress().await.map(|_| writers)
    }

    /// Waits for more acknowledged writes, and returns all.
    pub(super) async fn after_progress(&self) -> Result<Vec<Note>> {
        let before = self.written().len();
        wait::until_ok("acknowledged writes", CHANGE, async || {
            Some(self.written()).filter(|all| all.len() > before + 30).context("too few")
        })
        .await
    }

    pub(super) fn stop(self) -> Vec<Note> {
        self.written()
    }

    fn written(&self) -> Vec<Note> {
        self.written.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Runs a planned handover while visitors read, each on a new connection and without waiting for the others. None of them may fail.
pub(super) async fn without_failures<T>(
    kubectl: &Kubectl,
    what: &str,
    handover: impl Future<Output = Result<T>>,
) -> Result<T> {
    let address = service(kubectl).await?;
    let mut visits = JoinSet::new();
    let visit = async {
        loop {
            visits.spawn(async move {
                let began = Instant::now();
                let text = format!("GET {PATH}?perPage=1&skipTotal=1 HTTP/1.0\r\n\r\n");
                request(address, &text, NEXT_PORT.fetch_add(1, Ordering::Relaxed), PATIENCE)
                    .await
                    .map(|_| began.elapsed())
            });
            tokio::time::sleep(VISIT_INTERVAL).await;
        }
    };
    let watched = async {
        let done = handover.await;
        tokio::time::sleep(AFTERMATH).await;
        done
    };
    let done = tokio::select! {
        done = watched => done?,
        () = visit => unreachable!(),
    };
    let visits = visits.join_all().await;
    let failures =
        Vec::from_iter(visits.iter().filter_map(|visit| Some(format!("{:#}", visit.as_ref().err()?))));
    let longest = visits.iter().flatten().max().context("no visit has succeeded")?;
    let summary = format!(
        "{what} fails {} of {} new connections, and delays one by up to {longest:.1?}",
        failures.len(),
        visits.len()
    );
    ensure!(failures.is_empty(), "{summary}: {:?}", HashSet::<&String>::from_iter(&failures));
    seen(&summary);
    Ok(done)
}

/// `ids` are the records of the database in `directory`, one on each line.
pub(super) fn ensure_kept(written: &[Note], ids: &str, directory: &Path) -> Result<()> {
    let ids: HashSet<&str> = ids.lines().collect();
    for note in written {
        ensure!(ids.contains(note.id.as_str()), "{note:?} is lost");
        let upload = directory.join("storage").join(&note.collection_id).join(&note.id).join(&note.upload);
        ensure!(
            note.upload.is_empty() || std::fs::read_to_string(upload).is_ok_and(|text| text == note.text),
            "the upload of {note:?} is lost"
        );
    }
    Ok(())
}

/// How many records the program serves, once it does.
pub(super) async fn count(kubectl: &Kubectl) -> Result<usize> {
    let address = service(kubectl).await?;
    wait::until_ok("a response", CHANGE, async || {
        let page = request(address, &format!("GET {PATH}?perPage=1 HTTP/1.0\r\n\r\n"), 0, TIMEOUT).await?;
        anyhow::Ok(page.get("totalItems").and_then(Value::as_u64).context("no total")?.try_into()?)
    })
    .await
}

async fn service(kubectl: &Kubectl) -> Result<SocketAddr> {
    let address =
        kubectl.run(&["get", "service", "notes-leader", "-o", "jsonpath={.spec.clusterIP}"]).await?;
    Ok(SocketAddr::new(address.parse()?, 8090))
}

async fn create(address: SocketAddr, text: &str, has_upload: bool) -> Result<Note> {
    let part =
        |name: &str| format!("--boundary\r\nContent-Disposition: form-data; name={name}\r\n\r\n{text}\r\n");
    let upload = if has_upload { part("upload; filename=a.txt") } else { String::new() };
    let body = format!("{}{upload}--boundary--\r\n", part("text"));
    let head = format!(
        "POST {PATH} HTTP/1.0\r\nContent-Type: multipart/form-data; boundary=boundary\r\nContent-Length: {}",
        body.len()
    );
    let note: Note =
        serde_json::from_value(request(address, &format!("{head}\r\n\r\n{body}"), 0, TIMEOUT).await?)?;
    ensure!(note.upload.is_empty() != has_upload, "{note:?}");
    Ok(note)
}

/// The kernel chooses the local `port` if that is 0.
async fn request(address: SocketAddr, text: &str, port: u16, timeout: Duration) -> Result<Value> {
    let exchange = async {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::UNSPECIFIED, port).into())?;
        let mut stream = socket.connect(address).await?;
        stream.write_all(text.as_bytes()).await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.map(|_| response)
    };
    let response = tokio::time::timeout(timeout, exchange).await??;
    let (head, body) = response.split_once("\r\n\r\n").context("no body")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{response}");
    Ok(serde_json::from_str(body)?)
}
