//! Problems of the cluster as a whole: quorum, directors and CA keys.

use crate::StatusInput;
use lvs_api::status::VipStatus;
use lvs_cluster::{gossip::NodeView, members::RemovalCheck};
use lvs_model::{
    Code, Fault, Fingerprint, GroupMode, NodeName, NodeRecord, OnQuorumLoss, Severity, Subject,
    VipGroup, VipName, state::join_abbreviated,
};

fn are_down(vips: &[VipName]) -> String {
    match vips {
        [one] => format!("VIP {one} is down"),
        _ => format!("VIPs {} are down", listed(vips)),
    }
}

fn are_unreachable(nodes: &[NodeName]) -> String {
    format!("{} {} unreachable", listed(nodes), if nodes.len() == 1 { "is" } else { "are" })
}

fn listed<T: std::fmt::Display>(names: &[T]) -> String {
    match names {
        [one, other] => format!("{one} and {other}"),
        _ => join_abbreviated(names),
    }
}

pub(super) fn faults(input: &StatusInput<'_>, vips: &[VipStatus]) -> Vec<Fault> {
    if input.is_joining() {
        // It knows nothing about the cluster yet.
        return Vec::new();
    }
    let lost = [without_directors(input), no_quorum(input, vips), exposed(input)];
    lost.into_iter().flatten().chain(lost_keys(input)).collect()
}

fn without_directors(input: &StatusInput<'_>) -> Option<Fault> {
    let StatusInput { me, state, .. } = *input;
    if state.directors().any(|node| is_live(input, node)) {
        return None;
    }
    let vips: Vec<VipName> = state.rules.vips.keys().cloned().collect();
    let directors: Vec<NodeName> = state.directors().map(|node| node.name.clone()).collect();
    if directors.is_empty() {
        return Some(no_director(&vips));
    }
    if vips.is_empty() {
        return None;
    }
    let is_alone = !state.nodes.values().any(|node| node.name != *me && is_live(input, node));
    let doubt = if is_alone { format!(", unless {me} is cut off") } else { String::new() };
    let message = format!("{}{doubt}: {}", are_down(&vips), are_unreachable(&directors));
    let fix = "start a director, or repair the network to one";
    Some(Fault::critical(Code::DirectorsDown, Subject::Cluster, message, fix).into_transient())
}

fn no_director(vips: &[VipName]) -> Fault {
    let cause = "no node has the director role";
    let fix = "join a director, or see `lvs-agent node set-roles --help`";
    if vips.is_empty() {
        return Fault::warning(Code::NoDirector, Subject::Cluster, cause, fix);
    }
    let message = format!("{}: {cause}", are_down(vips));
    Fault::critical(Code::NoDirector, Subject::Cluster, message, fix)
}

fn no_quorum(input: &StatusInput<'_>, vips: &[VipStatus]) -> Option<Fault> {
    if input.raft.quorum || waits_for_resources(input) {
        return None;
    }
    let fault = |severity, message: &str, fix: &str| {
        // It is normal during the election after a leader has failed.
        let fault = Fault::new(severity, Code::NoQuorum, Subject::Cluster, message, fix);
        Some(fault.into_transient())
    };
    let frozen = "no quorum: the configuration cannot be changed";
    if input.raft.untrusted.is_some() || input.raft.refused.is_some() {
        let fix = "the other members reject this node and may have a quorum: check with \
                   `lvs-agent status` on one of them";
        return fault(Severity::Critical, frozen, fix);
    }
    // A pair is built to run on either node. A VIP that is down has its own condition.
    let partner = input.state.partner_of(input.me);
    if let Some(Unelectable { why, fix }) = unelectable(input) {
        let severity = if partner.is_some() { Severity::Warning } else { Severity::Critical };
        let message = format!(
            "no leader: the configuration is frozen, because only a director can lead and {why}"
        );
        return fault(severity, &message, &fix);
    }
    let lost_partner = partner.filter(|node| !is_live(input, node));
    let fix = match lost_partner {
        _ if has_lost_link(input) => {
            "repair this node's link; the others may still work, so do not run `recover`".to_owned()
        }
        Some(NodeRecord { name, .. }) => {
            format!("bring back {name}; to make changes without it, run `lvs-agent recover` here")
        }
        None => format!(
            "{}, or run `lvs-agent recover` on a director if they are permanently lost",
            restore_voters(input)
        ),
    };
    let released = released_groups(input, vips);
    if !released.is_empty() {
        let message = format!("{}: no quorum, and no fallback mode", are_down(&released));
        return fault(Severity::Critical, &message, &fix);
    }
    // Voters that reach each other are slow to elect, as in a noisy network.
    let is_lost = lost_partner.is_none() && !has_majority(input);
    let severity = if is_lost { Severity::Critical } else { Severity::Warning };
    if !vips.is_empty() && vips.iter().all(|vip| vip.why_unheld.is_none()) {
        let message = "no quorum: VIPs stay active, but the configuration cannot be changed";
        return fault(severity, message, &fix);
    }
    fault(severity, frozen, &fix)
}

