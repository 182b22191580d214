//! The problems of a director's routing daemon, of its routes and of its interfaces for BGP.

use super::{daemon::Obstacle, datagram::ROUTE_PORT};
use lvs_model::{Code, Problem, ServiceName, Severity, Subject, bgp::SERVING_INTERFACE};
use std::{collections::BTreeSet, fmt::Display, net::IpAddr};

const MAX_LISTED: usize = 4;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BgpProblem {
    #[error("the routing daemon is down, or has no usable neighbor: nothing uses TCP port 179")]
    DaemonDown,
    #[error("routes cannot change: the routing daemon does not respond")]
    DaemonStuck,
    #[error("routes cannot change: FRR's zebra is down")]
    ZebraDown,
    #[error("only packets confirm its routes, since the routing daemon cannot be asked: {0}")]
    Unasked(Obstacle),
    #[error("the routing daemon has no BGP session")]
    NoSession,
    #[error("the BGP session is down with {}", joined(.0))]
    SessionsDown(Vec<IpAddr>),
    #[error(
        "if this director dies, its clients fail until BGP times out: BFD is down with {}",
        joined(.0)
    )]
    BfdDown(Vec<IpAddr>),
    #[error("[bgp] has no {0} neighbor, but a VIP group has {0} addresses to announce")]
    NoNeighbor(&'static str),
    #[error("a router lacks the route to {}: the routing daemon does not export it", joined(.0))]
    NotExported(BTreeSet<IpAddr>),
    #[error(
        "clients of {} are still sent here: the routing daemon exports a withdrawn route",
        joined(.0)
    )]
    StillExported(BTreeSet<IpAddr>),
    #[error("no packet for {} arrives by the announced route, not even a probe", joined(.0))]
    Unused(BTreeSet<IpAddr>),
    #[error(
        "a forwarding fault of service {} would go unnoticed: a firewall or rate limit stops this \
         director's probes",
        joined(.0)
    )]
    ProbesBlocked(BTreeSet<ServiceName>),
    #[error("cannot hand the VIPs to the routing daemon: {0}")]
    Kernel(String),
}

fn joined(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut items = items.into_iter();
    let listed: Vec<String> = items.by_ref().take(MAX_LISTED).map(|it| it.to_string()).collect();
    match items.count() {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

impl Problem for BgpProblem {
    fn code(&self) -> Code {
        match self {
            Self::DaemonDown | Self::DaemonStuck | Self::ZebraDown => Code::BgpDaemonDown,
            Self::Unasked(_) => Code::BgpDaemonUnasked,
            Self::NoSession | Self::SessionsDown(_) => Code::BgpSessionDown,
            Self::BfdDown(_) => Code::BgpBfdDown,
            Self::NoNeighbor(_) => Code::BgpNeighborMissing,
            Self::NotExported(_) => Code::BgpRouteMissing,
            Self::StillExported(_) => Code::BgpRouteStale,
            Self::Unused(_) => Code::BgpRouteUnused,
            Self::ProbesBlocked(_) => Code::BgpProbesBlocked,
            Self::Kernel(_) => Code::BgpInterfacesFailed,
        }
    }

    fn severity(&self) -> Severity {
        if matches!(self, Self::Unasked(_) | Self::ProbesBlocked(_)) {
            Severity::Info
        } else {
            Severity::Warning
        }
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        match self {
            Self::DaemonDown => {
                "start BIRD or FRR with the output of `lvs-agent bgp-config`; that needs directly \
                 connected neighbors"
            }
            Self::DaemonStuck | Self::ZebraDown => "restart the routing daemon",
            Self::Unasked(Obstacle::Denied(_)) => {
                "add [bgp] to agent.toml, give the socket to group bird or frrvty, and run \
                 `lvs-agent restart`"
            }
            Self::Unasked(Obstacle::NoSocket | Obstacle::Unintelligible(_)) => {
                "use BIRD or FRR with its control socket under /run"
            }
            Self::NoSession | Self::SessionsDown(_) => {
                "see `birdc show protocols all` or `vtysh -c 'show bgp neighbors'`; FRR 10 may be \
                 waiting for BFD, or the router's prefix limit may be exceeded"
            }
            Self::BfdDown(_) => {
                "enable BFD on the router and allow UDP port 3784, or use `lvs-agent bgp-config \
                 --no-bfd`"
            }
            Self::NoNeighbor(_) => {
                "add a [[bgp.neighbor]] to agent.toml, and run `lvs-agent bgp-config` again"
            }
            Self::NotExported(_) | Self::StillExported(_) => {
                "compare its configuration with `lvs-agent bgp-config`, or restart it"
            }
            Self::Unused(_) => {
                return format!(
                    "make the router accept the route, balance over it, and forward UDP port \
                     {ROUTE_PORT} from the directors"
                );
            }
            Self::ProbesBlocked(_) => {
                return format!(
                    "admit interface {SERVING_INTERFACE} in the firewall, or set `vip_probe = \
                     false`"
                );
            }
            Self::Kernel(_) => "check that the kernel has the modules veth and dummy",
        }
        .to_owned()
    }
}
