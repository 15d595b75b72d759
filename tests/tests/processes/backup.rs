//! `outrigger backup` between members with certificates and a real S3 server.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outrigger_proto::v1::FoundRequest;
use outrigger_proto::v1::admin_client::AdminClient;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::etcd_wire::{PutRequest, RangeRequest, is_leader};
use outrigger_tests::pki::Pki;
use outrigger_tests::process::Process;
use outrigger_tests::s3_server::{KEY, S3Server, SECRET};
use outrigger_tests::{binaries, wait};
use outrigger_tls::{Ends, Material, Source, Who};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::task::JoinHandle;

const CALL: Duration = Duration::from_secs(5);

/// What a Job runs, with the settings of its store.
#[derive(Clone)]
struct Backup {
    folder: PathBuf,
    settings: Vec<(&'static str, String)>,
}

impl Backup {
    fn to(s3: &S3Server, folder: &Path, members: &[SocketAddr]) -> Self {
        let members: Vec<String> = members.iter().map(ToString::to_string).collect();
        let settings = vec![
            ("AWS_ACCESS_KEY_ID", KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
            ("OUTRIGGER_S3_ENDPOINT", s3.url.clone()),
            ("OUTRIGGER_S3_REGION", "eu-1".to_owned()),
            ("OUTRIGGER_S3_BUCKET", "backups".to_owned()),
            ("OUTRIGGER_S3_PREFIX", "prod".to_owned()),
            ("OUTRIGGER_S3_PATH_STYLE", "true".to_owned()),
            ("OUTRIGGER_S3_CA_FILE", s3.authority.display().to_string()),
            ("OUTRIGGER_CLUSTER", "shop/orders".to_owned()),
            ("OUTRIGGER_MEMBERS", members.join(",")),
            ("OUTRIGGER_WORK_DIR", folder.display().to_string()),
        ];
        Self { folder: folder.to_owned(), settings }
    }

    fn with(&self, name: &'static str, value: &str) -> Self {
        let mut changed = self.without(name);
        changed.settings.push((name, value.to_owned()));
        changed
    }

    fn without(&self, name: &str) -> Self {
        let mut changed = self.clone();
        changed.settings.retain(|(set, _)| *set != name);
        changed
    }

    /// Runs `outrigger backup`; returns its output, and whether it succeeded.
    async fn run(&self, arguments: &[&str]) -> Result<(String, bool)> {
        let mut command = Command::new(binaries::outrigger()?);
        command.arg("backup").args(arguments).envs(self.settings.iter().map(|(name, value)| (name, value)));
        let output = command.stdin(Stdio::null()).kill_on_drop(true).output();
        let output = tokio::time::timeout(STEP, output).await??;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        Ok((text, output.status.success()))
    }

    /// Saves a backup with a report; returns the report, and whether the command succeeded.
    async fn save(&self, attempt: &str, flags: &[&str]) -> Result<(Value, bool)> {
        let report = self.folder.join("report");
        let report_flag = format!("--report={}", report.display());
        let arguments = ["save", "--label=nightly", "--attempt", attempt, &report_flag];
        let (text, succeeded) = self.run(&[&arguments, flags].concat()).await?;
        let report = fs::read_to_string(report)?;
        ensure!(!text.contains(SECRET) && !report.contains(SECRET), "it tells the secret: {text}");
        ensure!(report.len() <= 4_000, "{} bytes of report", report.len());
        let report = serde_json::from_str(&report).with_context(|| format!("{report:?}, {text}"))?;
        Ok((report, succeeded))
    }

    /// Saves a backup that must succeed; returns its key.
    async fn saved(&self, attempt: &str, flags: &[&str]) -> Result<String> {
        let (report, succeeded) = self.save(attempt, flags).await?;
        let has_none = report.get("warnings").and_then(Value::as_array).is_some_and(Vec::is_empty);
        ensure!(succeeded && has_none, "{report}");
        Ok(report.get("key").and_then(Value::as_str).context("no key")?.to_owned())
    }
}

/// Three members with certificates, which `--found` makes a cluster of.
async fn with_certificates(folder: &Path, pki: &Pki) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, &folder.join("members"), 3).await?;
    for place in 0..3 {
        let name = cluster.member(place)?.name.clone();
        pki.issue(&name, Who::Member(name.clone()), &[])?;
        let spec = cluster
            .spec(place, 3)?
            .flag("--peer-tls-dir", pki.folder.as_os_str())
            .flag("--peer-tls-name", &name);
        let spec = if place == 0 { spec.argument("--found").flag("--initial-members", "3") } else { spec };
        cluster.member_mut(place)?.process = Some(Process::spawn(spec)?);
    }
    cluster.serving().await?;
    Ok(cluster)
}

