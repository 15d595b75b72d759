//! A real S3 server with TLS: versitygw, with a folder of this machine behind it.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use outrigger_tls::Who;
use tokio::net::TcpStream;

use crate::addresses::AddressRange;
use crate::pki::Pki;
use crate::process::{Process, Spec};
use crate::{binaries, wait};

/// The id of the server's one key.
pub const KEY: &str = "backups";
/// That key's secret.
pub const SECRET: &str = "a secret of these tests";

/// A running server; it ends on drop.
#[derive(Debug)]
pub struct S3Server {
    /// Its URL.
    pub url: String,
    /// The authority that signed its certificate.
    pub authority: PathBuf,
    buckets: PathBuf,
    /// A test may pause it.
    pub process: Process,
}

impl S3Server {
    /// Starts a server on an address of the range, with its files below `folder`.
    ///
    /// # Errors
    /// When it cannot be built, or does not answer.
    pub async fn start(range: &AddressRange, folder: &Path) -> Result<Self> {
        let address = SocketAddr::from((range.address(200), 7070));
        let (buckets, certificates) = (folder.join("buckets"), folder.join("certificates"));
        fs::create_dir_all(&buckets)?;
        let pki = Pki::new(&certificates, "tests/s3")?;
        pki.issue("s3", Who::Operator, &[address.ip().to_string()])?;
        let mut spec = Spec::new("versitygw", &binaries::s3()?, folder.join("s3.log"))
            .argument(buckets.as_os_str())
            .argument(address.to_string())
            .argument(certificates.join("s3.crt"))
            .argument(certificates.join("s3.key"));
        spec.environment =
            vec![("ROOT_ACCESS_KEY".into(), KEY.into()), ("ROOT_SECRET_KEY".into(), SECRET.into())];
        let process = Process::spawn(spec)?;
        let answers = async || TcpStream::connect(address).await;
        wait::until_ok("the S3 server", Duration::from_secs(20), answers)
            .await
            .with_context(|| process.log_tail(20))?;
        let (url, authority) = (format!("https://{address}"), certificates.join("ca.crt"));
        Ok(Self { url, authority, buckets, process })
    }

    /// Makes a bucket, and returns its folder on this machine.
    ///
    /// # Errors
    /// When the folder cannot be made.
    pub fn bucket(&self, name: &str) -> Result<PathBuf> {
        let folder = self.buckets.join(name);
        fs::create_dir_all(&folder)?;
        Ok(folder)
    }
}
