//! Applies auth commands. The checks and their order are those of etcd's `auth/store.go`.

use std::sync::Arc;

use bytes::Bytes;

use super::command::{AuthOp, Credentials, RolePermission, Token, UserRole, is_password_hash};
use super::permissions::Permissions;
use super::refusal::AuthRefusal;
use super::state::{
    Auth, MAX_AUTH_BYTES, MAX_GRANTS, MAX_NAME_BYTES, MAX_ROLES, MAX_USERS, ROOT, Role, Usage, User,
};
use super::tokens::Tokens;

const SHA256_BYTES: usize = 32;

type Outcome = Result<(), AuthRefusal>;

fn require(condition: bool, otherwise: AuthRefusal) -> Outcome {
    if condition { Ok(()) } else { Err(otherwise) }
}

impl AuthOp {
    /// Rejects what must not reach the WAL, whatever the state is.
    pub(crate) fn validate(&self) -> Outcome {
        match self {
            Self::AddUser(user) | Self::ChangePassword(user) => {
                require(is_password_hash(&user.password_hash), AuthRefusal::InvalidPasswordHash)
            }
            Self::AddToken(token) => require(token.hash.len() == SHA256_BYTES, AuthRefusal::AuthFailed),
            Self::SetEnabled(_)
            | Self::DeleteUser(_)
            | Self::GrantRole(_)
            | Self::RevokeRole(_)
            | Self::AddRole(_)
            | Self::DeleteRole(_)
            | Self::GrantPermission(_)
            | Self::RevokePermission(_) => Ok(()),
        }
    }
}

impl Auth {
    /// Applies a change whose sender is authorized. A refused change leaves the state as it was.
    pub(crate) fn apply(&mut self, op: &AuthOp) -> Outcome {
        match op {
            // These do not raise the revision.
            AuthOp::SetEnabled(true) => return self.enable(),
            AuthOp::SetEnabled(false) if !self.is_enabled => return Ok(()),
            AuthOp::GrantRole(grant) if self.user(&grant.user).is_some_and(|it| it.has_role(&grant.role)) => {
                return Ok(());
            }
            AuthOp::AddToken(token) => return self.add_token(token),

            AuthOp::SetEnabled(false) => {
                self.is_enabled = false;
                self.tokens = Tokens::default();
            }
            AuthOp::AddUser(credentials) => self.add_user(credentials)?,
            AuthOp::DeleteUser(name) => self.delete_user(name)?,
            AuthOp::ChangePassword(credentials) => self.change_password(credentials)?,
            AuthOp::GrantRole(grant) => self.grant_role(grant)?,
            AuthOp::RevokeRole(grant) => self.revoke_role(grant)?,
            AuthOp::AddRole(name) => self.add_role(name)?,
            AuthOp::DeleteRole(name) => self.delete_role(name)?,
            AuthOp::GrantPermission(grant) => self.grant_permission(grant)?,
            AuthOp::RevokePermission(grant) => self.revoke_permission(grant)?,
        }
        self.revision += 1;
        Ok(())
    }

    fn enable(&mut self) -> Outcome {
        if !self.is_enabled {
            let root = self.user(ROOT).ok_or(AuthRefusal::RootUserMissing)?;
            require(root.has_role(ROOT), AuthRefusal::RootRoleMissing)?;
            self.is_enabled = true;
        }
        Ok(())
    }

    fn add_token(&mut self, token: &Token) -> Outcome {
        require(self.is_enabled, AuthRefusal::NotEnabled)?;
        let user = self.user(&token.user).filter(|user| !user.no_password).ok_or(AuthRefusal::AuthFailed)?;
        require(user.password_revision <= token.revision, AuthRefusal::OldRevision)?;
        self.tokens.add(token);
        Ok(())
    }

    fn add_user(&mut self, credentials: &Credentials) -> Outcome {
        let Credentials { name, password_hash, no_password } = credentials;
        require(!name.is_empty(), AuthRefusal::UserEmpty)?;
        require(self.user(name).is_none(), AuthRefusal::UserExists)?;
        self.put_user(User {
            name: name.as_str().into(),
            password_hash: if *no_password { Bytes::new() } else { password_hash.clone() },
            no_password: *no_password,
            password_revision: self.revision + 1,
            roles: Vec::new(),
        })
    }

    fn delete_user(&mut self, name: &str) -> Outcome {
        require(!self.is_enabled || name != ROOT, AuthRefusal::InvalidManagement)?;
        let user = self.users.remove(name).ok_or(AuthRefusal::UserNotFound)?;
        self.usage = self.usage.replacing(user.usage(), Usage::default());
        Ok(())
    }

