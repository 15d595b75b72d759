//! PostgreSQL under a CPU limit. A client writes rows.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use anyhow::{Context, Result, bail, ensure};
use outrigger_tests::wait;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use super::writers::{Writers, ensure_kept, node_port, service};
use super::{ATTEMPT, active_pod, create, exec, pod_field};
use crate::kubectl::Kubectl;
use crate::seen;
use crate::subject::{CHANGE, Subject};

const PORT: u16 = 5432;

pub(super) struct Postgres {
    pub(super) cluster: Subject,
    pub(super) writers: Writers,
}

impl Postgres {
    pub(super) async fn start(kubectl: &Kubectl) -> Result<Self> {
        let container = json!({
            "command": ["sh", "/postgres.sh"],
            "ports": [{"name": "sql", "containerPort": PORT}],
            "readinessProbe": {"exec": {"command": ["pg_isready", "--host=/tmp", "--dbname=postgres"]}, "periodSeconds": 3, "timeoutSeconds": 5},
            "resources": {"requests": {"cpu": "50m"}, "limits": {"cpu": "500m"}},
        });
        let cluster = create(kubectl, "pg", container, 0).await?;
        ask(service(&cluster, PORT).await?, "CREATE TABLE IF NOT EXISTS records (number bigint PRIMARY KEY)")
            .await?;
        let write = async |address, number| {
            query(address, &format!("INSERT INTO records VALUES ({number})")).await.map(drop)
        };
        Ok(Self { writers: Writers::start(&cluster, write).await?, cluster })
    }

    /// A rolling update from the gate to direct connections.
    pub(super) async fn roll_to_local_traffic(&self) -> Result<()> {
        let pod = active_pod(&self.cluster).await?;
        let own = pod_field(&self.cluster, &pod, "status.podIP").await?;
        let (_, client) = self.client_addresses(&pod).await?;
        ensure!(client == own, "behind the gate at {own}, the program sees {client}");
        query(SocketAddr::new(own.parse()?, PORT), "SELECT 1").await.context("a client of the pod's IP")?;

        self.cluster.patch(&json!({"leaderService": {"externalTrafficPolicy": "Local"}})).await?;
        let (real, client) = self.client_addresses(&active_pod(&self.cluster).await?).await?;
        ensure!(client == real, "the client is {real}, but the program sees {client}");
        seen("with externalTrafficPolicy Local, PostgreSQL sees its client's address");
        Ok(())
    }

    /// Returns the number of acknowledged rows.
    pub(super) async fn check(&self) -> Result<usize> {
        let pod = active_pod(&self.cluster).await?;
        let acknowledged = self.writers.after_progress().await?;
        let rows = ask(service(&self.cluster, PORT).await?, "SELECT number FROM records").await?;
        let found: BTreeSet<u64> = rows.iter().map(|row| row.parse()).collect::<Result<_, _>>()?;
        ensure_kept("rows", &acknowledged, &found)?;
        exec(&self.cluster, &pod, "pg_amcheck --host=/tmp --install-missing --heapallindexed postgres")
            .await?;
        Ok(acknowledged.len())
    }

    /// Connects to the node port of the pod's node. Returns this process's address, and the one that the program sees.
    async fn client_addresses(&self, pod: &str) -> Result<(String, String)> {
        let node = pod_field(&self.cluster, pod, "status.hostIP").await?;
        let address = SocketAddr::new(node.parse()?, node_port(&self.cluster).await?);
        let client = ask(address, "SELECT host(inet_client_addr())").await?.concat();
        Ok((TcpStream::connect(address).await?.local_addr()?.ip().to_string(), client))
    }
}

/// Repeats a query until it succeeds.
async fn ask(address: SocketAddr, sql: &str) -> Result<Vec<String>> {
    wait::until_ok(sql, CHANGE, async || query(address, sql).await).await
}

/// Runs one statement with at most one column, by the simple query protocol. It spares the start of a `psql` for each row.
async fn query(address: SocketAddr, sql: &str) -> Result<Vec<String>> {
    let exchange = async {
        let mut stream = BufReader::new(TcpStream::connect(address).await?);
        stream.write_all(&message("", "\0\x03\0\0user\0app\0database\0postgres\0\0")?).await?;
        rows_until_ready(&mut stream).await?;
        stream.write_all(&message("Q", &format!("{sql}\0"))?).await?;
        rows_until_ready(&mut stream).await
    };
    tokio::time::timeout(ATTEMPT, exchange).await?
}

fn message(tag: &str, body: &str) -> Result<Vec<u8>> {
    Ok([tag.as_bytes(), &u32::try_from(body.len() + 4)?.to_be_bytes(), body.as_bytes()].concat())
}

async fn rows_until_ready(stream: &mut BufReader<TcpStream>) -> Result<Vec<String>> {
    let mut rows = Vec::new();
    loop {
        let tag = stream.read_u8().await?;
        let mut body = vec![0; usize::try_from(stream.read_u32().await?)?.saturating_sub(4)];
        stream.read_exact(&mut body).await?;
        match tag {
            // The number of columns and the value's length come first.
            b'D' => rows.push(String::from_utf8(body.get(6..).context("a short row")?.to_vec())?),
            b'E' => bail!("{}", String::from_utf8_lossy(&body).replace('\0', " ")),
            b'Z' => return Ok(rows),
            _ => {}
        }
    }
}
