//! Azure Blob Storage and Google Cloud Storage. Only the configured source of credentials is used, without a fallback.

use http::Uri;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;

use crate::bucket::{Bucket, Explain, Objects, retries};
use crate::connection::Connector;
use crate::credentials::read_token;
use crate::dial::Dialer;
use crate::role::{Role, Service};
use crate::s3::check_name;
use crate::trouble::{Trouble, is_transient};
use crate::{StoreConfig, StoreError, url};

const AZURE_KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
const AZURE_TOKEN: &str = "AZURE_FEDERATED_TOKEN_FILE";
const AZURE_AUTHORITY: &str = "AZURE_AUTHORITY_HOST";
const GOOGLE_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const GOOGLE_KEY_FILE: &str = "GOOGLE_APPLICATION_CREDENTIALS";
const METADATA_HOST: &str = "GCE_METADATA_HOST";

/// Who runs the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Provider {
    /// Azure Blob Storage.
    Azure {
        /// The storage account.
        account: String,
    },
    /// Google Cloud Storage.
    Gcs {
        /// Whether tokens come from the metadata server.
        workload_identity: bool,
    },
}

/// Where a container or bucket is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cloud {
    /// The provider.
    pub provider: Provider,
    /// The settings of any object store.
    pub config: StoreConfig,
}

type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Cloud {
    pub(crate) fn open(&self, variable: Variables<'_>) -> Result<Bucket, StoreError> {
        let given = |name: &str| Some(variable(name)?.trim().to_owned()).filter(|value| !value.is_empty());
        check_name(self.bucket_setting(), &self.config.bucket)?;
        let store = match &self.provider {
            Provider::Azure { account } => self.azure(account, &given)?,
            Provider::Gcs { workload_identity } => self.gcs(*workload_identity, &given)?,
        };
        Ok(Bucket { store, conditional: None, errors: Box::new(self.clone()) })
    }

    fn azure(&self, account: &str, given: Variables<'_>) -> Result<Box<dyn Objects>, StoreError> {
        check_name("--azure-account (azure.account)", account)?;
        let connector = self.connector(&self.parse(self.endpoint_setting(), &self.url())?)?;
        let builder = MicrosoftAzureBuilder::new()
            .with_account(account)
            .with_container_name(&self.config.bucket)
            .with_endpoint(self.url())
            .with_retry(retries())
            .with_http_connector(connector);
        if let Some(key) = given(AZURE_KEY) {
            let invalid = |_| {
                StoreError::Settings(format!("{AZURE_KEY} is not base64: copy an access key of the account"))
            };
            return Ok(Box::new(builder.with_access_key(key).build().map_err(invalid)?));
        }
        let [Some(token), Some(client), Some(tenant)] =
            [AZURE_TOKEN, "AZURE_CLIENT_ID", "AZURE_TENANT_ID"].map(given)
        else {
            return Err(StoreError::Settings(format!(
                "there are no credentials: set {AZURE_KEY} (azure.credentialsSecret), or use a service account with Microsoft Entra Workload ID"
            )));
        };
        read_token(AZURE_TOKEN, &token)?;
        check_name("AZURE_TENANT_ID", &tenant)?;
        let authority =
            given(AZURE_AUTHORITY).unwrap_or_else(|| "https://login.microsoftonline.com".to_owned());
        let at = self.parse(AZURE_AUTHORITY, &authority)?;
        let identity = builder
            .clone()
            .with_federated_token_file(token)
            .with_client_id(client)
            .with_tenant_id(tenant)
            .with_authority_host(authority.trim_end_matches('/'))
            .with_http_connector(Connector { only: Some(at.clone()), ..self.connector(&at)? });
        let role = Role::wrap(Service::Entra, &at, identity.build().map_err(invalid)?.credentials());
        Ok(Box::new(builder.with_credentials(role).build().map_err(invalid)?))
    }

    fn gcs(&self, workload_identity: bool, given: Variables<'_>) -> Result<Box<dyn Objects>, StoreError> {
        let connector = self.connector(&self.parse(self.endpoint_setting(), &self.url())?)?;
        let builder = GoogleCloudStorageBuilder::new()
            .with_bucket_name(&self.config.bucket)
            .with_base_url(&self.url())
            .with_retry(retries())
            .with_http_connector(connector.clone());
        if workload_identity {
            let host = given(METADATA_HOST).unwrap_or_else(|| "metadata.google.internal".to_owned());
            let at = url::parse(METADATA_HOST, &format!("http://{host}"))?;
            let dialer = Dialer { proxy: None, ..connector.dialer };
            let identity = builder.clone().with_http_connector(Connector {
                dialer,
                uploads: None,
                only: Some(at.clone()),
            });
            let role =
                Role::wrap(Service::GkeMetadata, &at, identity.build().map_err(invalid)?.credentials());
            return Ok(Box::new(builder.with_credentials(role).build().map_err(invalid)?));
        }
        let (name, key) = match (given(GOOGLE_KEY), given(GOOGLE_KEY_FILE)) {
            (Some(key), _) => (GOOGLE_KEY, key),
            (None, Some(path)) => (GOOGLE_KEY_FILE, read_token(GOOGLE_KEY_FILE, &path)?),
            (None, None) => {
                return Err(StoreError::Settings(format!(
                    "there are no credentials: set {GOOGLE_KEY} (gcs.credentialsSecret) or {GOOGLE_KEY_FILE}, or pass --gcs-workload-identity"
                )));
            }
        };
        // The parser's error may quote the key.
        let invalid =
            |_| StoreError::Settings(format!("{name} is invalid: use the JSON key of a service account"));
        Ok(Box::new(builder.with_service_account_key(key).build().map_err(invalid)?))
    }

    fn url(&self) -> String {
        match (&self.config.endpoint, &self.provider) {
            (Some(endpoint), _) => endpoint.trim_end_matches('/').to_owned(),
            (None, Provider::Azure { account }) => format!("https://{account}.blob.core.windows.net"),
            (None, Provider::Gcs { .. }) => "https://storage.googleapis.com".to_owned(),
        }
    }

    fn parse(&self, setting: &str, text: &str) -> Result<Uri, StoreError> {
        let parsed = url::parse(setting, text)?;
        // `object_store` panics on a URL that its stricter parser rejects.
        let problem = if parsed.query().is_some() || ::url::Url::parse(text).is_err() {
            "is invalid: expected https://HOST[:PORT][/PATH]"
        } else if !url::is_tls(&parsed) && !self.config.allow_plaintext {
            "has no TLS: use https://, or set --s3-allow-plaintext (allowPlaintext)"
        } else {
            return Ok(parsed);
        };
        Err(StoreError::Settings(format!("{setting} {problem}")))
    }

    fn connector(&self, to: &Uri) -> Result<Connector, StoreError> {
        Ok(Connector { dialer: self.config.dialer(to)?, uploads: None, only: None })
    }

    const fn bucket_setting(&self) -> &'static str {
        match self.provider {
            Provider::Azure { .. } => "--azure-container (azure.container)",
            Provider::Gcs { .. } => "--gcs-bucket (gcs.bucket)",
        }
    }

    const fn endpoint_setting(&self) -> &'static str {
        match self.provider {
            Provider::Azure { .. } => "--azure-endpoint (azure.endpoint)",
            Provider::Gcs { .. } => "--gcs-endpoint (gcs.endpoint)",
        }
    }
}

