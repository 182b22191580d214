//! Errors from reading or changing addresses, links and routes.

use lvs_model::{MODULE_PACKAGES, Mac};
use std::io;

/// An rtnetlink operation failed.
#[derive(Debug, thiserror::Error)]
pub enum AddressError {
    #[error("cannot open a netlink socket: lvs-agent needs CAP_NET_ADMIN, run it as root")]
    Open(#[source] io::Error),
    #[error(
        "interface `{interface}` does not exist: check `ip link` and correct the VIP \
         group's interface"
    )]
    NoInterface { interface: String, source: io::Error },
    #[error(
        "cannot {what}: check `ip address show dev {interface}` and that lvs-agent \
         has CAP_NET_ADMIN"
    )]
    Kernel {
        /// The operation, such as `add 192.0.2.10 to eth0`.
        what: String,
        interface: String,
        source: io::Error,
    },
    #[error("cannot list the addresses of this machine")]
    List(#[source] io::Error),
    #[error("cannot list the network interfaces of this machine")]
    Interfaces(#[source] io::Error),
    #[error("cannot list the routes of this machine")]
    Routes(#[source] io::Error),
    #[error("cannot look up a neighbour's MAC address")]
    Neighbour(#[source] io::Error),
    /// An interface could not be set up or down.
    #[error("cannot change interface {interface}")]
    Link { interface: String, source: io::Error },
    /// The kernel does not support this kind of interface.
    #[error(
        "cannot create interface {interface}: kernel module `{module}` could not be \
         loaded; install the kernel modules ({packages})",
        packages = MODULE_PACKAGES
    )]
    NoModule { interface: String, module: &'static str, source: io::Error },
    /// The macvlan link for a virtual router's MAC address could not be created.
    #[error(
        "cannot use MAC address {mac} on {interface}: this needs the macvlan kernel \
         module, an interface that is not a bridge or bond port, and no other program \
         (such as keepalived) using that address"
    )]
    VirtualLink { interface: String, mac: Mac, source: io::Error },
    /// A route or rule that follows a VIP could not be changed.
    #[error("cannot {what}: see `ip rule` and `ip route show proto 76`")]
    RoutingEntry { what: String, source: io::Error },
    #[error("cannot change a route: see `ip rule` and `ip route show table all`")]
    ChangeRoute(#[source] io::Error),
}

impl AddressError {
    /// Returns true if the lease expired before all requests were sent.
    pub fn is_lease_expired(&self) -> bool {
        matches!(
            self,
            AddressError::Kernel { source, .. } if source.kind() == io::ErrorKind::Interrupted
        )
    }
}
