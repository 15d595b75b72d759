//! A bucket of S3.

use std::sync::Arc;
use std::time::Duration;

use ::url::Url;

use http::Uri;
use object_store::aws::AmazonS3Builder;

use crate::bucket::{Bucket, Explain, retries};
use crate::connection::Connector;
use crate::dial::Dialer;
use crate::trouble::{Trouble, is_transient};
use crate::upload_headers::UploadHeaders;
use crate::{Credentials, StoreConfig, StoreError, url};

/// Where a bucket is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3 {
    /// The settings of any object store.
    pub config: StoreConfig,
    /// The region.
    pub region: String,
    /// Whether the bucket is in the URL's path, and not in its host name.
    pub is_path_style: bool,
}

impl Bucket {
    pub(crate) fn new(settings: &S3, credentials: Credentials) -> Result<Self, StoreError> {
        let S3 { region, config: config @ StoreConfig { bucket, patience, .. }, .. } = settings;
        check_name("--s3-region (s3.region)", region)?;
        check_name("--s3-bucket (s3.bucket)", bucket)?;
        let endpoint = config.endpoint.clone().unwrap_or_else(|| url::aws("s3", region));
        let endpoint = endpoint.trim_end_matches('/').to_owned();
        let host = host_of(&endpoint, config.allow_plaintext)?;
        // An IP address cannot have the bucket in front of it.
        let is_path_style = !has_host_name(&endpoint)? || settings.is_path_style;
        // With the bucket in the host name, `object_store` wants it in the endpoint.
        let asked = if is_path_style { endpoint.clone() } else { with_bucket(&endpoint, &host, bucket)? };
        let builder = AmazonS3Builder::new()
            .with_endpoint(&asked)
            .with_virtual_hosted_style_request(!is_path_style)
            .with_region(region)
            .with_bucket_name(bucket)
            // Some stores have no deletion of many at once.
            .with_disable_bulk_delete(true)
            .with_retry(retries());
        let dialer = config.dialer(&url::parse("the URL of the bucket", &asked)?)?;
        let credentials =
            credentials.provider(settings, builder.clone(), Dialer { proxy: None, ..dialer.clone() })?;
        let client = |is_conditional| {
            let uploads = UploadHeaders {
                credentials: Arc::clone(&credentials),
                region: region.clone(),
                is_conditional,
            };
            let connector = Connector { dialer: dialer.clone(), uploads: Some(uploads), only: None };
            let builder = builder.clone().with_credentials(Arc::clone(&credentials));
            builder
                .with_http_connector(connector)
                .build()
                .map_err(|error| StoreError::Settings(error.to_string()))
        };
        let errors = Errors { endpoint, region: region.clone(), name: bucket.clone(), patience: *patience };
        Ok(Self {
            store: Box::new(client(false)?),
            conditional: Some(Box::new(client(true)?)),
            errors: Box::new(errors),
        })
    }
}

#[derive(Debug)]
struct Errors {
    endpoint: String,
    region: String,
    name: String,
    patience: Duration,
}

impl Explain for Errors {
    fn explain(&self, key: &str, trouble: Option<&Trouble>) -> StoreError {
        let endpoint = self.endpoint.clone();
        match trouble {
            None => StoreError::Answer { endpoint },
            Some(Trouble::Unreachable(problem)) => {
                StoreError::Unreachable { endpoint, problem: problem.clone() }
            }
            Some(problem @ Trouble::UnknownAuthority) => StoreError::Certificate {
                endpoint,
                problem: problem.to_string(),
                fix: "pass its CA with --s3-ca-file (s3.caConfigMap)",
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
}

impl Errors {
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
            (_, 304 | 412) => StoreError::Exists(key.to_owned()),
            _ if status == 409 || is_transient(status, &code) => StoreError::Busy { endpoint, code },
            _ => StoreError::Refused { endpoint, code },
        }
    }
}

/// Regions and bucket names go into URLs and headers unescaped.
pub(crate) fn check_name(setting: &str, name: &str) -> Result<(), StoreError> {
    if name.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#\"<>\\^`{|}".contains(&byte)) {
        return Ok(());
    }
    Err(StoreError::Settings(format!("{setting} is {name:?}: remove the whitespace or special characters")))
}

/// The endpoint's host, with its port.
fn host_of(endpoint: &str, allow_plaintext: bool) -> Result<String, StoreError> {
    // What is before an `@` may be a secret.
    let given = endpoint.rsplit('@').next().unwrap_or_default();
    let refused = |problem| StoreError::Endpoint { given: given.to_owned(), problem };
    let uri: Uri = endpoint.parse().map_err(|_| refused("it is not a URL: write https://HOST"))?;
    match uri.scheme_str() {
        Some("https") => {}
        Some("http") if allow_plaintext => {}
        Some("http") => {
            return Err(refused(
                "it has no TLS: write https://, or allow it with --s3-allow-plaintext (s3.allowPlaintext)",
            ));
        }
        Some(_) | None => return Err(refused("it is not a URL: write https://HOST")),
    }
    let authority = uri.authority().filter(|_| uri.path() == "/" && uri.query().is_none());
    let authority = authority
        .ok_or_else(|| refused("it has more than a host and a port: the bucket is given by --s3-bucket"))?;
    if authority.as_str().contains('@') {
        return Err(refused("it has a user: keys are given by AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"));
    }
    Ok(authority.to_string())
}

/// Whether the endpoint's host is a name rather than an IP address.
///
/// `object_store` parses URLs with the `url` crate, which is stricter than `http`, and panics on an error. So they are checked here first.
fn has_host_name(endpoint: &str) -> Result<bool, StoreError> {
    let url = Url::parse(endpoint).map_err(|_| StoreError::Endpoint {
        given: endpoint.to_owned(),
        problem: "its host or port is invalid: write https://HOST[:PORT]",
    })?;
    Ok(url.domain().is_some())
}

/// The endpoint with the bucket in front of its host name.
fn with_bucket(endpoint: &str, host: &str, bucket: &str) -> Result<String, StoreError> {
    let joined = endpoint.replacen(host, &format!("{bucket}.{host}"), 1);
    if Url::parse(&joined).is_ok_and(|url| url.path() == "/" && !url.authority().contains('@')) {
        return Ok(joined);
    }
    Err(StoreError::Settings(format!(
        "--s3-bucket (s3.bucket) is {bucket:?}, which cannot be part of a host name: correct it, or set --s3-path-style (s3.pathStyle)"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bucket(endpoint: &str, is_path_style: bool) -> Result<Bucket, StoreError> {
        let config = StoreConfig { allow_plaintext: false, ..crate::tests::config(endpoint.to_owned()) };
        let settings = S3 { config, region: "eu-1".to_owned(), is_path_style };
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
            ("https://10.0.0.256", "host or port is invalid"),
            ("https://minio.1", "host or port is invalid"),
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
            ("RequestTimeout", 400, "try again later", true),
            ("NotImplemented", 501, "NotImplemented", false),
        ] {
            let refused =
                bucket.errors.explain("a", Some(&Trouble::Refused { status, code: code.to_owned() }));
            assert!(refused.to_string().contains(words), "{refused}");
            assert_eq!(refused.is_temporary(), is_temporary, "{code}");
        }
    }
}
