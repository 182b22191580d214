//! Reports VRRP groups whose `priorities` or `peers` differ from their directors.

use crate::StatusInput;
use lvs_director::{ListMismatch, VrrpLists};
use lvs_model::{Code, Fault, Severity, Subject};

pub(super) fn faults(input: &StatusInput<'_>) -> Vec<Fault> {
    let mut faults = Vec::new();
    for group in input.state.rules.vips.values() {
        let Some(lists) = VrrpLists::for_group(group, input.state, input.view) else { continue };
        for ListMismatch { warning, may_be_intended } in lists.mismatches() {
            faults.push(Fault::new(
                if may_be_intended { Severity::Info } else { Severity::Warning },
                Code::NodeUnmatched,
                Subject::Vip(group.name.clone()),
                warning.fault().to_string(),
                warning.fix().unwrap_or_default(),
            ));
        }
    }
    faults
}
