//! Problems of VIP groups: their holders, and the real servers that need their addresses.

use super::new_group::{NEW_GROUP_GRACE, NewGroups};
use crate::{StatusInput, degraded::is_only_copying, warnings::warnings};
use lvs_api::status::{DegradedDirector, MissingVip, VipMode, VipStatus};
use lvs_cluster::directors::Unable;
use lvs_model::{Code, NodeName, Problem, Severity, Subject, VipName, state::Warning};
use std::time::Duration;

/// Covers a failover or an `apply`, during which the nodes' reports disagree for a moment.
pub(super) const GRACE: Duration = Duration::from_secs(3);
/// The IPVS sysctls that were added after Linux 5.10. They only tune its cost.
const NEWER_SYSCTLS: [&str; 5] =
    ["run_estimation", "est_cpulist", "est_nice", "conn_lfactor", "svc_lfactor"];

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum VipProblem {
    #[error("VIP {group} is down: no active director ({why})")]
    Unheld { group: VipName, why: String, is_new: bool },
    #[error("VIP {group} may be down: {me} reaches no other node, and cannot take it ({why})")]
    UnheldHere { group: VipName, me: NodeName, why: String },
    #[error(
        "clients of VIP {group} may use the wrong node: {} all have the role that its track selects",
        names(nodes)
    )]
    SeveralWithRole { group: VipName, nodes: Vec<NodeName> },
    #[error(
        "VIP group {group} has been active on {holder} in fallback mode (without quorum) for \
         {seconds} s"
    )]
    Fallback { group: VipName, holder: NodeName, seconds: u64 },
    #[error(
        "VIP {group} may fail for some clients: it is active on more than one node ({})",
        names(holders)
    )]
    SeveralHolders { group: VipName, holders: Vec<NodeName> },
    #[error("VIP group {group} is not configured on real server {}: {}", missing.node, missing.why)]
    NotInPlace { group: VipName, missing: MissingVip },
    #[error(
        "{} is degraded for VIP group {group} (fitness {} of 1000): {}",
        director.node,
        director.fitness,
        director.why
    )]
    Degraded { group: VipName, director: DegradedDirector },
    #[error("a failover of VIP {group} would reset open connections: {node} is still copying them")]
    Copying { group: VipName, node: NodeName },
}

fn names(nodes: &[NodeName]) -> String {
    nodes.iter().map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}

impl VipProblem {
    fn group(&self) -> &VipName {
        let (Self::Unheld { group, .. }
        | Self::UnheldHere { group, .. }
        | Self::SeveralWithRole { group, .. }
        | Self::Fallback { group, .. }
        | Self::SeveralHolders { group, .. }
        | Self::NotInPlace { group, .. }
        | Self::Degraded { group, .. }
        | Self::Copying { group, .. }) = self;
        group
    }
}

impl Problem for VipProblem {
    fn code(&self) -> Code {
        match self {
            Self::Unheld { .. } | Self::UnheldHere { .. } => Code::VipUnheld,
            Self::SeveralWithRole { .. } => Code::VipRoleConflict,
            Self::Fallback { .. } => Code::VipFallback,
            Self::SeveralHolders { .. } => Code::VipSeveralHolders,
            Self::NotInPlace { .. } => Code::VipNotInPlace,
            Self::Degraded { .. } | Self::Copying { .. } => Code::DirectorLessFit,
        }
    }

