//! Who makes a call: the credentials of a request, and the user that they stand for.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use outrigger_core::auth::{Auth, Principal};
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};
use tonic::{Extensions, Request};

use super::connection::{ConnectionInfo, Origin};
use super::methods;
use crate::api::audit::Draft;
use crate::api::auth::{AuthSettings, Authenticator, Denial};
use crate::audit::{Actor, Text, Via};

static TOKEN: HeaderName = HeaderName::from_static("token");

/// The credentials of a call. The default is a caller without any.
#[derive(Clone, Debug, Default)]
pub(super) struct Caller {
    proof: Proof,
    origin: Option<Arc<Origin>>,
    method: &'static str,
}

#[derive(Clone, Debug, Default)]
enum Proof {
    /// Only the connection: its client certificate, or its loopback destination.
    #[default]
    Connection,
    /// Marked as sensitive, so `Debug` hides it.
    Token(HeaderValue),
    /// The token of a stream that takes further requests.
    Stream(Arc<StreamToken>),
    /// A user that was identified when a long call began; the token may expire meanwhile.
    Identified(Arc<str>),
    /// The operator's certificate, which the peer port has checked.
    Operator,
    /// Access to the admin socket, and so to the member's files.
    Socket,
}

/// A client cannot replace the token of an open stream. So the stream keeps its user until the password changes or the user is removed.
#[derive(Debug)]
struct StreamToken {
    token: HeaderValue,
    /// Set once the token was valid.
    user: OnceLock<Principal>,
}

impl StreamToken {
    fn user(&self, auth: &Auth, of_token: impl FnOnce() -> Option<Principal>) -> Option<Principal> {
        if let Some(kept) = self.user.get() {
            let has_same_password = auth.user(&kept.name)?.password_revision() <= kept.revision;
            return has_same_password.then(|| Principal::user(kept.name.as_str(), auth.revision()));
        }
        let who = of_token()?;
        // A JWT from before the last change of users or roles must still be refused as old.
        if who.revision >= auth.revision() {
            self.user.get_or_init(|| who.clone());
        }
        Some(who)
    }
}

impl Caller {
    pub(super) fn new(headers: &HeaderMap, extensions: &Extensions) -> Self {
        let token = headers.get(&TOKEN).or_else(|| headers.get(tonic::codegen::http::header::AUTHORIZATION));
        let info = extensions.get::<ConnectionInfo>();
        let is_socket = info.is_some_and(|info| info.origin.via == Via::Socket);
        let without_token = if is_socket { Proof::Socket } else { Proof::Connection };
        let proof = token.cloned().map_or(without_token, |mut token| {
            token.set_sensitive(true);
            Proof::Token(token)
        });
        Self {
            proof,
            origin: info.map(|info| Arc::clone(&info.origin)),
            method: info.map_or("", |info| info.method),
        }
    }

    pub(super) fn of<T>(request: &Request<T>) -> Self {
        Self::new(request.metadata().as_ref(), request.extensions())
    }

    pub(super) fn operator<T>(request: &Request<T>) -> Self {
        let operator = Self { proof: Proof::Operator, ..Self::default() };
        let Some(Draft { actor, path, .. }) = Draft::of(request.extensions()) else { return operator };
        let common_name = actor.user.as_ref().map(Text::to_string);
        let origin = Origin { via: actor.via, from: actor.source, common_name, ..Origin::default() };
        Self { origin: Some(Arc::new(origin)), method: methods::label(methods::slot(path)), ..operator }
    }

