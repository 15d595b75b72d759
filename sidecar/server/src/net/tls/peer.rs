//! The certificates that the peer port uses now.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use outrigger_dial::TlsError;
use outrigger_text::error_chain;
use outrigger_tls::{Ends, Identity, Material, Pem, Source};

use super::reload::{Reload, Reloader, now};
use crate::metrics::Metrics;

/// The certificates of this process.
#[derive(Debug)]
pub struct PeerTls {
    source: Source,
    own: Identity,
    ends: ArcSwap<Ends>,
    metrics: Arc<Metrics>,
}

impl PeerTls {
    /// Loads the certificates at the start of the process.
    ///
    /// A certificate that peers will not accept, because it has expired for example, is logged and used nevertheless:
    /// [`PeerTls::watch`] replaces it once a valid one arrives.
    ///
    /// # Errors
    /// [`TlsError`].
    pub fn load(source: Source, name: &str, metrics: Arc<Metrics>) -> Result<(Arc<Self>, Pem), TlsError> {
        let pem = source.read()?;
        let material = Material::read(&pem)?;
        if material.identity().member_name() != Some(name) {
            let seen = Box::new(material.identity().clone());
            return Err(TlsError::NotOurs { seen, own: name.to_owned() });
        }
        if let Err(error) = material.check(now()) {
            tracing::error!(
                directory = %source.directory.display(), error = error_chain(&error),
                "peers will not trust this member's certificate until it is replaced with a valid one"
            );
        }
        let own = material.identity().clone();
        tracing::info!(identity = %own, authorities = material.authorities(), "peers and the admin service use mutual TLS");
        metrics.tls_expiry(material.validity().until);
        let ends = ArcSwap::from_pointee(Ends::new(Arc::new(material))?);
        Ok((Arc::new(Self { source, own, ends, metrics }), pem))
    }

    /// This member, as its certificate names it.
    #[must_use]
    pub fn own(&self) -> &Identity {
        &self.own
    }

    /// The newest valid certificates.
    #[must_use]
    pub fn ends(&self) -> Arc<Ends> {
        self.ends.load_full()
    }

    /// Where refusals are counted.
    pub(super) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Reads the files every `interval`, for ever, and uses new certificates; `known` is what was loaded.
    pub async fn watch(self: Arc<Self>, known: Pem, interval: Duration) {
        Reloader::new(self, Some(known)).run(interval).await;
    }
}

impl Reload for PeerTls {
    type Files = Pem;
    type Error = TlsError;

    fn read(&self) -> Result<Pem, TlsError> {
        Ok(self.source.read()?)
    }

    fn report(&self, error: &TlsError) {
        self.metrics.tls_reload_failed();
        tracing::error!(
            directory = %self.source.directory.display(), error = error_chain(error),
            "new certificates cannot be used; the previous ones stay in use"
        );
    }

    fn take(&self, pem: &Pem) -> Result<(), TlsError> {
        let material = Material::read(pem)?;
        if material.identity().cluster != self.own.cluster {
            return Err(TlsError::OtherCluster {
                seen: material.identity().cluster.to_string(),
                own: self.own.cluster.to_string(),
            });
        }
        if *material.identity() != self.own {
            let seen = Box::new(material.identity().clone());
            return Err(TlsError::NotOurs { seen, own: self.own.to_string() });
        }
        material.check(now())?;
        let (until, authorities) = (material.validity().until, material.authorities());
        self.ends.store(Arc::new(Ends::new(Arc::new(material))?));
        self.metrics.tls_reloaded(until);
        tracing::info!(authorities, expires_unix_seconds = until, "new certificates are used from now on");
        Ok(())
    }
}
