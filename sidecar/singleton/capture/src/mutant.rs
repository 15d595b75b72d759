//! Planted bugs, which tests/files/calls_model.py must find.

/// Whether `OUTRIGGER_TEST_MUTANT` names this bug. In a release it is the constant `false`.
#[must_use]
pub fn is_planted(name: &str) -> bool {
    static PLANTED: std::sync::OnceLock<String> = std::sync::OnceLock::new();
    cfg!(feature = "fail-points")
        && PLANTED.get_or_init(|| std::env::var("OUTRIGGER_TEST_MUTANT").unwrap_or_default()) == name
}
