//! `Auth.Authenticate`: verifies a password and issues a token.

use outrigger_core::auth::{Auth, AuthOp, AuthRefusal};
use outrigger_core::mvcc::{Command, KvRefusal};
use outrigger_proto::etcdserverpb as pb;

use super::AuthService;
use crate::api::auth::{Denial, SimpleTokens, Tokens, unix_seconds};
use crate::api::etcd::access::newest;
use crate::api::etcd::caller::Caller;
use crate::api::etcd::errors::ClientError;
use crate::handle::inbox::NodeHandle;

impl AuthService {
    /// The token. The operator gets an empty one, also while authentication is disabled: it only asks whether a password is right.
    pub(super) async fn sign_in(
        &self,
        node: &NodeHandle,
        caller: &Caller,
        request: &pb::AuthenticateRequest,
    ) -> Result<String, ClientError> {
        let not_enabled = || Err(KvRefusal::Auth(AuthRefusal::NotEnabled).into());
        let is_off = |auth: &Auth| !auth.is_enabled() && !self.is_operator;
        // Clients that were given a user ask before every stream. While auth is disabled, that needs no leader.
        if is_off(&*newest(node)?) && node.status().leader.is_none() {
            return not_enabled();
        }
        // It repeats only if the password changes while it is verified.
        loop {
            node.read_barrier().await.map_err(|refusal| self.context.refused(refusal))?;
            let auth = newest(node)?;
            if is_off(&auth) {
                return not_enabled();
            }
            let verified = self.verify_password(&auth, caller, request).await?;
            if self.is_operator {
                return Ok(String::new());
            }
            let auth = newest(node)?;
            if auth.user(&request.name).is_some_and(|user| user.password_revision() == verified)
                && let Some(token) = self.issue(node, &auth, &request.name).await?
            {
                return Ok(token);
            }
        }
    }

    /// Returns the revision of the password.
    async fn verify_password(
        &self,
        auth: &Auth,
        caller: &Caller,
        request: &pb::AuthenticateRequest,
    ) -> Result<u64, ClientError> {
        let Some(user) = auth.user(&request.name) else {
            return Err(self.context.deny(caller, AuthRefusal::AuthFailed, None));
        };
        let deny = |denial: Denial| Err(self.context.deny(caller, denial, Some(user.name())));
        if user.no_password() {
            return deny(Denial::NoPasswordUser);
        }
        let from = caller.address().map(|address| address.ip());
        match self.context.auth.passwords.verify(user.password_hash(), &request.password, from).await {
            Ok(true) => Ok(user.password_revision()),
            Ok(false) => deny(AuthRefusal::AuthFailed.into()),
            Err(_) => deny(Denial::TooManyPasswords),
        }
    }

    /// `None` if the user has changed since `auth`.
    async fn issue(&self, node: &NodeHandle, auth: &Auth, user: &str) -> Result<Option<String>, ClientError> {
        if let Tokens::Jwt(jwt) = &self.context.auth.tokens {
            let token = jwt.issue(user, auth.revision(), unix_seconds()).await;
            return token.map(Some).ok_or(ClientError::VerifyOnly);
        }
        let applied = node.summary().unwrap_or_default().applied;
        let (text, token) = SimpleTokens::issue(user, auth, applied, unix_seconds());
        match self.context.submit(node, Command::new(AuthOp::AddToken(token).into())).await?.result {
            Ok(_) => Ok(Some(text)),
            Err(KvRefusal::Auth(AuthRefusal::OldRevision)) => Ok(None),
            Err(refusal) => Err(refusal.into()),
        }
    }
}
