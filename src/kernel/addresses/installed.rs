//! An address as the kernel lists it.

use lvs_model::{bgp::is_bgp_interface, host_prefix, is_same_network};
use std::net::IpAddr;

/// The `IFA_PROTO` value that marks the agent's addresses, shown by a recent `ip address` as `proto
/// 0x4c`. Kernels before 5.18 ignore it, so the guard also records its VIPs in a file.
pub const MARK: u8 = 0x4c;
/// A VIP's lifetime is a few seconds, and that of an address from DHCP is far longer.
const MAX_VIP_LIFETIME_S: u32 = 30;

/// An address on an interface.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct InstalledAddress {
    pub interface: String,
    /// The interface index.
    pub index: u32,
    pub address: IpAddr,
    /// Prefix length in bits.
    pub prefix: u8,
    /// The mark of the program that added it, such as [`MARK`]. `None` if unmarked or before Linux
    /// 5.18.
    pub proto: Option<u8>,
    /// Remaining lifetime in seconds, or `None` if infinite.
    pub valid_lft: Option<u32>,
}

impl InstalledAddress {
    /// Returns true for a /32 or /128.
    pub fn is_host(&self) -> bool {
        self.prefix == host_prefix(&self.address)
    }

    /// Returns true for a VIP that the agent added. Before Linux 5.18 only its lifetime or its
    /// interface shows that.
    pub fn is_agents(&self) -> bool {
        let is_leased = |seconds| self.is_host() || seconds <= MAX_VIP_LIFETIME_S;
        self.proto == Some(MARK)
            || self.valid_lft.is_some_and(is_leased)
            || is_bgp_interface(&self.interface)
    }

    /// Returns true if `other` is in this address's subnet.
    pub fn is_in_network(&self, other: IpAddr) -> bool {
        is_same_network(self.address, other, self.prefix)
    }
}
