//! `outrigger backup` for a cluster that is recreated: an empty store, files of earlier clusters, and retention.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use outrigger_tests::addresses::AddressRange;
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::s3_server::{KEY, S3Server, SECRET};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::Command;

/// Runs `outrigger backup` with its options in the environment, as a Job does, and returns its report.
async fn backup(work: &Path, verb: &str, options: &[(&str, &str)]) -> Result<Value> {
    let report = work.join("report");
    let mut command = Command::new(binaries::outrigger()?);
    command.args(["backup", verb, "--work-dir"]).arg(work).arg("--report").arg(&report);
    command.envs(options.iter().copied()).stdin(Stdio::null()).kill_on_drop(true);
    let output = tokio::time::timeout(STEP, command.output()).await??;
    let text = fs::read_to_string(&report).with_context(|| format!("{output:?}"))?;
    fs::remove_file(report)?;
    let report: Value = serde_json::from_str(&text)?;
    ensure!(output.status.success() == report.get("error").is_none(), "{report} {output:?}");
    Ok(report)
}

/// A web server that responds to a listing with its home page, and to anything else with a plain 404.
async fn web_server(listener: TcpListener) -> Result<()> {
    loop {
        let mut stream = BufReader::new(listener.accept().await?.0);
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") && stream.read_line(&mut request).await? > 0 {}
        let status = if request.contains("list-type") { "200 OK" } else { "404 Not Found" };
        let response =
            format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 13\r\n\r\n<html></html>");
        stream.write_all(response.as_bytes()).await?;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_empty_folder_of_a_working_store_counts_as_no_backup() -> Result<()> {
    let (work, range) = (tempfile::tempdir()?, AddressRange::claim()?);
    let s3 = S3Server::start(&range, work.path()).await?;
    let bucket = s3.bucket("backups")?;
    fs::create_dir_all(bucket.join("prod/shop/carts"))?;
    fs::write(bucket.join("prod/shop/carts/copied.db"), "a snapshot with another name")?;
    let listener = TcpListener::bind((range.address(201), 7070)).await?;
    let web = format!("http://{}", listener.local_addr()?);
    let serving = tokio::spawn(web_server(listener));
    let (authority, root) = (s3.authority.display().to_string(), bucket.display().to_string());
    let member = format!("{}:2380", range.address(1));
    let common = [
        ("OUTRIGGER_MEMBER", member.as_str()),
        ("OUTRIGGER_MEMBER_ID", "ff"),
        ("OUTRIGGER_LATEST", "prod/shop/orders"),
        ("OUTRIGGER_ALLOW_NONE", "true"),
    ];
    let in_folder = [("OUTRIGGER_FOLDER", root.as_str()), ("OUTRIGGER_FOLDER_PATH", "prod")];
    let in_bucket = [
        ("AWS_ACCESS_KEY_ID", KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("OUTRIGGER_S3_ENDPOINT", s3.url.as_str()),
        ("OUTRIGGER_S3_REGION", "eu-1"),
        ("OUTRIGGER_S3_BUCKET", "backups"),
        ("OUTRIGGER_S3_PREFIX", "prod"),
        ("OUTRIGGER_S3_PATH_STYLE", "true"),
        ("OUTRIGGER_S3_ALLOW_PLAINTEXT", "true"),
        ("OUTRIGGER_S3_CA_FILE", authority.as_str()),
    ];
    let (in_folder, in_bucket) = (in_folder.as_slice(), in_bucket.as_slice());
    for store in [in_folder, in_bucket] {
        let report = backup(work.path(), "stage", &[&common, store].concat()).await?;
        ensure!(report == json!({"none": "prod/shop/orders"}), "{report}");
    }
    let missing = work.path().join("not-mounted").display().to_string();
    for (store, mistake, expected) in [
        (in_bucket, ("OUTRIGGER_ALLOW_NONE", "false"), "there is no file"),
        (in_bucket, ("OUTRIGGER_S3_BUCKET", "none"), "no bucket"),
        (in_bucket, ("AWS_SECRET_ACCESS_KEY", "wrong"), "SignatureDoesNotMatch"),
        (in_bucket, ("OUTRIGGER_S3_ENDPOINT", web.as_str()), "does not respond like an S3 server"),
        (in_bucket, ("OUTRIGGER_LATEST", "prod/shop/carts"), "there is no file"),
        (in_bucket, ("OUTRIGGER_LATEST", "shop/carts"), "files in \"prod/shop/carts\""),
        (in_folder, ("OUTRIGGER_OWN_FOLDER", "prod/shop/carts"), "files in \"prod/shop/carts\""),
        (in_folder, ("OUTRIGGER_FOLDER", missing.as_str()), "cannot be opened"),
    ] {
        let report = backup(work.path(), "stage", &[&common, store, &[mistake]].concat()).await?;
        ensure!(
            report["error"].as_str().is_some_and(|error| error.contains(expected)),
            "{mistake:?}: {report}"
        );
    }
    serving.abort();
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_keeps_recent_files_and_warns_about_those_of_another_cluster() -> Result<()> {
    let work = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, &work.path().join("members"), 1).await?;
    let (claim, other) = (work.path().join("claim"), "shop/orders/0000000000000001");
    fs::create_dir_all(claim.join(other).join("scheduled"))?;
    fs::write(claim.join(other).join("scheduled/20200101T000000Z-a-b.db"), "")?;
    let (root, member) = (claim.display().to_string(), cluster.member(0)?.peer().to_string());
    let common = [
        ("OUTRIGGER_FOLDER", root.as_str()),
        ("OUTRIGGER_MEMBERS", member.as_str()),
        ("OUTRIGGER_CLUSTER", "shop/orders"),
        ("OUTRIGGER_SCHEDULED", "true"),
        ("OUTRIGGER_KEEP_LAST", "1"),
    ];
    let first = backup(work.path(), "save", &[&common[..], &[("OUTRIGGER_LABEL", "first")]].concat()).await?;
    ensure!(first["warnings"][0].as_str().is_some_and(|warning| warning.contains(other)), "{first}");
    let file = claim.join(first["key"].as_str().context("no key")?);
    let taken = first["taken"].as_str().context("no time")?;
    for (label, since, is_kept) in [("second", taken, true), ("third", "2999-01-01T00:00:00Z", false)] {
        let options =
            [("OUTRIGGER_LABEL", label), ("OUTRIGGER_KEEP_SINCE", since), ("OUTRIGGER_RESTORED", "true")];
        let report = backup(work.path(), "save", &[&common[..], &options].concat()).await?;
        ensure!(report["warnings"] == json!([]) && file.exists() == is_kept, "{report}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drill_neither_prunes_nor_becomes_the_latest_backup_until_it_takes_over() -> Result<()> {
    let work = tempfile::tempdir()?;
    let cluster = Cluster::start(&binaries::outrigger()?, &work.path().join("members"), 1).await?;
    let (claim, production) = (work.path().join("claim"), "shop/orders/0000000000000001");
    let [scheduled, requested] = ["scheduled", "requested"]
        .map(|kind| claim.join(production).join(kind).join("20200101T000000Z-a-b.site-eu.db"));
    for file in [&scheduled, &requested] {
        fs::create_dir_all(file.parent().context("no folder")?)?;
        fs::write(file, "")?;
    }
    let (root, member) = (claim.display().to_string(), cluster.member(0)?.peer().to_string());
    let common = [
        ("OUTRIGGER_FOLDER", root.as_str()),
        ("OUTRIGGER_MEMBERS", member.as_str()),
        ("OUTRIGGER_CLUSTER", "shop/orders"),
        ("OUTRIGGER_SCHEDULED", "true"),
        ("OUTRIGGER_KEEP_LAST", "1"),
        ("OUTRIGGER_RESTORED", "true"),
        ("OUTRIGGER_SITE", "us"),
    ];
    let save = async |label, options: &[(&str, &str)]| {
        backup(work.path(), "save", &[&common[..], &[("OUTRIGGER_LABEL", label)], options].concat()).await
    };
    let (prune, take_over) = (("OUTRIGGER_PRUNE_REPLACED_CLUSTERS", "true"), ("OUTRIGGER_TAKE_OVER", "true"));
    for label in ["a", "b"] {
        let report = save(label, &[prune]).await?;
        let warning = report["warnings"][0].as_str().unwrap_or_default();
        ensure!(warning.contains("unconfirmed") && scheduled.exists(), "{report}");
    }
    let latest =
        [("OUTRIGGER_LATEST", "shop/orders"), ("OUTRIGGER_MEMBER", &member), ("OUTRIGGER_MEMBER_ID", "ff")];
    let refused = backup(work.path(), "stage", &[&common[..], &latest].concat()).await?;
    ensure!(refused["error"].as_str().is_some_and(|error| error.contains(production)), "{refused}");

    let report = save("c", &[take_over]).await?;
    ensure!(report["warnings"] == json!([]) && scheduled.exists(), "pruning is opt-in: {report}");
    let report = save("d", &[take_over, prune]).await?;
    ensure!(scheduled.exists(), "the store says that it was written just now: {report}");
    for file in [&scheduled, &requested] {
        fs::File::open(file)?.set_modified(std::time::UNIX_EPOCH)?;
    }
    let report = save("e", &[take_over, prune]).await?;
    ensure!(!scheduled.exists() && requested.exists(), "{report}");

    let mut fetch = Command::new(binaries::outrigger()?);
    let (file, key) = (work.path().join("fetched.db"), report["key"].as_str().context("no key")?);
    fetch.args(["backup", "fetch", "--folder", &root, "--key", key]).arg(&file);
    for (sha256, is_right) in [("00", false), (report["sha256"].as_str().context("no digest")?, true)] {
        let output = fetch.env("OUTRIGGER_SHA256", sha256).output().await?;
        ensure!(output.status.success() == is_right && file.exists() == is_right, "{output:?}");
    }
    Ok(())
}

/// The pod of `kubectl outrigger export` runs this command to stay alive.
#[tokio::test]
async fn txn_waits_for_its_input_without_output() -> Result<()> {
    let mut command = Command::new(binaries::outrigger()?);
    command.arg("txn").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn()?;
    let mut stdin = child.stdin.take().context("no standard input")?;
    // More than a pipe holds, so this returns only once the process is reading.
    stdin.write_all(&vec![b'\n'; 1 << 20]).await?;
    ensure!(child.try_wait()?.is_none(), "it exited");
    child.start_kill()?;
    let output = child.wait_with_output().await?;
    ensure!(output.stdout.is_empty() && output.stderr.is_empty(), "{output:?}");
    Ok(())
}
