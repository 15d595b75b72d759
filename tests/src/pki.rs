//! Certificates in files, as the operator lays them out: `ca.crt`, and `NAME.crt` and `NAME.key` for each holder.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};
use outrigger_tls::{Authority, Cluster, Ends, Identity, Leaf, Material, Source, Who, Window};

/// An authority, and a folder with what it signs.
#[derive(Debug)]
pub struct Pki {
    /// The folder.
    pub folder: PathBuf,
    authority: Authority,
    cluster: Cluster,
}

fn day() -> Window {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    Window { now: i64::try_from(now).unwrap_or(0), lifetime: 86_400 }
}

impl Pki {
    /// A new authority of `NAMESPACE/CLUSTER`, whose certificate is written as `ca.crt`.
    ///
    /// # Errors
    /// When the folder cannot be written.
    pub fn new(folder: &Path, cluster: &str) -> Result<Self> {
        let (namespace, name) = cluster.split_once('/').context("no NAMESPACE/CLUSTER")?;
        let cluster = Cluster { namespace: namespace.to_owned(), name: name.to_owned() };
        let authority = Authority::mint(&cluster, day())?;
        fs::create_dir_all(folder)?;
        let pki = Self { folder: folder.to_owned(), authority, cluster };
        pki.trust(&[&pki])?;
        Ok(pki)
    }

    /// Another CA that issues into the same folder. It is not trusted until it is passed to [`Pki::trust`].
    ///
    /// # Errors
    /// When no key can be generated.
    pub fn another_ca(&self) -> Result<Self> {
        let authority = Authority::mint(&self.cluster, day())?;
        Ok(Self { folder: self.folder.clone(), authority, cluster: self.cluster.clone() })
    }

    /// Replaces `ca.crt` with the certificates of these CAs.
    ///
    /// # Errors
    /// When the folder cannot be written.
    pub fn trust(&self, cas: &[&Self]) -> Result<()> {
        let bundle: String = cas.iter().map(|ca| ca.authority.issued().certificate.as_str()).collect();
        self.write("ca.crt", &bundle)
    }

    /// Writes `NAME.crt` and `NAME.key`, valid for these hosts, too.
    ///
    /// # Errors
    /// When the folder cannot be written.
    pub fn issue(&self, name: &str, who: Who, hosts: &[String]) -> Result<()> {
        let identity = Identity { cluster: self.cluster.clone(), who };
        let issued = self.authority.issue(&Leaf { identity, dns_names: hosts.to_vec() }, day())?;
        self.write(&format!("{name}.key"), &issued.key)?;
        self.write(&format!("{name}.crt"), &issued.certificate)
    }

    /// Replaces a file atomically, because running members reload it.
    ///
    /// # Errors
    /// When the folder cannot be written.
    pub fn write(&self, file: &str, text: &str) -> Result<()> {
        let temporary = self.folder.join(format!("{file}.new"));
        fs::write(&temporary, text)?;
        Ok(fs::rename(temporary, self.folder.join(file))?)
    }

    /// The TLS configuration made of the current `NAME.crt`, `NAME.key` and `ca.crt`.
    ///
    /// # Errors
    /// When a file is missing or invalid.
    pub fn ends(&self, name: &str) -> Result<Ends> {
        let source = Source { directory: self.folder.clone(), name: name.into() };
        Ok(Ends::new(Arc::new(Material::read(&source.read()?)?))?)
    }
}
