//! Defaults of response fields that older agents omit.

/// An agent that does not report `changed` may have changed something.
pub(crate) const fn assume_changed() -> bool {
    true
}
