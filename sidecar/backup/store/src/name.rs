//! What a backup is called: `PREFIX/NAMESPACE/CLUSTER/CLUSTER-ID/scheduled/20261129T120000Z-LABEL-ATTEMPT.db`.
//!
//! Files of the schedule have a folder of their own, in which old ones are deleted; what a person asked for is under `requested`. Each attempt has
//! a key of its own, so that no two ever write the same one. The attempt may end with a [`Mark`].

use md5::{Digest as _, Md5};
use outrigger_proto::ancestry::cluster_id;
use time::format_description::BorrowedFormatItem;
use time::macros::format_description;
use time::{OffsetDateTime, PrimitiveDateTime};

/// Longest part of a name, in bytes: a pod's name.
const MAX_PART_BYTES: usize = 253;
const STAMP: &[BorrowedFormatItem<'_>] = format_description!("[year][month][day]T[hour][minute][second]Z");
const STAMP_BYTES: usize = 16;
const SITE: &str = ".site-";
const CHECKSUM: &str = ".sha256-";
const UNCONFIRMED: &str = ".unconfirmed";
const MAX_SITE_BYTES: usize = 32;

/// Why a name cannot be part of a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The cluster's name has another form.
    #[error("{0:?} is not a cluster name: write NAMESPACE/CLUSTER")]
    Cluster(String),
    /// A label or an attempt has letters that a key may not have.
    #[error(
        "{0:?} cannot be part of a file's name: use 1 to 253 letters, digits, dots, dashes and underscores, and no dot first"
    )]
    Part(String),
    /// A site has characters that a mark may not have.
    #[error("{0:?} is not a site: use 1 to 32 letters, digits and dashes")]
    Site(String),
}

/// Where a backup was taken; see [`crate::succession`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark<'a> {
    /// The site of its cluster.
    pub site: &'a str,
    /// False if that cluster may be a copy of one at another site.
    pub is_confirmed: bool,
}

impl<'a> Mark<'a> {
    /// The mark in a key, if it has one.
    #[must_use]
    pub fn of(key: &'a str) -> Option<Self> {
        let name = key.rsplit('/').next()?;
        let name = name.strip_suffix(".db").or_else(|| name.strip_suffix(".base"))?;
        let unconfirmed = name.strip_suffix(UNCONFIRMED);
        let (_, site) = unconfirmed.unwrap_or(name).rsplit_once(SITE)?;
        is_site(site).then_some(Self { site, is_confirmed: unconfirmed.is_none() })
    }

    /// An attempt with this mark, for [`file()`].
    #[must_use]
    pub fn after(self, attempt: &str) -> String {
        format!("{attempt}{SITE}{}{}", self.site, if self.is_confirmed { "" } else { UNCONFIRMED })
    }
}

/// The first half of a stored file's SHA-256. In a file's name, it lets anyone verify the file without decrypting it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Checksum(u128);

impl Checksum {
    /// Shortens a SHA-256.
    #[must_use]
    pub fn new(sha256: &[u8]) -> Self {
        Self(u128::from_be_bytes(sha256.first_chunk().copied().unwrap_or_default()))
    }

    /// The checksum in a key, if it has one.
    #[must_use]
    pub fn of(key: &str) -> Option<Self> {
        let (_, rest) = key.rsplit('/').next()?.rsplit_once(CHECKSUM)?;
        let digits = rest.split('.').next().filter(|digits| digits.len() == 32)?;
        u128::from_str_radix(digits, 16).ok().map(Self)
    }

    /// The start of a file's name, followed by this checksum.
    #[must_use]
    pub fn after(self, start: &str) -> String {
        format!("{start}{CHECKSUM}{:032x}", self.0)
    }
}

/// Validates the name of a site.
///
/// # Errors
/// [`NameError::Site`].
pub fn site(text: &str) -> Result<String, NameError> {
    if is_site(text) { Ok(text.to_owned()) } else { Err(NameError::Site(text.to_owned())) }
}

/// The folder of one cluster's backups in a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Home(String);

impl Home {
    /// `cluster` is `NAMESPACE/CLUSTER`; `prefix` may be empty.
    ///
    /// # Errors
    /// [`NameError::Cluster`].
    pub fn new(prefix: &str, cluster: &str) -> Result<Self, NameError> {
        let is_name =
            cluster.split_once('/').is_some_and(|(namespace, name)| is_part(namespace) && is_part(name));
        if !is_name {
            return Err(NameError::Cluster(cluster.to_owned()));
        }
        Ok(Self(under(prefix, cluster)))
    }

    /// The path, without a slash at its end.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.0
    }

    /// Where the files of one life of the cluster are: a cluster that is founded anew has another id.
    #[must_use]
    pub fn folder(&self, cluster_id: u64, is_scheduled: bool) -> String {
        let kind = if is_scheduled { "scheduled" } else { "requested" };
        format!("{}/{kind}", self.cluster_folder(cluster_id))
    }

    /// The folder with all backups of one cluster ID.
    #[must_use]
    pub fn cluster_folder(&self, cluster_id: u64) -> String {
        format!("{}/{cluster_id:016x}", self.0)
    }
}

/// The folder of a file's cluster ID: a key ends with CLUSTER-ID/KIND/FILE.
#[must_use]
pub fn cluster_folder(key: &str) -> &str {
    key.rsplitn(3, '/').last().unwrap_or_default()
}

