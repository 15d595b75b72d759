//! The Secret with a RaftUser's credentials.

use std::collections::BTreeMap;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Resource as _, ResourceExt as _};
use outrigger_tls::Issued;

use super::certificates::CommonNames;
use super::passwords::{Password, Passwords, raft_user_of};
use crate::certificates::{BUNDLE, Files, issued};
use crate::crd::user::RaftUser;

/// Names the RaftUser that a Secret was generated for.
const USER_LABEL: &str = "outrigger.dev/user";
const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "outrigger-operator");
/// The `spec.rotation` that the published credentials belong to.
const ROTATION_ANNOTATION: &str = "outrigger.dev/rotation";
pub(super) const USERNAME: &str = "username";
const PREVIOUS_USERNAME: &str = "previous-username";
const PASSWORD: &str = "password";
const NEXT_PASSWORD: &str = "next-password";
const PREVIOUS_PASSWORD: &str = "previous-password";

/// The name of a RaftUser's Secret.
#[must_use]
pub fn name(user: &RaftUser) -> String {
    format!("{}-{}", user.name_any(), user.spec.cluster)
}

/// Whether a Secret is this RaftUser's: it owns it, or the Secret was generated for its name and has lost its owner.
#[must_use]
pub fn belongs_to(secret: &Secret, user: &RaftUser) -> bool {
    let owners = secret.owner_references();
    let is_labelled = || labels(user).iter().all(|(key, value)| secret.labels().get(key) == Some(value));
    owners.iter().any(|owner| Some(&owner.uid) == user.metadata.uid.as_ref())
        || (owners.is_empty() && is_labelled())
}

fn labels(user: &RaftUser) -> BTreeMap<String, String> {
    [(USER_LABEL.to_owned(), user.name_any()), (MANAGED_BY.0.to_owned(), MANAGED_BY.1.to_owned())].into()
}

/// The stored passwords; `None` if the Secret has no generated password.
#[must_use]
pub fn passwords(live: Option<&Secret>, user: &RaftUser) -> Option<Passwords> {
    let stored = |key: &str| Password::parse(&live?.data.as_ref()?.get(key)?.0);
    Some(Passwords {
        published: stored(PASSWORD)?,
        next: stored(NEXT_PASSWORD),
        previous: stored(PREVIOUS_PASSWORD),
        rotation: live.and_then(rotation_of).unwrap_or(user.spec.rotation),
    })
}

/// The stored certificate, unless a rotation is due.
#[must_use]
pub fn certificate(live: Option<&Secret>, user: &RaftUser) -> Option<Issued> {
    let live = live.filter(|live| rotation_of(live).is_none_or(|rotation| rotation == user.spec.rotation))?;
    let data = live.data.iter().flatten();
    let files: Files =
        data.map(|(key, value)| (key.clone(), String::from_utf8_lossy(&value.0).into_owned())).collect();
    issued(&files, "tls")
}

/// The stored names of a certificate and its predecessor; `None` if the Secret has no certificate.
#[must_use]
pub fn common_names(live: Option<&Secret>, user: &RaftUser) -> Option<CommonNames> {
    let data = live?.data.as_ref().filter(|data| data.contains_key("tls.crt"))?;
    // An edited Secret must not get a certificate for another user.
    let stored = |key: &str| {
        String::from_utf8(data.get(key)?.0.clone()).ok().filter(|name| raft_user_of(name) == user.name_any())
    };
    Some(CommonNames {
        published: stored(USERNAME)?,
        previous: stored(PREVIOUS_USERNAME),
        rotation: live.and_then(rotation_of).unwrap_or(user.spec.rotation),
    })
}

fn rotation_of(secret: &Secret) -> Option<i64> {
    secret.annotations().get(ROTATION_ANNOTATION)?.parse().ok()
}

/// The credentials in a Secret.
#[derive(Clone, Copy, Debug)]
pub enum Credentials<'a> {
    /// A password, with its successor or predecessor.
    Passwords(&'a Passwords),
    /// A client certificate for the RaftUser's own name, and its key.
    Certificate(&'a Issued),
    /// A client certificate after a rotation, its key, and the valid names.
    RotatedCertificate(&'a Issued, &'a CommonNames),
}

/// How clients reach the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Server {
    /// The URL of the client Service.
    pub endpoint: String,
    /// The CA of the server certificate in PEM, if it is known.
    pub ca: Option<String>,
}

