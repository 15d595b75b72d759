//! JSON Web Tokens (RFC 7519) with etcd's claims: `username`, `revision` and `exp`.

mod keys;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use outrigger_core::auth::Principal;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tokio::sync::Semaphore;

use super::recent::{Recent, sha256};
use keys::Keys;
pub use keys::SignMethod;

/// The options of `--auth-token=jwt,…`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwtSettings {
    /// `sign-method`.
    pub method: SignMethod,
    /// `pub-key`; without a private key, tokens are only verified.
    pub public_key: Option<PathBuf>,
    /// `priv-key`.
    pub private_key: Option<PathBuf>,
    /// `ttl`.
    pub ttl: Duration,
    /// The names of other options, which are ignored as in etcd.
    pub unknown_options: Vec<String>,
}

pub(crate) struct Jwt {
    keys: Keys,
    ttl: Duration,
    /// The claims of tokens with a valid signature, so that a token is verified once.
    verified: Mutex<Recent<Claims>>,
    /// One signature is made or verified at a time. Callers wait; the port limits their number.
    thread: Arc<Semaphore>,
}

#[derive(Deserialize)]
struct Header {
    alg: String,
}

/// Numbers are floats, because JSON libraries write large integers as `1e+06`.
#[derive(Debug, Deserialize)]
struct Claims {
    username: String,
    revision: f64,
    exp: Option<f64>,
    nbf: Option<f64>,
}

impl std::fmt::Debug for Jwt {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Jwt").field("method", &self.keys.method()).finish_non_exhaustive()
    }
}

impl Jwt {
    pub(super) fn load(settings: &JwtSettings) -> anyhow::Result<Self> {
        if !settings.unknown_options.is_empty() {
            tracing::warn!(options = ?settings.unknown_options, "ignoring unknown options of --auth-token");
        }
        let read = |option: &str, path: &Option<PathBuf>| {
            let Some(path) = path else { return Ok(None) };
            let cannot = || format!("--auth-token: cannot read {option}={}", path.display());
            std::fs::read(path).map(Some).with_context(cannot)
        };
        let (private, public) =
            (read("priv-key", &settings.private_key)?, read("pub-key", &settings.public_key)?);
        let keys = Keys::parse(settings.method, private.as_deref(), public.as_deref());
        let keys =
            keys.with_context(|| format!("--auth-token with sign-method={}", settings.method.name()))?;
        Ok(Self::new(keys, settings.ttl))
    }

    fn new(keys: Keys, ttl: Duration) -> Self {
        Self { keys, ttl, verified: Mutex::default(), thread: Arc::new(Semaphore::new(1)) }
    }

    /// A signed token; `None` without a private key.
    pub(crate) async fn issue(self: &Arc<Self>, user: &str, revision: u64, now: u64) -> Option<String> {
        let header = json!({"alg": self.keys.method().name(), "typ": "JWT"});
        // `now` is rounded down, so rounding the TTL up gives a short TTL at least one second.
        let exp = now.saturating_add(self.ttl.as_secs_f64().ceil() as u64);
        let claims = json!({"exp": exp, "revision": revision, "username": user});
        let signed = [header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let sign = move |jwt: &Self| {
            let signature = jwt.keys.sign(signed.as_bytes())?;
            Some(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
        };
        self.on_other_thread(sign).await.flatten()
    }

    /// Remembers the token if its signature is valid.
    pub(super) async fn verify(self: &Arc<Self>, token: &[u8]) {
        let (digest, token) = (sha256(token), token.to_vec());
        if self.verified().get(&digest).is_some() {
            return;
        }
        let verify = move |jwt: &Self| {
            // Requests that arrived together all bring the same token.
            let is_known = jwt.verified().get(&digest).is_some();
            if !is_known && let Some(claims) = jwt.claims(&token) {
                jwt.verified().insert(digest, claims);
            }
        };
        self.on_other_thread(verify).await;
    }

    /// The user of a token that was verified and is valid now.
    pub(super) fn user_of(&self, token: &[u8], now: u64) -> Option<Principal> {
        let mut verified = self.verified();
        let (claims, now) = (verified.get(&sha256(token))?, now as f64);
        let is_valid = claims.exp.is_none_or(|exp| now < exp) && claims.nbf.is_none_or(|nbf| now >= nbf);
        is_valid.then(|| Principal::pinned(claims.username.as_str(), claims.revision as u64))
    }

    fn claims(&self, token: &[u8]) -> Option<Claims> {
        let (signed, signature) = std::str::from_utf8(token).ok()?.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let is_signed = self.keys.verify(signed.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?);
        if !is_signed || decode::<Header>(header)?.alg != self.keys.method().name() {
            return None;
        }
        decode(claims)
    }

    async fn on_other_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        let (this, thread) = (Arc::clone(self), Arc::clone(&self.thread).acquire_owned().await.ok()?);
        let working = tokio::task::spawn_blocking(move || {
            let _thread = thread;
            work(&this)
        });
        working.await.ok()
    }

    fn verified(&self) -> MutexGuard<'_, Recent<Claims>> {
        self.verified.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn decode<T: DeserializeOwned>(part: &str) -> Option<T> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?).ok()
}

#[cfg(test)]
mod tests;
