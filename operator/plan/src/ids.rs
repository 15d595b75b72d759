//! Newtypes for what would otherwise be bare numbers and strings.
//!
//! Ids print as 16 hexadecimal digits everywhere: in the status, in texts and in files. Nothing here draws a random
//! number; a caller that mints an id hands it in.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

pub use crate::pools::{PerPool, PodId, Pool};

/// A text that is not an id.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{found:?} is not a {what}: 1 to 16 hexadecimal digits, not all zero, are expected")]
pub struct NotAnId {
    what: &'static str,
    found: String,
}

macro_rules! id {
    ($name:ident, $what:literal, $doc:literal) => {
        #[doc = $doc]
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(NonZeroU64);

        impl $name {
            /// From the wire, where 0 stands for "none".
            #[must_use]
            pub fn from_wire(value: u64) -> Option<Self> {
                NonZeroU64::new(value).map(Self)
            }

            /// As the wire carries it.
            #[must_use]
            pub fn get(self) -> u64 {
                self.0.get()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, "{:016x}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(out, concat!(stringify!($name), "({:016x})"), self.0)
            }
        }

        impl FromStr for $name {
            type Err = NotAnId;

            fn from_str(text: &str) -> Result<Self, NotAnId> {
                u64::from_str_radix(text, 16)
                    .ok()
                    .and_then(Self::from_wire)
                    .ok_or_else(|| NotAnId { what: $what, found: text.to_owned() })
            }
        }
    };
}

id!(ClusterId, "cluster id", "The identity of one cluster, minted once. Never 0.");
id!(MemberId, "member id", "The identity of one data directory. Never 0, never used again.");

/// The SHA-256 of a whole snapshot file. It prints and parses as 64 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sha256(pub [u8; 32]);

/// A text that is not the SHA-256 of a file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{found:?} is not a SHA-256: 64 hexadecimal digits are expected")]
pub struct NotASha256 {
    found: String,
}

impl fmt::Display for Sha256 {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(out, "{byte:02x}"))
    }
}

impl fmt::Debug for Sha256 {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Sha256({self})")
    }
}

impl FromStr for Sha256 {
    type Err = NotASha256;

    fn from_str(text: &str) -> Result<Self, NotASha256> {
        let wrong = || NotASha256 { found: text.to_owned() };
        let digits = text.as_bytes();
        let mut bytes = [0; 32];
        if digits.len() != 2 * bytes.len() {
            return Err(wrong());
        }
        for (byte, pair) in bytes.iter_mut().zip(digits.chunks_exact(2)) {
            // Only digits: a number may also begin with a sign.
            let pair =
                std::str::from_utf8(pair).ok().filter(|pair| pair.bytes().all(|it| it.is_ascii_hexdigit()));
            *byte = pair.and_then(|pair| u8::from_str_radix(pair, 16).ok()).ok_or_else(wrong)?;
        }
        Ok(Self(bytes))
    }
}

/// The index of an applied membership entry, by which a membership change is compared and set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigurationIndex(pub u64);

/// A raft term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Term(pub u64);

/// An index in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Index(pub u64);

/// The name of a RaftCluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterName(pub String);

impl ClusterName {
    /// The name of one pod: `orders-0`.
    #[must_use]
    pub fn pod(&self, pod: PodId) -> String {
        format!("{}-{}", self.set(pod.pool), pod.ordinal)
    }

    /// The name of a pool's StatefulSet: `orders` or `orders-learners`.
    #[must_use]
    pub fn set(&self, pool: Pool) -> String {
        pool.suffix().map_or_else(|| self.0.clone(), |suffix| format!("{self}-{suffix}"))
    }

    /// The pod with this name, if it is a name of this cluster's pods.
    #[must_use]
    pub fn pod_id(&self, name: &str) -> Option<PodId> {
        let ordinal = name.rsplit_once('-')?.1.parse().ok()?;
        // "orders-01" parses as 1 and is no pod's name.
        Pool::ALL.into_iter().map(|pool| pool.pod(ordinal)).find(|pod| self.pod(*pod) == name)
    }
}

impl fmt::Display for ClusterName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

/// The number of voters that form a majority.
#[must_use]
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_print_and_parse_as_sixteen_digits() {
        let id = ClusterId::from_wire(0xab).unwrap();
        assert_eq!(id.to_string(), "00000000000000ab");
        assert_eq!(id.to_string().parse(), Ok(id));
    }

    #[test]
    fn zero_and_garbage_are_no_ids() {
        for text in ["", "0", "0000000000000000", "xyz", "10000000000000000"] {
            assert!(text.parse::<MemberId>().is_err(), "{text}");
        }
    }

    #[test]
    fn digests_print_and_parse_as_64_digits_and_nothing_else_is_one() {
        let digest = Sha256(std::array::from_fn(|at| (at * 9) as u8));
        let text = digest.to_string();
        assert_eq!(text.len(), 64);
        assert_eq!(text.parse(), Ok(digest));
        assert_eq!(text.to_uppercase().parse(), Ok(digest));
        for wrong in ["", &text[1..], &format!("{text}0"), &format!("+1{}", &text[2..]), &"é".repeat(32)] {
            assert!(wrong.parse::<Sha256>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_names_of_own_pods_have_an_ordinal() {
        let name = ClusterName("orders".to_owned());
        assert_eq!(name.pod_id("orders-2"), Some(PodId::main(2)));
        for pod in ["orders", "orders-", "orders-02", "orders-2-1", "other-2", "orders-999", "orders-+1"] {
            assert_eq!(name.pod_id(pod), None, "{pod}");
        }
    }

    #[test]
    fn a_quorum_is_more_than_half() {
        for (voters, wanted) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3), (9, 5)] {
            assert_eq!(quorum(voters), wanted);
        }
    }
}
