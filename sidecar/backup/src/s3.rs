//! A bucket of S3.

use std::error::Error;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use http::Uri;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::multipart::MultipartStore;
use object_store::path::Path as ObjectPath;
use object_store::{BackoffConfig, ObjectStore, ObjectStoreExt, PutMode, PutOptions, RetryConfig};
use rustls::crypto::ring;
use rustls::{ClientConfig, RootCertStore};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;

use crate::connection::{Connector, Trouble};
use crate::{StoreError, Stored, parts};

/// Bytes that are sent at once, and in memory: larger files go in parts. S3 takes 10,000 parts, of at least 5 MiB.
const PART_BYTES: u64 = 8 << 20;

/// Where a bucket is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3 {
    /// The server's URL; AWS's own if absent.
    pub endpoint: Option<String>,
    /// The region.
    pub region: String,
    /// The bucket's name.
    pub bucket: String,
    /// Whether the bucket is in the URL's path, and not in its host name.
    pub is_path_style: bool,
    /// Authorities that are trusted besides the usual ones, in PEM.
    pub authorities: Option<PathBuf>,
    /// Whether it may be asked without TLS.
    pub allow_plaintext: bool,
    /// After how long without a byte an attempt ends.
    pub patience: Duration,
}

/// Who asks.
#[derive(Clone, PartialEq, Eq)]
pub enum Credentials {
    /// A key.
    Key {
        /// Its id.
        id: String,
        /// The secret.
        secret: String,
        /// Of a session, if it is one's.
        token: Option<String>,
    },
    /// A role, which a token of this workload may take.
    WebIdentity {
        /// The token's file.
        token_file: String,
        /// The role.
        role: String,
        /// The URL of the service that gives a key for it; AWS's own if absent.
        service: Option<String>,
    },
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Key { .. } => "Key",
            Self::WebIdentity { .. } => "WebIdentity",
        })
    }
}

#[derive(Debug)]
pub(crate) struct Bucket {
    store: AmazonS3,
    endpoint: String,
    region: String,
    name: String,
    patience: Duration,
}

