//! `outrigger certs`: the peer port's certificates for a standalone cluster.
//!
//! Each directory appears complete or not at all, and none is ever replaced, so all of them belong to one CA.

use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use outrigger_text::{PathError, error_chain};

use crate::identity::{Cluster, Identity};
use crate::issue::{Authority, IssueError, Issued, Leaf, Window};

const CA: &str = "ca";
const ADMIN: &str = "admin";
/// Nothing renews these certificates, and their expiry costs the quorum. So all of them last as long as the CA.
const LIFETIME_SECONDS: i64 = 3650 * 86_400;

/// Why a directory of certificates cannot be created.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// The caller must name another member or directory.
    #[error("{0}")]
    Usage(String),
    /// A key or a certificate cannot be created.
    #[error(transparent)]
    Issue(#[from] IssueError),
    /// A file cannot be read or written.
    #[error(transparent)]
    File(#[from] PathError),
}

/// Loads or creates the CA in `dir`; `now` is in Unix seconds. Each step of the iterator then creates the directory of the administrator
/// or of a member unless it exists, and returns its path and whether it is new.
///
/// # Errors
/// [`CertsError`].
pub fn create_certs(
    dir: &Path,
    members: &[String],
    now: i64,
) -> Result<impl Iterator<Item = Result<(PathBuf, bool), CertsError>>, CertsError> {
    // Each cluster has its own CA, so the name need not tell clusters apart.
    let cluster = Cluster { namespace: "standalone".to_owned(), name: "outrigger".to_owned() };
    let mut holders = vec![(ADMIN, Identity::operator(cluster.clone()))];
    for name in members {
        holders.push((name, member(&cluster, name)?));
    }
    let (authority, window) = authority(dir, &cluster, now)?;
    Ok(holders.into_iter().map(move |(name, identity)| {
        let path = dir.join(name);
        let is_new = !path.exists();
        if is_new {
            let Issued { certificate, key } =
                authority.issue(&Leaf { identity, dns_names: Vec::new() }, window)?;
            let files =
                [("ca.crt", &authority.issued().certificate), ("tls.crt", &certificate), ("tls.key", &key)];
            write(dir, name, &files)?;
        }
        Ok((path, is_new))
    }))
}

fn member(cluster: &Cluster, name: &str) -> Result<Identity, CertsError> {
    let identity = Identity::member(cluster.clone(), name);
    let is_valid = identity.to_string().parse().as_ref() == Ok(&identity) && !name.starts_with('.');
    if !is_valid || [CA, ADMIN].contains(&name) {
        return Err(CertsError::Usage(format!(
            "{name:?} cannot be a member's name: use lowercase letters, digits, dashes and dots, as in orders-0, and neither {CA} nor {ADMIN}"
        )));
    }
    Ok(identity)
}

/// Loads the CA, or creates it in an empty directory. Also returns the validity of the certificates that it issues now.
fn authority(dir: &Path, cluster: &Cluster, now: i64) -> Result<(Authority, Window), CertsError> {
    let path = dir.join(CA);
    if !path.exists() {
        let entries = fs::create_dir_all(dir).and_then(|()| fs::read_dir(dir));
        if entries.map_err(PathError::of(dir, "created"))?.next().is_some() {
            return Err(CertsError::Usage(format!(
                "{dir:?} is not empty and has no CA: put the cluster's CA back at {path:?}, or name a new directory for a new cluster"
            )));
        }
        let minted = Authority::mint(cluster, Window { now, lifetime: LIFETIME_SECONDS })?;
        let Issued { certificate, key } = minted.issued();
        write(dir, CA, &[("ca.crt", certificate), ("ca.key", key)])?;
    }
    let read =
        |name: &str| fs::read_to_string(path.join(name)).map_err(PathError::of(&path.join(name), "read"));
    let unusable = |problem: String| {
        CertsError::Usage(format!(
            "the CA in {path:?} cannot be used: {problem}; restore it, or name a new directory for a new CA"
        ))
    };
    let authority = Authority::load(cluster, Issued { certificate: read("ca.crt")?, key: read("ca.key")? })
        .map_err(|error| unusable(error_chain(&error)))?;
    let until = authority.validity().map_err(|error| unusable(error_chain(&error)))?.until;
    if until <= now {
        return Err(unusable("it has expired".to_owned()));
    }
    Ok((authority, Window { now, lifetime: until - now }))
}

/// Creates `parent/name` with these files, for their owner alone.
fn write(parent: &Path, name: &str, files: &[(&str, &String)]) -> Result<(), CertsError> {
    let path = parent.join(name);
    let write_all = || {
        let mut temporary =
            tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(parent)?;
        for (name, text) in files {
            let mut file =
                File::options().write(true).create_new(true).mode(0o600).open(temporary.path().join(name))?;
            file.write_all(text.as_bytes())?;
            file.sync_all()?;
        }
        File::open(temporary.path())?.sync_all()?;
        fs::rename(temporary.path(), &path)?;
        temporary.disable_cleanup(true);
        File::open(parent)?.sync_all()
    };
    Ok(write_all().map_err(PathError::of(&path, "written"))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Material, Source};

    fn run(dir: &Path, member: &str) -> Result<(), CertsError> {
        let now = time::OffsetDateTime::now_utc().unix_timestamp();
        create_certs(dir, &[member.to_owned()], now)?.try_for_each(|created| created.map(drop))
    }

    #[test]
    fn a_later_member_gets_the_same_ca_and_nothing_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path();
        let read = |name: &str| Source { directory: dir.join(name), name: "tls".to_owned() }.read().unwrap();
        run(dir, "a").unwrap();
        let first = read("a");
        run(dir, "b").unwrap();
        run(dir, "a").unwrap();
        assert!(read("a") == first && read("b").authorities == first.authorities);
        assert_eq!(Material::read(&read("b")).unwrap().identity().member_name(), Some("b"));
        for key in ["ca/ca.key", "admin/tls.key", "a/tls.key"] {
            assert_eq!(fs::metadata(dir.join(key)).unwrap().permissions().mode() & 0o077, 0, "{key}");
        }
        fs::remove_dir_all(dir.join(CA)).unwrap();
        assert!(run(dir, "c").unwrap_err().to_string().contains("has no CA"));
    }

    #[test]
    fn an_invalid_name_is_refused_before_anything_is_written() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["", "..", "a/b", "Orders", "a,b", CA, ADMIN] {
            let error = run(&folder.path().join("tls"), name).unwrap_err().to_string();
            assert!(error.contains("cannot be a member's name"), "{name}: {error}");
        }
        assert!(!folder.path().join("tls").exists());
    }
}