    /// The name of the method, for the audit log.
    pub(super) const fn method(&self) -> &'static str {
        self.method
    }

    /// The caller in the audit log, once it was identified as `user`. The operator has the name in its certificate.
    pub(super) fn actor(&self, user: Option<&str>) -> Actor {
        let origin = self.origin.as_deref();
        let user = if matches!(self.proof, Proof::Operator) {
            origin.and_then(|origin| origin.common_name.as_deref())
        } else {
            user
        };
        Actor {
            via: origin.map(|origin| origin.via).unwrap_or_default(),
            user: user.filter(|user| !user.is_empty()).map(Text::new),
            source: self.address(),
        }
    }

    /// The same caller for the rest of a long call, once it was identified as `who`.
    pub(super) fn lasting(&self, who: Option<&Principal>) -> Self {
        match who.filter(|who| !who.is_internal) {
            Some(who) => Self { proof: Proof::Identified(who.name.as_str().into()), ..self.clone() },
            None => self.clone(),
        }
    }

    /// The same caller for all requests of a stream.
    pub(super) fn of_stream(self) -> Self {
        let Proof::Token(token) = self.proof else { return self };
        Self { proof: Proof::Stream(Arc::new(StreamToken { token, user: OnceLock::new() })), ..self }
    }

    /// The source address, for logs and rate limits.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.origin.as_ref()?.from
    }

    pub(super) fn token(&self) -> Option<&[u8]> {
        let token = match &self.proof {
            Proof::Token(token) => token,
            Proof::Stream(stream) => &stream.token,
            Proof::Connection | Proof::Identified(_) | Proof::Operator | Proof::Socket => return None,
        };
        Some(token.as_bytes().strip_prefix(b"Bearer ").unwrap_or(token.as_bytes()))
    }

    /// Whether the caller could be identified if authentication were enabled.
    pub(super) fn has_credentials(&self, authenticator: &Authenticator) -> bool {
        !matches!(self.proof, Proof::Connection) || self.connection_user(authenticator).is_some()
    }

    /// The user: that of the token, else of the client certificate, else the local user. `None` without credentials, and while
    /// authentication is disabled.
    ///
    /// # Errors
    /// `InvalidToken`; while authentication is disabled, the result of [`denial_without_auth`].
    pub(super) fn identify(
        &self,
        authenticator: &Authenticator,
        auth: &Auth,
    ) -> Result<Option<Principal>, Denial> {
        let user = |name: &str| Principal::user(name, auth.revision());
        let of_token = || authenticator.user_of(self.token()?, auth);
        match &self.proof {
            Proof::Operator => Ok(Some(Principal::internal())),
            Proof::Socket => Ok(auth.is_enabled().then(Principal::internal)),
            _ if !auth.is_enabled() => {
                denial_without_auth(&authenticator.settings, self.origin.as_deref()).map_or(Ok(None), Err)
            }
            Proof::Connection => Ok(self.connection_user(authenticator).map(user)),
            Proof::Identified(name) => Ok(Some(user(name))),
            Proof::Token(_) => of_token().map(Some).ok_or(Denial::InvalidToken),
            Proof::Stream(stream) => stream.user(auth, of_token).map(Some).ok_or(Denial::InvalidToken),
        }
    }

    fn connection_user<'a>(&'a self, authenticator: &'a Authenticator) -> Option<&'a str> {
        let (origin, settings) = (self.origin.as_ref()?, &authenticator.settings);
        let certified = origin.common_name.as_deref().filter(|_| settings.client_cert_auth);
        certified.or_else(|| settings.local_user.as_deref().filter(|_| origin.to_loopback))
    }
}

/// Why a connection is not served while authentication is disabled, if it is not.
pub(super) fn denial_without_auth(settings: &AuthSettings, origin: Option<&Origin>) -> Option<Denial> {
    if settings.require_auth {
        return Some(Denial::AuthRequired);
    }
    (!settings.allow_unauthenticated && origin.is_some_and(Origin::is_unverified))
        .then_some(Denial::OtherHost)
}

#[cfg(test)]
mod tests {
    use outrigger_core::auth::{AuthOp, Credentials, ROOT, UserRole};
    use outrigger_core::mvcc::{Command, KeySpace};
    use outrigger_core::state_machine::StateMachine as _;

    use super::*;

    #[test]
    fn a_token_comes_first_then_the_certificate_then_the_loopback_destination() {
        let mut store = KeySpace::default();
        for op in [
            AuthOp::AddUser(Credentials { name: ROOT.into(), ..Credentials::default() }),
            AuthOp::GrantRole(UserRole { user: ROOT.into(), role: ROOT.into() }),
            AuthOp::SetEnabled(true),
        ] {
            store.apply_command(&Command::new(op.into())).result.unwrap();
        }
        for (client_cert_auth, token, common_name, to_loopback, expected) in [
            (true, None, None, false, Ok(None)),
            (true, None, None, true, Ok(Some("local"))),
            (true, None, Some("cn"), true, Ok(Some("cn"))),
            (false, None, Some("cn"), false, Ok(None)),
            (false, None, Some("cn"), true, Ok(Some("local"))),
            (true, Some("secret"), Some("cn"), true, Err(Denial::InvalidToken)),
            (true, Some(""), None, true, Err(Denial::InvalidToken)),
        ] {
            let settings = AuthSettings {
                client_cert_auth,
                local_user: Some("local".into()),
                ..AuthSettings::default()
            };
            let authenticator = Authenticator::new(&settings, Arc::default()).unwrap();
            // A loopback source address proves nothing.
            let from = Some(SocketAddr::from(([127, 0, 0, 6], 1)));
            let origin = Origin {
                via: Via::Client,
                from,
                to_loopback,
                is_tls: true,
                has_certificate: common_name.is_some(),
                common_name: common_name.map(str::to_owned),
            };
            let mut request = Request::new(());
            request
                .extensions_mut()
                .insert(ConnectionInfo { origin: Arc::new(origin), ..ConnectionInfo::default() });
            if let Some(token) = token {
                request.metadata_mut().insert("token", token.parse().unwrap());
            }
            let caller = Caller::of(&request);
            assert!(!format!("{caller:?}").contains("secret"));
            let found = caller.identify(&authenticator, store.view().auth());
            assert_eq!(
                found.map(|who| who.map(|who| who.name)),
                expected.map(|name| name.map(str::to_owned))
            );
            let expected =
                if to_loopback || common_name.is_some() { Ok(None) } else { Err(Denial::OtherHost) };
            assert_eq!(caller.identify(&authenticator, &Auth::default()), expected, "auth is disabled");
        }
    }
}
