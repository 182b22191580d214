//! The problems of a director's routing daemon and of its interfaces for BGP.

use lvs_model::{Problem, Severity, Subject};
use std::net::IpAddr;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BgpProblem {
    #[error("the routing daemon is down: nothing uses TCP port 179")]
    DaemonDown,
    #[error("the routing daemon has no BGP session")]
    NoSession,
    #[error("the BGP session is down with {}", joined(.0))]
    SessionsDown(Vec<IpAddr>),
    #[error("[bgp] has no {0} neighbor, but a VIP group has {0} addresses to announce")]
    NoNeighbor(&'static str),
    #[error("cannot hand the VIPs to the routing daemon: {0}")]
    Kernel(String),
}

fn joined(addresses: &[IpAddr]) -> String {
    addresses.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl Problem for BgpProblem {
    fn code(&self) -> &'static str {
        match self {
            Self::DaemonDown => "bgp_daemon_down",
            Self::NoSession | Self::SessionsDown(_) => "bgp_session_down",
            Self::NoNeighbor(_) => "bgp_neighbor_missing",
            Self::Kernel(_) => "bgp_interfaces_failed",
        }
    }

    fn severity(&self) -> Severity {
        Severity::Warning
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        match self {
            Self::DaemonDown => "start BIRD or FRR with the output of `lvs-agent bgp-config`",
            Self::NoSession | Self::SessionsDown(_) => {
                "see `birdc show protocols all` or `vtysh -c 'show bgp summary'`"
            }
            Self::NoNeighbor(_) => {
                "add a [[bgp.neighbor]] to agent.toml, and run `lvs-agent bgp-config` again"
            }
            Self::Kernel(_) => "check that the kernel has the modules veth and dummy",
        }
        .to_owned()
    }
}
