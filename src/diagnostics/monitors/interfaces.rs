//! Reports interface settings with which this director could not add or announce a VIP. The guard
//! would meet them only during a failover, so they also lower the director's fitness.

use super::monitor::{Fact, Facts, Monitor, Readings};
use lvs_host::{InterfaceObstacle, local_names};
use lvs_kernel::Family;
use lvs_model::{Code, Fault, GroupMode, Penalties, Penalty, Subject, VipName};
use std::{collections::BTreeSet, time::Duration};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UnusableInterface {
    group: VipName,
    interface: String,
    obstacle: InterfaceObstacle,
}

impl From<UnusableInterface> for Fault {
    fn from(UnusableInterface { group, interface, obstacle }: UnusableInterface) -> Self {
        let message = format!("VIP {group} cannot be announced: {obstacle} on {interface}");
        let fix = match obstacle {
            InterfaceObstacle::NoIpv6 => format!("set net.ipv6.conf.{interface}.disable_ipv6 to 0"),
            InterfaceObstacle::NoArp => format!("run `ip link set {interface} arp on`"),
            InterfaceObstacle::IgnoresArp => format!("lower it for {interface} and for `all`"),
        };
        Self::warning(Code::InterfaceUnusable, Subject::Vip(group), message, fix)
    }
}

#[derive(Default)]
pub(super) struct InterfaceSettingsMonitor;

impl Monitor for InterfaceSettingsMonitor {
    const PERIOD: Option<Duration> = None;
    const FOLLOWS: &[Fact] = &[Fact::State, Fact::Host];

    fn applies(facts: &Facts) -> bool {
        !facts.host.obstacles.is_empty()
    }

    fn check(&mut self, facts: &Facts, _: &Readings) -> Vec<Fault> {
        unusable(facts).into_iter().map(Fault::from).collect()
    }

    /// The director stays a last resort, since the group's other addresses may work.
    fn penalties(&self, facts: &Facts) -> Penalties {
        let mut penalties = Vec::new();
        for UnusableInterface { group, interface, obstacle } in unusable(facts) {
            if facts.state.rules.mode_of(&group) == GroupMode::Failover {
                let obstacle = obstacle.to_string();
                penalties.push((group, Penalty::Interface { interface, obstacle }));
            }
        }
        penalties
    }
}

fn unusable(facts: &Facts) -> BTreeSet<UnusableInterface> {
    let names = local_names(&facts.state, &facts.config);
    let mut found = BTreeSet::new();
    // A virtual MAC has an interface of its own, which the guard configures.
    let groups = facts.state.rules.vips.values().filter(|group| {
        group.preference.allows(&facts.config.node) && group.virtual_mac().is_none()
    });
    for group in groups {
        for (configured, vip) in group.placements() {
            let Some(interface) = names.get(configured).cloned() else { continue };
            if let Some(&obstacle) =
                facts.host.obstacles.get(&(interface.clone(), Family::from_address(&vip)))
            {
                found.insert(UnusableInterface { group: group.name.clone(), interface, obstacle });
            }
        }
    }
    found
}
