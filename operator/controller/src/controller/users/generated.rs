//! Reconciles a RaftUser whose password or certificate the operator generates.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Secret;
use k8s_openapi::jiff::Timestamp;
use kube::api::PostParams;
use kube::{Api, ResourceExt as _};
use outrigger_resources::crd::conditions::{Reason, Verdict};
use outrigger_resources::crd::user::RaftUser;
use outrigger_resources::users::certificates::CommonNames;
use outrigger_resources::users::passwords::{Password, Passwords};
use outrigger_resources::users::secret::{self, Credentials};
use outrigger_tls::Window;

use super::AuthRequest;
use super::steps::{NotReady, UserSync};
use crate::controller::objects::apply::MANAGER;
use crate::controller::objects::errors::{Doing as _, PassError};

pub(super) async fn password(sync: &UserSync<'_>) -> Result<(), NotReady> {
    let UserSync { request, user, .. } = *sync;
    let (name, mut secret) = (user.name_any(), UserSecret::read(sync).await?);
    let stored = secret::passwords(secret.live.as_ref(), user).filter(|_| secret.is_ours());
    let staged = Passwords::stage(stored.clone(), &user.spec, Password::from_random(rand::random()));
    // This needs no leader, so the members' own pods can mount the Secret.
    let staging = if request.writes { secret.store(Credentials::Passwords(&staged)).await } else { Ok(()) };
    // If the Secret cannot be written, changed permissions still apply to the passwords that it has.
    let passwords = match staging {
        Ok(()) => Some(staged),
        Err(NotReady::Failed(error)) => return Err(error.into()),
        Err(NotReady::Invalid(_) | NotReady::Secret(_) | NotReady::Waiting(_)) => stored,
    };
    request.writable().map_err(NotReady::Waiting)?;

    let (mut declared, mut conflict) = (BTreeSet::new(), None);
    if let Some(local) = sync.local_name() {
        conflict = sync.declare(&local, None).await?;
    }
    for password in passwords.iter().flat_map(Passwords::iter) {
        let username = password.username(&name);
        match sync.declare(&username, Some(password)).await? {
            None => declared.extend([username]),
            found => conflict = found,
        }
    }
    let mut valid = declared.clone();
    if let Some(passwords) = passwords.filter(|_| staging.is_ok()) {
        let published = passwords.publish(&user.spec);
        secret.store(Credentials::Passwords(&published)).await?;
        valid = published.iter().map(|password| password.username(&name)).collect();
    }
    sync.prune(&declared, &valid).await?;
    conflict.map_or(staging, |conflict| Err(NotReady::Invalid(conflict)))
}

pub(super) async fn certificate(sync: &UserSync<'_>) -> Result<(), NotReady> {
    let (user, mut secret) = (sync.user, UserSecret::read(sync).await?);
    let stored = secret::common_names(secret.live.as_ref(), user).filter(|_| secret.is_ours());
    let had_suffix = secret.live.is_none() && sync.existing.iter().any(|name| *name != user.name_any());
    let names = CommonNames::wanted(stored.clone(), user, had_suffix);
    let mut valid: BTreeSet<String> = names.iter().cloned().chain(sync.local_name()).collect();
    let mut conflict = None;
    for name in &valid {
        conflict = conflict.or(sync.declare(name, None).await?);
    }
    let result = match conflict {
        // A certificate for a name that is taken would be a credential of that other user.
        Some(conflict) => Err(NotReady::Invalid(conflict)),
        None => secret.store_certificate(&names).await,
    };
    // Clients have no other certificate yet, so the one in the Secret stays valid.
    if let Some(stored) = stored.filter(|_| result.is_err()) {
        sync.declare(&stored.published, None).await?;
        valid.insert(stored.published);
    }
    if !matches!(result, Err(NotReady::Failed(_))) {
        sync.prune(&BTreeSet::new(), &valid).await?;
    }
    result?;
    match sync.local_name() {
        Some(local) if local != names.published && !user.spec.keep_previous_password => {
            let message = format!(
                "certificates for the name {local} stay valid until they expire, because the pods use it as \
                 spec.auth.localUser: change that field to revoke them"
            );
            Err(NotReady::Invalid(Verdict::no(Reason::CertificateNotRevoked, message)))
        }
        Some(_) | None => Ok(()),
    }
}

/// A RaftUser and its Secret.
struct UserSecret<'a> {
    request: &'a AuthRequest<'a>,
    user: &'a RaftUser,
    secrets: Api<Secret>,
    live: Option<Secret>,
}

impl<'a> UserSecret<'a> {
    async fn read(sync: &UserSync<'a>) -> Result<Self, PassError> {
        let live = sync.read_secret(&secret::name(sync.user)).await?;
        Ok(Self { request: sync.request, user: sync.user, secrets: sync.secrets(), live })
    }

    fn is_ours(&self) -> bool {
        self.live.as_ref().is_none_or(|live| secret::belongs_to(live, self.user))
    }

    /// Stores the present certificate, or a new one if it is due for renewal.
    async fn store_certificate(&mut self, names: &CommonNames) -> Result<(), NotReady> {
        let issuer = self.request.issuer.ok_or_else(waiting_for_ca)?;
        let (name, now) = (&names.published, Timestamp::now().as_second());
        let present = secret::certificate(self.live.as_ref(), self.user);
        let window = Window { now, lifetime: self.request.lifetimes.leaf };
        let issued = match present.filter(|present| issuer.keeps_user(present, name, now)) {
            Some(present) => present,
            None => issuer.issue_user(name, window).map_err(PassError::from)?,
        };
        let is_rotated = *name != self.user.name_any() || names.previous.is_some();
        let credentials = if is_rotated {
            Credentials::RotatedCertificate(&issued, names)
        } else {
            Credentials::Certificate(&issued)
        };
        self.store(credentials).await
    }

    /// Writes the Secret if it differs. The write fails if the Secret has changed since it was read.
    async fn store(&mut self, credentials: Credentials<'_>) -> Result<(), NotReady> {
        let name = secret::name(self.user);
        if !self.is_ours() {
            let message = format!(
                "Secret {name} does not belong to this RaftUser and is left unchanged: to use its password, name it in \
                 spec.passwordSecret; otherwise give this RaftUser another name"
            );
            return Err(NotReady::Secret(Verdict::no(Reason::SecretExists, message)));
        }
        // The Secret would lose its `ca.crt`.
        if self.request.cluster.spec.tls.is_some() && self.request.issuer.is_none() {
            return Err(waiting_for_ca());
        }
        let wanted = secret::build(self.user, self.live.as_ref(), &self.request.server(), credentials);
        let how = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
        let written = match &self.live {
            Some(live) if *live == wanted => return Ok(()),
            Some(_) => self.secrets.replace(&name, &how, &wanted).await,
            None => self.secrets.create(&how, &wanted).await,
        };
        match written.doing(|| format!("writing Secret {name}")) {
            Ok(written) => self.live = Some(written),
            Err(error) => return Err(NotReady::Secret(Verdict::no(Reason::Refused, error.refusal()?))),
        }
        tracing::info!(namespace = self.request.wanted.namespace, secret = name, "wrote a user's Secret");
        Ok(())
    }
}

fn waiting_for_ca() -> NotReady {
    let message = "the cluster's client CA cannot be stored: see the conditions of the RaftCluster";
    NotReady::Secret(Verdict::no(Reason::WaitingForCA, message))
}
