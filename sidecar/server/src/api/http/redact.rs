//! Keeps the texts that can quote data from other hosts.
//!
//! An application's error can quote a command or its state, and a migration's problem can name a key. No access scope and no
//! authentication covers the HTTP port, so it shows both only on connections to a loopback address.

use axum::http::Extensions;
use outrigger_proto::v1::{ApplicationStatus, StatusResponse};

use super::guard::other_host;

const HIDDEN: &str = "an error that is not shown to other hosts: see `outrigger status`";

/// The member's status, as the caller of this request may see it.
pub(super) fn status(mut status: StatusResponse, request: &Extensions) -> StatusResponse {
    if other_host(request).is_some() && !status.migration_problem.is_empty() {
        HIDDEN.clone_into(&mut status.migration_problem);
    }
    status.application = status.application.map(|status| application(status, request));
    status
}

/// The application's status, as the caller of this request may see it.
pub(super) fn application(status: ApplicationStatus, request: &Extensions) -> ApplicationStatus {
    if other_host(request).is_none() || status.failure.is_empty() {
        return status;
    }
    ApplicationStatus { message: HIDDEN.to_owned(), failure: HIDDEN.to_owned(), ..status }
}
