//! Describes VIP groups whose addresses something else manages.

use super::{StatusInput, unheld::join_limited};
use lvs_api::status::{VipMode, VipStatus};
use lvs_cluster::directors::Unable;
use lvs_model::NodeName;

/// Every director in service has the group's services, so each counts as a holder.
pub(super) fn complete(input: &StatusInput<'_>, status: &mut VipStatus) {
    let obstacle = |name: &NodeName| {
        let peer = input.view.nodes.get(name).filter(|peer| peer.live);
        match peer.and_then(|peer| peer.info.as_ref()) {
            None => Some(Unable::Unreachable),
            Some(info) => info.withdrawn.then_some(Unable::Withdrawn),
        }
    };
    let directors = || input.state.directors().map(|node| &node.name);
    status.mode = VipMode::External;
    status.holders = directors().filter(|name| obstacle(name).is_none()).cloned().collect();
    status.could_hold = Some(status.holders.clone());
    status.cannot_hold =
        directors().filter_map(|name| Some((name.clone(), obstacle(name)?.to_string()))).collect();
    let lines: Vec<String> =
        status.cannot_hold.iter().map(|(node, why)| format!("{node}: {why}")).collect();
    status.why_unheld = status.holders.is_empty().then(|| match lines.as_slice() {
        [] => "no node has the director role".to_owned(),
        lines => join_limited(lines, "; "),
    });
}
