//! The note with which `plan` and `apply` advise a cluster of two nodes against a lease.

use lvs_model::{
    VipGroup,
    state::{RuleSet, join_abbreviated},
};

/// `None` unless a group gains a lease. The figures are in docs/internals/measurements.md.
pub(super) fn note(current: &RuleSet, wanted: &RuleSet) -> Option<String> {
    let mut gaining = Vec::new();
    for (name, group) in &wanted.vips {
        if group.needs_lease() && !current.vips.get(name).is_some_and(VipGroup::needs_lease) {
            gaining.push(name);
        }
    }
    if gaining.is_empty() {
        return None;
    }
    Some(format!(
        "vip {}: with two nodes, a failover can take longer and packet loss can move the VIP, \
         because the lease depends on one voter; add [vip.vrrp], or a third node",
        join_abbreviated(&gaining)
    ))
}
