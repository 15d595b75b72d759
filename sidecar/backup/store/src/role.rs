//! Temporary credentials from an identity service, with errors that are told apart from the bucket's.

use std::sync::Arc;

use http::Uri;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider};
use object_store::azure::AzureCredential;
use object_store::gcp::GcpCredential;

use crate::connection::Connector;
use crate::dial::Dialer;
use crate::trouble::{Trouble, cause, is_transient};
use crate::{StoreError, url};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Service {
    Sts,
    PodIdentity,
    Entra,
    GkeMetadata,
}

/// Wraps a provider of `object_store`, which caches and refreshes the credentials.
#[derive(Debug)]
pub(crate) struct Role<C> {
    provider: Provider<C>,
    service: Service,
    address: String,
}

impl Role<AwsCredential> {
    /// `builder` must be configured for the service.
    pub(crate) fn provider(
        service: Service,
        at: &Uri,
        builder: AmazonS3Builder,
        dialer: Dialer,
    ) -> Result<AwsCredentialProvider, StoreError> {
        let store = builder.with_http_connector(Connector { dialer, uploads: None, only: None }).build();
        let store = store.map_err(|error| StoreError::Settings(error.to_string()))?;
        Ok(Self::wrap(service, at, store.credentials()))
    }
}

type Provider<C> = Arc<dyn CredentialProvider<Credential = C>>;

impl<C: Credential> Role<C> {
    pub(crate) fn wrap(service: Service, at: &Uri, provider: &Provider<C>) -> Provider<C> {
        let address = format!("{}:{}", url::host(at), url::port(at));
        Arc::new(Self { provider: Arc::clone(provider), service, address })
    }
}

pub(crate) trait Credential: std::fmt::Debug + Send + Sync + 'static {
    fn is_valid(&self) -> bool;
}

impl Credential for AwsCredential {
    fn is_valid(&self) -> bool {
        fits_in_header(&self.key_id) && self.token.as_deref().is_none_or(fits_in_header)
    }
}

impl Credential for AzureCredential {
    fn is_valid(&self) -> bool {
        matches!(self, Self::BearerToken(token) if fits_in_header(token))
    }
}

impl Credential for GcpCredential {
    fn is_valid(&self) -> bool {
        fits_in_header(&self.bearer)
    }
}

#[async_trait::async_trait]
impl<C: Credential> CredentialProvider for Role<C> {
    type Credential = C;

    async fn get_credential(&self) -> object_store::Result<Arc<C>> {
        let trouble = match self.provider.get_credential().await {
            Ok(found) if found.is_valid() => {
                return Ok(found);
            }
            Ok(_) => None,
            Err(error) => cause::<Trouble>(&error).cloned(),
        };
        let error = RoleError { service: self.service, address: self.address.clone(), trouble };
        Err(object_store::Error::Generic { store: "S3", source: Box::new(error) })
    }
}

/// `object_store` panics when it signs with a value that does not.
pub(crate) fn fits_in_header(value: &str) -> bool {
    !value.contains(char::is_control)
}

#[derive(Debug, thiserror::Error)]
#[error("no credentials from {address}")]
pub(crate) struct RoleError {
    service: Service,
    address: String,
    /// `None` if the response is invalid.
    trouble: Option<Trouble>,
}

impl RoleError {
    pub(crate) fn explain(&self) -> StoreError {
        let (name, if_denied, if_unreachable) = match self.service {
            Service::Sts => (
                "STS",
                "check AWS_ROLE_ARN, and that the role's trust policy allows this service account",
                "check the network, and --s3-region (s3.region) or AWS_ENDPOINT_URL_STS",
            ),
            Service::Entra => (
                "Microsoft Entra ID",
                "check AZURE_CLIENT_ID, and that its federated credential names this service account",
                "check the network and AZURE_AUTHORITY_HOST",
            ),
            Service::GkeMetadata => (
                "the GKE metadata server",
                "check the service account's IAM binding",
                "check that the node pool uses Workload Identity, and the service account's IAM binding",
            ),
            Service::PodIdentity => (
                "the EKS Pod Identity Agent",
                "check the service account's Pod Identity association and the role's trust policy",
                "check that the agent runs on this node",
            ),
        };
        let (fix, is_temporary) = match &self.trouble {
            Some(Trouble::Refused { status, code }) if is_transient(*status, code) => {
                ("try again later", true)
            }
            Some(Trouble::Refused { .. }) => (if_denied, false),
            Some(Trouble::Unreachable(_) | Trouble::Stalled) => (if_unreachable, true),
            Some(Trouble::UnknownAuthority | Trouble::Certificate(_)) => {
                ("check its certificate, or add its CA to --s3-ca-file (s3.caConfigMap)", false)
            }
            None => (if_unreachable, false),
        };
        let problem = match &self.trouble {
            Some(Trouble::Refused { code, .. }) => code.clone(),
            Some(trouble) => trouble.to_string(),
            None => "invalid response".to_owned(),
        };
        StoreError::Role { service: format!("{name} at {}", self.address), problem, fix, is_temporary }
    }
}
