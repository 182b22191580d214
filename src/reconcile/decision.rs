//! A director's decision about a real server: in or out of rotation, and why.

use super::clients::ClientGroup;
use arcstr::ArcStr;
use lvs_base::clock::BootInstant;
use lvs_model::{
    NodeName, ServerName, ServiceName, Weight,
    shared::Shared,
    state::{FailureKind, Target},
};
use std::{collections::BTreeMap, fmt};

/// A server's ability to take new clients, before the pool's rules apply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// It passes its check and has the VIP, or is in use and nothing is known against it.
    Healthy,
    /// It passes, but its check or its agent reports a weight of 0.
    Idle,
    /// The operator has drained or disabled it, or given it a weight of 0.
    SetAside,
    /// Its verdict or its report on the VIP is still missing.
    Unknown,
    /// It has no agent, or one that cannot configure the VIP.
    WithoutVip,
    /// It lacks the role that its check selects, or is stale, or another server has that role.
    Standby,
    /// Only this director's own probe fails.
    Unreachable,
    /// Its verdict is down.
    Failed,
}

impl Class {
    pub const fn passes(self) -> bool {
        matches!(self, Self::Healthy | Self::Idle)
    }

    pub const fn has_failed(self) -> bool {
        matches!(self, Self::Unreachable | Self::Failed)
    }
}

/// Whether this director forwards to a real server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Presence {
    /// In rotation.
    In {
        /// 0 means no new connections.
        weight: Weight,
    },
    /// Still in rotation because its state is not known yet.
    Kept { weight: Weight },
    /// Not healthy, but kept in rotation because too few servers would remain (`floor`).
    Floor { weight: Weight },
    /// Down like most of its pool, but kept in rotation because it still responds (`fail_open`).
    FailOpen { weight: Weight },
    /// Out of rotation.
    Out(OutReason),
}

/// The reason why a real server is out of rotation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OutReason {
    /// The verdict is down. Holds the votes behind that verdict.
    Down(String),
    /// There is no verdict yet.
    NoVerdict,
    /// Its agent reports that the VIP is not ready.
    VipNotReady(String),
    /// Its agent has not reported VIP readiness yet.
    NoReport(NodeName),
    /// No node has its address, and it is not agentless.
    NoAgent,
    /// This director cannot reach it, regardless of the verdict.
    PathFault(String),
    /// The service is below its quorum and the sorry server has taken over. Holds the details.
    QuorumLost(String),
    /// It passes a check that selects a role, but this other server has the role.
    RoleTaken(ServerName),
    /// It passes such a check, but has been replaced as the primary.
    Stale(Target),
    /// This node is a real server of the service itself, and does not hold the VIP.
    NotHolder,
    /// An administrator has disabled it.
    Disabled,
    /// It is a healthy reserve, and not needed.
    Reserve,
}

impl OutReason {
    /// Returns true if it only says that something is not known yet.
    pub const fn is_pending(&self) -> bool {
        matches!(self, Self::NoVerdict | Self::NoReport(_))
    }
}

impl fmt::Display for OutReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OutReason::Down(votes) => f.pad(votes),
            OutReason::NoVerdict => f.pad("waiting for the first health check results"),
            OutReason::VipNotReady(why) => write!(f, "VIP not ready on the server: {why}"),
            OutReason::NoReport(node) => {
                write!(f, "waiting for {node} to report that the VIP is ready")
            }
            OutReason::NoAgent => f.pad(
                "no node has this address: run `lvs-agent join` on the server, or mark it \
                 agentless",
            ),
            OutReason::PathFault(why) => {
                write!(f, "path fault, unreachable from this director: {why}")
            }
            OutReason::QuorumLost(how) => write!(f, "the service is below its quorum: {how}"),
            OutReason::RoleTaken(first) => write!(f, "it passes, but {first} has the role"),
            OutReason::Stale(target) => write!(
                f,
                "stale primary: it stays out until it has answered as a standby, or `lvs-agent \
                 enable {target} --yes` overrides that"
            ),
            OutReason::NotHolder => f.pad(
                "this director is also a real server of the service and does not hold the \
                 VIP",
            ),
            OutReason::Disabled => f.pad("disabled by an administrator"),
            OutReason::Reserve => f.pad("in reserve while another server is healthy (`backup`)"),
        }
    }
}

/// A server's rotation state and the reason for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Decision {
    pub target: Target,
    pub class: Class,
    /// The kind of its failure, if known.
    pub failure: Option<FailureKind>,
    pub presence: Presence,
    /// Set if a tunnel lets it serve both address families, and these clients have better servers.
    pub closed_to: Option<ClientGroup>,
    /// One line. Most servers of a service share the same string.
    pub reason: ArcStr,
    /// Additions to the reason, each after a semicolon. Usually empty.
    pub remarks: ArcStr,
    /// During slow start, the percentage of its weight that the server has.
    pub slow_start: Option<u8>,
    /// Set while a server that is out keeps its connections (`drain_failed`). Boxed, since it is rare.
    pub drain: Option<Box<Drain>>,
}

/// The time for which a failed server stays in IPVS with weight 0.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Drain {
    /// When the server left the rotation.
    pub since: BootInstant,
    /// Set while nothing shows that its connections can go on.
    pub silent_since: Option<BootInstant>,
    pub pool_outage: Option<PoolOutage>,
    pub until: BootInstant,
    /// `None` if the server has no sticky clients.
    pub sticky: Option<StickyClients>,
}

