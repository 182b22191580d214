//! Interns reasons, so that equal ones share one allocation.

use lvs_model::verdict::Reason;
use std::collections::BTreeSet;

/// Cache size. The reasons of thousands of healthy servers differ only in their milliseconds.
const MOST: usize = 512;

/// Recent reasons.
#[derive(Debug, Default)]
pub(super) struct Reasons(BTreeSet<Reason>);

impl Reasons {
    /// Returns the cached copy of the reason, if there is one.
    pub(super) fn share(&mut self, reason: Reason) -> Reason {
        if let Some(known) = self.0.get(&reason) {
            return known.clone();
        }
        if self.0.len() >= MOST {
            self.0.clear();
        }
        self.0.insert(reason.clone());
        reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_reasons_are_shared_and_cache_is_bounded() {
        let mut reasons = Reasons::default();
        let [first, other, again] =
            ["refused", "reset", "refused"].map(|text| reasons.share(text.into()));
        assert!(std::ptr::eq(first.cause(), again.cause()) && other == "reset");
        (0..3 * MOST).for_each(|n| drop(reasons.share(n.to_string().into())));
        assert!(reasons.0.len() <= MOST);
    }
}
