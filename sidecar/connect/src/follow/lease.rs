//! Keeps a lease alive.

use std::io;
use std::time::Duration;

use outrigger_text::lease_hex as hex;

use super::error::FollowError;
use crate::endpoints::{Asked, Endpoints};
use crate::error::ConnectError;
use crate::requests::first_answer;

/// How long the command waits before it tries again to keep a lease alive.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Renews the lease three times within its TTL, until it is gone. `show` gets the TTL after each renewal.
///
/// Without a leader no lease ends, so a renewed one is given up only when a member says that it is gone.
pub async fn keep_alive(
    endpoints: &Endpoints,
    (id, once): (i64, bool),
    note: fn(&str),
    show: &mut dyn FnMut(i64) -> io::Result<()>,
) -> Result<(), FollowError> {
    let mut was_renewed = false;
    loop {
        let mut renewed = renew(endpoints, id).await;
        if renewed.as_ref().is_err_and(|error| error.is_connect(ConnectError::is_stale_token)) {
            endpoints.forget_token();
            renewed = renew(endpoints, id).await;
        }
        let seconds = match renewed {
            Ok(seconds) => seconds,
            Err(error) if was_renewed && !error.is_connect(ConnectError::is_denied) => {
                note(&format!("not renewed, trying again: {error}"));
                tokio::time::sleep(RETRY_AFTER).await;
                continue;
            }
            Err(error) => return Err(error),
        };
        let ttl = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        if ttl.is_zero() {
            return Err(FollowError::NoLease(hex(id)));
        }
        show(seconds)?;
        if once {
            return Ok(());
        }
        was_renewed = true;
        tokio::time::sleep(ttl / 3).await;
    }
}

/// Renews the lease, and returns its TTL in seconds; 0 if it is gone.
async fn renew(endpoints: &Endpoints, id: i64) -> Result<i64, FollowError> {
    let mut asked = endpoints.lease().await?;
    let Asked { client, within, .. } = &mut asked;
    let renewed = within.answer(first_answer(client, id)).await;
    Ok(renewed.map_err(|status| asked.refused_read(&status))?.ttl)
}
