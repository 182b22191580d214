//! Problems of VIP groups: their holders, and the real servers that need their addresses.

use super::new_group::NewGroups;
use crate::{StatusInput, degraded::is_only_copying, warnings::warnings};
use lvs_api::status::{DegradedDirector, MissingVip, VipMode, VipStatus};
use lvs_cluster::directors::Unable;
use lvs_model::{Code, Fault, NodeName, Severity, Subject, VipName, state::Warning};

/// The IPVS sysctls that were added after Linux 5.10. They only tune its cost.
const NEWER_SYSCTLS: [&str; 5] =
    ["run_estimation", "est_cpulist", "est_nice", "conn_lfactor", "svc_lfactor"];

fn names(nodes: &[NodeName]) -> String {
    nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}

pub(super) fn faults(input: &StatusInput<'_>, vips: &[VipStatus]) -> Vec<Fault> {
    let is_withdrawn = |node: &NodeName| {
        let info = input.view.nodes.get(node).and_then(|peer| peer.info.as_ref());
        info.is_some_and(|info| info.withdrawn)
    };
    let new_groups = NewGroups::default();
    let mut faults = Vec::new();
    for vip in vips {
        faults.extend(match vip.holders.as_slice() {
            [] => unheld(input, vip, &new_groups),
            [holder] if vip.mode == VipMode::Fallback => Some(in_fallback_mode(vip, holder)),
            [_] => None,
            _ if vip.mode.is_shared() => None,
            [_, ..] => Some(several_holders(vip)),
        });
        faults.extend(several_with_role(input, &vip.name));
        let missing = vip.missing.iter().filter(|missing| !is_withdrawn(&missing.node));
        faults.extend(missing.map(|missing| not_in_place(&vip.name, missing)));
        faults.extend(vip.less_fit.iter().map(|director| degraded(input, &vip.name, director)));
    }
    faults
}

fn unheld(input: &StatusInput<'_>, vip: &VipStatus, new_groups: &NewGroups) -> Option<Fault> {
    // Without a reason, a VRRP router outside the cluster has the group.
    let why = vip.why_unheld.as_ref()?;
    let group = &vip.name;
    let subject = Subject::Vip(group.clone());
    if may_be_held_unseen(input, group) {
        let message = format!(
            "VIP {group} may be down: {} reaches no other node, and cannot take it ({why})",
            input.me
        );
        let fix = "run `lvs-agent status` on another director";
        return Some(Fault::critical(Code::VipUnheld, subject, message, fix).into_transient());
    }
    let message = format!("VIP {group} is down: no active director ({why})");
    let fix = format!("see `lvs-agent explain {group}`");
    let fault = Fault::critical(Code::VipUnheld, subject, message, fix).into_transient();
    let is_starting = new_groups.is_starting(input, group);
    Some(if is_starting { Fault { severity: Severity::Info, ..fault } } else { fault })
}

fn in_fallback_mode(vip: &VipStatus, holder: &NodeName) -> Fault {
    let message =
        format!("VIP group {} is active on {holder} in fallback mode (without quorum)", vip.name);
    let fix = "restore a majority of the voters";
    Fault::warning(Code::VipFallback, Subject::Vip(vip.name.clone()), message, fix)
        .on_node(holder.clone())
}

fn several_holders(vip: &VipStatus) -> Fault {
    let message = format!(
        "VIP {} may fail for some clients: it is active on more than one node ({})",
        vip.name,
        names(&vip.holders)
    );
    let fix = "check that these directors can reach each other; VRRP needs IP protocol 112, and \
               multicast or `peers`";
    Fault::critical(Code::VipSeveralHolders, Subject::Vip(vip.name.clone()), message, fix)
        .into_transient()
}

fn several_with_role(input: &StatusInput<'_>, group: &VipName) -> Option<Fault> {
    let configured = input.state.rules.vips.get(group)?;
    let nodes: Vec<NodeName> = input.directors().with_role(configured).cloned().collect();
    let subject = Subject::Vip(group.clone());
    if let Some(stale) = nodes.iter().find(|node| input.directors().is_stale(node, group)) {
        let message = format!(
            "{stale} is a stale primary: it does not get VIP {group}, but accepts direct writes"
        );
        let fix = format!(
            "stop it, or make it a standby; to use it although it lacks later writes, run \
             `lvs-agent enable {stale} --yes`"
        );
        return Some(
            Fault::critical(Code::VipRoleConflict, subject, message, fix).into_transient(),
        );
    }
    if nodes.len() < 2 {
        return None;
    }
    let message = format!(
        "clients of VIP {group} may use the wrong node: {} all have the role that its track \
         selects",
        names(&nodes)
    );
    let fix = "demote all but one; if several may pass the track, remove its `selects_role`";
    let fault = Fault::critical(Code::VipRoleConflict, subject, message, fix);
    // The tracks of the old and the new primary change at different moments.
    Some(fault.into_transient())
}

