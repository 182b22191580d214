//! Faults of the responding node that only it can see.

use crate::StatusInput;
use lvs_cluster::gossip::ClusterView;
use lvs_model::{Code, Fault, NodeName, Severity, Subject};
use lvs_reconcile::ReconcileReport;

/// The advice for a failure that the agent repeats by itself.
pub const RETRIES: &str = "the agent retries; see `journalctl -u lvs-agent`";

/// The faults of this node's membership.
pub(super) fn faults(input: &StatusInput<'_>) -> impl Iterator<Item = Fault> {
    let cut_off = refused(input).or_else(|| untrusted(input)).or_else(|| joining(input));
    [other_roles(input), cut_off, lost_address(input)].into_iter().flatten()
}

fn other_roles(input: &StatusInput<'_>) -> Option<Fault> {
    let StatusInput { me, state, configured, .. } = *input;
    let granted = Some(&state.nodes.get(me)?.roles).filter(|granted| *granted != configured)?;
    let message =
        format!("agent.toml of {me} has the roles {configured}, but the cluster granted {granted}");
    let fix = if state.security.uses_external_ca() {
        "issue a certificate with matching roles, then run `lvs-agent leave` and `lvs-agent join \
         SEED` here"
            .to_owned()
    } else {
        let roles: Vec<String> = configured.iter().map(|role| role.to_string()).collect();
        format!(
            "change agent.toml, or run `lvs-agent node set-roles {me} --roles {}` on a director",
            roles.join(",")
        )
    };
    Some(Fault::warning(Code::RolesDiffer, Subject::ThisNode, message, fix))
}

fn refused(input: &StatusInput<'_>) -> Option<Fault> {
    let fix = "`lvs-agent node list` on a director shows the members";
    Some(Fault::critical(Code::NodeRefused, Subject::ThisNode, input.raft.refused.as_ref()?, fix))
}

/// The CA was replaced while this node was offline, or another cluster has replaced its own. No
/// member can report that to it, because neither side trusts the other.
fn untrusted(input: &StatusInput<'_>) -> Option<Fault> {
    let StatusInput { me, state, raft, .. } = *input;
    let error = raft.untrusted.as_ref()?;
    let message =
        format!("this node and other members do not trust each other's certificates ({error})");
    let fix = if state.security.authorities.issuing.is_none() && !state.cluster_id.is_empty() {
        "reissue its certificate or theirs; see [tls] in agent.toml".to_owned()
    } else {
        format!(
            "if the CA was replaced while {me} was offline, run `lvs-agent token create` on a \
             director and `lvs-agent join SEED --token T` here, which keeps its data; if the \
             cluster no longer exists, run `lvs-agent leave --force` here"
        )
    };
    Some(Fault::critical(Code::NodeUntrusted, Subject::ThisNode, message, fix))
}

fn joining(input: &StatusInput<'_>) -> Option<Fault> {
    if !input.is_joining() {
        return None;
    }
    let info = input.view.nodes.get(input.me).and_then(|node| node.info.as_ref());
    let message = "this node is still joining: it has not received the cluster's state";
    let fix = format!(
        "the leader must reach {} by TCP; check the firewall with `lvs-agent doctor`, and repeat \
         `lvs-agent join`",
        info.map_or_else(|| "it".to_owned(), |info| info.addr.to_string())
    );
    Some(Fault::warning(Code::ReplicaBehind, Subject::ThisNode, message, fix))
}

/// Nothing reaches an agent whose address was removed after its start.
fn lost_address(input: &StatusInput<'_>) -> Option<Fault> {
    let address = input.state.nodes.get(input.me)?.addr.ip();
    let network = input.view.nodes.get(input.me)?.network.as_ref()?;
    let is_gone =
        network.mtu.is_none() && !network.more_addresses && !network.addresses.contains(&address);
    if !is_gone || address.is_loopback() {
        return None;
    }
    let message = format!(
        "this node is cut off from the cluster: its address {address} is gone from this machine"
    );
    let fix = "restore it, or change `address` in agent.toml and run `systemctl restart \
               lvs-agent`; do not run `recover`";
    // A restart of the network removes the address for a moment.
    let fault = Fault::critical(Code::NodeAddressLost, Subject::ThisNode, message, fix);
    Some(fault.into_transient())
}

/// The last failure to program this node's kernel, or else what an earlier change has left behind.
pub fn kernel_fault(me: &NodeName, report: &ReconcileReport, view: &ClusterView) -> Option<Fault> {
    let ReconcileReport { error, unprogrammed, hidden_fault, .. } = report;
    let code = Code::KernelNotProgrammed;
    if let Some(error) = error {
        let affects_held_vip = unprogrammed.keys().any(|vip| view.holds(me, vip));
        let severity = if affects_held_vip { Severity::Critical } else { Severity::Warning };
        return Some(Fault::new(severity, code, Subject::ThisNode, error, RETRIES));
    }
    let fix = "run `lvs-agent disable`, then `lvs-agent enable`, for each server";
    Some(Fault::warning(code, Subject::ThisNode, hidden_fault.as_ref()?, fix))
}