fn job(pki: &Pki, folder: &Path) -> Result<PathBuf> {
    pki.issue("tls", Who::BackupJob, &[])?;
    let own = folder.join("job");
    fs::create_dir_all(&own)?;
    for file in ["ca.crt", "tls.crt", "tls.key"] {
        fs::copy(pki.folder.join(file), own.join(file))?;
    }
    Ok(own)
}

async fn put(at: &Cluster, place: usize, key: String, value: Vec<u8>) -> Result<()> {
    let request = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
    at.member(place)?.etcd()?.put(request, CALL).await?;
    Ok(())
}

/// Writes key after key until it is aborted; the number tells how many are acknowledged.
fn writer(at: SocketAddr) -> Result<(Arc<AtomicU32>, JoinHandle<()>)> {
    let acknowledged = Arc::new(AtomicU32::new(0));
    let mut client = outrigger_tests::etcd_wire::Client::lazy(at)?;
    let count = Arc::clone(&acknowledged);
    let writing = tokio::spawn(async move {
        for number in 0_u32.. {
            let request = PutRequest { key: format!("written/{number:08}").into(), ..PutRequest::default() };
            while client.put(request.clone(), CALL).await.is_err() {}
            count.store(number + 1, Ordering::Release);
        }
    });
    Ok((acknowledged, writing))
}

