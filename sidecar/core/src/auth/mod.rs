//! Users, roles and permissions as replicated state, with etcd's rules.
//!
//! This module knows no clocks, passwords or tokens, only their hashes. The API identifies a caller and attaches a [`Principal`] to
//! its command. `mvcc::rights` decides which permissions a command needs.

mod change;
mod check;
mod command;
mod map;
mod permissions;
mod ranges;
mod records;
mod refusal;
mod state;
mod tokens;

pub use command::{
    AuthCommand, AuthOp, Credentials, Permission, PermissionKind, Principal, RolePermission, Token, UserRole,
    is_password_hash,
};
pub use ranges::Access;
pub(crate) use ranges::End;
pub use records::{AuthLoader, AuthRecord, LoadError, StoredState, StoredUser};
pub use refusal::AuthRefusal;
pub use state::{Auth, MAX_AUTH_BYTES, MAX_GRANTS, MAX_NAME_BYTES, MAX_ROLES, MAX_USERS, ROOT, Role, User};
pub use tokens::MAX_TOKENS;

#[cfg(test)]
pub(crate) mod tests;
