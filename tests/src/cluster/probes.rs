//! Requests to a member's port for probes and metrics.

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Cluster, ClusterMember};

impl Cluster {
    /// Waits until every member passes its readiness probe without a warning.
    ///
    /// # Errors
    /// When a member is not ready in time.
    pub async fn all_ready(&self) -> Result<()> {
        for member in &self.members {
            let is_ready = async || {
                let page = member.page("/readyz").await?;
                ensure!(page.ends_with("\r\n\r\nready\n"), "{page}");
                Ok(())
            };
            self.seen(&format!("{} to be ready", member.name), is_ready).await?;
        }
        Ok(())
    }
}

impl ClusterMember {
    /// The value of one series (its name, with its labels if it has any) in `/metrics`; 0 when it is not there yet.
    ///
    /// # Errors
    /// When the member does not answer, or not with metrics.
    pub async fn metric(&self, series: &str) -> Result<u64> {
        let page = self.page("/metrics").await?;
        ensure!(page.starts_with("HTTP/1.1 200") && page.contains("# EOF"), "no metrics: {page}");
        let mut values = page.lines().filter_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        let value = values.next().map(str::parse).transpose();
        Ok(value.with_context(|| format!("{series} is no count"))?.unwrap_or(0))
    }

    /// The answer to a GET of `path`: head and body.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn page(&self, path: &str) -> Result<String> {
        let mut stream = TcpStream::connect(self.http()).await.context("connecting to the probes' port")?;
        let request = format!("GET {path} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut page = String::new();
        stream.read_to_string(&mut page).await?;
        Ok(page)
    }
}
