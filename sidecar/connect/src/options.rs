//! Which members to connect to, and as whom. Errors name each option by its flag.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

/// How to reach a member.
#[derive(Clone, Debug)]
pub struct Options {
    /// The client ports, as `HOST:PORT` with or without a scheme.
    pub endpoint: Vec<String>,
    /// The admin port, or `unix:PATH` of the admin socket.
    pub admin_endpoint: Option<String>,
    /// The directory of the certificate for the admin port. Without it, the connection is plaintext.
    pub tls_dir: Option<PathBuf>,
    /// The base name of the files in that directory.
    pub tls_name: String,
    /// How long to wait for a response.
    pub timeout: Duration,
    /// TLS and the user on the client port.
    pub client: ClientOptions,
}

/// TLS and the user on the client port, as etcdctl takes them. An empty value counts as absent.
#[derive(Clone, Default)]
pub struct ClientOptions {
    /// The file of the CAs that verify the server.
    pub cacert: Option<String>,
    /// The file of the client certificate.
    pub cert: Option<String>,
    /// The file of its private key.
    pub cert_key: Option<String>,
    /// Whether the server's certificate is not verified, in one of Go's spellings of a boolean.
    pub insecure_skip_tls_verify: Option<String>,
    /// `NAME` or `NAME:PASSWORD`.
    pub user: Option<String>,
    /// With it, `user` is only a name.
    pub password: Option<String>,
    /// The contents of files that are on another machine, by the name that stands for their path.
    pub files: BTreeMap<String, Vec<u8>>,
}

impl fmt::Debug for ClientOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientOptions")
            .field("cacert", &self.cacert)
            .field("cert", &self.cert)
            .finish_non_exhaustive()
    }
}

impl ClientOptions {
    /// The user, and the password if one is given.
    #[must_use]
    pub fn credentials(&self) -> Option<(&str, Option<&str>)> {
        let user = given(self.user.as_ref())?;
        Some(match (given(self.password.as_ref()), user.split_once(':')) {
            (Some(password), _) => (user, Some(password)),
            (None, Some((name, password))) => (name, Some(password)),
            (None, None) => (user, None),
        })
    }

    /// The user and password to authenticate with. As in etcdctl, there are none if either is empty.
    pub(crate) fn login(&self) -> Option<(&str, &str)> {
        let (name, password) = self.credentials()?;
        Some((name, password?)).filter(|(name, password)| !name.is_empty() && !password.is_empty())
    }
}

/// As for etcdctl, an empty value counts as absent.
pub(crate) fn given(value: Option<&String>) -> Option<&str> {
    value.map(String::as_str).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_split_as_etcdctl_splits_it() {
        for (user, password, expected) in [
            ("", "secret", None),
            ("app", "", Some(("app", None))),
            ("app:se:cret", "", Some(("app", Some("se:cret")))),
            ("ns:app", "secret", Some(("ns:app", Some("secret")))),
        ] {
            let args =
                ClientOptions { user: Some(user.into()), password: Some(password.into()), ..<_>::default() };
            assert_eq!(args.credentials(), expected);
            assert!(!format!("{args:?}").contains("cret"));
        }
    }

    #[test]
    fn an_empty_name_or_password_does_not_authenticate() {
        for (user, expected) in [(":", None), ("app:", None), (":pw", None), ("app:pw", Some(("app", "pw")))]
        {
            assert_eq!(
                ClientOptions { user: Some(user.into()), ..<_>::default() }.login(),
                expected,
                "{user}"
            );
        }
    }
}
