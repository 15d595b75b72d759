//! A Django Deployment with a PVC, and clients that keep writing to its Service's IP.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_tests::wait;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::kubectl::Kubectl;
use crate::subject::CHANGE;

const WRITERS: u64 = 2;
const PAUSE: Duration = Duration::from_millis(50);
/// A connection to a pod that is gone must not lengthen the outage.
const CONNECT: Duration = Duration::from_millis(300);
const RESPONSE: Duration = Duration::from_secs(10);
/// Fills the directory with random bytes: half in the database, and half in files of 256 KiB.
const FILL: &str = r#"
import os, sqlite3, sys
db = sqlite3.connect("/data/db.sqlite3")
db.execute("create table ballast (data)")
os.mkdir("/data/media")
for number in range(int(sys.argv[1]) * 2):
    db.execute("insert into ballast values (?)", [os.urandom(1 << 18)])
    open(f"/data/media/{number}", "wb").write(os.urandom(1 << 18))
db.commit()
"#;
/// Prints a digest of those bytes, after SQLite's own check.
pub(crate) const DIGEST: &str = r#"
import hashlib, pathlib, sqlite3
db, digest = sqlite3.connect("/data/db.sqlite3", timeout=60), hashlib.sha256()
assert db.execute("pragma integrity_check").fetchall() == [("ok",)]
for row in db.execute("select data from ballast"):
    digest.update(row[0])
for path in sorted(pathlib.Path("/data/media").iterdir()):
    digest.update(path.read_bytes())
print(digest.hexdigest())
"#;

pub(crate) struct Django {
    address: SocketAddr,
    /// What [`DIGEST`] has printed at the start.
    pub(crate) digest: String,
    seen: Arc<Mutex<Seen>>,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct Seen {
    acknowledged: BTreeMap<u64, Instant>,
    /// The most pods in which Django has run at once.
    most_programs: usize,
}

impl Django {
    pub(crate) async fn start(kubectl: &Kubectl, mib: u64) -> Result<Self> {
        let restricted = "pod-security.kubernetes.io/enforce=restricted";
        kubectl.run(&["label", "--overwrite", "namespace", kubectl.namespace(), restricted]).await?;
        kubectl.apply(include_str!("django.yaml")).await?;
        kubectl.run(&["rollout", "status", "deployment/notes", "--timeout=150s"]).await?;
        kubectl.run(&["exec", "deployment/notes", "--", "python", "-c", FILL, &mib.to_string()]).await?;
        let digest = kubectl.run(&["exec", "deployment/notes", "--", "python", "-c", DIGEST]).await?;
        let ip = kubectl.run(&["get", "service", "notes", "-o", "jsonpath={.spec.clusterIP}"]).await?;
        let (address, seen, mut tasks) =
            (SocketAddr::new(ip.parse()?, 80), Arc::<Mutex<Seen>>::default(), JoinSet::new());
        for writer in 0..WRITERS {
            let seen = Arc::clone(&seen);
            tasks.spawn(async move {
                for number in (writer..).step_by(WRITERS as usize) {
                    if request(address, &format!("POST /notes/{number}")).await.is_ok() {
                        seen.lock()
                            .unwrap_or_else(PoisonError::into_inner)
                            .acknowledged
                            .insert(number, Instant::now());
                    }
                    sleep(PAUSE).await;
                }
            });
        }
        let counted = Arc::clone(&seen);
        tasks.spawn(async move {
            loop {
                let count = programs();
                {
                    let mut seen = counted.lock().unwrap_or_else(PoisonError::into_inner);
                    seen.most_programs = seen.most_programs.max(count);
                }
                sleep(PAUSE * 4).await;
            }
        });
        let django = Self { address, digest, seen, _tasks: tasks };
        django.check().await.map(|_| django)
    }

    /// Waits for more writes, and checks that none is lost and that only one program has run at a time. Returns their number.
    pub(crate) async fn check(&self) -> Result<usize> {
        let seen = || self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let before = seen().acknowledged.len();
        let (acknowledged, page) = wait::until_ok("more writes", CHANGE, async || {
            let acknowledged = Vec::from_iter(seen().acknowledged.keys().copied());
            ensure!(acknowledged.len() > before + 10, "too few");
            Ok((acknowledged, request(self.address, "GET /notes").await?))
        })
        .await?;
        let found: BTreeMap<u64, String> = serde_json::from_str(&page)?;
        let lost = Vec::from_iter(acknowledged.iter().filter(|number| !found.contains_key(number)));
        ensure!(lost.is_empty(), "of {} acknowledged writes, these are lost: {lost:?}", acknowledged.len());
        let most = seen().most_programs;
        ensure!(most == 1, "Django has run in {most} pods at once");
        Ok(acknowledged.len())
    }

    /// Takes a step, and checks the writes. Returns the longest time without an acknowledged one.
    pub(crate) async fn outage_of<T>(&self, step: impl Future<Output = Result<T>>) -> Result<Duration> {
        let begun = Instant::now();
        step.await?;
        self.check().await?;
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let times =
            BTreeSet::from_iter(seen.acknowledged.values().copied().filter(|at| *at > begun).chain([begun]));
        times.iter().zip(times.iter().skip(1)).map(|(from, to)| *to - *from).max().context("no writes")
    }
}

async fn request(address: SocketAddr, line: &str) -> Result<String> {
    let (mut stream, mut response) = (timeout(CONNECT, TcpStream::connect(address)).await??, String::new());
    stream.write_all(format!("{line} HTTP/1.0\r\nHost: notes\r\n\r\n").as_bytes()).await?;
    timeout(RESPONSE, stream.read_to_string(&mut response)).await??;
    let (head, body) = response.split_once("\r\n\r\n").context("no response")?;
    ensure!(head.split(' ').nth(1) == Some("200"), "{head}");
    Ok(body.to_owned())
}

/// The number of network namespaces, and so of pods, that have a process of gunicorn.
fn programs() -> usize {
    let is_program = |process: &std::fs::DirEntry| {
        std::fs::read(process.path().join("cmdline"))
            .is_ok_and(|line| line.starts_with(b"python\0-m\0gunicorn\0"))
    };
    let all = std::fs::read_dir("/proc").into_iter().flatten().flatten().filter(is_program);
    BTreeSet::from_iter(all.filter_map(|process| process.path().join("ns/net").read_link().ok())).len()
}
