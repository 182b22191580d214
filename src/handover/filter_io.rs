//! Maintains the handover rules in nftables, and reports a kernel that rejects them.

use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_host::ConditionBoard;
use lvs_kernel::io::{HandoverRules, HandoverTable};
use lvs_model::{Code, Fault, Subject};
use std::mem::take;

pub(super) struct HandoverFilter {
    table: HandoverTable,
    rules: HandoverRules,
    has_failed: bool,
    /// [`RulesRefused::Unsupported`] outlasts the rules, since the next move needs them again.
    refusal: Option<RulesRefused>,
    posted: Option<RulesRefused>,
    conditions: ConditionBoard,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum RulesRefused {
    Unsupported,
    Failed(String),
}

impl HandoverFilter {
    pub fn new(conditions: ConditionBoard) -> Self {
        Self {
            table: HandoverTable::default(),
            rules: HandoverRules::default(),
            has_failed: false,
            refusal: None,
            posted: None,
            conditions,
        }
    }

    /// Returns whether the rules are in force. After a failure, the next change tries again.
    /// `has_moves` says whether groups with services can move between this and other directors.
    pub async fn set(&mut self, rules: HandoverRules, has_moves: bool) -> bool {
        if rules != self.rules {
            let mut table = take(&mut self.table);
            let refusal;
            (refusal, self.table, self.rules) =
                blocking(move || (install(&mut table, &rules).err(), table, rules)).await;
            self.record(refusal);
        }
        self.report(has_moves);
        !self.has_failed
    }

    fn record(&mut self, refusal: Option<RulesRefused>) {
        self.has_failed = refusal.is_some();
        // Empty rules need no table, and so prove nothing about the kernel.
        if self.rules != HandoverRules::default() || self.refusal != Some(RulesRefused::Unsupported)
        {
            self.refusal = refusal;
        }
    }

    fn report(&mut self, has_moves: bool) {
        let is_relevant =
            |refusal: &&RulesRefused| has_moves || **refusal != RulesRefused::Unsupported;
        let refusal = self.refusal.as_ref().filter(is_relevant);
        if refusal == self.posted.as_ref() {
            return;
        }
        match (&self.posted, refusal) {
            (None, Some(RulesRefused::Unsupported)) => tracing::info!(
                "the handover rules need Linux 5.12 with nftables: connections opened during a \
                 planned move may be reset"
            ),
            (None, Some(RulesRefused::Failed(error))) => tracing::warn!(
                error,
                "cannot install the handover rules in nftables: connections opened during a move \
                 may be reset"
            ),
            (Some(_), _) | (None, None) => {}
        }
        self.posted = refusal.cloned();
        self.conditions.set("handover rules", self.posted.clone());
    }
}

fn install(table: &mut HandoverTable, rules: &HandoverRules) -> Result<(), RulesRefused> {
    table.set(rules).map_err(|error| {
        if HandoverTable::is_unsupported() {
            RulesRefused::Unsupported
        } else {
            RulesRefused::Failed(with_sources(&error))
        }
    })
}

impl From<RulesRefused> for Fault {
    fn from(refusal: RulesRefused) -> Self {
        match refusal {
            RulesRefused::Unsupported => Self::info(
                Code::HandoverRulesMissing,
                Subject::ThisNode,
                "connections opened during a planned move may be reset, because the kernel lacks a \
                 feature for the handover rules",
                "use Linux 5.12 or later with nf_tables on directors",
            )
            .into_advice(),
            RulesRefused::Failed(error) => Self::warning(
                Code::HandoverRulesMissing,
                Subject::ThisNode,
                format!(
                    "cannot install the handover rules in nftables, so connections opened during a \
                     move may be reset: {error}"
                ),
                "correct the cause, then run `lvs-agent restart` on this director",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Severity;

    fn standby(refusal: RulesRefused) -> HandoverFilter {
        let mut filter = HandoverFilter::new(ConditionBoard::new("d1".parse().unwrap()));
        filter.rules.quiet.insert([10, 0, 0, 100].into());
        filter.record(Some(refusal));
        filter
    }

    fn reported(filter: &mut HandoverFilter, has_moves: bool) -> Vec<(Severity, bool)> {
        filter.report(has_moves);
        filter.conditions.all().iter().map(|found| (found.severity, found.advice)).collect()
    }

    #[test]
    fn old_kernel_is_advice_while_groups_can_move() {
        let mut filter = standby(RulesRefused::Unsupported);
        assert_eq!(reported(&mut filter, false), []);
        assert_eq!(reported(&mut filter, true), [(Severity::Info, true)]);
        filter.rules = HandoverRules::default();
        filter.record(None);
        assert_eq!(reported(&mut filter, true), [(Severity::Info, true)], "while it is active");
    }

    #[test]
    fn other_refusal_is_a_warning_until_the_next_success() {
        let mut filter = standby(RulesRefused::Failed("no memory".to_owned()));
        assert_eq!(reported(&mut filter, true), [(Severity::Warning, false)]);
        filter.record(None);
        assert_eq!(reported(&mut filter, true), []);
    }
}
