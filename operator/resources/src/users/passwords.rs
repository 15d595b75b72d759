//! Generated passwords and their rotation.
//!
//! etcd has one password per user, so each password gets its own etcd user, named after a hash of it. Two can be valid at once, and the
//! list of users shows which passwords etcd has, also after a restore.
//!
//! A new password is stored in the Secret as `next`, then added to etcd, and only then published. Clients never read a rotated password
//! that does not work yet, and another operator can resume at any step.

use std::fmt;

use ring::digest::{SHA256, digest};

use crate::crd::user::RaftUserSpec;

/// The longest password that bcrypt can hash.
pub const MAX_PASSWORD_BYTES: usize = 72;
const PASSWORD_DIGITS: usize = 32;
const SUFFIX_DIGITS: usize = 8;
/// Kubernetes does not allow it in names, so no RaftUser is named like the etcd user of a password.
const SEPARATOR: char = '_';

/// A password. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq)]
pub struct Password(String);

impl fmt::Debug for Password {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Password(..)")
    }
}

impl Password {
    /// Encodes 128 random bits.
    #[must_use]
    pub fn from_random(bits: u128) -> Self {
        Self(format!("{bits:0PASSWORD_DIGITS$x}"))
    }

    /// Reads a stored password. Any other text is rejected, because the hash in the user name would expose a weak password.
    #[must_use]
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        is_hex(text, PASSWORD_DIGITS).then(|| Self(text.to_owned()))
    }

    /// Reads a password that a person has chosen. It may be weak, so [`Self::username`] must not be used with it.
    #[must_use]
    pub fn provided(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes).ok()?;
        (1..=MAX_PASSWORD_BYTES).contains(&text.len()).then(|| Self(text.to_owned()))
    }

    /// The password's text.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// The etcd user that has this password.
    #[must_use]
    pub fn username(&self, raft_user: &str) -> String {
        suffixed(raft_user, &self.0)
    }
}

/// The name of a RaftUser, followed by a hash of `seed`.
pub(super) fn suffixed(raft_user: &str, seed: &str) -> String {
    let hash = digest(&SHA256, seed.as_bytes());
    let suffix = hash.as_ref().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes));
    format!("{raft_user}{SEPARATOR}{suffix:0SUFFIX_DIGITS$x}")
}

/// The name of the RaftUser that an etcd user would belong to.
#[must_use]
pub fn raft_user_of(username: &str) -> &str {
    let parts = username.rsplit_once(SEPARATOR).filter(|(_, suffix)| is_hex(suffix, SUFFIX_DIGITS));
    parts.map_or(username, |(name, _)| name)
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The passwords of a RaftUser.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passwords {
    /// The password that clients read.
    pub published: Password,
    /// Its successor, during a rotation.
    pub next: Option<Password>,
    /// Its predecessor, while that stays valid.
    pub previous: Option<Password>,
    /// The `spec.rotation` of `published`.
    pub rotation: i64,
}

impl Passwords {
    /// The passwords to store before etcd is changed. `fresh` is used if there is none yet or a rotation is due.
    #[must_use]
    pub fn stage(stored: Option<Self>, spec: &RaftUserSpec, fresh: Password) -> Self {
        let Some(stored) = stored else {
            return Self { published: fresh, next: None, previous: None, rotation: spec.rotation };
        };
        Self { next: stored.next.or((stored.rotation != spec.rotation).then_some(fresh)), ..stored }
    }

    /// The passwords to store once etcd has all of them.
    #[must_use]
    pub fn publish(self, spec: &RaftUserSpec) -> Self {
        let (published, previous) = match self.next {
            Some(next) => (next, Some(self.published)),
            None => (self.published, self.previous),
        };
        let previous = previous.filter(|_| spec.keep_previous_password);
        Self { published, next: None, previous, rotation: spec.rotation }
    }

    /// The passwords that must be valid.
    pub fn iter(&self) -> impl Iterator<Item = &Password> {
        std::iter::once(&self.published).chain(&self.next).chain(&self.previous)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_rotation_keeps_one_previous_password_unless_it_is_revoked() {
        let mut stored: Option<Passwords> = None;
        // The rotation, keepPreviousPassword, the fresh password, and the valid ones afterwards with the published one first.
        let steps: [(i64, bool, u128, &[u128]); 7] = [
            (0, true, 1, &[1]),
            (0, true, 2, &[1]),
            (1, true, 3, &[3, 1]),
            (1, true, 4, &[3, 1]),
            (2, true, 5, &[5, 3]),
            (2, false, 6, &[5]),
            (3, false, 7, &[7]),
        ];
        for (rotation, keep, fresh, valid) in steps {
            let spec = json!({"cluster": "orders", "rotation": rotation, "keepPreviousPassword": keep});
            let spec = serde_json::from_value(spec).unwrap();
            let staged = Passwords::stage(stored.clone(), &spec, Password::from_random(fresh));
            assert!(stored.is_none_or(|stored| stored.published == staged.published), "published too early");
            let resumed = Passwords::stage(Some(staged.clone()), &spec, Password::from_random(99));
            assert_eq!(resumed, staged);
            let published = staged.publish(&spec);
            let valid: Vec<Password> = valid.iter().copied().map(Password::from_random).collect();
            assert!(published.iter().eq(&valid), "rotation {rotation}, keep {keep}");
            stored = Some(published);
        }
    }

    #[test]
    fn each_password_has_its_own_user() {
        let names = [1, 2].map(|bits| Password::from_random(bits).username("a.b"));
        // Stored Secrets depend on this name: `printf %032d 1 | sha256sum`.
        assert_eq!(names[0], "a.b_e0cca296");
        assert_ne!(names[0], names[1]);
        assert_eq!([names[1].as_str(), "a.b", "my_app"].map(raft_user_of), ["a.b", "a.b", "my_app"]);
    }
}
