//! POSIX ACLs in an archive. They are text, as in acl(5), or the kernel's extended attribute, as in `linux/posix_acl_xattr.h`.

use std::io;

const VERSION: [u8; 4] = 2_u32.to_le_bytes();
const OWNER: u16 = 0x01;
const USER: u16 = 0x02;
const OWNING_GROUP: u16 = 0x04;
const GROUP: u16 = 0x08;
const MASK: u16 = 0x10;
const OTHER: u16 = 0x20;
const NO_ID: u32 = u32::MAX;

/// A valid ACL, in the kernel's order.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Acl(Vec<Grant>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Grant {
    tag: u16,
    id: u32,
    permissions: u16,
}

impl Acl {
    pub(super) fn decode(value: &[u8]) -> io::Result<Self> {
        let (grants, []) = value.strip_prefix(&VERSION).ok_or_else(invalid)?.as_chunks::<8>() else {
            return Err(invalid());
        };
        let grant = |&[a, b, c, d, id @ ..]: &[u8; 8]| {
            let tag = u16::from_le_bytes([a, b]);
            let id = if matches!(tag, USER | GROUP) { u32::from_le_bytes(id) } else { NO_ID };
            Grant { tag, id, permissions: u16::from_le_bytes([c, d]) }
        };
        Self::checked(grants.iter().map(grant).collect())
    }

    /// GNU tar separates the entries with newlines. bsdtar and star use commas, and append the number of a user or group.
    pub(super) fn parse(text: &[u8]) -> io::Result<Self> {
        let lines = str::from_utf8(text).map_err(|_| invalid())?.split(['\n', ',']);
        let entries = lines.filter_map(|line| line.split('#').next()).map(str::trim);
        Self::checked(entries.filter(|entry| !entry.is_empty()).map(parse_grant).collect::<io::Result<_>>()?)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let grant = |it: &Grant| {
            [&it.tag.to_le_bytes()[..], &it.permissions.to_le_bytes(), &it.id.to_le_bytes()].concat()
        };
        VERSION.into_iter().chain(self.0.iter().flat_map(grant)).collect()
    }

    /// Whether it says more than the permission bits. The kernel keeps no other access ACL.
    pub(super) fn is_extended(&self) -> bool {
        self.permissions(MASK).is_some()
    }

    /// The permission bits of a file with this access ACL.
    pub(super) fn mode(&self) -> u32 {
        let group = self.permissions(MASK).or(self.permissions(OWNING_GROUP));
        let classes = [self.permissions(OWNER), group, self.permissions(OTHER)];
        classes.into_iter().fold(0, |mode, bits| mode << 3 | u32::from(bits.unwrap_or(0)))
    }

    fn permissions(&self, tag: u16) -> Option<u16> {
        self.0.iter().find(|grant| grant.tag == tag).map(|grant| grant.permissions)
    }

    /// An ACL that the kernel refuses would keep the program from starting.
    fn checked(mut grants: Vec<Grant>) -> io::Result<Self> {
        grants.sort_unstable();
        let count = |tag: u16| grants.iter().filter(|grant| grant.tag == tag).count();
        let (named, masks) = (count(USER) + count(GROUP), count(MASK));
        let is_valid = [OWNER, OWNING_GROUP, OTHER].map(count) == [1; 3]
            && (usize::from(named > 0)..=1).contains(&masks)
            && grants.len() == 3 + named + masks
            && grants
                .iter()
                .all(|it| it.permissions <= 7 && (it.id != NO_ID) == matches!(it.tag, USER | GROUP));
        if is_valid { Ok(Self(grants)) } else { Err(invalid()) }
    }
}

fn parse_grant(entry: &str) -> io::Result<Grant> {
    let fields: Vec<&str> = entry.split(':').collect();
    let ([class, name, letters] | [class, name, letters, _]) = *fields else { return Err(invalid()) };
    let tag = match (class, name) {
        ("user", "") => OWNER,
        ("user", _) => USER,
        ("group", "") => OWNING_GROUP,
        ("group", _) => GROUP,
        ("mask", "") => MASK,
        ("other", "") => OTHER,
        _ => return Err(invalid()),
    };
    let unknown = |_| {
        io::Error::other(format!(
            "its ACL names the {class} {name:?} without a number: create the archive with --xattrs, and without --acls"
        ))
    };
    let id = if name.is_empty() { NO_ID } else { fields.get(3).unwrap_or(&name).parse().map_err(unknown)? };
    let bit = |letter: char| match letter {
        'r' => Ok(4),
        'w' => Ok(2),
        'x' => Ok(1),
        '-' => Ok(0),
        _ => Err(invalid()),
    };
    Ok(Grant {
        tag,
        id,
        permissions: letters.chars().try_fold(0, |bits, letter| bit(letter).map(|bit| bits | bit))?,
    })
}

fn invalid() -> io::Error {
    io::Error::other("its ACL is invalid: create the archive again")
}
