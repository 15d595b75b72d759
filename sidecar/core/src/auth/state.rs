//! The auth state, and its limits.

use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use outrigger_mutants::mutant;

use super::command::{Permission, Token};
use super::map::Map;
use super::permissions::Permissions;
use super::ranges::{Access, Ranges};
use super::tokens::Tokens;

/// The name of the administrator, and of the role that allows everything.
pub const ROOT: &str = "root";

// Applying depends on these limits, so changing one needs a new feature level.

/// The most users.
pub const MAX_USERS: usize = 100_000;
/// The most roles.
pub const MAX_ROLES: usize = 100_000;
/// The most roles granted to users and permissions granted to roles, in total.
pub const MAX_GRANTS: usize = 500_000;
/// The most bytes of names, password hashes and permission keys, in total.
pub const MAX_AUTH_BYTES: usize = 64 << 20;
/// The longest name of a user or role.
pub const MAX_NAME_BYTES: usize = 4096;

/// The estimated memory of a user, role or grant, without its names and keys.
const ITEM_BYTES: usize = 256;

/// Users, roles and simple tokens. Cloning is O(1).
#[derive(Clone, Debug)]
pub struct Auth {
    pub(super) is_enabled: bool,
    pub(super) revision: u64,
    pub(super) users: Map<Arc<str>, Arc<User>>,
    pub(super) roles: Map<Arc<str>, Arc<Role>>,
    pub(super) usage: Usage,
    pub(super) tokens: Tokens,
}

/// What counts toward [`MAX_GRANTS`] and [`MAX_AUTH_BYTES`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) grants: usize,
    pub(super) bytes: usize,
}

impl Usage {
    /// The total after `old` is replaced with `new`.
    pub(super) fn replacing(self, old: Self, new: Self) -> Self {
        Self { grants: self.grants - old.grants + new.grants, bytes: self.bytes - old.bytes + new.bytes }
    }
}

impl Default for Auth {
    fn default() -> Self {
        Self {
            is_enabled: false,
            revision: 1,
            users: Map::default(),
            roles: Map::default(),
            usage: Usage::default(),
            tokens: Tokens::default(),
        }
    }
}

impl Auth {
    /// Whether requests are checked.
    #[must_use]
    pub const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    /// The auth revision. It starts at 1, and as in etcd every change raises it, except enabling auth.
    #[must_use]
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether the state is that of a new cluster.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        !self.is_enabled && self.revision == 1 && self.user_count() + self.role_count() == 0
    }

    /// The user with this name.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(|user| &**user)
    }

    /// All users, sorted by name.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.values().map(|user| &**user)
    }

    /// The number of users.
    #[must_use]
    pub fn user_count(&self) -> usize {
        self.users.len()
    }

    /// The role with this name.
    #[must_use]
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(|role| &**role)
    }

    /// All roles, sorted by name.
    pub fn roles(&self) -> impl Iterator<Item = &Role> {
        self.roles.values().map(|role| &**role)
    }

    /// The number of roles.
    #[must_use]
    pub fn role_count(&self) -> usize {
        self.roles.len()
    }

    /// The simple token with this hash, unless its user has since been deleted or given a new password.
    #[must_use]
    pub fn token(&self, hash: &[u8]) -> Option<&Token> {
        let token = self.tokens.get(hash)?;
        (self.user(&token.user)?.password_revision <= token.revision).then_some(token)
    }

    /// The estimated memory of users and roles, in bytes.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        let items = self.user_count() + self.role_count() + self.usage.grants;
        (items * ITEM_BYTES + self.usage.bytes) as u64
    }
}

/// A user.
#[derive(Clone)]
pub struct User {
    pub(super) name: Arc<str>,
    pub(super) password_hash: Bytes,
    pub(super) no_password: bool,
    pub(super) password_revision: u64,
    /// Sorted, without duplicates.
    pub(super) roles: Vec<Arc<str>>,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User").field("name", &self.name).field("roles", &self.roles).finish_non_exhaustive()
    }
}

impl User {
    /// The user's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// See [`super::is_password_hash`]. A user from an etcd snapshot may have any bytes here.
    #[must_use]
    pub fn password_hash(&self) -> &[u8] {
        &self.password_hash
    }

    /// Whether the user can never have a password.
    #[must_use]
    pub const fn no_password(&self) -> bool {
        self.no_password
    }

    /// The auth revision at which the user was added or last given a password.
    #[must_use]
    pub const fn password_revision(&self) -> u64 {
        self.password_revision
    }

    /// The user's roles, sorted.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.iter().map(|role| &**role)
    }

    /// Whether the user has this role.
    #[must_use]
    pub fn has_role(&self, role: &str) -> bool {
        self.find_role(role).is_ok()
    }

    /// The role's position, or where it would be inserted.
    pub(super) fn find_role(&self, role: &str) -> Result<usize, usize> {
        self.roles.binary_search_by(|held| str::cmp(held, role))
    }

    pub(super) fn usage(&self) -> Usage {
        let roles_bytes: usize = self.roles().map(str::len).sum();
        Usage { grants: self.roles.len(), bytes: self.name.len() + self.password_hash.len() + roles_bytes }
    }
}

/// A role.
#[derive(Debug)]
pub struct Role {
    pub(super) name: Arc<str>,
    pub(super) permissions: Permissions,
    /// The readable and the writable ranges. They are merged on first use, so a series of grants does not merge them each time.
    merged: OnceLock<[Ranges; 2]>,
}

impl Role {
    pub(super) const fn new(name: Arc<str>, permissions: Permissions) -> Self {
        Self { name, permissions, merged: OnceLock::new() }
    }

    /// The role's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The role's permissions as they were granted, sorted by key.
    pub fn permissions(&self) -> impl Iterator<Item = &Permission> {
        self.permissions.iter()
    }

    /// The same role without its permissions on the range of `revoked`; `None` if it has none.
    pub(super) fn without(&self, revoked: &Permission) -> Option<Self> {
        let mut kept = self.permissions.clone();
        let role = kept.revoke(revoked).then(|| Self::new(Arc::clone(&self.name), kept))?;
        Some(if mutant!(RevokedRangeCached) { Self { merged: self.merged.clone(), ..role } } else { role })
    }

    pub(super) fn ranges(&self, access: Access) -> &Ranges {
        let merge = |access| Ranges::merge(&self.permissions, access);
        let [read, write] = self.merged.get_or_init(|| [Access::Read, Access::Write].map(merge));
        match access {
            Access::Read => read,
            Access::Write => write,
        }
    }

    pub(super) fn usage(&self) -> Usage {
        Usage { grants: self.permissions.len(), bytes: self.name.len() + self.permissions.bytes() }
    }
}