/// The folder of a cluster's name and the cluster ID, if this is the folder of a cluster ID.
#[must_use]
pub fn split_cluster_folder(folder: &str) -> Option<(&str, &str)> {
    folder.rsplit_once('/').filter(|(_, id)| id.len() == 16 && u64::from_str_radix(id, 16).is_ok())
}

/// The cluster IDs that a text may mean, as folders spell them. etcdctl prints an ID without leading zeros, or in decimal in its JSON.
#[must_use]
pub fn cluster_ids(text: &str) -> Vec<String> {
    let text = text.trim().to_ascii_lowercase();
    let hexadecimal = u64::from_str_radix(text.strip_prefix("0x").unwrap_or(&text), 16).ok();
    let mut ids: Vec<String> = hexadecimal.into_iter().chain(text.parse().ok()).map(cluster_id).collect();
    ids.dedup();
    ids
}

/// 32 hexadecimal digits that stand for these bytes in a name. They detect accidents, not forgeries.
pub(crate) fn fingerprint(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(&Md5::digest(bytes))
}

/// A path below a prefix, which may be empty or end with a slash.
#[must_use]
pub fn under(prefix: &str, path: &str) -> String {
    let prefix = prefix.trim_matches('/');
    if prefix.is_empty() { path.to_owned() } else { format!("{prefix}/{path}") }
}

/// A file's name; `taken` is in seconds since 1970.
///
/// # Errors
/// [`NameError::Part`].
pub fn file(taken: i64, label: &str, attempt: &str) -> Result<String, NameError> {
    for part in [label, attempt] {
        if !is_part(part) {
            return Err(NameError::Part(part.to_owned()));
        }
    }
    let at = OffsetDateTime::from_unix_timestamp(taken).unwrap_or(OffsetDateTime::UNIX_EPOCH);
    let stamp = at.format(STAMP).unwrap_or_default();
    // A Job's pods are called by the backup's name, too.
    let attempt = attempt
        .strip_prefix(label)
        .and_then(|rest| rest.strip_prefix('-'))
        .filter(|rest| !rest.is_empty())
        .unwrap_or(attempt);
    Ok(format!("{stamp}-{label}-{attempt}.db"))
}

/// When a file with this key was taken, in seconds since 1970; `None` if [`file()`] did not name it.
#[must_use]
pub fn taken(key: &str) -> Option<i64> {
    let name = key.rsplit('/').next()?;
    let rest = name.strip_suffix(".db")?.get(STAMP_BYTES..)?;
    let (label, attempt) = rest.strip_prefix('-')?.split_once('-')?;
    if !is_part(label) || !is_part(attempt) {
        return None;
    }
    let at = PrimitiveDateTime::parse(name.get(..STAMP_BYTES)?, STAMP).ok()?;
    Some(at.assume_utc().unix_timestamp())
}

fn is_site(text: &str) -> bool {
    (1..=MAX_SITE_BYTES).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
}

fn is_part(text: &str) -> bool {
    let fits = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=MAX_PART_BYTES).contains(&text.len()) && !text.starts_with('.') && text.bytes().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_says_whose_file_it_is_and_when_it_was_taken() {
        let home = Home::new("/prod/", "shop/orders").unwrap();
        let name = file(1_795_953_600, "nightly", "orders-nightly-x7k2p").unwrap();
        let key = format!("{}/{name}", home.folder(0xfac1, true));
        assert_eq!(
            key,
            "prod/shop/orders/000000000000fac1/scheduled/20261129T120000Z-nightly-orders-nightly-x7k2p.db"
        );
        assert_eq!(taken(&key), Some(1_795_953_600));
        assert_eq!(file(0, "a", "a-save-x").unwrap(), "19700101T000000Z-a-save-x.db", "no name twice");
        assert_eq!(file(0, "a", "a-").unwrap(), "19700101T000000Z-a-a-.db", "something has to be left of it");
        assert_eq!(
            Home::new("", "shop/orders").unwrap().folder(1, false),
            "shop/orders/0000000000000001/requested"
        );
    }

    #[test]
    fn a_cluster_id_may_be_spelled_as_etcdctl_prints_it() {
        for text in ["09fe86c88f4f1b7d", "9fe86c88f4f1b7d", " 0x9FE86C88F4F1B7D", "720161186381765501"] {
            assert_eq!(cluster_ids(text), ["09fe86c88f4f1b7d"], "{text}");
        }
        assert_eq!(cluster_ids("10"), ["0000000000000010", "000000000000000a"]);
        assert!(cluster_ids("").is_empty() && cluster_ids("orders").is_empty());
    }

    #[test]
    fn what_could_lead_elsewhere_is_no_name() {
        for cluster in ["orders", "shop/orders/x", "shop/..", "/orders", "shop/", "", "shop/or ders"] {
            assert_eq!(Home::new("", cluster), Err(NameError::Cluster(cluster.to_owned())));
        }
        for part in ["", "..", "a/b", ".a", "a\nb", "ä"] {
            assert_eq!(file(0, part, "x"), Err(NameError::Part(part.to_owned())));
            assert_eq!(file(0, "x", part), Err(NameError::Part(part.to_owned())));
        }
    }

    #[test]
    fn what_others_named_has_no_time() {
        for key in [
            "a/20261129T120000Z-x.db",
            "a/20261129T120000Z-x-y.txt",
            "a/20261329T120000Z-x-y.db",
            "a/20261129T1200Z-x-y.db",
            "a/notes.db",
            "a/",
            "",
        ] {
            assert_eq!(taken(key), None, "{key}");
        }
    }
}
