//! Retries connecting for a while: some network plugins reject a new pod's traffic until they have applied its NetworkPolicies.

use std::time::Duration;

use backon::{ExponentialBuilder, Retryable as _};
use tokio::time::Instant;

const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// A period during which failed connections are retried. Copies share its end, so nested retries do not multiply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectRetry {
    start: Instant,
    period: Duration,
}

impl ConnectRetry {
    /// Starts the period now.
    #[must_use]
    pub fn within(period: Duration) -> Self {
        Self { start: Instant::now(), period }
    }

    /// Runs `attempt` at least once, and again after each error that `is_temporary` accepts.
    ///
    /// # Errors
    /// The last error.
    pub async fn run<T, E, F: Future<Output = Result<T, E>>>(
        self,
        attempt: impl FnMut() -> F,
        is_temporary: impl Fn(&E) -> bool,
    ) -> Result<T, E> {
        let pauses = ExponentialBuilder::new()
            .with_min_delay(FIRST_PAUSE)
            .with_max_delay(LONGEST_PAUSE)
            .without_max_times();
        let until_end = move |_: &E, pause: Option<Duration>| {
            let left = self.period.saturating_sub(self.start.elapsed());
            pause.min(Some(left)).filter(|pause| !pause.is_zero())
        };
        attempt.retry(pauses).when(is_temporary).adjust(until_end).await
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_temporary_errors_are_retried_and_only_until_the_period_ends() {
        let retry = ConnectRetry::within(Duration::from_secs(45));
        let seconds = || retry.start.elapsed().as_secs();
        assert_eq!(retry.run(|| ready(Err::<(), _>(seconds())), |_| false).await, Err(0));
        let late = || ready(if seconds() < 30 { Err(()) } else { Ok(()) });
        assert_eq!(retry.run(late, |()| true).await, Ok(()));
        assert_eq!(retry.run(|| ready(Err::<(), _>(seconds())), |_| true).await, Err(45));
    }
}
