//! Extended attributes and ACLs as PAX records. libarchive's tar(5) describes the keys.

use std::io;

use data_encoding::BASE64_NOPAD;
use outrigger_files::{ACCESS_ACL, Attribute, Attributes, DEFAULT_ACL};
use percent_encoding::percent_decode;
use tar::EntryType;

use super::Records;
use super::acl::Acl;

/// Its value is the attribute's. GNU tar, star and bsdtar all read it.
const RAW: &[u8] = b"SCHILY.xattr.";
const BASE64: &[u8] = b"LIBARCHIVE.xattr.";
const ACL_TEXTS: [(&[u8], &str); 2] =
    [(ACCESS_ACL, "SCHILY.acl.access"), (DEFAULT_ACL, "SCHILY.acl.default")];
const NFS4_ACL: &str = "SCHILY.acl.ace";
/// The limits of Linux.
const MAX_NAME_BYTES: usize = 255;
const MAX_VALUE_BYTES: usize = 64 << 10;

impl Records {
    /// The stored attributes of an entry, and the permission bits that its ACL implies. It refuses those that no node could set.
    pub(crate) fn attributes(&self, kind: EntryType) -> io::Result<(Attributes, Option<u32>)> {
        if self.get(NFS4_ACL).is_some() {
            return Err(io::Error::other(
                "it has an NFSv4 ACL, which cannot be stored: create the archive with --no-acls",
            ));
        }
        let mut attributes: Attributes =
            self.0.iter().filter_map(|(key, value)| attribute(key, value)).collect::<io::Result<_>>()?;
        let mut mode = None;
        for (name, key) in ACL_TEXTS {
            let text = || self.get(key).filter(|text| !text.is_empty()).map(Acl::parse);
            let acl = attributes.get(name).map(Acl::decode).or_else(text).transpose()?;
            mode = mode.or(acl.as_ref().filter(|_| name == ACCESS_ACL).map(Acl::mode));
            let kept = acl.filter(|acl| name == DEFAULT_ACL || acl.is_extended());
            attributes = attributes.with(name, kept.map(|acl| acl.encode()).as_deref());
        }
        if let Some(Attribute { name, .. }) =
            attributes.iter().find(|attribute| !is_possible(attribute, kind))
        {
            return Err(io::Error::other(format!(
                "Linux does not allow its extended attribute {}: remove that, or create the archive with --no-xattrs",
                name.escape_ascii()
            )));
        }
        Ok((attributes, mode))
    }
}

/// The key of an attribute's record. It escapes the same bytes as GNU tar.
pub(super) fn key_of(name: &[u8]) -> Vec<u8> {
    let escaped = name.iter().flat_map(|byte| match byte {
        b'%' => &b"%25"[..],
        b'=' => &b"%3D"[..],
        _ => std::slice::from_ref(byte),
    });
    RAW.iter().chain(escaped).copied().collect()
}

fn attribute(key: &[u8], value: &[u8]) -> Option<io::Result<Attribute>> {
    let name: Vec<u8> = percent_decode(key.strip_prefix(RAW).or(key.strip_prefix(BASE64))?).collect();
    if key.starts_with(RAW) || !Attribute::is_stored(&name) {
        return Some(Ok(Attribute { name, value: value.to_vec() }));
    }
    let digits = value.split(|byte| *byte == b'=').next().unwrap_or_default();
    let invalid =
        || io::Error::other(format!("its extended attribute {} is not in base 64", name.escape_ascii()));
    Some(BASE64_NOPAD.decode(digits).map_err(|_| invalid()).map(|value| Attribute { name, value }))
}

fn is_possible(Attribute { name, value }: &Attribute, kind: EntryType) -> bool {
    let fits_kind = match name.as_slice() {
        DEFAULT_ACL => kind.is_dir(),
        ACCESS_ACL => !kind.is_symlink(),
        _ => !name.starts_with(b"user.") || !(kind.is_symlink() || kind.is_fifo()),
    };
    let has_name = name.splitn(2, |byte| *byte == b'.').nth(1).is_some_and(|rest| !rest.is_empty());
    fits_kind
        && has_name
        && !name.contains(&0)
        && name.len() <= MAX_NAME_BYTES
        && value.len() <= MAX_VALUE_BYTES
}
