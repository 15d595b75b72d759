//! Temporary credentials from STS or the EKS Pod Identity Agent, with errors that are told apart from the bucket's.

use std::sync::Arc;

use http::Uri;
use object_store::CredentialProvider;
use object_store::aws::{AmazonS3Builder, AwsCredential, AwsCredentialProvider};

use crate::connection::Connector;
use crate::dial::Dialer;
use crate::trouble::{Trouble, cause, is_transient};
use crate::{StoreError, url};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Service {
    Sts,
    PodIdentity,
}

/// Wraps a provider of `object_store`, which caches and refreshes the credentials.
#[derive(Debug)]
pub(crate) struct Role {
    provider: AwsCredentialProvider,
    service: Service,
    address: String,
}

impl Role {
    /// `builder` must be configured for the service.
    pub(crate) fn provider(
        service: Service,
        at: &Uri,
        builder: AmazonS3Builder,
        dialer: Dialer,
    ) -> Result<AwsCredentialProvider, StoreError> {
        let store = builder.with_http_connector(Connector { dialer, uploads: None }).build();
        let store = store.map_err(|error| StoreError::Settings(error.to_string()))?;
        let address = format!("{}:{}", url::host(at), url::port(at));
        Ok(Arc::new(Self { provider: Arc::clone(store.credentials()), service, address }))
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Role {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let trouble = match self.provider.get_credential().await {
            Ok(found)
                if fits_in_header(&found.key_id) && found.token.as_deref().is_none_or(fits_in_header) =>
            {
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
