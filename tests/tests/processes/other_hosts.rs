//! Standalone members serve other hosts only with credentials, or with `--allow-unauthenticated`.
//!
//! A member judges a connection by its destination. So each test has a network namespace with addresses that are not loopback.

use std::fs;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use outrigger_proto::v1::ReportFailureRequest;
use outrigger_proto::v1::report_failure_request::Operation;
use outrigger_tests::client_pki::ClientPki;
use outrigger_tests::cluster::STEP;
use outrigger_tests::process::{Process, Spec};
use outrigger_tests::turn::Turn;
use outrigger_tests::{binaries, wait};
use prost::Message as _;
use tempfile::TempDir;

const HOST: &str = "192.0.2.1";
const CLIENT_REMEDY: &str = "--allow-unauthenticated=clients";
const PEER_REMEDY: &str = "--allow-unauthenticated=peers";
const ALONE: &str = "outrigger run --name a --data-dir a --found";

/// A network namespace with the addresses 192.0.2.0/24, and the working directory of its commands.
struct Network {
    keeper: Process,
    folder: TempDir,
    _turn: std::sync::Arc<Turn>,
}

impl Network {
    async fn new() -> Result<Self> {
        let (turn, folder) = (Turn::take(), tempfile::tempdir()?);
        let script = "ip link set lo up && ip address add 192.0.2.1/24 dev lo && echo ready && exec cat";
        let spec = Spec::new("keeper", Path::new("unshare"), folder.path().join("keeper.log"));
        let spec = ["--map-root-user", "--net", "sh", "-c", script].into_iter().fold(spec, Spec::argument);
        let keeper = Process::spawn(spec)?;
        logged(&keeper, "ready").await?;
        Ok(Self { keeper, folder, _turn: turn })
    }

    /// Starts a command line whose words have no spaces.
    fn spawn(&self, line: &str) -> Result<Process> {
        let (_, log) = tempfile::NamedTempFile::new_in(self.folder.path())?.keep()?;
        let mut spec = Spec::new(line, Path::new("nsenter"), log)
            .flag("--target", self.keeper.pid().to_string())
            .argument(format!("--wd={}", self.folder.path().display()));
        for word in ["--user", "--net", "--preserve-credentials"].into_iter().chain(line.split_whitespace()) {
            spec =
                if word == "outrigger" { spec.argument(binaries::outrigger()?) } else { spec.argument(word) };
        }
        Process::spawn(spec)
    }

    /// The output of a command that succeeds. The error has that of one which fails.
    async fn run(&self, line: &str) -> Result<String> {
        let mut process = self.spawn(line)?;
        ensure!(process.ended(STEP).await?.success(), "`{line}` failed: {}", process.log());
        Ok(process.log())
    }

    async fn eventually(&self, line: &str) -> Result<String> {
        wait::until_ok(line, STEP, async || self.run(line).await).await
    }

    async fn refused(&self, line: &str, remedy: &str) -> Result<()> {
        match self.run(line).await {
            Ok(output) => bail!("`{line}` was served: {output}"),
            Err(error) => ensure!(error.to_string().replace(line, "").contains(remedy), "{error}"),
        }
        Ok(())
    }

    /// Starts a cluster of one member, and writes a key on loopback.
    async fn member(&self, flags: &str) -> Result<Process> {
        let member = self.spawn(&format!("{ALONE} {flags}"))?;
        self.eventually("outrigger put key secret").await?;
        Ok(member)
    }
}

async fn logged(process: &Process, text: &str) -> Result<()> {
    let probe = async || {
        ensure!(process.log().contains(text), "{}", process.log_tail(20));
        Ok(())
    };
    wait::until_ok(text, STEP, probe).await
}

fn curl(rest: &str) -> String {
    format!("curl --silent --show-error --fail-with-body --noproxy * {rest}")
}