/// The desired Secret. It keeps the metadata of `live`, so it equals `live` if nothing has changed.
#[must_use]
pub fn build(
    user: &RaftUser,
    live: Option<&Secret>,
    server: &Server,
    credentials: Credentials<'_>,
) -> Secret {
    let mut data = vec![("endpoint", server.endpoint.as_str())];
    data.extend(server.ca.as_deref().map(|ca| (BUNDLE, ca)));
    let (username, rotation) = match credentials {
        Credentials::Passwords(Passwords { published, next, previous, rotation }) => {
            data.push((PASSWORD, published.expose()));
            data.extend(next.as_ref().map(|next| (NEXT_PASSWORD, next.expose())));
            data.extend(previous.as_ref().map(|previous| (PREVIOUS_PASSWORD, previous.expose())));
            (published.username(&user.name_any()), *rotation)
        }
        Credentials::Certificate(Issued { certificate, key }) => {
            data.extend([("tls.crt", certificate.as_str()), ("tls.key", key.as_str())]);
            (user.name_any(), user.spec.rotation)
        }
        Credentials::RotatedCertificate(Issued { certificate, key }, names) => {
            data.extend([("tls.crt", certificate.as_str()), ("tls.key", key.as_str())]);
            data.extend(names.previous.as_deref().map(|previous| (PREVIOUS_USERNAME, previous)));
            (names.published.clone(), names.rotation)
        }
    };
    data.push((USERNAME, &username));
    let data = data.into_iter().map(|(key, value)| (key.to_owned(), ByteString(value.into())));
    let mut secret = live.cloned().unwrap_or_default();
    secret.data = Some(data.collect());
    secret.metadata.name = Some(name(user));
    secret.metadata.namespace = user.namespace();
    secret.labels_mut().extend(labels(user));
    secret.annotations_mut().insert(ROTATION_ANNOTATION.to_owned(), rotation.to_string());
    if secret.owner_references().is_empty() {
        secret.owner_references_mut().extend(user.controller_owner_ref(&()));
    }
    secret
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn user(rotation: i64) -> RaftUser {
        let spec = serde_json::from_value(json!({"cluster": "orders", "rotation": rotation})).unwrap();
        let mut user = RaftUser::new("billing", spec);
        user.metadata.uid = Some("1".into());
        user
    }

    fn stored(user: &RaftUser, live: Option<&Secret>) -> Secret {
        let [published, next, previous] = [1, 2, 3].map(Password::from_random);
        let all = Passwords { published, next: Some(next), previous: Some(previous), rotation: 4 };
        let secret = build(user, live, &Server::default(), Credentials::Passwords(&all));
        assert_eq!(passwords(Some(&secret), user), Some(all));
        secret
    }

    #[test]
    fn passwords_are_read_back_and_an_edited_one_is_not() {
        let user = user(0);
        let mut secret = stored(&user, None);
        assert_eq!(stored(&user, Some(&secret)), secret);
        secret.data.as_mut().unwrap().insert(PASSWORD.into(), ByteString("hunter2".into()));
        assert_eq!(passwords(Some(&secret), &user), None);
    }

    #[test]
    fn a_certificate_is_kept_until_the_rotation_changes() {
        let issued = Issued { certificate: "certificate".into(), key: "key".into() };
        let live = build(&user(0), None, &Server::default(), Credentials::Certificate(&issued));
        assert_eq!(certificate(Some(&live), &user(0)), Some(issued));
        assert_eq!(certificate(Some(&live), &user(1)), None);
    }

    #[test]
    fn a_released_operators_secrets_keep_their_credentials() {
        for (commit, list) in crate::releases::recorded::<serde_json::Value>("users") {
            let (users, secrets) = list["items"].as_array().unwrap().split_at(2);
            for (user, live) in users.iter().zip(secrets) {
                let user: RaftUser = serde_json::from_value(user.clone()).unwrap();
                let live: Secret = serde_json::from_value(live.clone()).unwrap();
                assert!(belongs_to(&live, &user), "{commit}");
                let text = |key: &str| String::from_utf8(live.data.as_ref().unwrap()[key].0.clone()).unwrap();
                let server = Server { endpoint: text("endpoint"), ca: Some(text(BUNDLE)) };
                let (passwords, certificate) =
                    (passwords(Some(&live), &user), certificate(Some(&live), &user));
                let credentials = passwords.as_ref().map(Credentials::Passwords);
                let credentials = credentials.or(certificate.as_ref().map(Credentials::Certificate)).unwrap();
                assert_eq!(build(&user, Some(&live), &server, credentials), live, "{commit}");
            }
        }
    }

    #[test]
    fn only_generated_secrets_belong_to_a_user() {
        let user = user(0);
        let mut secret = stored(&user, None);
        assert!(belongs_to(&secret, &user));
        secret.owner_references_mut()[0].uid = "2".into();
        assert!(!belongs_to(&secret, &user), "it has another owner");
        secret.metadata.owner_references = None;
        assert!(belongs_to(&secret, &user), "it was restored without its owner");
        secret.metadata.labels = None;
        assert!(!belongs_to(&secret, &user), "somebody else created it");
    }
}
