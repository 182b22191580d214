//! IPVS forwarding methods.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, net::IpAddr};

/// How packets reach a real server.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub enum ForwardMethod {
    /// Direct routing (`ipvsadm -g`): the packet is forwarded unchanged to the server's MAC
    /// address. The server has the VIP on `lo`.
    #[default]
    Dr,
    /// NAT (`ipvsadm -m`): the destination is rewritten to the server's address and port. Responses
    /// return through the director.
    Nat,
    /// NAT that also rewrites the source to the director's address, so responses need no special
    /// route. The server does not see the client's address.
    SourceNat,
    /// Tunnelling (`ipvsadm -i`): the packet is encapsulated and sent to the server, which has the
    /// VIP.
    Tun(Tunnel),
}

impl ForwardMethod {
    /// True if the real server must have the VIP configured.
    pub const fn needs_vip(self) -> bool {
        matches!(self, ForwardMethod::Dr | ForwardMethod::Tun(_))
    }

    /// True if the destination address and port are rewritten.
    pub const fn is_nat(self) -> bool {
        matches!(self, ForwardMethod::Nat | ForwardMethod::SourceNat)
    }

    /// True if packets for `vip` can be forwarded to `address`. Only tunnels can mix address
    /// families.
    pub const fn can_forward(self, vip: &IpAddr, address: &IpAddr) -> bool {
        match self {
            ForwardMethod::Dr | ForwardMethod::Nat | ForwardMethod::SourceNat => {
                vip.is_ipv4() == address.is_ipv4()
            }
            ForwardMethod::Tun(_) => true,
        }
    }

    /// The method without its options: `dr`, `nat` or `tun`.
    pub const fn name(self) -> &'static str {
        match self {
            ForwardMethod::Dr => "dr",
            ForwardMethod::Nat | ForwardMethod::SourceNat => "nat",
            ForwardMethod::Tun(_) => "tun",
        }
    }
}

/// Renders `dr`, `nat`, `nat from the director's address`, `tun` (IPIP), `tun gre` or `tun gue to
/// port 6080 with checksums`.
impl fmt::Display for ForwardMethod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ForwardMethod::Dr | ForwardMethod::Nat | ForwardMethod::Tun(Tunnel::Ipip) => {
                f.pad(self.name())
            }
            ForwardMethod::SourceNat => f.pad("nat from the director's address"),
            ForwardMethod::Tun(tunnel) => write!(f, "tun {tunnel}"),
        }
    }
}

/// The tunnel encapsulation (`ipvsadm --tun-type`).
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
pub enum Tunnel {
    /// IP in IP (RFC 2003, RFC 2473), the kernel's default.
    Ipip,
    /// Generic routing encapsulation (RFC 2784).
    Gre(TunnelChecksum),
    /// Generic UDP encapsulation (draft-ietf-intarea-gue).
    Gue {
        /// The UDP port on the real server, never 0.
        port: u16,
        checksum: TunnelChecksum,
    },
}

impl Tunnel {
    /// All kernel modules used for decapsulation.
    pub const MODULES: [&str; 6] = ["ipip", "sit", "ip6_tunnel", "ip_gre", "ip6_gre", "fou"];

    /// The kernel modules that a server at `address` needs to decapsulate packets for `vip`.
    pub fn modules(self, vip: IpAddr, address: IpAddr) -> impl Iterator<Item = &'static str> {
        let [ipip, sit, ip6_tunnel, ip_gre, ip6_gre, fou] = Self::MODULES;
        let device = match (self, address) {
            (Tunnel::Gre(_), IpAddr::V4(_)) => ip_gre,
            (Tunnel::Gre(_), IpAddr::V6(_)) => ip6_gre,
            (Tunnel::Ipip | Tunnel::Gue { .. }, IpAddr::V6(_)) => ip6_tunnel,
            (Tunnel::Ipip | Tunnel::Gue { .. }, IpAddr::V4(_)) if vip.is_ipv4() => ipip,
            (Tunnel::Ipip | Tunnel::Gue { .. }, IpAddr::V4(_)) => sit,
        };
        let port = matches!(self, Tunnel::Gue { .. }).then_some(fou);
        port.into_iter().chain([device])
    }

    /// The name in ipvsadm and in the cluster file.
    pub const fn name(self) -> &'static str {
        match self {
            Tunnel::Ipip => "ipip",
            Tunnel::Gre(_) => "gre",
            Tunnel::Gue { .. } => "gue",
        }
    }

    pub const fn checksum(self) -> TunnelChecksum {
        match self {
            Tunnel::Ipip => TunnelChecksum::None,
            Tunnel::Gre(checksum) | Tunnel::Gue { checksum, .. } => checksum,
        }
    }
}

impl fmt::Display for Tunnel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        if let Tunnel::Gue { port, .. } = self {
            write!(f, " to port {port}")?;
        }
        match self.checksum() {
            TunnelChecksum::None => Ok(()),
            TunnelChecksum::Full => f.write_str(" with checksums"),
            TunnelChecksum::Remote => f.write_str(" with remote checksums"),
        }
    }
}

/// The checksum of a tunnel's header.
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
pub enum TunnelChecksum {
    /// `ipvsadm --tun-nocsum`
    #[default]
    None,
    /// `ipvsadm --tun-csum`
    Full,
    /// `ipvsadm --tun-remcsum`: offloads the inner checksum to the real server. GUE only.
    Remote,
}