/// True if this node reaches no other, and knows that one of its interfaces is down.
fn has_lost_link(input: &StatusInput<'_>) -> bool {
    input.view.others(input.me).next().is_none()
        && input.posted.iter().any(|condition| condition.is(Code::InterfaceDown))
}

/// The advice for a lost majority, with the names of the missing voters.
fn restore_voters(input: &StatusInput<'_>) -> String {
    let voters = input.raft.voters.iter().filter_map(|id| input.state.node_by_id(*id));
    let mut missing: Vec<NodeName> =
        voters.filter(|node| !is_live(input, node)).map(|node| node.name.clone()).collect();
    missing.sort();
    if missing.is_empty() {
        return "restore a majority of the voters".to_owned();
    }
    format!("restore a majority of the voters ({})", are_unreachable(&missing))
}

/// True if a full disk or an overloaded node explains the lack of a quorum. Each has its own
/// condition, and `recover` would be the wrong advice.
fn waits_for_resources(input: &StatusInput<'_>) -> bool {
    let is_short = |node: &NodeRecord| {
        let seen = input.view.nodes.get(&node.name).filter(|seen| seen.live);
        seen.is_some_and(|seen| {
            seen.runs_late || seen.info.as_ref().is_some_and(|info| info.replica.lacks_space)
        })
    };
    let matters =
        |node: &&NodeRecord| node.name == *input.me || input.raft.voters.contains(&node.id);
    has_majority(input) && input.state.nodes.values().filter(matters).any(is_short)
}

/// The groups that have no active director because they need a majority of the voters.
pub(super) fn released_groups(input: &StatusInput<'_>, vips: &[VipStatus]) -> Vec<VipName> {
    if has_majority(input) {
        return Vec::new();
    }
    let needs_lease = |group: &VipGroup| {
        let has_fallback =
            group.on_quorum_loss != OnQuorumLoss::Release && !group.addresses.is_empty();
        group.mode == GroupMode::Failover && group.vrrp.is_none() && !has_fallback
    };
    let unheld = vips.iter().filter(|vip| vip.why_unheld.is_some()).map(|vip| &vip.name);
    unheld
        .filter(|vip| input.state.rules.vips.get(*vip).is_some_and(needs_lease))
        .cloned()
        .collect()
}

fn has_majority(input: &StatusInput<'_>) -> bool {
    input.raft.has_live_majority(input.state, input.view)
}

fn is_live(input: &StatusInput<'_>, node: &NodeRecord) -> bool {
    input.view.nodes.get(&node.name).is_some_and(|seen| seen.live)
}

/// The reason why no director leads.
struct Unelectable {
    why: String,
    fix: String,
}

