//! The name in a certificate: one URI, `outrigger://NAMESPACE/CLUSTER/` and then `member/POD`, `operator`, `job/backup` or `job/restore`.

use std::fmt;
use std::str::FromStr;

use rustls_pki_types::CertificateDer;
use webpki::EndEntityCert;

const SCHEME: &str = "outrigger://";

/// A cluster, as certificates name it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Cluster {
    /// The namespace of its resource.
    pub namespace: String,
    /// The resource's name.
    pub name: String,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The kind of a certificate's holder, within a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Who {
    /// The member with this name, which is its pod's.
    Member(String),
    /// The party that decides on membership: the operator, the local runner, or a person in their place.
    Operator,
    /// A Job that saves the members' keys elsewhere: it may read them all, and nothing else.
    BackupJob,
    /// A Job that gives an empty disk a snapshot file: it may do that, and nothing else.
    RestoreJob,
}

/// The holder that a certificate names.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Identity {
    /// The holder's cluster.
    pub cluster: Cluster,
    /// The holder within that cluster.
    pub who: Who,
}

/// Why a name is not valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IdentityError {
    /// The text has another form.
    #[error(
        "{0:?} is not an Outrigger identity: expected outrigger://NAMESPACE/CLUSTER/ and then member/POD, operator, job/backup or job/restore"
    )]
    Malformed(String),
    /// The certificate cannot be read.
    #[error("the certificate cannot be read: {0}")]
    Certificate(String),
    /// The certificate has no name, or more than one.
    #[error("the certificate has {0} Outrigger identities (outrigger://…) and must have one")]
    Count(usize),
}

impl Identity {
    /// A member.
    #[must_use]
    pub fn member(cluster: Cluster, pod: &str) -> Self {
        Self { cluster, who: Who::Member(pod.to_owned()) }
    }

    /// The operator.
    #[must_use]
    pub fn operator(cluster: Cluster) -> Self {
        Self { cluster, who: Who::Operator }
    }

    /// The name in a certificate, whether or not the certificate is trusted.
    ///
    /// # Errors
    /// The certificate cannot be read, or does not have exactly one name.
    pub fn of(certificate: &CertificateDer<'_>) -> Result<Self, IdentityError> {
        let parsed = EndEntityCert::try_from(certificate)
            .map_err(|error| IdentityError::Certificate(error.to_string()))?;
        let names: Vec<&str> = parsed.valid_uri_names().filter(|name| name.starts_with(SCHEME)).collect();
        match names.as_slice() {
            [name] => name.parse(),
            [] | [_, _, ..] => Err(IdentityError::Count(names.len())),
        }
    }

    /// The member's name, if it is a member.
    #[must_use]
    pub fn member_name(&self) -> Option<&str> {
        match &self.who {
            Who::Member(name) => Some(name),
            Who::Operator | Who::BackupJob | Who::RestoreJob => None,
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SCHEME}{}", self.cluster)?;
        match &self.who {
            Who::Member(name) => write!(f, "/member/{name}"),
            Who::Operator => f.write_str("/operator"),
            Who::BackupJob => f.write_str("/job/backup"),
            Who::RestoreJob => f.write_str("/job/restore"),
        }
    }
}

impl FromStr for Identity {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<Self, IdentityError> {
        let malformed = || IdentityError::Malformed(text.to_owned());
        let path = text.strip_prefix(SCHEME).ok_or_else(malformed)?;
        let parts: Vec<&str> = path.split('/').collect();
        if !parts.iter().all(|part| is_name(part)) {
            return Err(malformed());
        }
        let cluster =
            |namespace: &str, name: &str| Cluster { namespace: namespace.to_owned(), name: name.to_owned() };
        match parts.as_slice() {
            [namespace, name, "member", pod] => Ok(Self::member(cluster(namespace, name), pod)),
            [namespace, name, "operator"] => Ok(Self::operator(cluster(namespace, name))),
            [namespace, name, "job", "backup"] => {
                Ok(Self { cluster: cluster(namespace, name), who: Who::BackupJob })
            }
            [namespace, name, "job", "restore"] => {
                Ok(Self { cluster: cluster(namespace, name), who: Who::RestoreJob })
            }
            _ => Err(malformed()),
        }
    }
}

/// Whether the text may be the name of a namespace, a cluster or a pod.
///
/// Anything else (an escape, a query) is refused, so that a name has only one spelling.
fn is_name(text: &str) -> bool {
    let is_inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-.".contains(&byte);
    !text.is_empty() && text.len() <= 253 && text.bytes().all(is_inner)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_four_forms_are_names() {
        let cluster = Cluster { namespace: "shop".into(), name: "orders".into() };
        let good = [
            ("outrigger://shop/orders/member/orders-0", Identity::member(cluster.clone(), "orders-0")),
            ("outrigger://shop/orders/operator", Identity::operator(cluster.clone())),
            (
                "outrigger://shop/orders/job/backup",
                Identity { cluster: cluster.clone(), who: Who::BackupJob },
            ),
            ("outrigger://shop/orders/job/restore", Identity { cluster, who: Who::RestoreJob }),
        ];
        for (text, identity) in good {
            assert_eq!(text.parse(), Ok(identity.clone()));
            assert_eq!(identity.to_string(), text);
        }
        for text in [
            "",
            "shop/orders/operator",
            "https://shop/orders/operator",
            "outrigger://shop/orders",
            "outrigger://shop/orders/operator/",
            "outrigger://shop//operator",
            "outrigger://shop/orders/member",
            "outrigger://shop/orders/member/",
            "outrigger://shop/orders/member/orders-0/x",
            "outrigger://shop/orders/member/orders%2d0",
            "outrigger://shop/orders/member/Orders-0",
            "outrigger://shop/orders/operator?x",
            "outrigger://shop/orders/admin",
            "outrigger://shop/orders/job",
            "outrigger://shop/orders/job/other",
        ] {
            assert_eq!(text.parse::<Identity>(), Err(IdentityError::Malformed(text.to_owned())), "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_read_is_what_was_written(text in "outrigger://[a-z0-9./-]{0,40}(member|operator|job/backup|job/restore)?[a-z/-]{0,9}") {
            if let Ok(identity) = text.parse::<Identity>() {
                prop_assert_eq!(identity.to_string(), text);
            }
        }
    }
}
