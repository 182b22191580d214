//! The commands and state of log format 3 (commit 2ff94a5), and their conversion to the current
//! types.
//!
//! Only types whose encoding has since changed are copied here, and they must not be modified.
//! Conversions are deterministic, so all nodes get the same entry at the same index.

use lvs_model::{
    Check, CheckKind, Listener, NodeName, NodeRecord, Ports, Protocol, RealServer, Roles,
    Scheduler, ScriptName, ServerName, Service, ServiceName, StatusRange, TimingProfile, VipGroup,
    VipName, Weight,
    check::http::HttpRequest,
    state::{
        ClusterState, Command, Joining, RuleSet, Security, SecurityChange, Target, Verdict,
        VerdictChange, security::Founding,
    },
};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

/// The number of this format, for both the log and the snapshot.
pub const FORMAT: u32 = 3;

/// A command in the log.
#[derive(Deserialize)]
pub enum OldCommand {
    Init { cluster_id: String, timing: TimingProfile, founding: Founding },
    Apply { base_revision: Option<u64>, rules: OldRules },
    Verdicts(Vec<(Target, Verdict, String)>),
    NodeJoined(Joining),
    NodeRoles { name: NodeName, roles: Roles },
    NodeLeft(NodeName),
    Security(SecurityChange),
    NodeRemoved(NodeName),
}

impl From<OldCommand> for Command {
    fn from(old: OldCommand) -> Self {
        match old {
            OldCommand::Init { cluster_id, timing, founding } => {
                Self::Init { cluster_id, timing, founding }
            }
            OldCommand::Apply { base_revision, rules } => {
                Self::Apply { base_revision, rules: RuleSet::from(rules).into() }
            }
            OldCommand::Verdicts(changes) => Self::Verdicts(
                changes
                    .into_iter()
                    .map(|(target, to, why)| VerdictChange { target, to, why: why.into() })
                    .collect(),
            ),
            OldCommand::NodeJoined(joining) => Self::NodeJoined(joining),
            OldCommand::NodeRoles { name, roles } => Self::NodeRoles { name, roles },
            OldCommand::NodeLeft(name) => Self::NodeLeft(name),
            OldCommand::Security(change) => Self::Security(change),
            OldCommand::NodeRemoved(name) => Self::NodeRemoved(name),
        }
    }
}

/// The replicated state in a snapshot.
#[derive(Deserialize)]
pub struct OldState {
    cluster_id: String,
    timing: TimingProfile,
    revision: u64,
    rules: OldRules,
    verdicts: BTreeMap<Target, (Verdict, String)>,
    nodes: BTreeMap<NodeName, NodeRecord>,
    security: Security,
    next_node: u64,
}

impl From<OldState> for ClusterState {
    fn from(old: OldState) -> Self {
        let verdicts: BTreeMap<_, _> = old
            .verdicts
            .into_iter()
            .map(|(target, (to, why))| (target, (to, why.into())))
            .collect();
        Self {
            cluster_id: old.cluster_id,
            timing: old.timing,
            revision: old.revision,
            rules: RuleSet::from(old.rules).into(),
            verdicts: verdicts.into(),
            nodes: old.nodes,
            security: old.security,
            next_node: old.next_node,
            ..Self::default()
        }
    }
}

/// VIP groups and services.
#[derive(Deserialize)]
pub struct OldRules {
    vips: BTreeMap<VipName, OldVipGroup>,
    services: BTreeMap<ServiceName, OldService>,
}

impl From<OldRules> for RuleSet {
    fn from(old: OldRules) -> Self {
        Self {
            vips: old.vips.into_iter().map(|(name, group)| (name, group.into())).collect(),
            services: old
                .services
                .into_iter()
                .map(|(name, service)| (name, Service::from(service).into()))
                .collect(),
            ..Self::default()
        }
    }
}

#[derive(Deserialize)]
struct OldVipGroup {
    name: VipName,
    addresses: BTreeSet<IpAddr>,
    interface: String,
}

impl From<OldVipGroup> for VipGroup {
    fn from(OldVipGroup { name, addresses, interface }: OldVipGroup) -> Self {
        Self::new(name, interface, addresses)
    }
}

#[derive(Deserialize)]
struct OldService {
    name: ServiceName,
    vip: VipName,
    protocol: Protocol,
    port: u16,
    scheduler: OldScheduler,
    forward: OldForward,
    check: Option<OldCheck>,
    servers: BTreeMap<ServerName, OldServer>,
}

impl From<OldService> for Service {
    fn from(old: OldService) -> Self {
        let OldForward::Dr = old.forward;
        Self {
            scheduler: old.scheduler.into(),
            check: old.check.map(Check::from),
            servers: old
                .servers
                .into_iter()
                .map(|(name, server)| (name, server.convert(old.port)))
                .collect(),
            ..Self::new(old.name, old.vip, Listener::Ports(old.protocol, Ports::one(old.port)))
        }
    }
}

#[derive(Deserialize)]
enum OldForward {
    Dr,
}

/// Format 3 stores a scheduler by its position in this list, later formats by its name.
macro_rules! old_schedulers {
    ($($name:ident)*) => {
        #[derive(Deserialize)]
        enum OldScheduler {
            $($name,)*
        }

        impl From<OldScheduler> for Scheduler {
            fn from(old: OldScheduler) -> Self {
                match old {
                    $(OldScheduler::$name => Self::$name,)*
                }
            }
        }
    };
}

old_schedulers!(Rr Wrr Lc Wlc Lblc Lblcr Dh Sh Mh Sed Nq Fo Ovf Twos);

#[derive(Deserialize)]
struct OldServer {
    name: ServerName,
    address: IpAddr,
    port: u16,
    weight: Weight,
    agentless: bool,
}

impl OldServer {
    fn convert(self, service_port: u16) -> RealServer {
        RealServer {
            // The cluster file's parser drops a port that repeats the service's.
            port: (self.port != service_port).then_some(self.port),
            weight: self.weight,
            agentless: self.agentless,
            ..RealServer::new(self.name, self.address)
        }
    }
}

#[derive(Deserialize)]
struct OldCheck {
    kind: OldCheckKind,
    port: Option<u16>,
    interval: Duration,
    timeout: Duration,
    fall: u8,
    rise: u8,
}

impl From<OldCheck> for Check {
    fn from(OldCheck { kind, port, interval, timeout, fall, rise }: OldCheck) -> Self {
        Self { port, interval, timeout, fall, rise, ..Self::new(kind.into()) }
    }
}

#[derive(Deserialize)]
enum OldCheckKind {
    Tcp,
    Http { path: String, host: Option<String>, status: Vec<StatusRange> },
    Script { script: ScriptName, args: Vec<String> },
}

impl From<OldCheckKind> for CheckKind {
    fn from(old: OldCheckKind) -> Self {
        match old {
            OldCheckKind::Tcp => Self::Tcp,
            OldCheckKind::Http { path, host, status } => {
                Self::Http(HttpRequest { host, status, ..HttpRequest::get(&path) }.into())
            }
            OldCheckKind::Script { script, args } => Self::script(script, args, false),
        }
    }
}