/// A time in which a draining server was hung, stopped or silent, and no other could take its
/// clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PoolOutage {
    Ongoing,
    Ended(BootInstant),
}

/// What becomes of the sticky clients of a draining server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StickyClients {
    /// They stay until then.
    Stay(BootInstant),
    /// The same, but weight 0 would move them, so the server keeps this weight.
    StayByWeight(BootInstant, Weight),
    /// They move when they next connect.
    Move,
}

impl Drain {
    /// The time at which the drain changes or ends.
    pub fn deadline(&self) -> BootInstant {
        match self.sticky {
            Some(StickyClients::Stay(until) | StickyClients::StayByWeight(until, _)) => until,
            Some(StickyClients::Move) | None => self.until,
        }
    }
}

impl Decision {
    /// A decision without a reason.
    pub const fn new(target: Target, class: Class, presence: Presence) -> Self {
        Self {
            target,
            class,
            failure: None,
            presence,
            closed_to: None,
            reason: ArcStr::new(),
            remarks: ArcStr::new(),
            slow_start: None,
            drain: None,
        }
    }

    /// The reason with its remarks.
    pub fn why(&self) -> String {
        format!("{}{}", self.reason, self.remarks)
    }

    /// Returns true if the server gets new connections.
    pub fn takes_new(&self) -> bool {
        self.presence.weight().is_some_and(|weight| weight.0 > 0)
    }

    /// Returns true if the server is out only because its state is not known yet.
    pub const fn is_awaited(&self) -> bool {
        matches!(&self.presence, Presence::Out(why) if why.is_pending())
    }

    /// Returns true if the server has failed, and only `floor` keeps it in rotation.
    pub const fn is_dead_in_rotation(&self) -> bool {
        self.class.has_failed() && matches!(self.presence, Presence::Floor { .. })
    }

    /// Returns true if the server passes its check, and gets clients unless `quorum` forbids that.
    pub fn is_healthy_and_needed(&self) -> bool {
        let is_below_quorum = matches!(self.presence, Presence::Out(OutReason::QuorumLost(_)));
        self.class.passes() && (self.takes_new() || is_below_quorum)
    }

    pub fn moves_sticky_clients(&self) -> bool {
        self.drain.as_ref().is_some_and(|drain| drain.sticky == Some(StickyClients::Move))
    }

    pub const fn is_in_reserve(&self) -> bool {
        matches!(self.presence, Presence::Out(OutReason::Reserve))
    }

    /// Appends a remark.
    pub fn add_remark(&mut self, more: impl fmt::Display) {
        self.remarks = arcstr::format!("{}; {more}", self.remarks);
    }
}

/// The decisions for all servers. Those of unchanged services are shared with earlier results.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Decisions {
    /// One list per service that has servers, sorted by service and then server name.
    services: Vec<Shared<Vec<Decision>>>,
}

impl Decisions {
    /// Iterates in order of service and server.
    pub fn iter(&self) -> impl Iterator<Item = &Decision> {
        self.services.iter().flat_map(|decisions| decisions.iter())
    }

    pub fn for_service(&self, service: &ServiceName) -> &[Decision] {
        let found =
            self.services.binary_search_by_key(&service, |decisions| &decisions[0].target.service);
        found.map_or(&[], |at| &self.services[at])
    }

    pub fn find(&self, target: &Target) -> Option<&Decision> {
        let decisions = self.for_service(&target.service);
        decisions
            .binary_search_by(|decision| decision.target.cmp(target))
            .ok()
            .map(|at| &decisions[at])
    }

    /// Returns true unless every server is still waiting for its first verdict or readiness report.
    pub fn any_known(&self) -> bool {
        self.services.is_empty() || !self.iter().all(Decision::is_awaited)
    }

    /// Appends a service's decisions. Services must be pushed in order.
    pub(super) fn push(&mut self, decisions: &Shared<Vec<Decision>>) {
        self.services.extend((!decisions.is_empty()).then(|| decisions.clone()));
    }
}

/// Accepts decisions in any order.
impl FromIterator<Decision> for Decisions {
    fn from_iter<T: IntoIterator<Item = Decision>>(decisions: T) -> Self {
        let mut services: BTreeMap<ServiceName, BTreeMap<Target, Decision>> = BTreeMap::new();
        for decision in decisions {
            services
                .entry(decision.target.service.clone())
                .or_default()
                .insert(decision.target.clone(), decision);
        }
        let in_order = |decisions: BTreeMap<Target, Decision>| {
            Shared::from(decisions.into_values().collect::<Vec<_>>())
        };
        Self { services: services.into_values().map(in_order).collect() }
    }
}

impl Presence {
    /// Returns true if `floor` or `fail_open` keeps the server in rotation.
    pub const fn is_in_although_down(&self) -> bool {
        matches!(self, Presence::Floor { .. } | Presence::FailOpen { .. })
    }

    /// The weight, or `None` if the server is out.
    pub fn weight(&self) -> Option<Weight> {
        match self {
            Presence::In { weight }
            | Presence::Kept { weight }
            | Presence::Floor { weight }
            | Presence::FailOpen { weight } => Some(*weight),
            Presence::Out(_) => None,
        }
    }
}
