//! Backups, the archive and retention on Azurite and fake-gcs-server. Every endpoint is explicit, and on loopback.

mod model;

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use outrigger_tests::archiver::{Backups, caught_up};
use outrigger_tests::binaries;
use outrigger_tests::cluster::Cluster;
use outrigger_tests::process::{Process, Spec};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

async fn start(folder: &Path) -> Result<(Cluster, Backups)> {
    let cluster = Cluster::start(&binaries::outrigger()?, &folder.join("members"), 1).await?;
    let mut backups = Backups::of(&cluster, folder)?;
    backups.variables.remove("OUTRIGGER_FOLDER");
    backups.variables.insert("OUTRIGGER_S3_ALLOW_PLAINTEXT", "true".to_owned());
    Ok((cluster, backups))
}

async fn exercise(cluster: &Cluster, backups: &Backups) -> Result<()> {
    cluster.seen("the store", async || backups.run("backup list").await).await?;
    let mut archiver = backups.archiver()?;
    backups.base().await?;
    for attempt in 0..3 {
        backups.run(&format!("backup save --label=a --attempt={attempt} --scheduled --keep-last=2")).await?;
    }
    let listed = backups.run("backup list").await?;
    ensure!(listed.matches("/scheduled/").count() == 2, "{listed}");
    for key in ["a", "b"] {
        cluster.put(0, key, "value").await?;
        caught_up(cluster).await?;
        archiver.kill()?;
        archiver = backups.archiver()?;
    }
    ensure!(backups.run("backup fetch --latest=shop/orders out.db").await?.starts_with("2 keys"));
    backups.run("backup verify").await?;
    backups.refuses("backup fetch --key=no/such.db out.db", "there is no file").await
}

#[tokio::test]
async fn azurite() -> Result<()> {
    let (folder, stores) = (tempfile::tempdir()?, binaries::stores()?);
    let (cluster, mut backups) = start(folder.path()).await?;
    let (host, key) = (cluster.range.address(200).to_string(), "dGVzdHM=");
    let spec = Spec::new("azurite", Path::new("node"), folder.path().join("azurite.log"));
    let _server = Process::spawn(
        spec.argument(stores.join("azurite.js")).argument(&host).argument("10000").argument(key),
    )?;
    backups.variables.extend([
        ("OUTRIGGER_AZURE_ENDPOINT", format!("http://{host}:10000/account")),
        ("OUTRIGGER_AZURE_ACCOUNT", "account".to_owned()),
        ("OUTRIGGER_AZURE_CONTAINER", "backups".to_owned()),
        ("AZURE_STORAGE_ACCOUNT_KEY", format!("{key}\n")),
    ]);
    exercise(&cluster, &backups).await?;
    let stage = format!(
        "backup stage --latest=other/name --allow-none --member={} --member-id=1",
        cluster.member(0)?.peer()
    );
    ensure!(backups.run(&stage).await?.contains("there is no backup"));
    backups.refuses(&format!("{stage} --azure-container=other"), "create it").await?;
    let _archiver = backups.archiver()?;
    // These files go up in blocks.
    for key in 0..10 {
        cluster.put(0, &key.to_string(), &"v".repeat(1 << 20)).await?;
    }
    backups.base().await?;
    backups.run("backup verify").await?;
    backups.variables.insert("AZURE_STORAGE_ACCOUNT_KEY", "b3RoZXI=".to_owned());
    backups.refuses("backup list", "check the credentials").await
}

#[tokio::test]
async fn fake_gcs_server() -> Result<()> {
    let (folder, stores) = (tempfile::tempdir()?, binaries::stores()?);
    let (cluster, mut backups) = start(folder.path()).await?;
    let address = format!("{}:4443", cluster.range.address(200));
    let _server = Process::spawn(
        Spec::new("gcs", &stores.join("gcs"), folder.path().join("gcs.log")).argument(&address),
    )?;
    let pem = String::from_utf8(
        Command::new("openssl").args(["genrsa", "2048"]).stderr(Stdio::null()).output()?.stdout,
    )?;
    let key = json!({"private_key": pem, "private_key_id": "1", "client_email": "backups@example.test"});
    backups.variables.extend([
        ("OUTRIGGER_GCS_ENDPOINT", format!("http://{address}")),
        ("OUTRIGGER_GCS_BUCKET", "backups".to_owned()),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", key.to_string()),
    ]);
    exercise(&cluster, &backups).await?;

    // A mock of the metadata server, which issues one token.
    let metadata = TcpListener::bind((cluster.range.address(201), 0)).await?;
    let mock = metadata.local_addr()?.to_string();
    backups.variables.extend([("GCE_METADATA_HOST", mock.clone()), ("GCE_METADATA_IP", mock)]);
    backups.variables.remove("GOOGLE_SERVICE_ACCOUNT_KEY");
    backups.refuses("backup list", "there are no credentials").await?;
    let issue = async move {
        let ((mut stream, _), mut head) = (metadata.accept().await?, Vec::new());
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await?);
        }
        Ok(stream
            .write_all(
                b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{\"access_token\":\"t\",\"expires_in\":3600}",
            )
            .await?)
    };
    tokio::try_join!(issue, backups.run("backup verify --gcs-workload-identity"))?;
    backups.refuses("backup list --gcs-workload-identity", "GKE metadata server").await
}
