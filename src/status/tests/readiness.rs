//! Tests of directors through which a VIP would not work, and of the interface in force.

use super::*;
use lvs_model::{AddressOptions, Lan, Mac, NodeNetwork};

impl World {
    /// Gives a director these interfaces, each with one network.
    fn attaches(&mut self, node: &str, lans: &[(&str, &str)]) {
        let interfaces = lans.iter().map(|(name, _)| (*name).to_owned()).collect();
        self.node(node).network = Some(NodeNetwork { interfaces, ..attached() });
        let lan = |(name, network): &(&str, &str)| {
            let networks = [network.parse().unwrap()].into();
            ((*name).to_owned(), Lan { mac: Mac([node.as_bytes()[1]; 6]), networks })
        };
        self.node(node).neighbours.lans = lans.iter().map(lan).collect();
    }

    fn lasting_problems(&mut self) -> Vec<String> {
        self.lasts(5_000);
        let all = self.status().conditions.into_iter();
        all.filter(|of| of.severity > Severity::Info).map(|of| of.message).collect()
    }
}

const RIGHT: (&str, &str) = ("eth0", "192.0.2.0/24");
const WRONG: (&str, &str) = ("eth0", "10.0.0.0/24");
const ON_D2: &str =
    "VIP front may be unreachable on d2: 192.0.2.100 is outside the networks of eth0 there";

#[test]
fn blocked_standby_is_a_warning_unless_intended() {
    let mut world = World::healthy();
    world.node("d2").hold_blockers.insert(name("front"), "no source address".to_owned());
    assert_eq!((world.alarms(), world.problems()), (Vec::new(), Vec::new()), "it may be starting");
    assert_eq!(
        world.lasting_problems(),
        ["VIP front could not fail over to d2: no source address"]
    );
    assert_eq!(world.problems().len(), 1);
    world.state.rules.vips.get_mut(&name("front")).unwrap().preference.only = [name("d1")].into();
    assert_eq!(world.lasting_problems(), [""; 0]);
}

#[test]
fn standby_on_another_network_is_a_warning() {
    let mut world = World::healthy();
    world.attaches("d1", &[RIGHT]);
    world.attaches("d2", &[RIGHT]);
    assert_eq!(world.lasting_problems(), [""; 0]);
    world.attaches("d2", &[WRONG]);
    assert_eq!(world.lasting_problems(), [ON_D2]);
}

#[test]
fn prefix_length_excuses_a_missing_network_but_no_wrong_interface() {
    let mut world = World::healthy();
    let front = world.state.rules.vips.get_mut(&name("front")).unwrap();
    front
        .address_options
        .insert(host(100), AddressOptions { prefix: Some(24), ..Default::default() });
    world.attaches("d1", &[RIGHT]);
    world.attaches("d2", &[WRONG]);
    assert_eq!(world.lasting_problems(), [""; 0]);
    world.attaches("d2", &[WRONG, ("eth1", RIGHT.1)]);
    assert_eq!(world.lasting_problems(), [ON_D2]);
}

#[test]
fn vip_in_no_directors_network_is_a_warning() {
    let mut world = World::healthy();
    world.state.rules.services.clear();
    ["d1", "d2"].into_iter().for_each(|node| world.attaches(node, &[WRONG]));
    assert_eq!(
        world.lasting_problems(),
        ["VIP front is reachable only if a router sends it here: 192.0.2.100 is outside the \
          networks of eth0 on d1, d2"]
    );
}

#[test]
fn interface_is_that_of_the_active_director() {
    let mut world = World::healthy();
    for (node, interface) in [("d1", "ens3"), ("d2", "ens4")] {
        let vips_on = Some(interface.to_owned());
        world.node(node).network = Some(NodeNetwork { vips_on, ..attached() });
    }
    assert_eq!(world.vip().interface, "ens3");
    world.holds("d2", 2, 5_000);
    assert_eq!(world.vip().interface, "ens4");
}

#[test]
fn directors_with_one_mac_address_are_named() {
    let mut world = World::healthy();
    world.attaches("d1", &[("eth0", "192.0.2.0/24")]);
    world.attaches("d2", &[("eth0", "192.0.2.0/24")]);
    assert_eq!(world.alarms(), [""; 0]);
    world.node("d2").neighbours = world.node("d1").neighbours.clone();
    assert_eq!(world.alarms(), ["warning mac_duplicated d2"]);
}
