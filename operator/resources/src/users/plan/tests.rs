use std::collections::BTreeMap;

use proptest::collection::{btree_map, btree_set};
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, RngSeed};

use super::*;

const NAME: &str = "billing";

/// The part of etcd's auth store that the user `billing` touches. It panics on a request that etcd rejects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Etcd {
    user: Option<Account>,
    roles: BTreeMap<String, Grants>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Account {
    roles: BTreeSet<String>,
    password: Option<Password>,
}

impl Etcd {
    fn observe(&self) -> Observed {
        let user = self.user.as_ref().map(|user| user.roles.clone());
        let [role, local_role, labels_role] =
            [role(NAME), local_role(NAME), labels::role(NAME)].map(|name| self.roles.get(&name).cloned());
        let password = self.user.as_ref().map(|user| match &user.password {
            None => PasswordCheck::Impossible,
            Some(password) if *password == provided_password() => PasswordCheck::Matches,
            Some(_) => PasswordCheck::Differs,
        });
        Observed { user, role, local_role, labels_role, password }
    }

    fn apply(&mut self, change: Change) {
        match change {
            Change::UserAdd { password, .. } => {
                let account = Account { roles: BTreeSet::new(), password };
                assert!(self.user.replace(account).is_none());
            }
            Change::UserDelete { .. } => assert!(self.user.take().is_some()),
            Change::UserGrantRole { role, .. } => {
                assert!(role == ROOT || self.roles.contains_key(&role));
                assert!(self.user.as_mut().unwrap().roles.insert(role));
            }
            Change::UserRevokeRole { role, .. } => assert!(self.user.as_mut().unwrap().roles.remove(&role)),
            Change::UserChangePassword { password, .. } => {
                if let Some(stored) = &mut self.user.as_mut().unwrap().password {
                    *stored = password.unwrap_or(Password::from_random(0));
                }
            }
            Change::RoleAdd { role } => assert!(self.roles.insert(role, Grants::new()).is_none()),
            Change::RoleDelete { role } => {
                assert!(self.roles.remove(&role).is_some());
                if let Some(user) = &mut self.user {
                    user.roles.remove(&role);
                }
            }
            Change::RoleGrantPermission { role, range, access } => {
                self.roles.get_mut(&role).unwrap().insert(range, access);
            }
            Change::RoleRevokePermission { role, range } => {
                assert!(self.roles.get_mut(&role).unwrap().remove(&range).is_some());
            }
            Change::AuthEnable | Change::AuthDisable => panic!("{change:?} in the plan of a user"),
        }
    }

    fn plan(&self, goal: &Goal) -> Vec<Change> {
        plan(NAME, goal, &self.observe())
    }

    /// Applies the first `count` requests of the plan.
    fn interrupted(mut self, goal: &Goal, count: usize) -> Self {
        self.plan(goal).into_iter().take(count).for_each(|change| self.apply(change));
        self
    }

    fn synced(self, goal: &Goal) -> Self {
        self.interrupted(goal, usize::MAX)
    }

    /// The user's permissions from all its roles.
    fn grants(&self) -> Grants {
        let roles = self.user.iter().flat_map(|user| &user.roles);
        roles.filter_map(|role| self.roles.get(role)).flat_map(Grants::clone).collect()
    }
}

fn provided_password() -> Password {
    Password::provided(b"hunter2").unwrap()
}

fn range(key: &str) -> KeyRange {
    KeyRange { key: key.into(), end: Vec::new() }
}

fn reads(key: &str) -> Grants {
    Grants::from([(range(key), Access::Read)])
}

fn declared(key: &str) -> Goal {
    Goal::Declared { password: None, grants: reads(key), is_administrator: false }
}

fn after(goals: &[Goal]) -> Etcd {
    goals.iter().fold(Etcd::default(), Etcd::synced)
}

#[test]
fn a_local_user_has_every_key_until_it_gets_a_raft_user() {
    let all_keys = Grants::from([(KeyRange::all(), Access::ReadWrite)]);
    for (goals, grants) in [
        (vec![Goal::Local], all_keys.clone()),
        (vec![Goal::Local, Goal::FormerLocal], all_keys),
        (vec![Goal::Local, Goal::Absent], Grants::new()),
        (vec![Goal::Local, declared("a")], reads("a")),
        (vec![Goal::Local, declared("a"), Goal::Local], Grants::new()),
        (vec![declared("a"), Goal::FormerLocal], Grants::new()),
    ] {
        assert_eq!(after(&goals).grants(), grants, "{goals:?}");
    }
}

#[test]
fn new_permissions_are_granted_before_old_ones_are_revoked() {
    let changes = [
        Change::RoleGrantPermission { role: role(NAME), range: range("b"), access: Access::Read },
        Change::RoleRevokePermission { role: role(NAME), range: range("a") },
    ];
    assert_eq!(after(&[declared("a")]).plan(&declared("b")), changes);
}

#[test]
fn root_and_users_from_etcdctl_are_never_changed() {
    for goal in [declared("a"), Goal::Local, Goal::Absent] {
        assert_eq!(plan(ROOT, &goal, &Observed::default()), []);
        for roles in [BTreeSet::new(), BTreeSet::from([ROOT.to_owned()])] {
            let etcd = Etcd { user: Some(Account { roles, password: None }), ..Etcd::default() };
            assert!(etcd.observe().is_taken(NAME));
            assert_eq!(etcd.plan(&goal), []);
        }
    }
    assert_eq!(["outrigger:a", "outrigger-local:b", "readers"].map(user_of), [Some("a"), Some("b"), None]);
}

