//! Implements `verify`: each node checks its own addresses and settings, who answers for the VIPs,
//! and whether each real server accepts packets for them.
//!
//! Also defines the queries that members send each other about their machines.

mod arp;
mod causes;
mod connections;
pub(crate) mod io;
mod machine;
mod open;
mod paths;
mod service_states;
mod services;
mod stalls;
mod tables_task;
mod task;

pub use causes::{Causes, add_causes};
pub use connections::PackedConnections;
pub use open::{OpenConnections, OpenCount};
pub use service_states::{ProbeResults, probe_results, service_states, settling_time};
pub use services::{evaluate_probes, with_services};
pub use stalls::{Stall, may_stall, stalls};
pub use tables_task::examine_tables;
pub use task::{VerifyInput, examine};

use lvs_api::verification::Examined;
use lvs_cluster::rpc::{Method, Rpc};
use lvs_dataplane::kernel::{IpvsState, Listing, WantedConnections};
use lvs_events::{EventQuery, ProgressByReceiver};
use lvs_model::{Event, VipName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A query to a member about its machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MachineQuery {
    /// Runs the checks of `verify`.
    Verify,
    /// Lists the IPVS services and servers.
    Ipvs,
    /// Lists the recorded events.
    Events(EventQuery),
    /// Lists the IPVS connections to the VIPs that it holds.
    Connections,
    /// Counts the open IPVS connections per VIP group.
    OpenConnections,
    /// Lists the IPVS state other than services.
    IpvsState(WantedConnections),
    /// The same as `Events`, including the kinds that level 1 lacks. Needs level 3.
    EventsAsJson(EventQuery),
    /// Lists its settings that could make a service fail. Older releases do not understand it.
    Causes,
    /// Probes its services through their VIPs. Older releases do not understand it.
    Probes,
}

impl MachineQuery {
    /// Returns true if the query concerns only directors.
    pub const fn is_for_directors(self) -> bool {
        match self {
            MachineQuery::Ipvs | MachineQuery::IpvsState(_) | MachineQuery::OpenConnections => true,
            MachineQuery::Verify
            | MachineQuery::Causes
            | MachineQuery::Probes
            | MachineQuery::Events(_)
            | MachineQuery::EventsAsJson(_)
            | MachineQuery::Connections => false,
        }
    }
}

/// The response to a [`MachineQuery`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum MachineResponse {
    Examined(Examined),
    /// `None` if IPVS is not loaded.
    Ipvs(Option<Listing>),
    /// The events in time order, and the node's notification progress.
    Events(Vec<Event>, ProgressByReceiver),
    /// The long-lived connections.
    Connections(PackedConnections),
    /// Counts with samples.
    OpenConnections(BTreeMap<VipName, OpenConnections>),
    IpvsState(IpvsState),
    /// The same as `Events`, with each event as JSON, followed by the node's alarm report.
    EventsAsJson(Vec<String>, ProgressByReceiver),
    Causes(Causes),
    /// For each service that it could probe: passed, or the failure.
    Probes(ProbeResults),
}

const UNEXPECTED_RESPONSE: &str = "unexpected response";

/// Accessors for each kind of response. They fail on any other kind.
impl MachineResponse {
    pub fn examined(self) -> Result<Examined, String> {
        if let Self::Examined(examined) = self {
            Ok(examined)
        } else {
            Err(UNEXPECTED_RESPONSE.to_owned())
        }
    }

    pub fn causes(self) -> Result<Causes, String> {
        if let Self::Causes(causes) = self {
            Ok(causes)
        } else {
            Err(UNEXPECTED_RESPONSE.to_owned())
        }
    }

    pub fn probes(self) -> Result<ProbeResults, String> {
        if let Self::Probes(results) = self {
            Ok(results)
        } else {
            Err(UNEXPECTED_RESPONSE.to_owned())
        }
    }

    pub fn ipvs(self) -> Result<Option<Listing>, String> {
        if let Self::Ipvs(table) = self { Ok(table) } else { Err(UNEXPECTED_RESPONSE.to_owned()) }
    }

    pub fn events(self) -> Result<(Vec<Event>, ProgressByReceiver), String> {
        match self {
            Self::Events(events, handed_over) => Ok((events, handed_over)),
            // Skips the kinds of later releases.
            Self::EventsAsJson(events, handed_over) => Ok((
                events.iter().filter_map(|json| serde_json::from_str(json).ok()).collect(),
                handed_over,
            )),
            _ => Err(UNEXPECTED_RESPONSE.to_owned()),
        }
    }

    pub fn connections(self) -> Result<PackedConnections, String> {
        if let Self::Connections(packed) = self {
            Ok(packed)
        } else {
            Err(UNEXPECTED_RESPONSE.to_owned())
        }
    }

    pub fn open_connections(self) -> Result<BTreeMap<VipName, OpenConnections>, String> {
        if let Self::OpenConnections(open) = self {
            Ok(open)
        } else {
            Err(UNEXPECTED_RESPONSE.to_owned())
        }
    }

    pub fn ipvs_state(self) -> Result<IpvsState, String> {
        if let Self::IpvsState(state) = self {
            Ok(state)
        } else {
            Err(UNEXPECTED_RESPONSE.to_owned())
        }
    }
}

impl Rpc for MachineQuery {
    const METHOD: Method = Method::Machine;
    type Response = Result<MachineResponse, String>;
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::verification::{Finding, Verification};
    use lvs_model::state::fixture::name;

    #[test]
    fn merges_equal_findings_and_reports_silent_nodes() {
        let conflict = Finding::new("02:00:00:00:00:66", "answers for 192.0.2.100", "take it off");
        let saw = || Ok(Examined { checks: 3, findings: vec![conflict.clone()], left_out: 7 });
        let silent = Err("connection refused".to_owned());
        let found = Verification::merge(
            [(name("d1"), saw()), (name("d2"), saw()), (name("r1"), silent)],
            &name("d1"),
        );
        assert_eq!(found.looked, [(name("d1"), 3), (name("d2"), 3)].into());
        assert_eq!(found.left_out, [(name("d1"), 7), (name("d2"), 7)].into());
        assert_eq!(found.problems[0].seen_by, [name("d1"), name("d2")].into());
        assert_eq!(
            (found.problems[1].finding.on.as_str(), &found.problems[1].seen_by),
            ("r1", &[name("d1")].into())
        );
    }

    #[test]
    fn mismatched_response_is_an_error() {
        assert_eq!(MachineResponse::Ipvs(None).ipvs(), Ok(None));
        assert_eq!(MachineResponse::Ipvs(None).examined(), Err(UNEXPECTED_RESPONSE.to_owned()));
    }
}