    fn severity(&self) -> Severity {
        match self {
            Self::Unheld { .. }
            | Self::UnheldHere { .. }
            | Self::SeveralWithRole { .. }
            | Self::SeveralHolders { .. } => Severity::Critical,
            Self::Fallback { .. }
            | Self::NotInPlace { .. }
            | Self::Degraded { .. }
            | Self::Copying { .. } => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        Subject::Vip(self.group().clone())
    }

    fn fix(&self) -> String {
        match self {
            Self::Unheld { .. } | Self::Degraded { .. } => {
                format!("see `lvs-agent explain {}`", self.group())
            }
            Self::UnheldHere { .. } => "run `lvs-agent status` on another director".to_owned(),
            Self::SeveralWithRole { .. } => {
                "demote all but one; if several may pass the track, remove its `selects_role`"
                    .to_owned()
            }
            Self::Copying { node, .. } => {
                format!("wait a few seconds; if it lasts a minute, see the log of {node}")
            }
            Self::Fallback { .. } => "restore a majority of the voters".to_owned(),
            Self::SeveralHolders { .. } => {
                "check that these directors can reach each other; VRRP needs IP protocol 112, and \
                 multicast or `peers`"
                    .to_owned()
            }
            Self::NotInPlace { missing, .. } => {
                format!("run `lvs-agent verify --node {}`", missing.node)
            }
        }
    }

    fn node(&self) -> Option<NodeName> {
        match self {
            Self::Unheld { .. }
            | Self::UnheldHere { .. }
            | Self::SeveralWithRole { .. }
            | Self::SeveralHolders { .. } => None,
            Self::Fallback { holder, .. } => Some(holder.clone()),
            Self::NotInPlace { missing, .. } => Some(missing.node.clone()),
            Self::Degraded { director, .. } => Some(director.node.clone()),
            Self::Copying { node, .. } => Some(node.clone()),
        }
    }

    fn grace(&self) -> Duration {
        match self {
            Self::Unheld { is_new: true, .. } => NEW_GROUP_GRACE,
            Self::Unheld { .. }
            | Self::UnheldHere { .. }
            | Self::SeveralHolders { .. }
            | Self::NotInPlace { .. } => GRACE,
            // The tracks of the old and the new primary change at different moments.
            Self::SeveralWithRole { .. } => super::LONGEST_GRACE,
            Self::Fallback { .. } | Self::Degraded { .. } | Self::Copying { .. } => Duration::ZERO,
        }
    }
}

pub(super) fn problems(input: &StatusInput<'_>, vips: &[VipStatus]) -> Vec<VipProblem> {
    let is_withdrawn = |node: &NodeName| {
        input
            .view
            .nodes
            .get(node)
            .and_then(|peer| peer.info.as_ref())
            .is_some_and(|info| info.withdrawn)
    };
    let (mut problems, new_groups) = (Vec::new(), NewGroups::default());
    for vip in vips {
        let group = || vip.name.clone();
        problems.extend(match vip.holders.as_slice() {
            // Without a reason, a VRRP router outside the cluster has the group.
            [] => vip.why_unheld.clone().map(|why| match may_be_held_unseen(input, &vip.name) {
                true => VipProblem::UnheldHere { group: group(), me: input.me.clone(), why },
                false => {
                    let is_new = new_groups.is_starting(input, &vip.name);
                    VipProblem::Unheld { group: group(), why, is_new }
                }
            }),
            [holder] if vip.mode == VipMode::Fallback => Some(VipProblem::Fallback {
                group: group(),
                holder: holder.clone(),
                seconds: vip.held_ms.unwrap_or(0) / 1000,
            }),
            [_] => None,
            _ if vip.mode.is_shared() => None,
            [_, ..] => {
                Some(VipProblem::SeveralHolders { group: group(), holders: vip.holders.clone() })
            }
        });
        let configured = input.state.rules.vips.get(&vip.name).into_iter();
        let nodes: Vec<NodeName> =
            configured.flat_map(|group| input.directors().with_role(group)).cloned().collect();
        if nodes.len() > 1 {
            problems.push(VipProblem::SeveralWithRole { group: group(), nodes });
        }
        let missing = vip.missing.iter().filter(|missing| !is_withdrawn(&missing.node));
        problems.extend(
            missing
                .map(|missing| VipProblem::NotInPlace { group: group(), missing: missing.clone() }),
        );
        problems.extend(vip.less_fit.iter().map(|director| {
            if is_only_copying(input, &director.node, &vip.name) {
                VipProblem::Copying { group: group(), node: director.node.clone() }
            } else {
                VipProblem::Degraded { group: group(), director: director.clone() }
            }
        }));
    }
    problems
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

/// A warning of `plan` that also applies to the current configuration.
#[derive(Debug, thiserror::Error)]
#[error("{}", warning.fault())]
pub(super) struct RuleProblem {
    code: Code,
    subject: Subject,
    warning: Warning,
}

impl Problem for RuleProblem {
    fn code(&self) -> Code {
        self.code
    }

    fn severity(&self) -> Severity {
        if self.is_advice() { Severity::Info } else { Severity::Warning }
    }

    fn subject(&self) -> Subject {
        self.subject.clone()
    }

    fn fix(&self) -> String {
        self.warning.fix().unwrap_or_else(|| "see `lvs-agent plan`".to_owned())
    }

    fn is_advice(&self) -> bool {
        matches!(
            &self.warning,
            Warning::DirectorsLackSysctl { sysctl, .. } if NEWER_SYSCTLS.contains(&sysctl.as_str())
        )
    }
}

pub(super) fn rule_problems(input: &StatusInput<'_>, vips: &[VipStatus]) -> Vec<RuleProblem> {
    let is_held = |name: &VipName| vips.iter().any(|vip| vip.name == *name && vip.holder.is_some());
    let problem = |warning: Warning| {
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
        Some(RuleProblem { code, subject, warning })
    };
    warnings(&input.state.rules, input.state, input.view).into_iter().filter_map(problem).collect()
}
