//! The problems that the guard finds with this node's interfaces, clock, fence and VRRP.

use crate::model::{NodeId, Problem, Severity, Subject, VipName};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// A problem or note of the guard. The worker posts it as a condition.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum GuardProblem {
    #[error("interface {interface} of this node {state}")]
    InterfaceDown { group: VipName, interface: String, state: String },
    #[error(
        "somebody else has put {address} of VIP group {group} on {interface} of this node, which does not hold it: taken off"
    )]
    StrayRemoved { group: VipName, address: IpAddr, interface: String },
    #[error(
        "something else on this machine puts {address} of VIP group {group} on {interface} again and again, though this node does not hold it (taken off {attempts} times, from now on at times only)"
    )]
    StrayReturns { group: VipName, address: IpAddr, interface: String, attempts: u32 },
    #[error(
        "somebody else has put {address} of VIP group {group} on {interface} of this node, which does not hold it, and it cannot be taken off: {error}"
    )]
    StrayStuck { group: VipName, address: IpAddr, interface: String, error: String },
    #[error("clock of this node {deviation}: this node leaves VIPs to other directors")]
    OwnClock { deviation: String },
    #[error("clock of node {node} {deviation}")]
    PeerClock { node: NodeId, deviation: String },
    #[error(
        "this node cannot send VRRP advertisements for VIP group {group} on {interface} ({error}), so that other routers take it for dead"
    )]
    VrrpUnsent { group: VipName, interface: String, error: String },
    #[error("the VRRP router {router} on {interface} has the id {vrid} of VIP group {group}, and {mismatch}")]
    VrrpMismatch { group: VipName, interface: String, vrid: u8, router: IpAddr, mismatch: String, remedy: String },
    #[error("{interface} also has VRRP id {vrid}, of {router}")]
    VrrpOtherId { interface: String, vrid: u8, router: IpAddr },
    #[error("the fence is renewed by nftables transactions, so nft and iptables cannot list a large ruleset: {error}")]
    FenceFallback { error: String },
}

impl Problem for GuardProblem {
    fn code(&self) -> &'static str {
        match self {
            Self::InterfaceDown { .. } => "interface_down",
            Self::StrayRemoved { .. } | Self::StrayReturns { .. } | Self::StrayStuck { .. } => "stray_vip",
            Self::OwnClock { .. } | Self::PeerClock { .. } => "clock_rate",
            Self::VrrpUnsent { .. } => "vrrp_send_failed",
            Self::VrrpMismatch { .. } => "vrrp_mismatch",
            Self::VrrpOtherId { .. } => "vrrp_other_router",
            Self::FenceFallback { .. } => "fence_fallback",
        }
    }

    fn severity(&self) -> Severity {
        match self {
            // Two machines answer for the VIP.
            Self::StrayReturns { .. } | Self::StrayStuck { .. } => Severity::Critical,
            Self::VrrpOtherId { .. } => Severity::Info,
            _ => Severity::Warning,
        }
    }

    fn subject(&self) -> Subject {
        match self {
            Self::InterfaceDown { group, .. }
            | Self::StrayRemoved { group, .. }
            | Self::StrayReturns { group, .. }
            | Self::StrayStuck { group, .. }
            | Self::VrrpUnsent { group, .. }
            | Self::VrrpMismatch { group, .. } => Subject::Vip(group.clone()),
            Self::OwnClock { .. } | Self::PeerClock { .. } | Self::VrrpOtherId { .. } | Self::FenceFallback { .. } => {
                Subject::ThisNode
            }
        }
    }

    fn fix(&self) -> String {
        match self {
            Self::InterfaceDown { group, .. } => format!("VIP group {group} is left to other directors until it is up"),
            Self::StrayRemoved { interface, .. } => {
                format!("look for keepalived, or for the address in the configuration of {interface}")
            }
            Self::StrayReturns { .. } => "stop what does it, for example keepalived".to_owned(),
            Self::StrayStuck { address, interface, .. } => format!("run `ip address del {address} dev {interface}`"),
            Self::OwnClock { .. } | Self::PeerClock { .. } => "compare the nodes' clock sources".to_owned(),
            Self::VrrpUnsent { .. } => "let IP protocol 112 out through its firewall".to_owned(),
            Self::VrrpMismatch { remedy, .. } => remedy.clone(),
            Self::VrrpOtherId { vrid, .. } => format!("do not give a VIP group the id {vrid}, unless it is to join that router"),
            Self::FenceFallback { .. } => "bring lo up, and remove any tc filter that drops or delays its packets".to_owned(),
        }
    }
}