    fn change_password(&mut self, credentials: &Credentials) -> Outcome {
        let mut user = self.user(&credentials.name).ok_or(AuthRefusal::UserNotFound)?.clone();
        if !user.no_password {
            user.password_hash = credentials.password_hash.clone();
        }
        user.password_revision = self.revision + 1;
        self.put_user(user)
    }

    fn grant_role(&mut self, grant: &UserRole) -> Outcome {
        let mut user = self.user(&grant.user).ok_or(AuthRefusal::UserNotFound)?.clone();
        require(grant.role == ROOT || self.role(&grant.role).is_some(), AuthRefusal::RoleNotFound)?;
        if let Err(at) = user.find_role(&grant.role) {
            user.roles.insert(at, grant.role.as_str().into());
        }
        self.put_user(user)
    }

    fn revoke_role(&mut self, grant: &UserRole) -> Outcome {
        let locks_out = self.is_enabled && grant.user == ROOT && grant.role == ROOT;
        require(!locks_out, AuthRefusal::InvalidManagement)?;
        let mut user = self.user(&grant.user).ok_or(AuthRefusal::UserNotFound)?.clone();
        let at = user.find_role(&grant.role).map_err(|_| AuthRefusal::RoleNotGranted)?;
        user.roles.remove(at);
        self.put_user(user)
    }

    fn add_role(&mut self, name: &str) -> Outcome {
        require(!name.is_empty(), AuthRefusal::RoleEmpty)?;
        require(self.role(name).is_none(), AuthRefusal::RoleExists)?;
        self.put_role(Role::new(name.into(), Permissions::default()))
    }

    fn delete_role(&mut self, name: &str) -> Outcome {
        require(!self.is_enabled || name != ROOT, AuthRefusal::InvalidManagement)?;
        let role = self.roles.remove(name).ok_or(AuthRefusal::RoleNotFound)?;
        self.usage = self.usage.replacing(role.usage(), Usage::default());
        let holders: Vec<User> = self.users().filter(|user| user.has_role(name)).cloned().collect();
        for mut user in holders {
            user.roles.retain(|held| **held != *name);
            // The user shrinks, so no limit can refuse it.
            self.put_user(user)?;
        }
        Ok(())
    }

    fn grant_permission(&mut self, grant: &RolePermission) -> Outcome {
        let granted = grant.permission.as_ref().ok_or(AuthRefusal::PermissionNotGiven)?;
        require(granted.has_valid_range(), AuthRefusal::InvalidManagement)?;
        let role = self.role(&grant.role).ok_or(AuthRefusal::RoleNotFound)?;
        let mut permissions = role.permissions.clone();
        permissions.grant(granted.clone());
        self.put_role(Role::new(Arc::clone(&role.name), permissions))
    }

    fn revoke_permission(&mut self, grant: &RolePermission) -> Outcome {
        let revoked = grant.permission.as_ref().ok_or(AuthRefusal::PermissionNotGiven)?;
        let role = self.role(&grant.role).ok_or(AuthRefusal::RoleNotFound)?;
        self.put_role(role.without(revoked).ok_or(AuthRefusal::PermissionNotGranted)?)
    }

    /// Adds or replaces a user, within the limits.
    pub(super) fn put_user(&mut self, user: User) -> Outcome {
        let old = self.user(&user.name).map(User::usage);
        require(user.name.len() <= MAX_NAME_BYTES, AuthRefusal::NameTooLong)?;
        require(old.is_some() || self.user_count() < MAX_USERS, AuthRefusal::TooManyUsers)?;
        self.charge(old.unwrap_or_default(), user.usage())?;
        self.users.insert(Arc::clone(&user.name), Arc::new(user));
        Ok(())
    }

    /// Adds or replaces a role, within the limits.
    pub(super) fn put_role(&mut self, role: Role) -> Outcome {
        let old = self.role(&role.name).map(Role::usage);
        require(role.name.len() <= MAX_NAME_BYTES, AuthRefusal::NameTooLong)?;
        require(old.is_some() || self.role_count() < MAX_ROLES, AuthRefusal::TooManyRoles)?;
        self.charge(old.unwrap_or_default(), role.usage())?;
        self.roles.insert(Arc::clone(&role.name), Arc::new(role));
        Ok(())
    }

    fn charge(&mut self, old: Usage, new: Usage) -> Outcome {
        let usage = self.usage.replacing(old, new);
        require(usage.grants <= MAX_GRANTS, AuthRefusal::TooManyGrants)?;
        require(usage.bytes <= MAX_AUTH_BYTES, AuthRefusal::TooLarge)?;
        self.usage = usage;
        Ok(())
    }
}
