//! The sources of S3 credentials. There is no fallback to the instance metadata service.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use http::Uri;
use object_store::StaticCredentialProvider;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredential, AwsCredentialProvider};

use crate::dial::Dialer;
use crate::role::{Role, Service, fits_in_header};
use crate::{S3, StoreError, url};

const STS_URL: &str = "AWS_ENDPOINT_URL_STS";
const WEB_TOKEN: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const AGENT_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const AGENT_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
/// The node-local addresses of the EKS Pod Identity Agent.
const AGENT_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 170, 23)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x23)),
];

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
        /// The URL of STS; AWS's in the bucket's region if absent.
        service: Option<String>,
    },
    /// The role that EKS Pod Identity associates with the service account.
    PodIdentity {
        /// The token's file.
        token_file: String,
        /// The URL of the agent.
        agent: String,
    },
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Key { .. } => "Key",
            Self::WebIdentity { .. } => "WebIdentity",
            Self::PodIdentity { .. } => "PodIdentity",
        })
    }
}

impl Credentials {
    /// The first source whose variables are set, in the order of the AWS SDKs.
    ///
    /// Values are trimmed, because a Secret made with `echo … | base64` ends in a newline.
    #[must_use]
    pub fn from_env(variable: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let given = |name: &str| Some(variable(name)?.trim().to_owned()).filter(|value| !value.is_empty());
        if let (Some(id), Some(secret)) = (given("AWS_ACCESS_KEY_ID"), given("AWS_SECRET_ACCESS_KEY")) {
            return Some(Self::Key { id, secret, token: given("AWS_SESSION_TOKEN") });
        }
        if let (Some(token_file), Some(role)) = (given(WEB_TOKEN), given("AWS_ROLE_ARN")) {
            return Some(Self::WebIdentity { token_file, role, service: given(STS_URL) });
        }
        Some(Self::PodIdentity { token_file: given(AGENT_TOKEN)?, agent: given(AGENT_URL)? })
    }

    /// Validates the source without sending a request. `dialer` has no proxy.
    pub(crate) fn provider(
        self,
        settings: &S3,
        builder: AmazonS3Builder,
        dialer: Dialer,
    ) -> Result<AwsCredentialProvider, StoreError> {
        match self {
            Self::Key { id, secret, token } => {
                check_header("AWS_ACCESS_KEY_ID", &id)?;
                check_header("AWS_SESSION_TOKEN", token.as_deref().unwrap_or_default())?;
                Ok(Arc::new(StaticCredentialProvider::new(AwsCredential {
                    key_id: id,
                    secret_key: secret,
                    token,
                })))
            }
            Self::WebIdentity { token_file, role, service } => {
                read_token(WEB_TOKEN, &token_file)?;
                let sts = url::parse(STS_URL, &service.unwrap_or_else(|| url::aws("sts", &settings.region)))?;
                if !url::is_tls(&sts) && !settings.config.allow_plaintext {
                    let fix = "use https://, or set --s3-allow-plaintext (s3.allowPlaintext)";
                    return Err(StoreError::Settings(format!("{STS_URL} has no TLS: {fix}")));
                }
                let builder = builder
                    .with_config(AmazonS3ConfigKey::WebIdentityTokenFile, token_file)
                    .with_config(AmazonS3ConfigKey::RoleArn, role)
                    .with_config(AmazonS3ConfigKey::StsEndpoint, sts.to_string());
                let dialer = Dialer { proxy: settings.config.proxies.for_url(&sts)?, ..dialer };
                Role::provider(Service::Sts, &sts, builder, dialer)
            }
            Self::PodIdentity { token_file, agent } => {
                check_header(
                    &format!("the token in {token_file:?}"),
                    &read_token(AGENT_TOKEN, &token_file)?,
                )?;
                let agent = agent_url(&agent)?;
                let builder = builder
                    .with_config(AmazonS3ConfigKey::ContainerAuthorizationTokenFile, token_file)
                    .with_config(AmazonS3ConfigKey::ContainerCredentialsFullUri, agent.to_string());
                Role::provider(Service::PodIdentity, &agent, builder, dialer)
            }
        }
    }
}

/// The agent speaks plain HTTP, which is accepted only if the token stays on this node.
fn agent_url(text: &str) -> Result<Uri, StoreError> {
    let agent = url::parse(AGENT_URL, text)?;
    let is_agent = url::host(&agent).parse().is_ok_and(|address: IpAddr| AGENT_ADDRESSES.contains(&address));
    if url::is_tls(&agent) || url::is_loopback(&agent) || is_agent {
        return Ok(agent);
    }
    let fix = "use https://, a loopback address, or the address of the EKS Pod Identity Agent";
    Err(StoreError::Settings(format!("{AGENT_URL} is {text:?}, which has no TLS: {fix}")))
}

pub(crate) fn read_token(variable: &str, path: &str) -> Result<String, StoreError> {
    std::fs::read_to_string(path)
        .map_err(|error| StoreError::Settings(format!("cannot read {variable} {path:?}: {error}")))
}

fn check_header(name: &str, value: &str) -> Result<(), StoreError> {
    if fits_in_header(value) {
        return Ok(());
    }
    Err(StoreError::Settings(format!("{name} contains a line break or another control character: remove it")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_trimmed_and_keys_come_before_roles() {
        let variables = [
            ("AWS_ACCESS_KEY_ID", "id\n"),
            ("AWS_SECRET_ACCESS_KEY", " a secret\r\n"),
            ("AWS_SESSION_TOKEN", "\n"),
            (WEB_TOKEN, "web"),
            ("AWS_ROLE_ARN", "role\n"),
            (AGENT_TOKEN, "pod"),
            (AGENT_URL, "agent"),
        ];
        let from = |first: usize| {
            let set = &variables[first..];
            Credentials::from_env(|name| {
                set.iter().find(|(set, _)| *set == name).map(|(_, value)| (*value).to_owned())
            })
        };
        assert_eq!(
            from(0),
            Some(Credentials::Key { id: "id".into(), secret: "a secret".into(), token: None })
        );
        assert_eq!(
            from(1),
            Some(Credentials::WebIdentity { token_file: "web".into(), role: "role".into(), service: None })
        );
        assert_eq!(
            from(4),
            Some(Credentials::PodIdentity { token_file: "pod".into(), agent: "agent".into() })
        );
        assert_eq!(from(6), None);
    }

    #[test]
    fn the_agent_may_use_plain_http_only_on_this_node() {
        for (text, is_accepted) in [
            ("http://169.254.170.23/v1/credentials", true),
            ("http://[fd00:ec2::23]/v1/credentials", true),
            ("http://127.0.0.1:8080/", true),
            ("https://agent.example/", true),
            ("http://agent.example/", false),
            ("http://10.0.0.1/", false),
            ("agent", false),
        ] {
            assert_eq!(agent_url(text).is_ok(), is_accepted, "{text}");
        }
    }
}
