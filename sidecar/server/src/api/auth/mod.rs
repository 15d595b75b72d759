//! Authentication: passwords and tokens. Users, roles and permissions are replicated state (`outrigger_core::auth`).
//!
//! Connections share their thread with Raft, so password hashes and signatures are computed on other threads.

mod denials;
mod jwt;
mod passwords;
mod recent;
mod simple;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use outrigger_core::auth::{Auth, Principal};

pub(crate) use denials::{Denial, Denials};
pub(crate) use jwt::Jwt;
pub use jwt::{JwtSettings, SignMethod};
pub(crate) use passwords::{HashError, Passwords};
pub(crate) use simple::SimpleTokens;

use crate::metrics::Metrics;

/// The authentication flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthSettings {
    /// `None` for simple tokens.
    pub jwt: Option<JwtSettings>,
    /// How long an unused simple token stays valid.
    pub token_ttl: Duration,
    /// The cost of new password hashes.
    pub bcrypt_cost: u32,
    /// Whether the common name of a client certificate is the user.
    pub client_cert_auth: bool,
    /// The user of requests without credentials that connect to a loopback address.
    pub local_user: Option<String>,
    /// Whether clients are rejected while authentication is disabled.
    pub require_auth: bool,
    /// Whether other hosts are served without a client certificate while authentication is disabled.
    pub allow_unauthenticated: bool,
}

impl Default for AuthSettings {
    /// etcd's defaults.
    fn default() -> Self {
        Self {
            jwt: None,
            token_ttl: Duration::from_secs(300),
            bcrypt_cost: 10,
            client_cert_auth: false,
            local_user: None,
            require_auth: false,
            allow_unauthenticated: false,
        }
    }
}

/// The type of token that this member issues and accepts.
#[derive(Debug)]
pub(crate) enum Tokens {
    Simple(SimpleTokens),
    Jwt(Arc<Jwt>),
}

/// Checks passwords and tokens.
#[derive(Debug)]
pub struct Authenticator {
    pub(crate) settings: AuthSettings,
    pub(crate) passwords: Arc<Passwords>,
    pub(crate) tokens: Tokens,
    pub(crate) denials: Denials,
}

impl Authenticator {
    /// Reads the JWT keys, if there are any. It needs no runtime.
    ///
    /// # Errors
    /// When a key cannot be read or does not fit the signing method.
    pub fn new(settings: &AuthSettings, metrics: Arc<Metrics>) -> anyhow::Result<Arc<Self>> {
        let tokens = match &settings.jwt {
            Some(jwt) => Tokens::Jwt(Arc::new(Jwt::load(jwt)?)),
            None => Tokens::Simple(SimpleTokens::new(settings.token_ttl)),
        };
        Ok(Arc::new(Self {
            settings: settings.clone(),
            passwords: Arc::new(Passwords::new(settings.bcrypt_cost)),
            tokens,
            denials: Denials::new(metrics),
        }))
    }

    /// The user of a valid token. A JWT is only known after [`Authenticator::verify_signature`].
    pub(crate) fn user_of(&self, token: &[u8], auth: &Auth) -> Option<Principal> {
        match &self.tokens {
            Tokens::Simple(tokens) => tokens.user_of(token, auth, unix_seconds()),
            Tokens::Jwt(jwt) => jwt.user_of(token, unix_seconds()),
        }
    }

    /// Verifies a JWT that this member has not seen yet.
    pub(crate) async fn verify_signature(&self, token: &[u8]) {
        if let Tokens::Jwt(jwt) = &self.tokens {
            jwt.verify(token).await;
        }
    }
}

/// The current time, as tokens have it.
pub(crate) fn unix_seconds() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_secs())
}
