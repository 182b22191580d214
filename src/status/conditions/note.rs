//! Conditions that need no action.

use lvs_model::{
    Code, DurationText, Level, NodeName, Problem, Severity, Subject, VipName,
    state::{Unconfirmed, join_abbreviated},
};

/// An informational condition.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Note {
    #[error(
        "Raft quorum depends on real servers: {} of {voters} voters are real servers only ({}). \
         If they fail, the configuration cannot change, no node can join, and VIPs enter \
         fallback mode (or are released, with `on_quorum_loss = \"release\"`)",
        servers.len(),
        servers.join(", ")
    )]
    RealServersDecide { servers: Vec<String>, voters: usize, lacking: usize, idle: Vec<String> },
    #[error(
        "{} {} in maintenance and will not take VIPs{claims}",
        names.join(", "),
        if names.len() == 1 { "is" } else { "are" }
    )]
    NodesInMaintenance { names: Vec<String>, claims: String },
    #[error("{}{}", named.join(", "), and_more(*more))]
    ServersOutOfService {
        named: Vec<String>,
        more: usize,
        /// The first servers that `enable` restores, as `SERVICE/SERVER`.
        halted: Vec<String>,
        /// The nodes whose maintenance has drained the others.
        nodes: Vec<String>,
    },
    #[error("VIP group {group} is on {holder}, but prefers {}", preferred.join(", "))]
    VipNotOnPreferred { group: VipName, holder: NodeName, preferred: Vec<String> },
    #[error("every node supports compatibility level {0}")]
    UpgradeUnfinished(Level),
    #[error(
        "revision {} is rolled back unless it is confirmed within {} of the change",
        .0.revision,
        DurationText(.0.within)
    )]
    ChangeUnconfirmed(Unconfirmed),
    #[error("removed servers are draining: {}", join_abbreviated(.0))]
    RemovedServersDraining(Vec<String>),
}

fn and_more(more: usize) -> String {
    if more > 0 { format!(" and {more} more servers are out of service") } else { String::new() }
}

fn maintenance_off(nodes: &[String]) -> String {
    match nodes {
        [node] => format!("`lvs-agent maintenance off {node}`"),
        _ => "`lvs-agent maintenance off NODE` for each node".to_owned(),
    }
}

impl Problem for Note {
    fn code(&self) -> Code {
        match self {
            Self::RealServersDecide { .. } => Code::VotersAreRealServers,
            Self::NodesInMaintenance { .. } => Code::NodeInMaintenance,
            Self::ServersOutOfService { .. } => Code::ServerOutOfService,
            Self::VipNotOnPreferred { .. } => Code::VipNotOnPreferred,
            Self::UpgradeUnfinished(_) => Code::UpgradeUnfinished,
            Self::ChangeUnconfirmed(_) => Code::ChangeUnconfirmed,
            Self::RemovedServersDraining(_) => Code::RemovedServerDraining,
        }
    }

    fn severity(&self) -> Severity {
        Severity::Info
    }

    fn subject(&self) -> Subject {
        match self {
            Self::VipNotOnPreferred { group, .. } => Subject::Vip(group.clone()),
            _ => Subject::Cluster,
        }
    }

    fn fix(&self) -> String {
        match self {
            Self::RealServersDecide { lacking: 0, idle, .. } => {
                format!(
                    "{} could vote instead; `lvs-agent status --verbose` gives the reason",
                    idle.join(", ")
                )
            }
            Self::RealServersDecide { lacking: 1, .. } => {
                "add one more node with the director or witness role".to_owned()
            }
            Self::RealServersDecide { lacking, .. } => {
                format!("add {lacking} more nodes with the director or witness role")
            }
            Self::NodesInMaintenance { names, .. } => {
                format!("end it with {}", maintenance_off(names))
            }
            Self::ServersOutOfService { halted, nodes, .. } if halted.is_empty() => {
                format!("restore with {}", maintenance_off(nodes))
            }
            Self::ServersOutOfService { halted, .. } => {
                format!("restore with `lvs-agent enable {}`", halted.join(" "))
            }
            Self::VipNotOnPreferred { group, .. } => format!("see `lvs-agent explain {group}`"),
            Self::ChangeUnconfirmed(Unconfirmed { revision, .. }) => format!(
                "keep it with `lvs-agent confirm {revision}`, or undo it now with `lvs-agent \
                 rollback`"
            ),
            Self::RemovedServersDraining(_) => {
                "`lvs-agent history` shows when their connections end".to_owned()
            }
            Self::UpgradeUnfinished(_) => {
                "`lvs-agent upgrade finish` enables that level's features and prevents a downgrade"
                    .to_owned()
            }
        }
    }

    fn is_advice(&self) -> bool {
        matches!(self, Self::RealServersDecide { .. })
    }
}