fn post(host: &str, path: &str, body: &str) -> String {
    curl(&format!("http://{host}:2379/v3/{path} --data {body}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_default_every_port_refuses_other_hosts_and_names_the_remedy() -> Result<()> {
    let network = Network::new().await?;
    let member = network.member("").await?;
    for command in ["get key", "put key other", "del key", "watch key", "lease grant 5", "alarm list"] {
        network.refused(&format!("outrigger {command} --endpoint {HOST}:2379"), CLIENT_REMEDY).await?;
    }
    for (path, body) in [
        ("kv/range", r#"{"key":"a2V5"}"#),
        ("watch", r#"{"create_request":{"key":"a2V5"}}"#),
        ("maintenance/snapshot", "{}"),
        ("auth/user/add", r#"{"name":"root","password":"mine"}"#),
    ] {
        network.refused(&post(HOST, path, body), CLIENT_REMEDY).await?;
    }
    for command in ["status", "snapshot save copy.db", "member remove a"] {
        network.refused(&format!("outrigger {command} --admin-endpoint {HOST}:2380"), PEER_REMEDY).await?;
    }
    for path in ["cluster", "cluster/metadata/keys"] {
        network.refused(&curl(&format!("http://{HOST}:2381/{path}")), CLIENT_REMEDY).await?;
        network.run(&curl(&format!("http://127.0.0.1:2381/{path}"))).await?;
    }
    for text in ["use client certificates", "outrigger certs", "other hosts may read /cluster only"] {
        logged(&member, text).await?;
    }
    for path in ["2381/livez", "2381/metrics", "2379/health"] {
        network.run(&curl(&format!("http://{HOST}:{path}"))).await?;
    }
    for host in ["127.0.0.1", "127.9.8.7", "[::1]", "[::ffff:127.0.0.1]"] {
        ensure!(network.run(&format!("outrigger get key --endpoint {host}:2379")).await?.contains("secret"));
        network.run(&format!("outrigger status --admin-endpoint {host}:2380")).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_hosts_are_served_only_while_authentication_is_enabled() -> Result<()> {
    let network = Network::new().await?;
    let _member = network.member("--bcrypt-cost 4").await?;
    let get = format!("outrigger get key --endpoint {HOST}:2379");
    let as_root = format!("{get} --user root:word");
    network.refused(&as_root, CLIENT_REMEDY).await?;
    for (path, body) in [
        ("auth/user/add", r#"{"name":"root","password":"word"}"#),
        ("auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("auth/enable", "{}"),
    ] {
        network.run(&post("127.0.0.1", path, body)).await?;
    }
    ensure!(network.run(&as_root).await?.contains("secret"));
    network.refused(&get, "user name is empty").await?;
    let mut watch =
        network.spawn(&format!("outrigger watch key --rev 1 --endpoint {HOST}:2379 --user root:word"))?;
    logged(&watch, "secret").await?;

    let login = network.run(&post(HOST, "auth/authenticate", r#"{"name":"root","password":"word"}"#)).await?;
    let login: serde_json::Value = serde_json::from_str(&login)?;
    let token = login.get("token").and_then(serde_json::Value::as_str).unwrap_or_default();
    network.run(&format!("{} --header Authorization:{token}", post(HOST, "auth/disable", "{}"))).await?;
    network.run("outrigger put key later").await?;
    network.refused(&as_root, CLIENT_REMEDY).await?;
    ensure!(!watch.ended(STEP).await?.success());
    ensure!(watch.log().contains(CLIENT_REMEDY) && !watch.log().contains("later"), "{}", watch.log());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_certificate_is_a_credential_and_a_server_certificate_is_not() -> Result<()> {
    let network = Network::new().await?;
    let pki = ClientPki::new(network.folder.path())?;
    pki.issue_server(&[HOST.to_owned()])?;
    pki.issue_client("app")?;
    let [ca, certificate, key, server, server_key] =
        ["ca.crt", "app.crt", "app.key", "server.crt", "server.key"].map(|file| pki.path(file));
    let tls = format!("--cert-file {server} --key-file {server_key} --client-plaintext loopback");
    let _member = network.member(&format!("{tls} --trusted-ca-file {ca} --client-cert-optional")).await?;
    let get = format!("outrigger get key --endpoint {HOST}:2379 --cacert {ca}");
    network.refused(&get, CLIENT_REMEDY).await?;
    ensure!(network.run(&format!("{get} --cert {certificate} --key {key}")).await?.contains("secret"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_flag_opens_only_the_port_that_it_names() -> Result<()> {
    let network = Network::new().await?;
    let get = format!("outrigger get key --endpoint {HOST}:2379");
    let status = format!("outrigger status --admin-endpoint {HOST}:2380");
    let cluster = curl(&format!("http://{HOST}:2381/cluster"));
    let mut member = network.member(CLIENT_REMEDY).await?;
    network.run(&get).await?;
    network.run(&cluster).await?;
    network.refused(&curl(&format!("http://{HOST}:2381/cluster/metadata/keys")), "not the metadata").await?;
    network.refused(&status, PEER_REMEDY).await?;
    member.kill()?;

    fs::write(network.folder.path().join("token"), "0123456789abcdef")?;
    fs::write(network.folder.path().join("header"), "Authorization: Bearer 0123456789abcdef")?;
    let _member = network.member(&format!("{PEER_REMEDY} --http-token-file token")).await?;
    network.run(&status).await?;
    network.refused(&get, CLIENT_REMEDY).await?;
    network.refused(&cluster, CLIENT_REMEDY).await?;
    network.run(&format!("{cluster} --header @header")).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_hosts_bootstrap_with_the_certificates_of_the_certs_command() -> Result<()> {
    let network = Network::new().await?;
    let run = |n: u8| {
        format!(
            "outrigger run --name m{n} --data-dir m{n} --peers 192.0.2.1,192.0.2.2,192.0.2.3 --cluster-size 3 --found={} \
             --listen-peer 192.0.2.{n}:2380 --listen-client 127.0.0.{n}:2379 --listen-http 127.0.0.{n}:2381",
            n == 1
        )
    };
    network.refused(&run(1), "outrigger certs").await?;
    network.run("outrigger certs tls m1 m2 m3").await?;
    let members = [1, 2, 3].map(|n| network.spawn(&format!("{} --peer-tls-dir tls/m{n}", run(n))));
    let _members = members.into_iter().collect::<Result<Vec<_>>>()?;
    network.eventually("outrigger put key secret --endpoint 127.0.0.2:2379").await?;
    ensure!(network.eventually("outrigger get key --endpoint 127.0.0.3:2379").await?.contains("secret"));

    let save = format!("outrigger snapshot save copy.db --admin-endpoint {HOST}:2380");
    network.refused(&save, "--tls-dir").await?;
    network.run("outrigger certs other m1").await?;
    network.refused(&format!("{save} --tls-dir other/admin"), "with the certificate of --tls-dir").await?;
    network.run(&format!("{save} --tls-dir tls/admin")).await?;
    fs::create_dir(network.folder.path().join("backups"))?;
    let backup = "outrigger backup save --name shop/orders --folder backups --label nightly --work-dir .";
    network.run(&format!("{backup} --members {HOST}:2380 --tls-dir tls/admin")).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_http_port_shows_an_applications_error_only_on_loopback() -> Result<()> {
    let network = Network::new().await?;
    let _member = network.member(&format!("{CLIENT_REMEDY} --listen-app 127.0.0.1:2382")).await?;
    let error = "invalid card 4111".to_owned();
    let report =
        ReportFailureRequest { operation: Operation::Apply.into(), number: 1, error }.encode_to_vec();
    let frame = [&[0], u32::try_from(report.len())?.to_be_bytes().as_slice(), &report].concat();
    fs::write(network.folder.path().join("report"), frame)?;
    let grpc = "--http2-prior-knowledge --header content-type:application/grpc --data-binary @report --output response";
    network.run(&curl(&format!("{grpc} http://127.0.0.1:2382/outrigger.v1.Consensus/ReportFailure"))).await?;
    for path in ["cluster", "appz"] {
        let get = |host: &str| format!("curl --silent --noproxy * http://{host}:2381/{path}");
        let (own, other) = (network.run(&get("127.0.0.1")).await?, network.run(&get(HOST)).await?);
        ensure!(own.contains("card 4111"), "{own}");
        ensure!(!other.contains("card 4111") && other.contains("outrigger status"), "{other}");
    }
    Ok(())
}
