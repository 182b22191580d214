//! Divides the clients of a service by address family. No I/O.

use lvs_kernel::Family;
use lvs_model::{RealServer, Service, state::ClusterState};

/// The clients of a service that can use the same servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientGroup {
    All,
    /// One half of a dual-stack service.
    Of(Family),
}

impl ClientGroup {
    pub(super) fn for_service(state: &ClusterState, service: &Service) -> &'static [Self] {
        let mut addresses = state.rules.addresses_of(service);
        // A mark service may have no VIP.
        if addresses.is_empty() {
            addresses.extend(service.servers.values().map(|server| server.address));
        }
        // Addresses sort by family.
        if addresses.first().map(Family::from_address) == addresses.last().map(Family::from_address)
        {
            &[Self::All]
        } else {
            &[Self::Of(Family::V4), Self::Of(Family::V6)]
        }
    }

    /// The words that restrict a statement to these clients, after a space.
    pub const fn qualifier(self) -> &'static str {
        match self {
            Self::All => "",
            Self::Of(Family::V4) => " over IPv4",
            Self::Of(Family::V6) => " over IPv6",
        }
    }

    pub fn include(self, family: Family) -> bool {
        self == Self::All || self == Self::Of(family)
    }

    pub const fn can_use(self, server: &RealServer) -> bool {
        match self {
            Self::All => true,
            Self::Of(family) => server.can_serve(&family.unspecified()),
        }
    }

    pub fn sorry_server(self, service: &Service) -> Option<&RealServer> {
        service.when_down.sorry_server.as_ref().filter(|server| self.can_use(server))
    }
}
