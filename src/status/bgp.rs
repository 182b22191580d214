//! Describes the directors of VIP groups that are announced by BGP.

use super::{StatusInput, unheld::join_limited};
use lvs_api::status::{BgpDirector, VipMode, VipStatus};
use lvs_cluster::directors::Unable;
use lvs_model::{
    GroupMode, NodeName, VipGroup,
    bgp::{Announcement, Evidence, Route},
};

/// Completes the status of a BGP group, which so far describes its lease.
pub(super) fn complete(input: &StatusInput<'_>, group: &VipGroup, status: &mut VipStatus) {
    status.bgp = input.state.directors().map(|node| director(input, group, &node.name)).collect();
    let offering = |route| -> Vec<NodeName> {
        let found = status
            .bgp
            .iter()
            .filter(|own| own.session_up && own.route == Some(route) && own.evidence.counts());
        found.map(|own| own.node.clone()).collect()
    };
    let mut active = offering(Route::Announced);
    if active.is_empty() {
        active = offering(Route::LastResort);
    }
    let reasons = status.bgp.iter().filter_map(|own| Some((own.node.clone(), own.why.clone()?)));
    let lines: Vec<String> = reasons.clone().map(|(node, why)| format!("{node}: {why}")).collect();
    status.why_unheld = active.is_empty().then(|| match lines.as_slice() {
        [] => "no node has the director role".to_owned(),
        lines => join_limited(lines, "; "),
    });
    if group.mode == GroupMode::Anycast {
        status.mode = VipMode::Anycast;
        status.cannot_hold = reasons.filter(|(node, _)| !active.contains(node)).collect();
        // Each of them takes over the share of any other.
        status.could_hold = Some(active.clone());
    } else if status.holder.is_none() && !input.raft.quorum && !active.is_empty() {
        status.mode = VipMode::Fallback;
        status.holder = active.first().cloned();
        active.truncate(1);
    } else {
        status.mode = VipMode::Routed;
    }
    status.holders = active;
}

fn director(input: &StatusInput<'_>, group: &VipGroup, node: &NodeName) -> BgpDirector {
    let peer = input.view.nodes.get(node).filter(|peer| peer.live);
    let own = peer.and_then(|peer| peer.announcements.get(&group.name));
    let why = match (peer, own) {
        (None, _) => Some(Unable::Unreachable.to_string()),
        (Some(_), None) => {
            let is_withdrawn =
                peer.and_then(|peer| peer.info.as_ref()).is_some_and(|info| info.withdrawn);
            Some(if is_withdrawn { Unable::Withdrawn } else { Unable::Unreported }.to_string())
        }
        (Some(_), Some(own)) => own.why.clone().or_else(|| obstacle(own).map(str::to_owned)),
    };
    BgpDirector {
        node: node.clone(),
        route: peer.map(|_| own.map_or_default(|own| own.route)),
        session_up: own.is_some_and(|own| own.has_session),
        evidence: own.map_or(Evidence::Pending, |own| own.evidence),
        draining: own.is_some_and(|own| own.is_draining),
        why,
        excluded: matches!(
            Unable::by_state(input.state, node, group),
            Some(Unable::NotAllowed | Unable::OwnServer)
        ),
    }
}

/// The reason why routers lack a route that the director announces.
const fn obstacle(own: &Announcement) -> Option<&'static str> {
    match own.evidence {
        _ if !own.has_session => Some("no BGP session"),
        Evidence::Pending => Some("its route is not confirmed yet"),
        Evidence::NotExported => Some("its routing daemon does not export the route"),
        Evidence::Unreached => Some("the routers do not use its route"),
        Evidence::Received
        | Evidence::Exported
        | Evidence::Earlier
        | Evidence::Silent
        | Evidence::Unreported => None,
    }
}
