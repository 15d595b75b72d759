//! Checks what a method requires of its caller, so that no method is served without a check.

use futures::future::BoxFuture;
use outrigger_core::auth::{Auth, Principal};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Request;

use crate::api::NO_STATE;
use crate::api::etcd::access::{Allowed, newest};
use crate::api::etcd::caller::{Caller, denial_without_auth};
use crate::api::etcd::connection::ConnectionInfo;
use crate::api::etcd::context::ClientContext;
use crate::api::etcd::errors::ClientError;
use crate::api::etcd::methods::{Method, Requires, Service};

/// The final decision on a call that this member's current state does not allow; it is made after the member has caught up.
pub(super) type SecondCheck = BoxFuture<'static, Result<(), Status>>;

/// `None` if the call is allowed.
///
/// # Errors
/// This member does not know the users and roles.
pub(super) fn admit(
    context: &ClientContext,
    method: &'static Method,
    request: &Request<Body>,
) -> Result<Option<SecondCheck>, ClientError> {
    let (service, requires) = (method.service, method.requires);
    if requires == Requires::Nothing {
        return Ok(None);
    }
    let node = context.node()?;
    let Ok(auth) = newest(&node) else {
        // Status says what the member waits for. Alarm checks its caller again.
        if service == Service::Maintenance && requires == Requires::User {
            return Ok(None);
        }
        return Err(context.serving().err().unwrap_or_else(|| ClientError::NotServing(NO_STATE.to_owned())));
    };
    let origin = request.extensions().get::<ConnectionInfo>().map(|info| &*info.origin);
    let needs_auth = denial_without_auth(&context.auth.settings, origin).is_some();
    let is_checked_here = match requires {
        Requires::Nothing => false,
        Requires::NoBadToken => auth.is_enabled(),
        Requires::PerWatcher => !auth.is_enabled() && needs_auth,
        Requires::User | Requires::Root => auth.is_enabled() || needs_auth,
    };
    if !is_checked_here {
        return Ok(None);
    }
    let caller = Caller::new(request.headers(), request.extensions());
    if context.check(&caller, &auth, |who| rule(requires, &auth, who)).is_ok() {
        return Ok(None);
    }
    let context = context.clone();
    Ok(Some(Box::pin(async move {
        match context.authorize(&node, &caller, move |auth, who| rule(requires, auth, who)).await {
            Ok(_) => Ok(()),
            Err(denied) if matches!(service, Service::Lock | Service::Election) => {
                Err(denied.of_lock_or_election())
            }
            Err(denied) => Err(denied.into()),
        }
    })))
}

fn rule(requires: Requires, auth: &Auth, who: Option<&Principal>) -> Allowed {
    match requires {
        Requires::Nothing | Requires::NoBadToken | Requires::PerWatcher => Ok(()),
        Requires::User => auth.check_user(who),
        Requires::Root => auth.check_admin(who),
    }
}
