//! Sizes the costly tests.

/// `usual`, or `full` under `scripts/test --all`, which sets `LVS_FULL_TESTS`.
pub fn usual_or_full<T>(usual: T, full: T) -> T {
    if std::env::var_os("LVS_FULL_TESTS").is_some() { full } else { usual }
}