impl Bucket {
    pub(crate) fn new(settings: &S3, credentials: Credentials) -> Result<Self, StoreError> {
        let S3 { endpoint, region, bucket, is_path_style, authorities, allow_plaintext, patience } = settings;
        let endpoint = endpoint.clone().unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let endpoint = endpoint.trim_end_matches('/').to_owned();
        let host = host_of(&endpoint, *allow_plaintext)?;
        // With the bucket in the host name, `object_store` wants it in the endpoint.
        let asked = if *is_path_style {
            endpoint.clone()
        } else {
            endpoint.replacen(&host, &format!("{bucket}.{host}"), 1)
        };
        let connector = Connector {
            tls: tls(authorities.as_deref())?,
            allow_plaintext: *allow_plaintext,
            patience: *patience,
        };
        let builder = AmazonS3Builder::new()
            .with_endpoint(asked)
            .with_virtual_hosted_style_request(!is_path_style)
            .with_region(region)
            .with_bucket_name(bucket)
            // Some stores have no deletion of many at once.
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig {
                backoff: BackoffConfig {
                    init_backoff: Duration::from_millis(200),
                    max_backoff: Duration::from_secs(5),
                    base: 2.0,
                },
                max_retries: 3,
                retry_timeout: Duration::from_secs(60),
            })
            .with_http_connector(connector);
        let builder = match credentials {
            Credentials::Key { id, secret, token } => {
                let builder = builder.with_access_key_id(id).with_secret_access_key(secret);
                match token {
                    Some(token) => builder.with_token(token),
                    None => builder,
                }
            }
            Credentials::WebIdentity { token_file, role, service } => {
                let builder = builder
                    .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file)
                    .with_config(AmazonS3ConfigKey::RoleArn, role);
                match service {
                    Some(service) => builder.with_config(AmazonS3ConfigKey::StsEndpoint, service),
                    None => builder,
                }
            }
        };
        let store = builder.build().map_err(|error| StoreError::Settings(error.to_string()))?;
        Ok(Self { store, endpoint, region: region.clone(), name: bucket.clone(), patience: *patience })
    }

    pub(crate) async fn put(&self, key: &str, from: &Path) -> Result<(), StoreError> {
        let path = path(key)?;
        let local = |source| StoreError::Local { path: from.to_owned(), source };
        let mut file = File::open(from).map_err(local)?;
        let part = next_part(&mut file).map_err(local)?;
        if (part.len() as u64) < PART_BYTES {
            let options = PutOptions { mode: PutMode::Create, ..PutOptions::default() };
            let put = self.store.put_opts(&path, part.into(), options).await;
            return put.map(|_| ()).map_err(|error| self.failed(key, &error));
        }
        let upload = self.store.create_multipart(&path).await.map_err(|error| self.failed(key, &error))?;
        let sent = self.put_parts(key, &upload, (part, file), local).await;
        if sent.is_err() {
            // The first error is the one to report; what stays of the upload, the bucket's own rules delete.
            drop(self.store.abort_multipart(&path, &upload).await);
        }
        sent
    }

    /// Sends one part after the other, so that only one is in memory.
    async fn put_parts(
        &self,
        key: &str,
        upload: &String,
        (first, mut rest): (Vec<u8>, File),
        local: impl Fn(io::Error) -> StoreError,
    ) -> Result<(), StoreError> {
        let (path, mut ids, mut part) = (path(key)?, Vec::new(), first);
        while !part.is_empty() {
            let sent = self.store.put_part(&path, upload, ids.len(), part.into()).await;
            ids.push(sent.map_err(|error| self.failed(key, &error))?);
            part = next_part(&mut rest).map_err(&local)?;
        }
        let completed = self.store.complete_multipart(&path, upload, ids).await;
        completed.map(|_| ()).map_err(|error| self.failed(key, &error))
    }

    pub(crate) async fn read(
        &self,
        key: &str,
        take: &mut impl FnMut(&[u8]) -> io::Result<()>,
    ) -> Result<(), StoreError> {
        let failed = |error| self.failed(key, &error);
        let mut pieces = self.store.get(&path(key)?).await.map_err(failed)?.into_stream();
        while let Some(piece) = pieces.try_next().await.map_err(failed)? {
            take(&piece).map_err(StoreError::Kept)?;
        }
        Ok(())
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Stored>, StoreError> {
        let folder = folder.trim_matches('/');
        let path = if folder.is_empty() { None } else { Some(path(folder)?) };
        let found = self.store.list(path.as_ref()).map_ok(|found| Stored {
            key: found.location.to_string(),
            bytes: found.size,
            modified: found.last_modified.timestamp(),
        });
        found.try_collect().await.map_err(|error| self.failed(folder, &error))
    }

    pub(crate) async fn ensure_missing(&self, key: &str) -> Result<(), StoreError> {
        let not_s3 = StoreError::Answer { endpoint: self.endpoint.clone() };
        let Err(error) = self.store.get(&path(key)?).await else { return Err(not_s3) };
        if matches!(trouble(&error), Some(Trouble::Refused { code, .. }) if code == "NoSuchKey") {
            return Ok(());
        }
        let error = self.failed(key, &error);
        Err(if matches!(error, StoreError::Missing(_)) { not_s3 } else { error })
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.store.delete(&path(key)?).await.map_err(|error| self.failed(key, &error))
    }

    fn failed(&self, key: &str, error: &object_store::Error) -> StoreError {
        let endpoint = self.endpoint.clone();
        match trouble(error) {
            None => StoreError::Answer { endpoint },
            Some(Trouble::Unreachable(problem)) => {
                StoreError::Unreachable { endpoint, problem: problem.clone() }
            }
            Some(problem @ Trouble::UnknownAuthority) => StoreError::Certificate {
                endpoint,
                problem: problem.to_string(),
                fix: "name its authority with --s3-ca-file (s3.caConfigMap)",
            },
            Some(problem @ Trouble::Certificate(_)) => StoreError::Certificate {
                endpoint,
                problem: problem.to_string(),
                fix: "use the name that is in it as --s3-endpoint (s3.endpoint), or renew it",
            },
            Some(Trouble::Stalled) => StoreError::Stalled { endpoint, seconds: self.patience.as_secs() },
            Some(Trouble::Refused { status, code }) => self.refused(key, *status, code.clone()),
        }
    }

    fn refused(&self, key: &str, status: u16, code: String) -> StoreError {
        let (endpoint, bucket) = (self.endpoint.clone(), self.name.clone());
        match (code.as_str(), status) {
            ("NoSuchBucket", _) => StoreError::NoBucket { bucket, endpoint },
            ("RequestTimeTooSkewed" | "RequestExpired", _) => StoreError::Clock { code },
            ("AuthorizationHeaderMalformed" | "PermanentRedirect" | "TemporaryRedirect", _)
            | (_, 301 | 307) => StoreError::Region { region: self.region.clone(), code },
            (
                "InvalidAccessKeyId"
                | "SignatureDoesNotMatch"
                | "ExpiredToken"
                | "InvalidToken"
                | "InvalidIdentityToken"
                | "ExpiredTokenException"
                | "TokenRefreshRequired",
                _,
            )
            | (_, 401) => StoreError::Credentials { code },
            (_, 403) => StoreError::Forbidden { bucket, code },
            ("NoSuchKey" | "HTTP 404", _) => StoreError::Missing(key.to_owned()),
            (_, 412) => StoreError::Exists(key.to_owned()),
            (_, 408 | 409 | 429 | 500 | 502..) => StoreError::Busy { endpoint, code },
            _ => StoreError::Refused { endpoint, code },
        }
    }
}

