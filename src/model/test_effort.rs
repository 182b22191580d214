//! How many cases the costly tests try.

use lvs_base::test_effort::usual_or_full;
use proptest::test_runner::Config;

/// This many cases, or proptest's default in a full run. `PROPTEST_CASES` overrides both.
pub fn cases(usual: u32) -> Config {
    usual_or_full(Config::with_cases(usual), Config::default())
}
