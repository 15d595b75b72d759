//! Extended attributes, which include POSIX ACLs. Those that describe a node or its file system are neither stored nor replaced.

use std::collections::BTreeMap;

use prost::Message;
use serde::{Deserialize, Serialize};

/// The ACL that decides who may use a file. The kernel keeps it equal to the permission bits.
pub const ACCESS_ACL: &[u8] = b"system.posix_acl_access";
/// The ACL that a directory passes on to new files.
pub const DEFAULT_ACL: &[u8] = b"system.posix_acl_default";
/// The capabilities of an executable. The kernel removes them when the file is written, or gets another owner.
pub const CAPABILITIES: &[u8] = b"security.capability";
/// The namespaces in which programs keep their own data (xattr(7)).
const NAMESPACES: [&[u8]; 3] = [b"user.", b"trusted.", b"security."];
/// The labels and signatures of security modules, and the copies of ACLs that XFS shows.
const OF_NODE: [&[u8]; 7] = [
    b"security.selinux",
    b"security.SMACK64",
    b"security.apparmor",
    b"security.bpf.",
    b"security.ima",
    b"security.evm",
    b"trusted.SGI_",
];

/// One extended attribute.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
pub struct Attribute {
    /// Its name, with the namespace.
    #[prost(bytes = "vec", tag = "1")]
    pub name: Vec<u8>,
    /// Its value, as the kernel returns it.
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
}

/// The stored attributes of one file, in the order of their names.
#[derive(Clone, PartialEq, Eq, Message, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Attributes {
    #[prost(message, repeated, tag = "1")]
    all: Vec<Attribute>,
}

impl Attribute {
    /// Whether an attribute with this name belongs to the program, and not to the node or its file system.
    #[must_use]
    pub fn is_stored(name: &[u8]) -> bool {
        let begins_with = |prefixes: &[&[u8]]| prefixes.iter().any(|prefix| name.starts_with(prefix));
        Self::is_acl(name) || (begins_with(&NAMESPACES) && !begins_with(&OF_NODE))
    }

    /// Whether this is the name of a POSIX ACL.
    #[must_use]
    pub fn is_acl(name: &[u8]) -> bool {
        name == ACCESS_ACL || name == DEFAULT_ACL
    }
}

impl Attributes {
    /// The attributes. Whoever can write the keys cannot make this return one of the node's.
    pub fn iter(&self) -> impl Iterator<Item = &Attribute> {
        self.all.iter().filter(|attribute| Attribute::is_stored(&attribute.name))
    }

    /// An attribute's value.
    #[must_use]
    pub fn get(&self, name: &[u8]) -> Option<&[u8]> {
        self.iter().find(|attribute| attribute.name == name).map(|attribute| attribute.value.as_slice())
    }

    /// Whether there are none.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The size of all names and values.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.iter().map(|attribute| attribute.name.len() + attribute.value.len()).sum()
    }

    /// The same attributes, but with this value for one name, or without that name.
    #[must_use]
    pub fn with(&self, name: &[u8], value: Option<&[u8]>) -> Self {
        let others = self.iter().filter(|attribute| attribute.name != name).cloned();
        others.chain(value.map(|value| Attribute { name: name.to_vec(), value: value.to_vec() })).collect()
    }
}

/// Leaves out those that are not stored. Of two with the same name, the later one counts.
impl FromIterator<Attribute> for Attributes {
    fn from_iter<I: IntoIterator<Item = Attribute>>(attributes: I) -> Self {
        let stored = attributes.into_iter().filter(|attribute| Attribute::is_stored(&attribute.name));
        let sorted: BTreeMap<_, _> = stored.map(|Attribute { name, value }| (name, value)).collect();
        Self { all: sorted.into_iter().map(|(name, value)| Attribute { name, value }).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_attributes_of_a_node_or_a_file_system_are_not_stored() {
        let stored =
            "security.NTACL security.capability system.posix_acl_access trusted.a user.security.selinux";
        let others = "security.selinux security.SMACK64EXEC security.ima trusted.SGI_ACL_FILE system.nfs4_acl btrfs.compression com.apple.x";
        let attribute = |name: &str| Attribute { name: name.into(), value: Vec::new() };
        let all: Vec<Attribute> = others.split(' ').chain(stored.rsplit(' ')).map(attribute).collect();
        let expected: Vec<Attribute> = stored.split(' ').map(attribute).collect();
        assert_eq!(Attributes::from_iter(all.clone()).all, expected);
        assert_eq!(Attributes { all }.iter().count(), expected.len());
    }
}