fn not_in_place(group: &VipName, MissingVip { node, why }: &MissingVip) -> Fault {
    let message = format!("VIP group {group} is not configured on real server {node}: {why}");
    let fix = format!("run `lvs-agent verify --node {node}`");
    Fault::warning(Code::VipNotInPlace, Subject::Vip(group.clone()), message, fix)
        .on_node(node.clone())
        .into_transient()
}

fn degraded(input: &StatusInput<'_>, group: &VipName, director: &DegradedDirector) -> Fault {
    let DegradedDirector { node, fitness, why, .. } = director;
    let subject = Subject::Vip(group.clone());
    let fault = if is_only_copying(input, node, group) {
        let message = format!(
            "a failover of VIP {group} would reset open connections: {node} is still copying them"
        );
        let fix = format!("wait a few seconds; if it lasts a minute, see the log of {node}");
        Fault::warning(Code::DirectorLessFit, subject, message, fix)
    } else {
        let message =
            format!("{node} is degraded for VIP group {group} (fitness {fitness} of 1000): {why}");
        let fix = format!("see `lvs-agent explain {group}`");
        Fault::warning(Code::DirectorLessFit, subject, message, fix)
    };
    fault.on_node(node.clone())
}

/// True if this node may be the one that is cut off, while another director serves the group.
fn may_be_held_unseen(input: &StatusInput<'_>, vip: &VipName) -> bool {
    let StatusInput { me, state, view, .. } = *input;
    let may_hold = |name: &NodeName| {
        let group = state.rules.vips.get(vip);
        name != me && group.is_some_and(|group| Unable::by_state(state, name, group).is_none())
    };
    view.others(me).next().is_none() && state.directors().any(|node| may_hold(&node.name))
}

/// The warnings of `plan` that also apply to the current configuration.
pub(super) fn rule_faults(input: &StatusInput<'_>, vips: &[VipStatus]) -> Vec<Fault> {
    let is_held = |name: &VipName| vips.iter().any(|vip| vip.name == *name && vip.holder.is_some());
    let fault = |warning: Warning| {
        let (code, subject) = match &warning {
            // This node reports its own missing interface, and `vip_unheld` names every director's.
            Warning::NoDirectorHasInterface { vip, directors, .. }
            | Warning::SomeDirectorsLackInterface { vip, directors, .. }
                if is_held(vip) && directors.iter().any(|lacks| lacks.node != *input.me) =>
            {
                (Code::InterfaceMissing, Subject::Vip(vip.clone()))
            }
            Warning::VipIsAHostsAddress { vip, .. } => {
                (Code::VipIsHostAddress, Subject::Vip(vip.clone()))
            }
            Warning::NodesLackModule { service, .. } => {
                (Code::KernelModuleMissing, Subject::Service(service.clone()))
            }
            Warning::DirectorsLackSysctl { .. } => (Code::IpvsSysctlMissing, Subject::Cluster),
            Warning::DirectorsLackSyncInterface { .. } => {
                (Code::SyncInterfaceMissing, Subject::Cluster)
            }
            // The rest may be intended, such as a director that is still to join, or shows up as
            // another condition or in the votes.
            _ => return None,
        };
        let fix = warning.fix().unwrap_or_else(|| "see `lvs-agent plan`".to_owned());
        Some(match &warning {
            Warning::DirectorsLackSysctl { sysctl, .. }
                if NEWER_SYSCTLS.contains(&sysctl.as_str()) =>
            {
                Fault::info(code, subject, warning.fault().to_string(), fix).into_advice()
            }
            _ => Fault::warning(code, subject, warning.fault().to_string(), fix),
        })
    };
    warnings(&input.state.rules, input.state, input.view).into_iter().filter_map(fault).collect()
}