/// Our own error within those of `object_store`, whose texts are never shown.
fn trouble<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a Trouble> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        if let Some(trouble) = error.downcast_ref() {
            return Some(trouble);
        }
        cause = error.source();
    }
    None
}

fn next_part(file: &mut File) -> io::Result<Vec<u8>> {
    let mut part = Vec::new();
    file.take(PART_BYTES).read_to_end(&mut part)?;
    Ok(part)
}

fn path(key: &str) -> Result<ObjectPath, StoreError> {
    parts(key)?;
    ObjectPath::parse(key).map_err(|_| StoreError::Key(key.to_owned()))
}

/// The endpoint's host, with its port.
fn host_of(endpoint: &str, allow_plaintext: bool) -> Result<String, StoreError> {
    // What is before an `@` may be a secret.
    let given = endpoint.rsplit('@').next().unwrap_or_default();
    let refused = |problem| StoreError::Endpoint { given: given.to_owned(), problem };
    let uri: Uri = endpoint.parse().map_err(|_| refused("it is no URL: write https://HOST"))?;
    match uri.scheme_str() {
        Some("https") => {}
        Some("http") if allow_plaintext => {}
        Some("http") => {
            return Err(refused(
                "it has no TLS: write https://, or allow it with --s3-allow-plaintext (s3.allowPlaintext)",
            ));
        }
        Some(_) | None => return Err(refused("it is no URL: write https://HOST")),
    }
    let authority = uri.authority().filter(|_| uri.path() == "/" && uri.query().is_none());
    let authority = authority
        .ok_or_else(|| refused("it has more than a host and a port: the bucket is given by --s3-bucket"))?;
    if authority.as_str().contains('@') {
        return Err(refused("it has a user: keys are given by AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"));
    }
    Ok(authority.to_string())
}

fn tls(authorities: Option<&Path>) -> Result<Arc<ClientConfig>, StoreError> {
    let mut roots = RootCertStore::from_iter(webpki_roots::TLS_SERVER_ROOTS.iter().cloned());
    if let Some(path) = authorities {
        let refused = |problem: String| StoreError::Authorities { path: path.to_owned(), problem };
        let pem = std::fs::read(path).map_err(|error| refused(error.to_string()))?;
        let mut added = 0;
        for authority in CertificateDer::pem_slice_iter(&pem) {
            let authority = authority.map_err(|error| refused(error.to_string()))?;
            roots.add(authority).map_err(|error| refused(error.to_string()))?;
            added += 1;
        }
        if added == 0 {
            return Err(refused("no certificate is in it".to_owned()));
        }
    }
    let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| StoreError::Settings(error.to_string()))?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(endpoint: &str, is_path_style: bool) -> Result<Bucket, StoreError> {
        let settings = S3 {
            endpoint: Some(endpoint.to_owned()),
            region: "eu-1".to_owned(),
            bucket: "b".to_owned(),
            is_path_style,
            authorities: None,
            allow_plaintext: false,
            patience: Duration::from_secs(1),
        };
        let key = Credentials::Key { id: "id".to_owned(), secret: "secret".to_owned(), token: None };
        Bucket::new(&settings, key)
    }

    #[test]
    fn an_endpoint_is_a_host_with_tls() {
        for good in ["https://s3.eu.example", "https://s3.eu.example:8443/", "https://[::1]:7070"] {
            assert!(bucket(good, true).is_ok() && bucket(good, false).is_ok(), "{good}");
        }
        for (bad, words) in [
            ("http://s3.eu.example", "--s3-allow-plaintext"),
            ("https://s3.eu.example/b", "--s3-bucket"),
            ("https://id:secret@s3.eu.example", "AWS_ACCESS_KEY_ID"),
            ("s3.eu.example", "write https://"),
            ("", "write https://"),
        ] {
            let refused = bucket(bad, true).unwrap_err().to_string();
            assert!(refused.contains(words) && !refused.contains("secret"), "{refused}");
        }
    }

    #[test]
    fn a_refusal_names_what_to_correct_and_whether_another_try_may_help() {
        let bucket = bucket("https://s3.eu.example", true).unwrap();
        for (code, status, words, is_temporary) in [
            ("InvalidAccessKeyId", 403, "s3.credentialsSecret", false),
            ("AccessDenied", 403, "allow them to list it", false),
            ("NoSuchBucket", 404, "create it", false),
            ("RequestTimeTooSkewed", 403, "clocks", false),
            ("PermanentRedirect", 301, "--s3-region", false),
            ("NoSuchKey", 404, "no file \"a\"", false),
            ("PreconditionFailed", 412, "already", false),
            ("SlowDown", 503, "try again later", true),
            ("NotImplemented", 501, "NotImplemented", false),
        ] {
            let refused = bucket.refused("a", status, code.to_owned());
            assert!(refused.to_string().contains(words), "{refused}");
            assert_eq!(refused.is_temporary(), is_temporary, "{code}");
        }
    }
}
