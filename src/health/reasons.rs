//! Observations with the same reason share its text. Pure.

use arcstr::ArcStr;
use std::collections::BTreeSet;

/// So many texts are remembered. Those of thousands of servers that are well differ in a number of milliseconds alone.
const MOST: usize = 512;

/// The reasons that were told lately.
#[derive(Debug, Default)]
pub(super) struct Reasons(BTreeSet<ArcStr>);

impl Reasons {
    /// The same text, as others have it already if any do.
    pub(super) fn share(&mut self, reason: ArcStr) -> ArcStr {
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
    fn the_same_text_is_held_once_and_not_all_texts_for_ever() {
        let mut reasons = Reasons::default();
        let [first, other, again] = ["refused", "reset", "refused"].map(|text| reasons.share(text.into()));
        assert!(ArcStr::ptr_eq(&first, &again) && other == "reset");
        (0..3 * MOST).for_each(|n| drop(reasons.share(n.to_string().into())));
        assert!(reasons.0.len() <= MOST);
    }
}
