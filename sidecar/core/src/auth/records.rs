//! The auth state as a flat list of small records, for snapshots, the digest and imports.

use super::command::{Credentials, Permission};
use super::permissions::Permissions;
use super::refusal::AuthRefusal;
use super::state::{Auth, Role, User};

/// The highest auth revision that is loaded, so that later changes cannot overflow it.
const MAX_REVISION: u64 = 1 << 62;

/// One record. The encoding is part of the snapshot format.
#[derive(Clone, PartialEq, Eq, ::prost::Oneof)]
pub enum AuthRecord {
    /// The first record.
    #[prost(message, tag = "1")]
    State(StoredState),
    /// A role, which its permissions follow.
    #[prost(string, tag = "2")]
    Role(String),
    /// A permission of the preceding role.
    #[prost(message, tag = "3")]
    Permission(Permission),
    /// A user, which its roles follow.
    #[prost(message, tag = "4")]
    User(StoredUser),
    /// A role of the preceding user.
    #[prost(string, tag = "5")]
    UserRole(String),
}

/// The settings of the auth state.
#[derive(Clone, Copy, PartialEq, Eq, ::prost::Message)]
pub struct StoredState {
    /// See [`Auth::is_enabled`].
    #[prost(bool, tag = "1")]
    pub is_enabled: bool,
    /// See [`Auth::revision`].
    #[prost(uint64, tag = "2")]
    pub revision: u64,
}

/// A user without its roles.
#[derive(Clone, PartialEq, Eq, ::prost::Message)]
pub struct StoredUser {
    /// The name and the password hash.
    #[prost(message, required, tag = "1")]
    pub credentials: Credentials,
    /// See [`User::password_revision`].
    #[prost(uint64, tag = "2")]
    pub password_revision: u64,
}

#[derive(Clone, PartialEq, ::prost::Message)]
struct Wrapper {
    #[prost(oneof = "AuthRecord", tags = "1, 2, 3, 4, 5")]
    record: Option<AuthRecord>,
}

impl AuthRecord {
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.encode(&mut bytes);
        bytes
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        <Wrapper as prost::Message>::decode(bytes).ok()?.record
    }
}

impl Auth {
    /// Everything but the tokens. An unused state has no records, so it adds nothing to a snapshot or a digest.
    pub fn records(&self) -> impl Iterator<Item = AuthRecord> + Send + '_ {
        let state = StoredState { is_enabled: self.is_enabled, revision: self.revision };
        let roles = self.roles().flat_map(|role| {
            let permissions = role.permissions().cloned().map(AuthRecord::Permission);
            std::iter::once(AuthRecord::Role(role.name().to_owned())).chain(permissions)
        });
        let users = self.users().flat_map(|user| {
            let credentials = Credentials {
                name: user.name().to_owned(),
                password_hash: user.password_hash.clone(),
                no_password: user.no_password,
            };
            let stored = StoredUser { credentials, password_revision: user.password_revision };
            let roles = user.roles().map(|role| AuthRecord::UserRole(role.to_owned()));
            std::iter::once(AuthRecord::User(stored)).chain(roles)
        });
        (!self.is_unused()).then_some(AuthRecord::State(state)).into_iter().chain(roles).chain(users)
    }
}

/// Why records cannot be loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    /// No version of Outrigger or etcd writes these records.
    #[error("a user, a role or the auth revision is invalid")]
    Invalid,
    /// They exceed a limit.
    #[error(transparent)]
    Limit(#[from] AuthRefusal),
}

/// Builds an [`Auth`] from its records.
#[derive(Debug, Default)]
pub struct AuthLoader {
    auth: Auth,
    has_state: bool,
    /// The role or user that further records may add to.
    open: Option<Open>,
}

#[derive(Debug)]
enum Open {
    Role(Role),
    User(User),
}

impl AuthLoader {
    /// Adds the next record.
    ///
    /// # Errors
    /// If it is out of order, or the preceding user or role is invalid or exceeds a limit.
    pub fn add(&mut self, record: AuthRecord) -> Result<(), LoadError> {
        match (record, &mut self.open) {
            (AuthRecord::State(state), _)
                if !self.has_state && (1..=MAX_REVISION).contains(&state.revision) =>
            {
                (self.auth.is_enabled, self.auth.revision) = (state.is_enabled, state.revision);
                self.has_state = true;
            }
            (AuthRecord::Permission(permission), Some(Open::Role(role))) => role.permissions.push(permission),
            (AuthRecord::UserRole(role), Some(Open::User(user))) => user.roles.push(role.into()),
            (AuthRecord::Role(name), _) if self.has_state => {
                self.close()?;
                self.open = Some(Open::Role(Role::new(name.into(), Permissions::default())));
            }
            (AuthRecord::User(StoredUser { credentials, password_revision }), _) if self.has_state => {
                self.close()?;
                let Credentials { name, password_hash, no_password } = credentials;
                let user = User {
                    name: name.into(),
                    password_hash,
                    no_password,
                    password_revision,
                    roles: Vec::new(),
                };
                self.open = Some(Open::User(user));
            }
            (_, _) => return Err(LoadError::Invalid),
        }
        Ok(())
    }

    /// Returns the state.
    ///
    /// # Errors
    /// If the last user or role is invalid or exceeds a limit.
    pub fn finish(mut self) -> Result<Auth, LoadError> {
        self.close()?;
        Ok(self.auth)
    }

    fn close(&mut self) -> Result<(), LoadError> {
        let auth = &mut self.auth;
        match self.open.take() {
            None => Ok(()),
            Some(Open::Role(role)) if !role.name.is_empty() && auth.role(&role.name).is_none() => {
                Ok(auth.put_role(role)?)
            }
            Some(Open::User(mut user))
                if !user.name.is_empty()
                    && auth.user(&user.name).is_none()
                    && user.password_revision <= auth.revision =>
            {
                user.roles.sort();
                user.roles.dedup();
                Ok(auth.put_user(user)?)
            }
            Some(Open::Role(_) | Open::User(_)) => Err(LoadError::Invalid),
        }
    }
}
