//! A cluster's certificates, computed from the present ones and the time.
//!
//! There are two sets of files, each a Secret on Kubernetes and a directory of the local runner: the authority's, which only the operator
//! reads, and the members', which their sidecars read.
//!
//! Authorities are replaced with an overlap, so that any two members always trust each other: the successor is first only trusted, then it
//! signs, and its predecessor is dropped one overlap after all certificates were reissued. Nothing but the files is remembered, so an
//! operator that was away for a year takes the same steps in the same order.

mod authorities;
pub mod client;
pub mod provided;

use std::collections::BTreeMap;
use std::sync::Arc;

use outrigger_tls::{
    BACKDATED_SECONDS, Cluster, Ends, Identity, IssueError, Issued, Leaf, Material, Pem, Window,
};

use self::authorities::Authorities;

/// The members' file with all trusted authorities.
pub const BUNDLE: &str = "ca.crt";
/// The name of the operator's certificate where it is kept in files.
pub const OPERATOR: &str = "operator";

/// Files by name.
pub type Files = BTreeMap<String, String>;

/// How long certificates are valid, in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lifetimes {
    /// An authority.
    pub authority: i64,
    /// A member's certificate, and the operator's.
    pub leaf: i64,
    /// How long a change of the files may take to reach every member; a kubelet needs at most two minutes.
    pub overlap: i64,
}

impl Default for Lifetimes {
    fn default() -> Self {
        const DAY: i64 = 86_400;
        Self { authority: 3650 * DAY, leaf: 90 * DAY, overlap: 3600 }
    }
}

/// Both sets of files, and the operator's own certificate.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Certificates {
    /// The authority's files: `ca.crt` and `ca.key` sign; `next.*` will; `former.crt` did.
    pub authority: Files,
    /// The members' files: `ca.crt`, and `POD.crt` and `POD.key` for each.
    pub members: Files,
    /// The operator's own certificate, if it has one yet.
    pub operator: Option<Issued>,
}

impl std::fmt::Debug for Certificates {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Never the keys.
        let Self { authority, members, operator } = self;
        f.debug_struct("Certificates")
            .field("authority", &authority.keys())
            .field("members", &members.keys())
            .field("operator", operator)
            .finish()
    }
}

/// For whom certificates are made.
#[derive(Clone, Copy, Debug)]
pub struct Subjects<'a> {
    /// The cluster, as certificates name it.
    pub cluster: &'a Cluster,
    /// Its pods.
    pub pods: &'a [String],
    /// The domain of the pods' DNS names.
    pub zone: &'a str,
}

/// The certificates that must exist at `now`, in seconds since 1970.
///
/// Certificates that are still good stay as they are, byte for byte.
///
/// # Errors
/// [`IssueError`]: no randomness, or a name that no certificate can hold.
pub fn renew(
    kept: &Certificates,
    subjects: Subjects<'_>,
    now: i64,
    lifetimes: Lifetimes,
) -> Result<Certificates, IssueError> {
    let mut authorities = Authorities::read(kept, subjects.cluster, now);
    authorities.advance(subjects.cluster, now, lifetimes)?;
    let mut members = Files::new();
    let mut newest = None;
    for pod in subjects.pods {
        let identity = Identity::member(subjects.cluster.clone(), pod);
        let present = issued(&kept.members, pod).filter(|issued| authorities.keeps(issued, &identity, now));
        let issued = match present {
            Some(issued) => issued,
            None => {
                let dns_names = vec![format!("{pod}.{}", subjects.zone), pod.clone()];
                let window = Window { now, lifetime: lifetimes.leaf };
                authorities.signer().issue(&Leaf { identity, dns_names }, window)?
            }
        };
        newest = newest.max(Some(since(&issued).unwrap_or(now)));
        members.insert(format!("{pod}.crt"), issued.certificate);
        members.insert(format!("{pod}.key"), issued.key);
    }
    let operator = Identity::operator(subjects.cluster.clone());
    let operator = match kept.operator.clone().filter(|issued| authorities.keeps(issued, &operator, now)) {
        Some(present) => present,
        None => {
            let leaf = Leaf { identity: operator, dns_names: Vec::new() };
            authorities.signer().issue(&leaf, Window { now, lifetime: lifetimes.leaf })?
        }
    };
    authorities.forget_former(newest, now, lifetimes.overlap);
    members.insert(BUNDLE.to_owned(), authorities.bundle());
    Ok(Certificates { authority: authorities.into_files(), members, operator: Some(operator) })
}

/// How long a Job's certificate is valid, in seconds: longer than a Job may take.
const JOB_LIFETIME: i64 = 6 * 3600;

/// The files of a Job's certificate, as `--tls-dir` takes them; `None` if the authority cannot sign now.
///
/// # Errors
/// [`IssueError`]: no randomness, or a name that no certificate can hold.
pub fn for_job(authority: Files, identity: Identity, now: i64) -> Result<Option<Files>, IssueError> {
    for_worker(authority, identity, Window { now, lifetime: JOB_LIFETIME })
}

/// As [`for_job`], with another lifetime.
///
/// # Errors
/// As [`for_job`].
pub fn for_worker(authority: Files, identity: Identity, window: Window) -> Result<Option<Files>, IssueError> {
    let kept = Certificates { authority, ..Certificates::default() };
    let authorities = Authorities::read(&kept, &identity.cluster, window.now);
    let Some(signer) = authorities.present_signer() else { return Ok(None) };
    let leaf = Leaf { identity, dns_names: Vec::new() };
    let issued = signer.issue(&leaf, window)?;
    let files = [("tls.crt", issued.certificate), ("tls.key", issued.key), (BUNDLE, authorities.bundle())];
    Ok(Some(files.map(|(file, text)| (file.to_owned(), text)).into()))
}

/// The TLS material for the operator's connections.
///
/// # Errors
/// The operator has no certificate, or it cannot be used.
pub fn operators_ends(certificates: &Certificates) -> Result<Ends, UnusableError> {
    let operator = certificates.operator.as_ref().ok_or(UnusableError::None)?;
    let bundle = certificates.members.get(BUNDLE).map_or("", String::as_str);
    Ok(Ends::new(Arc::new(Material::read(&pem(operator, bundle))?))?)
}

/// Why the operator's certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum UnusableError {
    /// There is none.
    #[error("there is no certificate")]
    None,
    /// It cannot be read.
    #[error(transparent)]
    Material(#[from] outrigger_tls::MaterialError),
    /// rustls rejects it.
    #[error(transparent)]
    Tls(#[from] outrigger_tls::TlsError),
}

/// The certificate and the key of `name`, if both files exist.
#[must_use]
pub fn issued(files: &Files, name: &str) -> Option<Issued> {
    let file = |ending: &str| files.get(&format!("{name}.{ending}")).cloned();
    Some(Issued { certificate: file("crt")?, key: file("key")? })
}

/// A certificate with its key and the authorities that its holder trusts.
#[must_use]
pub fn pem(issued: &Issued, bundle: &str) -> Pem {
    Pem {
        certificate: issued.certificate.clone().into_bytes(),
        key: issued.key.clone().into_bytes(),
        authorities: bundle.as_bytes().to_vec(),
    }
}

/// When a certificate was made.
fn since(issued: &Issued) -> Option<i64> {
    let material = Material::read(&pem(issued, &issued.certificate)).ok()?;
    Some(material.validity().from + BACKDATED_SECONDS)
}

#[cfg(test)]
mod tests;