/// How many keys there are from `written/` on.
async fn written(cluster: &Cluster) -> Result<i64> {
    let request = RangeRequest {
        key: "written/".into(),
        range_end: "written0".into(),
        count_only: true,
        ..RangeRequest::default()
    };
    Ok(cluster.member(0)?.etcd()?.range(request, CALL).await?.count)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_writers_has_everything_that_was_acknowledged_also_when_the_leader_dies() -> Result<()>
{
    let folder = tempfile::tempdir()?;
    let pki = Pki::new(&folder.path().join("pki"), "shop/orders")?;
    let mut cluster = with_certificates(folder.path(), &pki).await?;
    let s3 = S3Server::start(&cluster.range, folder.path()).await?;
    s3.bucket("backups")?;
    let job = job(&pki, folder.path())?;
    let backup =
        Backup::to(&s3, folder.path(), &cluster.members.iter().map(|one| one.peer()).collect::<Vec<_>>());
    let backup = backup.with("OUTRIGGER_PEER_TLS_DIR", &job.display().to_string());
    // More than one part of an upload.
    for number in 0..10 {
        put(&cluster, 0, format!("large/{number}"), vec![7; 1 << 20]).await?;
    }
    let (acknowledged, writing) = writer(cluster.member(0)?.client())?;
    let some = async || (acknowledged.load(Ordering::Acquire) > 50).then_some(());
    wait::until("50 writes", STEP, some).await?;

    let before = i64::from(acknowledged.load(Ordering::Acquire));
    let key = backup.saved("pod-1", &["--scheduled"]).await?;
    ensure!(
        key.starts_with("prod/shop/orders/")
            && key.ends_with("Z-nightly-pod-1.db")
            && key.contains("/scheduled/"),
        "{key}"
    );
    let file = folder.path().join("fetched.db");
    let (text, fetched) = backup.run(&["fetch", "--key", &key, &file.display().to_string()]).await?;
    ensure!(fetched, "{text}");
    writing.abort();

    // One by one: the first that is asked may be the one that dies, or that must find the next leader.
    let leader = leader(&cluster).await?;
    let next = backup.clone();
    let saving = tokio::spawn(async move { next.saved("pod-2", &[]).await });
    cluster.kill(leader)?;
    let requested = match saving.await? {
        Ok(key) => key,
        // A second try is what a Job makes.
        Err(_) => backup.saved("pod-3", &[]).await?,
    };
    ensure!(requested.contains("/requested/"), "{requested}");
    let (text, _) = backup.run(&["list", "-o", "json"]).await?;
    let listed: Vec<Value> = serde_json::from_str(&text)?;
    // Both may have been taken within one second, which a file's name tells no closer.
    let listed: BTreeSet<&str> = listed.iter().filter_map(|backup| backup["key"].as_str()).collect();
    ensure!(listed == BTreeSet::from([requested.as_str(), key.as_str()]), "{text}");

    cluster.kill((leader + 1) % 3)?;
    let (report, succeeded) = backup.save("pod-4", &[]).await?;
    let said = report["error"].as_str().unwrap_or_default();
    ensure!(
        !succeeded && report["temporary"] == true && said.contains("--stale") && said.contains("NotRequired"),
        "{report}"
    );
    backup.saved("pod-5", &["--stale"]).await?;
    refuses_to_found(&cluster, (leader + 2) % 3, &job).await?;
    drop(cluster);

    let mut new = Cluster::prepare(&binaries::outrigger()?, &folder.path().join("new"), 1).await?;
    let spec = new.spec(0, 1)?.argument("--found").flag("--restore-from", file.as_os_str());
    new.member_mut(0)?.process = Some(Process::spawn(spec)?);
    new.serving().await?;
    let restored = written(&new).await?;
    ensure!(restored >= before, "{restored} of {before} acknowledged writes");
    Ok(())
}

/// Who leads, as clients are told: the admin port wants a certificate.
async fn leader(cluster: &Cluster) -> Result<usize> {
    let probe = async || {
        for (place, member) in cluster.members.iter().enumerate() {
            if member.etcd()?.status(CALL).await.is_ok_and(|status| is_leader(&status)) {
                return Ok(place);
            }
        }
        anyhow::bail!("nobody leads")
    };
    cluster.seen("a leader", probe).await
}

/// A backup's certificate is good for a backup alone.
async fn refuses_to_found(cluster: &Cluster, place: usize, job: &Path) -> Result<()> {
    let source = Source { directory: job.to_owned(), name: "tls".to_owned() };
    let ends = Ends::new(Arc::new(Material::read(&source.read()?)?))?;
    let channel = cluster.member(place)?.connect_as(&ends).await?;
    let refused =
        AdminClient::new(channel).found(FoundRequest::default()).await.err().context("it may found")?;
    ensure!(refused.code() == tonic::Code::PermissionDenied, "{refused}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_keeps_its_newest_files_and_every_refusal_names_its_remedy() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, &folder.path().join("members"), 1).await?;
    let s3 = S3Server::start(&cluster.range, folder.path()).await?;
    let bucket = s3.bucket("backups")?;
    let backup = Backup::to(&s3, folder.path(), &[cluster.member(0)?.peer()]);
    put(&cluster, 0, "a".to_owned(), vec![7; 1 << 20]).await?;
    let claim = folder.path().join("claim");
    fs::create_dir(&claim)?;
    let in_folder = backup
        .without("OUTRIGGER_S3_BUCKET")
        .with("OUTRIGGER_FOLDER", &claim.display().to_string())
        .with("OUTRIGGER_FOLDER_PATH", "prod");
    for (store, root) in [(&backup, &bucket), (&in_folder, &claim)] {
        // Without an attempt's name it is this machine's.
        let (text, saved) = store.run(&["save", "--label=by-hand", "-o", "json"]).await?;
        let requested = serde_json::from_str::<Value>(&text).with_context(|| text.clone())?;
        let requested = requested["key"].as_str().context("no key")?.to_owned();
        ensure!(saved && requested.contains("Z-by-hand-"), "{text}");
        let first = store.saved("1", &["--scheduled"]).await?;
        let stranger = root.join(&first).with_file_name("notes.txt");
        fs::write(&stranger, "mine")?;
        let mut kept = vec![requested];
        for attempt in ["2", "3", "4"] {
            kept.push(store.saved(attempt, &["--scheduled", "--keep-last=2"]).await?);
        }
        let gone = kept.remove(1);
        ensure!(kept.iter().all(|key| root.join(key).is_file()) && stranger.is_file(), "{kept:?}");
        ensure!(!root.join(first).exists() && !root.join(gone).exists());
        let (text, _) = store.run(&["list"]).await?;
        ensure!(text.lines().count() == 4, "{text}");
    }

    let silent = TcpListener::bind((cluster.range.address(201), 7070)).await?;
    let stalled = format!("http://{}", silent.local_addr()?);
    let nobody = format!("https://{}:7071", cluster.range.address(201));
    let table = [
        // What is wrong, what is said, whether another try may help.
        (
            backup.with("AWS_SECRET_ACCESS_KEY", "wrong"),
            vec!["SignatureDoesNotMatch", "credentialsSecret"],
            false,
        ),
        (backup.with("OUTRIGGER_S3_BUCKET", "none"), vec!["no bucket \"none\"", "--s3-bucket"], false),
        (backup.without("OUTRIGGER_S3_CA_FILE"), vec!["unknown authority", "--s3-ca-file"], false),
        (backup.with("OUTRIGGER_S3_ENDPOINT", &stalled), vec!["--s3-allow-plaintext"], false),
        (
            backup.with("OUTRIGGER_S3_ENDPOINT", &nobody).with("OUTRIGGER_CONNECT_RETRY", "1s"),
            vec!["cannot reach the store", "refused"],
            true,
        ),
        (
            backup
                .with("OUTRIGGER_S3_ENDPOINT", &stalled)
                .with("OUTRIGGER_S3_ALLOW_PLAINTEXT", "true")
                .with("OUTRIGGER_S3_TIMEOUT", "1s"),
            vec!["stalled", "for 1 s"],
            true,
        ),
    ];
    for (number, (wrong, words, is_temporary)) in table.into_iter().enumerate() {
        let (report, succeeded) = wrong.save(&format!("wrong-{number}"), &[]).await?;
        let said = report["error"].as_str().unwrap_or_default();
        ensure!(!succeeded && words.iter().all(|word| said.contains(word)), "{words:?}: {report}");
        ensure!(report["temporary"] == is_temporary, "{report}");
    }
    Ok(())
}
