//! Users and roles in etcd's buckets `auth`, `authRoles` and `authUsers`.

use std::io::{Seek, Write};

use bytes::Bytes;
use outrigger_bolt::{WriteError, Writer};
use outrigger_core::auth::{Auth, AuthLoader, AuthRecord, Credentials, Permission, StoredState, StoredUser};
use outrigger_proto::{Message, authpb};

use super::errors::Problem;
use super::open::Buckets;

const STATE: &str = "auth";
const ROLES: &str = "authRoles";
const USERS: &str = "authUsers";
const ENABLED: &[u8] = b"authEnabled";
const REVISION: &[u8] = b"authRevision";

const INVALID_ROLE: Problem = Problem::Content("a role cannot be decoded");
const INVALID_USER: Problem = Problem::Content("a user cannot be decoded");

pub(super) fn read(buckets: &Buckets<'_>) -> Result<Auth, Problem> {
    let is_enabled = buckets.get(STATE, ENABLED)?.is_some_and(|enabled| enabled == [1]);
    let revision = buckets.get(STATE, REVISION)?.map(<[u8; 8]>::try_from).transpose();
    let revision = revision.map_err(|_| Problem::Content("the auth revision cannot be decoded"))?;
    // A file need not have one.
    let revision = revision.map_or(1, u64::from_be_bytes).max(1);
    let mut loader = AuthLoader::default();
    loader.add(AuthRecord::State(StoredState { is_enabled, revision }))?;
    buckets.each(ROLES, |name, value| {
        let role = authpb::Role::decode(value).map_err(|_| INVALID_ROLE)?;
        loader.add(AuthRecord::Role(utf8(name)?))?;
        for authpb::Permission { perm_type, key, range_end } in role.key_permission {
            loader.add(AuthRecord::Permission(Permission { kind: perm_type, key, end: range_end }))?;
        }
        Ok(())
    })?;
    buckets.each(USERS, |name, value| {
        let user = authpb::User::decode(value).map_err(|_| INVALID_USER)?;
        let no_password = user.options.is_some_and(|options| options.no_password);
        let credentials = Credentials { name: utf8(name)?, password_hash: user.password, no_password };
        loader.add(AuthRecord::User(StoredUser { credentials, password_revision: revision }))?;
        Ok(user.roles.into_iter().try_for_each(|role| loader.add(AuthRecord::UserRole(role)))?)
    })?;
    Ok(loader.finish()?)
}

fn utf8(name: &[u8]) -> Result<String, Problem> {
    String::from_utf8(name.to_vec()).map_err(|_| Problem::Content("the name of a user or role is not UTF-8"))
}

pub(super) fn write<W: Write + Seek>(auth: &Auth, file: &mut Writer<W>) -> Result<(), WriteError> {
    let state =
        [(ENABLED, vec![u8::from(auth.is_enabled())]), (REVISION, auth.revision().to_be_bytes().to_vec())];
    file.bucket(STATE, state.map(Ok::<_, WriteError>))?;
    let roles = auth.roles().map(|role| {
        let permissions = role
            .permissions()
            .cloned()
            .map(|Permission { kind, key, end }| authpb::Permission { perm_type: kind, key, range_end: end });
        let stored =
            authpb::Role { name: role.name().to_owned().into(), key_permission: permissions.collect() };
        Ok::<_, WriteError>((role.name(), stored.encode_to_vec()))
    });
    file.bucket(ROLES, roles)?;
    let users = auth.users().map(|user| {
        let stored = authpb::User {
            name: user.name().to_owned().into(),
            password: Bytes::copy_from_slice(user.password_hash()),
            roles: user.roles().map(str::to_owned).collect(),
            options: Some(authpb::UserAddOptions { no_password: user.no_password() }),
        };
        Ok::<_, WriteError>((user.name(), stored.encode_to_vec()))
    });
    file.bucket(USERS, users)
}