impl Explain for Cloud {
    fn explain(&self, key: &str, trouble: Option<&Trouble>) -> StoreError {
        let endpoint = self.endpoint_setting();
        let (fix, is_temporary) = match trouble {
            None => (format!("check {endpoint} and the permissions"), false),
            Some(Trouble::Unreachable(_) | Trouble::Stalled) => {
                (format!("check {endpoint} and the NetworkPolicies"), true)
            }
            Some(Trouble::UnknownAuthority | Trouble::Certificate(_)) => {
                ("check its certificate, or add its CA to --s3-ca-file (caConfigMap)".to_owned(), false)
            }
            Some(Trouble::Refused { status, code }) => match (code.as_str(), status) {
                ("ContainerNotFound" | "NoSuchBucket", _) => {
                    (format!("create it, or correct {}", self.bucket_setting()), false)
                }
                (_, 404) => return StoreError::Missing(key.to_owned()),
                ("BlobAlreadyExists", _) | (_, 412) => return StoreError::Exists(key.to_owned()),
                (_, 401 | 403) => {
                    ("check the credentials, which must list, get, put and delete objects".to_owned(), false)
                }
                _ if is_transient(*status, code) => ("try again later".to_owned(), true),
                _ => ("look up this code in the provider's documentation".to_owned(), false),
            },
        };
        let problem = trouble.map_or_else(|| "unexpected response".to_owned(), ToString::to_string);
        StoreError::Cloud {
            store: format!("{:?} at {}", self.config.bucket, self.url()),
            problem,
            fix,
            is_temporary,
        }
    }
}

fn invalid(error: object_store::Error) -> StoreError {
    StoreError::Settings(error.to_string())
}
