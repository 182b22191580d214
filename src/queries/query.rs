//! The queries that members send each other about their machines, and the responses.

use super::{connections::PackedConnections, open::OpenConnections};
use lvs_api::verification::Examined;
use lvs_cluster::rpc::{Method, Rpc};
use lvs_diagnostics::{Causes, ServerResults, ServiceResults};
use lvs_events::{EventQuery, ProgressByReceiver};
use lvs_kernel::{IpvsState, Listing, WantedConnections};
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
    /// The previous release sends this as a ping. The response has no events.
    Events(EventQuery),
    /// Lists the IPVS connections to the VIPs that it holds, for the previous release's resync.
    Connections,
    /// Counts the open IPVS connections per VIP group.
    OpenConnections,
    /// Lists the IPVS state other than services.
    IpvsState(WantedConnections),
    /// Lists the recorded events.
    EventsAsJson(EventQuery),
    /// Lists its settings that could make a service fail.
    Causes,
    /// Probes its services through their VIPs.
    Probes,
    /// Tests the ports that clients reach on each server.
    ServerProbes,
    /// Asks whether `lvs-agent restart` runs on it.
    Restarting,
}

impl MachineQuery {
    /// Returns true if the query concerns only directors.
    pub const fn is_for_directors(self) -> bool {
        match self {
            MachineQuery::Ipvs
            | MachineQuery::IpvsState(_)
            | MachineQuery::OpenConnections
            | MachineQuery::ServerProbes => true,
            MachineQuery::Verify
            | MachineQuery::Causes
            | MachineQuery::Restarting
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
    Events(Vec<Event>, ProgressByReceiver),
    /// The long-lived connections.
    Connections(PackedConnections),
    /// Counts with samples.
    OpenConnections(BTreeMap<VipName, OpenConnections>),
    IpvsState(IpvsState),
    /// The events as JSON, in time order and followed by the node's alarm report; and the node's
    /// notification progress.
    EventsAsJson(Vec<String>, ProgressByReceiver),
    Causes(Causes),
    /// For each service that it could probe: passed, or the failure.
    Probes(ServiceResults),
    ServerProbes(ServerResults),
    Restarting(bool),
}

const UNEXPECTED_RESPONSE: &str = "unexpected response";

/// Defines an accessor for one kind of response. It fails on any other kind.
macro_rules! accessor {
    ($name:ident, $variant:ident, $contents:ty) => {
        pub fn $name(self) -> Result<$contents, String> {
            let Self::$variant(contents) = self else { return Err(UNEXPECTED_RESPONSE.to_owned()) };
            Ok(contents)
        }
    };
}

impl MachineResponse {
    accessor!(examined, Examined, Examined);
    accessor!(causes, Causes, Causes);
    accessor!(probes, Probes, ServiceResults);
    accessor!(server_probes, ServerProbes, ServerResults);
    accessor!(restarting, Restarting, bool);
    accessor!(ipvs, Ipvs, Option<Listing>);
    accessor!(open_connections, OpenConnections, BTreeMap<VipName, OpenConnections>);
    accessor!(ipvs_state, IpvsState, IpvsState);

    pub fn events(self) -> Result<(Vec<Event>, ProgressByReceiver), String> {
        match self {
            // Skips the kinds of later releases.
            Self::EventsAsJson(events, notify_progress) => Ok((
                events.iter().filter_map(|json| serde_json::from_str(json).ok()).collect(),
                notify_progress,
            )),
            _ => Err(UNEXPECTED_RESPONSE.to_owned()),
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

    #[test]
    fn mismatched_response_is_an_error() {
        assert_eq!(MachineResponse::Ipvs(None).ipvs(), Ok(None));
        assert_eq!(MachineResponse::Ipvs(None).examined(), Err(UNEXPECTED_RESPONSE.to_owned()));
    }
}
