//! Maintains the handover rules in nftables, and reports a kernel that rejects them.

use crate::monitors::condition_board::ConditionBoard;
use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_dataplane::kernel::io::{HandoverRules, HandoverTable};
use lvs_model::{Problem, Severity, Subject};
use std::mem::take;

pub(super) struct Filter {
    table: HandoverTable,
    rules: HandoverRules,
    has_failed: bool,
    conditions: ConditionBoard,
}

#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "cannot install the handover rules in nftables, so connections opened during a move may be \
     reset: {0}"
)]
struct RulesRefused(String);

impl Filter {
    pub fn new(conditions: ConditionBoard) -> Self {
        Self {
            table: HandoverTable::default(),
            rules: HandoverRules::default(),
            has_failed: false,
            conditions,
        }
    }

    /// Returns whether the rules are in force. After a failure, the next change tries again.
    pub async fn set(&mut self, rules: HandoverRules) -> bool {
        if rules != self.rules {
            let mut table = take(&mut self.table);
            let result;
            (result, self.table, self.rules) =
                blocking(move || (table.set(&rules), table, rules)).await;
            let refused = result.err().map(|error| RulesRefused(with_sources(&error)));
            if let Some(RulesRefused(error)) = refused.as_ref().filter(|_| !self.has_failed) {
                tracing::warn!(
                    error,
                    "cannot install the handover rules in nftables: connections opened during a \
                     move may be reset"
                );
            }
            self.has_failed = refused.is_some();
            self.conditions.set("handover rules", refused);
        }
        !self.has_failed
    }
}

impl Problem for RulesRefused {
    fn code(&self) -> &'static str {
        "handover_rules_missing"
    }

    fn severity(&self) -> Severity {
        Severity::Warning
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        "use Linux 5.12 or later with nf_tables on this director, then run `lvs-agent restart`"
            .to_owned()
    }
}
