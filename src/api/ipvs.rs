//! Request and response bodies of the IPVS routes.

use lvs_dataplane::kernel::{IpvsState, Listing, ServiceKey, WantedConnections};
use lvs_model::{NodeName, Protocol};
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;

/// Query parameters of `GET /v1/ipvs/state`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct IpvsStateQuery {
    /// `None` selects all directors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// Include the connection table.
    #[serde(default)]
    pub connections: bool,
    /// Only connections to this address and port. Port 0 matches every port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<SocketAddr>,
    /// Defaults to TCP.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protocol: Option<Protocol>,
}

impl IpvsStateQuery {
    /// Returns the connection filter.
    pub fn wanted(&self) -> WantedConnections {
        match (self.connections, self.service) {
            (false, _) => WantedConnections::None,
            (true, None) => WantedConnections::All,
            (true, Some(service)) => {
                WantedConnections::To { protocol: self.protocol.unwrap_or(Protocol::Tcp), service }
            }
        }
    }
}

/// Request to zero the IPVS counters.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ZeroRequest {
    /// `None` selects all directors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeName>,
    /// One service and its servers, or all if `None`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceKey>,
}

/// The result of zeroing the counters on one node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeZeroed {
    pub node: NodeName,
    pub error: Option<String>,
}

/// One node's IPVS table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeTable {
    pub node: NodeName,
    /// `None` if IPVS is not loaded or the node did not respond.
    pub table: Option<Listing>,
    /// Set if the node did not respond.
    pub error: Option<String>,
}

/// One node's IPVS timeouts, sync daemons and connections.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NodeIpvs {
    pub node: NodeName,
    /// Empty if the node did not respond.
    pub state: IpvsState,
    /// Set if the node did not respond.
    pub error: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{extract::Query, http::Uri};

    #[test]
    fn query_selects_connections_by_service() {
        let wanted = |query: &str| {
            let uri: Uri = format!("/v1/ipvs/state?{query}").parse().unwrap();
            Query::<IpvsStateQuery>::try_from_uri(&uri).unwrap().0.wanted()
        };
        let to = |protocol, service: &str| WantedConnections::To {
            protocol,
            service: service.parse().unwrap(),
        };
        assert_eq!(wanted("connections=false"), WantedConnections::None);
        assert_eq!(wanted("connections=true&node=d1"), WantedConnections::All);
        assert_eq!(
            wanted("connections=true&service=10.0.0.100:80"),
            to(Protocol::Tcp, "10.0.0.100:80")
        );
        assert_eq!(
            wanted("connections=true&service=[2001:db8::1]:53&protocol=udp"),
            to(Protocol::Udp, "[2001:db8::1]:53")
        );
    }
}
