//! Generates the configuration of BIRD 2 and FRR.

use lvs_model::bgp::{BACKUP_INTERFACE, Neighbor, PRIMARY_INTERFACE};
use std::{fmt, net::Ipv4Addr};

/// A last-resort route must lose against an ordinary one that has crossed a few more networks.
const PREPENDS: usize = 5;
/// The attributes of a last-resort route. Routers ignore the second unless they are in the same AS.
const BACKUP_MED: u32 = 1000;
const BACKUP_LOCAL_PREFERENCE: u32 = 10;

/// A routing daemon.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Daemon {
    /// BIRD 2.
    Bird,
    /// FRRouting 8 or later.
    Frr,
}

/// A director's BGP sessions.
pub(crate) struct Peering {
    pub local_as: u32,
    pub router_id: Ipv4Addr,
    pub neighbors: Vec<Neighbor>,
    pub bfd_interval_ms: u32,
}

impl Peering {
    /// A router in the same AS would take a path with that AS for a loop.
    fn may_prepend(&self, neighbor: &Neighbor) -> bool {
        neighbor.remote_as != self.local_as
    }
}

pub(crate) fn configuration(daemon: Daemon, peering: &Peering) -> String {
    let write = match daemon {
        Daemon::Bird => bird,
        Daemon::Frr => frr,
    };
    fmt::from_fn(|f| write(f, peering)).to_string()
}

fn family(neighbor: &Neighbor) -> &'static str {
    if neighbor.address.is_ipv4() { "ipv4" } else { "ipv6" }
}

fn header(f: &mut fmt::Formatter<'_>, comment: char) -> fmt::Result {
    writeln!(
        f,
        "{comment} Written by `lvs-agent bgp-config`. The agent puts a VIP on {PRIMARY_INTERFACE} \
         to announce it. A VIP\n\
         {comment} that is only on {BACKUP_INTERFACE} gets a worse route, which routers use as a \
         last resort.\n\
         {comment} Graceful restart is off, because it would keep the route to a dead director."
    )
}

fn bird(f: &mut fmt::Formatter<'_>, peering: &Peering) -> fmt::Result {
    let Peering { local_as, router_id, neighbors, bfd_interval_ms } = peering;
    let prepends = format!("    bgp_path.prepend({local_as});\n").repeat(PREPENDS);
    header(f, '#')?;
    write!(
        f,
        r#"
log syslog all;
router id {router_id};

protocol device {{
}}

protocol direct lvs_primary {{
  interface "{PRIMARY_INTERFACE}";
  ipv4 {{ preference 260; }};
  ipv6 {{ preference 260; }};
}}

protocol direct lvs_backup {{
  interface "{BACKUP_INTERFACE}";
  ipv4 {{ preference 250; }};
  ipv6 {{ preference 250; }};
}}

protocol bfd {{
  interface "*" {{ interval {bfd_interval_ms} ms; multiplier 3; }};
}}

function lvs_export(bool is_external) {{
  if proto = "lvs_primary" then return true;
  if proto != "lvs_backup" then return false;
  bgp_med = {BACKUP_MED};
  bgp_local_pref = {BACKUP_LOCAL_PREFERENCE};
  if is_external then {{
{prepends}  }}
  return true;
}}
"#
    )?;
    for (number, neighbor) in (1..).zip(neighbors) {
        let Neighbor { address, remote_as } = neighbor;
        let (family, is_external) = (family(neighbor), peering.may_prepend(neighbor));
        write!(
            f,
            "
protocol bgp lvs_router{number} {{
  local as {local_as};
  neighbor {address} as {remote_as};
  direct;
  bfd on;
  graceful restart off;
  connect delay time 1;
  connect retry time 5;
  error wait time 1, 30;
  {family} {{
    import none;
    export where lvs_export({is_external});
    next hop self;
  }};
}}
"
        )?;
    }
    Ok(())
}

fn frr(f: &mut fmt::Formatter<'_>, peering: &Peering) -> fmt::Result {
    let Peering { local_as, router_id, neighbors, bfd_interval_ms } = peering;
    let prepends = format!(" {local_as}").repeat(PREPENDS);
    header(f, '!')?;
    write!(
        f,
        "frr defaults datacenter
log syslog informational
!
bfd
 profile lvs-agent
  detect-multiplier 3
  receive-interval {bfd_interval_ms}
  transmit-interval {bfd_interval_ms}
 exit
exit
!
route-map LVS-VIPS permit 10
 match interface {PRIMARY_INTERFACE}
 set origin igp
 set metric 0
exit
route-map LVS-VIPS permit 20
 match interface {BACKUP_INTERFACE}
 set origin igp
 set metric {BACKUP_MED}
 set local-preference {BACKUP_LOCAL_PREFERENCE}
exit
route-map LVS-PREPEND permit 10
 match metric {BACKUP_MED}
 set as-path prepend{prepends}
exit
route-map LVS-PREPEND permit 20
exit
route-map LVS-NOTHING deny 10
exit
!
router bgp {local_as}
 bgp router-id {router_id}
 no bgp default ipv4-unicast
 bgp graceful-restart-disable
"
    )?;
    for Neighbor { address, remote_as } in neighbors {
        writeln!(f, " neighbor {address} remote-as {remote_as}")?;
        for setting in
            ["bfd", "bfd profile lvs-agent", "advertisement-interval 0", "timers connect 5"]
        {
            writeln!(f, " neighbor {address} {setting}")?;
        }
    }
    for name in ["ipv4", "ipv6"] {
        writeln!(f, " address-family {name} unicast")?;
        writeln!(f, "  redistribute connected route-map LVS-VIPS")?;
        for neighbor in neighbors.iter().filter(|neighbor| family(neighbor) == name) {
            let address = neighbor.address;
            writeln!(f, "  neighbor {address} activate")?;
            writeln!(f, "  neighbor {address} route-map LVS-NOTHING in")?;
            if peering.may_prepend(neighbor) {
                writeln!(f, "  neighbor {address} route-map LVS-PREPEND out")?;
            }
        }
        writeln!(f, " exit-address-family")?;
    }
    writeln!(f, "exit")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(daemon: Daemon) -> String {
        let neighbor =
            |address: &str, remote_as| Neighbor { address: address.parse().unwrap(), remote_as };
        let peering = Peering {
            local_as: 65001,
            router_id: Ipv4Addr::new(10, 0, 0, 11),
            neighbors: vec![neighbor("10.0.0.1", 65000), neighbor("2001:db8::1", 65001)],
            bfd_interval_ms: 50,
        };
        configuration(daemon, &peering)
    }

    #[test]
    fn only_external_neighbors_get_a_longer_path() {
        let (bird, frr) = (text(Daemon::Bird), text(Daemon::Frr));
        assert!(bird.contains("ipv4 {\n    import none;\n    export where lvs_export(true);"));
        assert!(bird.contains("ipv6 {\n    import none;\n    export where lvs_export(false);"));
        assert!(frr.contains("neighbor 10.0.0.1 route-map LVS-PREPEND out"));
        assert!(!frr.contains("neighbor 2001:db8::1 route-map LVS-PREPEND"));
    }

    #[test]
    fn bfd_interval_applies_to_both_daemons() {
        assert!(text(Daemon::Bird).contains("interval 50 ms; multiplier 3;"));
        assert!(text(Daemon::Frr).contains("receive-interval 50\n  transmit-interval 50\n"));
    }
}
