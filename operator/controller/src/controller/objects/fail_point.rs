//! Places where a test may end the operator, as if it had been killed there.
//!
//! They exist only with the feature `fail-points`. A test names the place: `FAILPOINTS="step-taken=return"`.

/// Ends the process here, if this place is the one that was asked for.
pub(crate) fn reached(place: &'static str) {
    #[cfg(feature = "fail-points")]
    fail::fail_point!(place, |_| {
        tracing::warn!(place, "ending here, as a test asked for");
        std::process::abort()
    });
    #[cfg(not(feature = "fail-points"))]
    let _ = place;
}

/// Reads `FAILPOINTS`; the places are active while the result is held.
#[cfg(feature = "fail-points")]
pub(crate) fn read() -> fail::FailScenario<'static> {
    fail::FailScenario::setup()
}
