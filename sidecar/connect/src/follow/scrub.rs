//! Waits for the end of a scrub.

use std::time::{Duration, Instant};

use outrigger_proto::v1;

use super::error::FollowError;
use crate::endpoints::Endpoints;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait after the scrub for repairs that make no progress.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for the scrub, and then for the repairs.
pub async fn completion(
    endpoints: &Endpoints,
    before: &v1::StatusResponse,
    request: u64,
) -> Result<v1::IntegrityStatus, FollowError> {
    let (mut repairs, mut progressed) = (0, Instant::now());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = endpoints.status().await?;
        let is_same = status.boot_nonce == before.boot_nonce && status.member_id == before.member_id;
        let now = status.integrity.filter(|_| is_same).ok_or(FollowError::ScrubInterrupted(status.name))?;
        if now.scrub_served < request || now.value_repairs + now.file_repairs > repairs {
            (repairs, progressed) = (now.value_repairs + now.file_repairs, Instant::now());
        } else if now.damaged_files == 0 || progressed.elapsed() > REPAIR_TIMEOUT {
            return Ok(now);
        }
    }
}
