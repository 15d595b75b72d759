//! Only a process that can open the socket in a member's data directory may change the member; a loopback address is
//! not enough.

use std::path::Path;
use std::process::{Command, Output};

use anyhow::Result;
use outrigger_proto::v1;
use outrigger_tests::binaries;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};

use crate::fixture::prepared;

/// Runs a command as in the member's container: with the data directory in the environment, and without an address.
fn command(data_dir: &Path, words: &[&str]) -> Result<Output> {
    let program = binaries::outrigger()?;
    Ok(Command::new(program).env_clear().env("OUTRIGGER_DATA_DIR", data_dir).args(words).output()?)
}

fn answer(data_dir: &Path, words: &[&str]) -> Result<String> {
    let output = command(data_dir, words)?;
    assert!(output.status.success(), "{words:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

async fn http(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> Result<String> {
    let request =
        format!("{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 1\r\n\r\n1");
    stream.write_all(request.as_bytes()).await?;
    let mut text = String::new();
    stream.read_to_string(&mut text).await?;
    Ok(text)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn loopback_changes_nothing_and_a_command_beside_the_member_needs_no_address() -> Result<()> {
    let (_folder, mut cluster) = prepared(1).await?;
    cluster.enable_tls().await?;
    cluster.spawn(0)?;
    cluster.found_and_form().await?;
    let port = cluster.member(0)?.http();
    for change in ["PUT /cluster/metadata/keys/color", "DELETE /cluster/peer/orders-0"] {
        let text = http(TcpStream::connect(port).await?, change).await?;
        assert!(text.starts_with("HTTP/1.1 403"), "{change}: {text}");
        assert!(text.contains("admin.sock"), "{change}: {text}");
    }

    let dir = cluster.member(0)?.data.clone();
    assert_eq!(answer(&dir, &["metadata", "put", "color", "\"blue\""])?, "OK\n");
    assert_eq!(answer(&dir, &["metadata", "get", "color"])?, "\"blue\"\n");
    assert_eq!(answer(&dir, &["metadata", "list"])?, "color\n");
    let refused = command(&dir, &["metadata", "put", "color", "blue"])?;
    assert!(String::from_utf8_lossy(&refused.stderr).contains("is not JSON"), "{refused:?}");
    assert_eq!(answer(&dir, &["metadata", "delete", "color"])?, "OK\n");
    assert!(answer(&dir, &["status"])?.contains("role         leader"));
    assert!(answer(&dir, &["member", "list"])?.contains("orders-0"));
    let stream = UnixStream::connect(dir.join("admin.sock")).await?;
    let text = http(stream, "PUT /cluster/metadata/keys/size").await?;
    assert!(text.starts_with("HTTP/1.1 200"), "{text}");

    // A process that was killed leaves its socket behind.
    cluster.kill(0)?;
    let said = command(&dir, &["status"])?;
    assert!(!said.status.success());
    let said = String::from_utf8(said.stderr)?;
    assert!(said.contains("cannot connect to unix:") && said.contains("refused"), "{said}");
    cluster.spawn(0)?;
    cluster.until(0, "the leader again", |status| status.role() == v1::Role::Leader).await?;
    assert_eq!(answer(&dir, &["metadata", "list"])?, "size\n");

    // A member whose disk cannot be used still reports that.
    cluster.kill(0)?;
    std::fs::write(dir.join("identity"), "scratched")?;
    cluster.spawn(0)?;
    cluster.until(0, "faulted", |status| status.phase() == v1::Phase::Faulted).await?;
    let said = answer(&dir, &["status"])?;
    assert!(said.contains("phase        faulted") && said.contains("is damaged"), "{said}");
    Ok(())
}
