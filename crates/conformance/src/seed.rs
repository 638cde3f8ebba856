//! The seed and round count of random cases, which `LEASEHOLD_SEED` and `LEASEHOLD_ROUNDS` override.
//!
//! The default seed is fixed, because a flaky suite teaches people to rerun it.

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok()?.parse().ok()
}

/// Returns the factor for the amount of random work: 1, or more with `LEASEHOLD_TEST_FULL=1`.
pub(crate) fn scale() -> u64 {
    if env_number("LEASEHOLD_TEST_FULL") == Some(1) { 4 } else { 1 }
}

/// Returns the first seed.
pub(crate) fn first() -> u64 {
    env_number("LEASEHOLD_SEED").unwrap_or(1)
}

/// Returns the number of rounds, by default `default`. An explicit seed replays one run, so it defaults to one
/// round.
pub(crate) fn rounds(default: u64) -> u64 {
    let default = if env_number("LEASEHOLD_SEED").is_some() { 1 } else { default };
    env_number("LEASEHOLD_ROUNDS").unwrap_or(default)
}
