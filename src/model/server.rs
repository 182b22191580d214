//! Real servers, in ipvsadm(8)'s terms.

use super::{
    check::{Check, describe_checks},
    forward::ForwardMethod,
    level::is_default,
    name::{NodeName, ServerName},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
};

/// A real server's weight, 0 to 65535 as in ipvsadm(8). 0 means: no new connections (quiesced).
#[derive(
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Debug,
    Default,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(transparent)]
pub struct Weight(pub u16);

/// A backend of a service.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RealServer {
    /// Unique within the service.
    pub name: ServerName,
    /// Also used to match the server to a cluster member.
    pub address: IpAddr,
    /// The member that runs this server, if the address does not identify it.
    pub node: Option<NodeName>,
    /// `None` keeps the client's destination port. Only NAT can change it.
    pub port: Option<u16>,
    pub weight: Weight,
    pub forward: ForwardMethod,
    pub thresholds: Thresholds,
    /// No agent runs on the server, so it always counts as ready.
    pub agentless: bool,
    /// If not empty, these replace the service's checks.
    pub checks: Vec<Check>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub origin: ServerOrigin,
    /// A reserve: it gets new clients only while no other server is healthy.
    #[serde(default, skip_serializing_if = "is_default")]
    pub backup: bool,
}

/// The reason why a server belongs to its service.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum ServerOrigin {
    /// The service lists it.
    #[default]
    Listed,
    /// The service's pool lists it.
    Pool,
    /// It is a member with the labels that the service's pool selects.
    Selected,
}

impl RealServer {
    /// A directly routed server of weight 1, with the service's port and checks.
    pub fn new(name: ServerName, address: IpAddr) -> Self {
        Self {
            name,
            address,
            node: None,
            port: None,
            weight: Weight(1),
            forward: ForwardMethod::Dr,
            thresholds: Thresholds::default(),
            agentless: false,
            checks: Vec::new(),
            origin: ServerOrigin::Listed,
            backup: false,
        }
    }

    /// A sorry server: unchecked and agentless.
    pub fn sorry(address: IpAddr, port: Option<u16>, forward: ForwardMethod) -> Self {
        let name = "sorry-server".parse().expect("valid name");
        Self { port, forward, agentless: true, ..Self::new(name, address) }
    }

    pub fn is_selected(&self) -> bool {
        self.origin == ServerOrigin::Selected
    }

    pub const fn can_serve(&self, vip: &IpAddr) -> bool {
        self.forward.can_forward(vip, &self.address)
    }
}

/// The settings in one line, as `plan` shows them.
impl fmt::Display for RealServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            name: _,
            address,
            node,
            port,
            weight,
            forward,
            thresholds,
            agentless,
            checks,
            origin,
            backup,
        } = self;
        match port {
            Some(port) => write!(f, "{}", SocketAddr::new(*address, *port))?,
            None => write!(f, "{address}")?,
        }
        if let Some(node) = node {
            write!(f, " on node {node},")?;
        }
        write!(f, " {forward} weight {}", weight.0)?;
        if *thresholds != Thresholds::default() {
            write!(f, ", thresholds {}..{}", thresholds.lower, thresholds.upper)?;
        }
        if *backup {
            f.write_str(", backup")?;
        }
        if *agentless {
            f.write_str(", agentless")?;
        }
        f.write_str(match origin {
            ServerOrigin::Listed => "",
            ServerOrigin::Pool => ", from the pool",
            ServerOrigin::Selected => ", selected by label",
        })?;
        describe_checks(checks).map_or(Ok(()), |checks| write!(f, ", check {checks}"))
    }
}

/// Connection limits of a real server.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct Thresholds {
    /// At this many connections the server gets no new ones (`ipvsadm -x`). 0 means no limit.
    pub upper: u32,
    /// New connections resume below this count (`ipvsadm -y`). 0 means three quarters of `upper`.
    pub lower: u32,
}
