//! The member's calls to `outrigger elect` in its pod, through the Unix socket on a volume that both mount.

use std::io;
use std::path::Path;
use std::time::Duration;

use outrigger_settings::singleton::Directive;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

/// A report names a few files, each with a path of up to 4 KiB.
const MAX_RESPONSE_BYTES: u64 = 256 << 10;

/// Sends a directive, and returns the response. `timeout` bounds the whole call, because a frozen wrapper still accepts connections.
pub(super) async fn exchange(socket: &Path, directive: Directive, timeout: Duration) -> io::Result<Vec<u8>> {
    let exchange = async {
        let mut stream = UnixStream::connect(socket).await?;
        stream.write_all(&serde_json::to_vec(&directive)?).await?;
        stream.shutdown().await?;
        let mut response = Vec::new();
        stream.take(MAX_RESPONSE_BYTES).read_to_end(&mut response).await.map(|_| response)
    };
    tokio::time::timeout(timeout, exchange).await.unwrap_or_else(|elapsed| Err(elapsed.into()))
}
