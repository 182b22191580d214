//! How many cases the costly tests try.

use proptest::test_runner::Config;

/// `scripts/test --all` sets `LVS_FULL_TESTS`.
pub fn is_full() -> bool {
    std::env::var_os("LVS_FULL_TESTS").is_some()
}

/// This many cases, or proptest's default in a full run. `PROPTEST_CASES` overrides both.
pub fn cases(usual: u32) -> Config {
    if is_full() { Config::default() } else { Config::with_cases(usual) }
}