#[test]
fn enabling_auth_creates_only_what_root_lacks() {
    let all = [
        Change::UserAdd { user: ROOT.to_owned(), password: None },
        Change::UserGrantRole { user: ROOT.to_owned(), role: ROOT.to_owned() },
        Change::AuthEnable,
    ];
    assert_eq!(enable(None), all);
    assert_eq!(enable(Some(&BTreeSet::new())), all[1..]);
    assert_eq!(enable(Some(&BTreeSet::from([ROOT.to_owned()]))), all[2..]);
}

fn any_grants() -> impl Strategy<Value = Grants> {
    let access = select(vec![Access::Read, Access::Write, Access::ReadWrite]);
    btree_map(select(vec![range("a"), range("b"), KeyRange::all()]), access, 0..3)
}

fn any_password() -> impl Strategy<Value = Option<Password>> {
    option::of(Just(Password::from_random(1)))
}

fn any_goal() -> impl Strategy<Value = Goal> {
    let declared =
        (any_password(), any_grants(), any::<bool>()).prop_map(|(password, grants, is_administrator)| {
            Goal::Declared { password, grants, is_administrator }
        });
    prop_oneof![declared, select(vec![Goal::Local, Goal::FormerLocal, Goal::Absent])]
}

fn any_provided() -> impl Strategy<Value = Provided> {
    (any_grants(), any::<bool>()).prop_map(|(grants, is_administrator)| Provided {
        owner: NAME.to_owned(),
        password: provided_password(),
        grants,
        is_administrator,
        adopts: true,
        auth: AuthMode::Enabled,
    })
}

#[test]
fn the_role_root_is_revoked_only_if_the_operator_granted_it() {
    let administrator = Goal::Declared { password: None, grants: reads("a"), is_administrator: true };
    assert!(after(std::slice::from_ref(&administrator)).user.unwrap().roles.contains(ROOT));
    let mut etcd = after(&[administrator, declared("a")]);
    assert_eq!(etcd, after(&[declared("a")]));
    etcd.apply(Change::UserGrantRole { user: NAME.to_owned(), role: ROOT.to_owned() });
    assert_eq!(etcd.plan(&declared("a")), []);
}

/// Any state that etcdctl or a restored backup can leave.
fn any_etcd() -> impl Strategy<Value = Etcd> {
    let name = || select(vec![role(NAME), local_role(NAME), "readers".to_owned()]);
    let user = (btree_set(name(), 0..3), any_password());
    (option::of(user), btree_map(name(), any_grants(), 0..4)).prop_map(|(user, roles)| Etcd {
        user: user.map(|(mut granted, password)| {
            granted.retain(|role| roles.contains_key(role));
            Account { roles: granted, password }
        }),
        roles,
    })
}

proptest! {
    #![proptest_config(Config { cases: 2000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn a_provided_password_converges_and_is_revoked_wherever_a_plan_is_interrupted(
        start in any_etcd(), provided in any_provided(), next in any_goal(), cuts in [0..14_usize, 0..8_usize],
    ) {
        let goal = Goal::Provided(provided.clone());
        let interrupted = start.interrupted(&goal, cuts[0]);
        let end = interrupted.clone().synced(&goal);
        prop_assert!(end.plan(&goal).is_empty());
        prop_assert_eq!(end.observe().password, Some(PasswordCheck::Matches));
        prop_assert_eq!(&end.grants(), &provided.grants);
        prop_assert_eq!(end.user.as_ref().unwrap().roles.contains(ROOT), provided.is_administrator);
        let rival = Goal::Provided(Provided { owner: "rival".to_owned(), ..provided });
        prop_assert!(end.plan(&rival).is_empty());

        let revoked = interrupted.interrupted(&next, cuts[1]).synced(&next);
        prop_assert_ne!(revoked.observe().password, Some(PasswordCheck::Matches));
        let stays_administrator = matches!(next, Goal::Declared { is_administrator: true, .. });
        prop_assert!(stays_administrator || revoked.user.is_none_or(|user| !user.roles.contains(ROOT)));
    }

    #[test]
    fn every_state_converges_wherever_a_plan_is_interrupted(start in any_etcd(), goal in any_goal(), cut in 0..8_usize) {
        let end = start.clone().synced(&goal);
        prop_assert!(end.plan(&goal).is_empty());
        prop_assert_eq!(&start.clone().interrupted(&goal, cut).synced(&goal), &end);
        prop_assert_eq!(end.roles.get("readers"), start.roles.get("readers"));
        if start.observe().is_taken(NAME) {
            prop_assert_eq!(end.user.map(|user| user.password), start.user.map(|user| user.password));
        } else if let Goal::Declared { password, grants, .. } = &goal {
            let user = end.user.as_ref().unwrap();
            prop_assert_eq!(&user.password, start.user.as_ref().map_or(password, |user| &user.password));
            prop_assert!(user.roles.contains(&role(NAME)) && !end.roles.contains_key(&local_role(NAME)));
            prop_assert_eq!(end.roles.get(&role(NAME)), Some(grants));
        } else if goal == Goal::Absent {
            prop_assert_eq!(end.observe(), Observed::default());
        }
    }
}
