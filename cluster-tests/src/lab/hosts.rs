//! The hosts of the lab: names, addresses, MACs and roles.

use std::{fmt, net::Ipv4Addr, str::FromStr, sync::LazyLock};

/// The virtual address of the demo's cluster file, `$VIP` in scripts.
pub const VIP: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 100);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Sends requests; runs no agent.
    Client,
    /// May hold the VIP and forward with IPVS.
    Director,
    /// Runs a web server.
    RealServer,
}

/// Environment variable with the number of real servers.
pub const REAL_SERVERS: &str = "LVS_LAB_REAL_SERVERS";
pub const REAL_SERVERS_DEFAULT: u16 = 3;
pub const REAL_SERVERS_MAX: u16 = 278;
/// Servers with a higher number skip the addresses .100 to .109, which are kept for VIPs.
const LAST_BELOW_VIPS: u16 = 79;

/// One host of the lab.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    name: String,
    /// The last two bytes of its address.
    number: u16,
    role: Role,
}

static TABLE: LazyLock<Vec<Entry>> = LazyLock::new(|| {
    let configured = std::env::var(REAL_SERVERS).ok().and_then(|count| count.parse().ok());
    table(configured.unwrap_or(REAL_SERVERS_DEFAULT))
});

fn table(real_servers: u16) -> Vec<Entry> {
    let entry = |name: &str, number, role| Entry { name: name.to_owned(), number, role };
    let mut table = vec![
        entry("c", 10, Role::Client),
        entry("d1", 11, Role::Director),
        entry("d2", 12, Role::Director),
    ];
    table.extend((1..=real_servers.min(REAL_SERVERS_MAX)).map(|n| {
        entry(&format!("r{n}"), n + if n <= LAST_BELOW_VIPS { 20 } else { 30 }, Role::RealServer)
    }));
    table
}

/// An index into the host table. Only existing hosts can be constructed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Host(usize);

impl Host {
    /// Every host, in the order of `$HOSTS`.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..TABLE.len()).map(Self)
    }

    /// Every host that may hold a VIP.
    pub fn directors() -> impl Iterator<Item = Self> {
        Self::all().filter(|host| host.role() == Role::Director)
    }

    /// Every host that runs an agent.
    pub fn nodes() -> impl Iterator<Item = Self> {
        Self::all().filter(|host| host.role() != Role::Client)
    }

    pub fn client() -> Self {
        Self(0)
    }

    /// The director that runs `init`.
    pub fn founder() -> Self {
        Self(1)
    }

    /// Name of the host and of its network namespace.
    pub fn name(self) -> &'static str {
        &TABLE[self.0].name
    }

    pub fn role(self) -> Role {
        TABLE[self.0].role
    }

    /// Its address on the LAN.
    pub fn address(self) -> Ipv4Addr {
        let [high, low] = TABLE[self.0].number.to_be_bytes();
        Ipv4Addr::new(10, 0, high, low)
    }

    /// The LAN is a /24 if all hosts fit.
    pub fn prefix_length() -> u8 {
        if TABLE.iter().all(|entry| entry.number < 255) { 24 } else { 23 }
    }

    /// Its MAC: `02:00` followed by its address, stable across reboots.
    pub fn mac(self) -> [u8; 6] {
        let [a, b, c, d] = self.address().octets();
        [0x02, 0x00, a, b, c, d]
    }

    /// Name of the host's switch port.
    pub fn port(self) -> String {
        format!("{}-0", self.name())
    }

    /// Interface index of the switch port. It is fixed, because filters on other ports refer to it.
    pub fn port_index(self) -> u32 {
        1000 + u32::from(TABLE[self.0].number)
    }

    /// Index in the host table.
    pub fn index(self) -> usize {
        self.0
    }

    /// The value of `$HOSTS`.
    pub fn names() -> String {
        Self::all().map(Self::name).collect::<Vec<_>>().join(" ")
    }

    /// The host that has this MAC.
    pub fn by_mac(mac: [u8; 6]) -> Option<Self> {
        Self::all().find(|host| host.mac() == mac)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Debug for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Host {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        Self::all()
            .find(|host| host.name() == name)
            .ok_or_else(|| format!("no host {name:?} in the lab; its hosts are: {}", Self::names()))
    }
}

/// `aa:bb:cc:dd:ee:ff`
pub fn mac_text(mac: [u8; 6]) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_host_error_lists_the_hosts() {
        let refusal = "d9".parse::<Host>().unwrap_err();
        assert!(refusal.contains("d9") && refusal.contains("c d1 d2 r1 r2 r3"), "{refusal}");
    }

    #[test]
    fn mac_and_address_name_the_same_host() {
        for host in Host::all() {
            assert_eq!(Host::by_mac(host.mac()), Some(host));
            assert_eq!(host.name().parse(), Ok(host));
        }
        assert_eq!(mac_text(Host::founder().mac()), "02:00:0a:00:00:0b");
    }

    #[test]
    fn no_real_server_collides_with_the_vip() {
        let full_table = table(u16::MAX);
        let numbers = [81, 82, 280].map(|index| full_table[index].number);
        assert_eq!((full_table.len(), numbers), (281, [99, 110, 308]));
        assert!(full_table.iter().all(|entry| entry.number != u16::from(VIP.octets()[3])));
    }
}
