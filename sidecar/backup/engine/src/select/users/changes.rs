//! Compares two sets of users and roles.

use std::collections::BTreeSet;

use outrigger_core::auth::{Auth, Role, User};

/// A Job's report has room for 4,000 bytes.
const MAX_NAMED: usize = 5;
const MAX_NAME_CHARS: usize = 64;

/// What differs, as the subject of a sentence. Tokens and auth revisions give nobody access after a restore, so they do not count.
pub(super) fn changes(old: &Auth, new: &Auth) -> Option<String> {
    let is_same_user = |name: &&str| {
        old.user(name).zip(new.user(name)).is_some_and(|(old, new)| {
            (old.password_hash(), old.no_password()) == (new.password_hash(), new.no_password())
                && old.roles().eq(new.roles())
        })
    };
    let is_same_role = |name: &&str| {
        old.role(name).zip(new.role(name)).is_some_and(|(old, new)| old.permissions().eq(new.permissions()))
    };
    let users = old.users().chain(new.users()).map(User::name).filter(|name| !is_same_user(name));
    let roles = old.roles().chain(new.roles()).map(Role::name).filter(|name| !is_same_role(name));
    let enabled =
        (old.is_enabled() != new.is_enabled()).then(|| "whether authentication is enabled".to_owned());
    let parts = [named("user", &users.collect()), named("role", &roles.collect()), enabled];
    parts.into_iter().flatten().reduce(|first, next| format!("{first} and {next}"))
}

fn named(kind: &str, names: &BTreeSet<&str>) -> Option<String> {
    let quoted = |name: &&str| format!("{:?}", String::from_iter(name.chars().take(MAX_NAME_CHARS)));
    let shown = Vec::from_iter(names.iter().take(MAX_NAMED).map(quoted)).join(", ");
    match names.len() {
        0 => None,
        1 => Some(format!("the {kind} {shown}")),
        2..=MAX_NAMED => Some(format!("the {kind}s {shown}")),
        count => Some(format!("{count} {kind}s, such as {shown},")),
    }
}

#[cfg(test)]
pub(super) mod tests {
    use outrigger_core::auth::{AuthLoader, AuthRecord, Credentials, Permission, StoredState, StoredUser};

    use super::*;

    fn load(is_enabled: bool, revision: u64, records: impl IntoIterator<Item = AuthRecord>) -> Auth {
        let mut loader = AuthLoader::default();
        loader.add(AuthRecord::State(StoredState { is_enabled, revision })).unwrap();
        records.into_iter().for_each(|record| loader.add(record).unwrap());
        loader.finish().unwrap()
    }

    fn root(password: &str) -> AuthRecord {
        let credentials = Credentials {
            name: "root".to_owned(),
            password_hash: password.to_owned().into(),
            no_password: false,
        };
        AuthRecord::User(StoredUser { credentials, password_revision: 1 })
    }

    pub(in crate::select::users) fn with_password(password: &str) -> Auth {
        load(true, 2, [root(password)])
    }

    #[test]
    fn everything_that_decides_access_is_compared() {
        let role = || AuthRecord::Role("app".to_owned());
        let permission = AuthRecord::Permission(Permission { key: "a".into(), ..Permission::default() });
        let old = load(true, 2, [role(), root("a")]);
        for (new, expected) in [
            (load(true, 9, [role(), root("a")]), None),
            (load(true, 2, [role(), root("b")]), Some("the user \"root\"")),
            (
                load(true, 2, [role(), root("a"), AuthRecord::UserRole("app".to_owned())]),
                Some("the user \"root\""),
            ),
            (load(true, 2, [role(), permission, root("a")]), Some("the role \"app\"")),
            (load(true, 2, []), Some("the user \"root\" and the role \"app\"")),
            (load(false, 2, [role(), root("a")]), Some("whether authentication is enabled")),
        ] {
            assert_eq!(changes(&old, &new).as_deref(), expected);
            assert_eq!(changes(&new, &old).as_deref(), expected);
        }
    }
}