/// Explains the lack of a leader, if a majority of the voters is reachable.
fn unelectable(input: &StatusInput<'_>) -> Option<Unelectable> {
    let StatusInput { state, view, .. } = input;
    if !has_majority(input) {
        return None;
    }
    let (live, unreachable): (Vec<_>, Vec<_>) =
        state.directors().partition(|node| is_live(input, node));
    let applied =
        |node: &&NodeRecord| Some(view.nodes.get(&node.name)?.info.as_ref()?.replica.applied);
    let Some(NodeRecord { name: survivor, .. }) = live.into_iter().max_by_key(applied) else {
        let fix = "start a director; if all are permanently lost, run `lvs-agent recover --from \
                   FILE` on a new one";
        return Some(Unelectable { why: "none is reachable".to_owned(), fix: fix.to_owned() });
    };
    let unreachable: Vec<&NodeName> = unreachable.iter().map(|node| &node.name).collect();
    let fix = if unreachable.is_empty() {
        format!(
            "check that TCP works between the voters, with a round trip that suits `timing`; if \
             the disk of {survivor} was restored, run `lvs-agent recover` there, which discards \
             the later changes"
        )
    } else {
        format!(
            "bring back {}; if that is impossible, run `lvs-agent recover` on {survivor}, which \
             discards the changes that it missed",
            join_abbreviated(&unreachable)
        )
    };
    let why = format!("{survivor} lacks the latest changes or cannot connect to the voters");
    Some(Unelectable { why, fix })
}

fn exposed(input: &StatusInput<'_>) -> Option<Fault> {
    let authorities = &input.state.security.authorities;
    let former = authorities.exposed.values().next()?;
    let is_awaited = |node: &&NodeRecord| authorities.is_issuer_exposed() && !is_live(input, node);
    let awaited: Vec<&NodeName> =
        input.state.nodes.values().filter(is_awaited).map(|node| &node.name).collect();
    let message = format!(
        "former director {former} still has the key of a trusted CA, which is being replaced"
    );
    let fix = if awaited.is_empty() {
        "wait about a minute, then create a new backup, tokens and remote identities".to_owned()
    } else {
        format!(
            "this waits for {} (unreachable): bring back or remove each, or run `lvs-agent ca \
             rotate` to continue without them",
            join_abbreviated(&awaited)
        )
    };
    Some(Fault::warning(Code::CaExposed, Subject::Cluster, message, fix))
}

/// Reports certificates that cannot be renewed, and a rotation that cannot finish, long before
/// either causes a failure.
fn lost_keys(input: &StatusInput<'_>) -> Vec<Fault> {
    let StatusInput { state, view, raft, .. } = input;
    let check = RemovalCheck { state, view, voters: &raft.voters };
    let authorities = &state.security.authorities;
    let has_inventory = |node: &NodeView| {
        node.live && node.info.as_ref().is_some_and(|info| !info.key_inventory.keys.is_empty())
    };
    // Nodes that have just started have not published their key inventory yet.
    if !view.nodes.iter().any(|(name, node)| state.is_director(name) && has_inventory(node)) {
        return Vec::new();
    }
    let is_lost = |ca: &Fingerprint| check.signers(*ca).is_empty();
    let mut faults = Vec::new();
    if let Some(ca) = authorities.issuing.filter(is_lost)
        && authorities.upcoming.is_none_or(|next| is_lost(&next))
    {
        let message =
            format!("no reachable director has the key of CA {ca}: certificates cannot be renewed");
        let fix = "bring back a director that has it, or run `lvs-agent ca rotate` on a director \
                   while certificates are valid";
        faults.push(Fault::warning(Code::CaKeyLost, Subject::Cluster, message, fix));
    }
    if let Some(ca) = authorities.upcoming.filter(is_lost) {
        let message = format!("no reachable director has the key of the upcoming CA {ca}");
        let fix = "run `lvs-agent ca rotate` on a director again";
        faults.push(Fault::warning(Code::CaKeyLost, Subject::Cluster, message, fix));
    }
    faults
}
