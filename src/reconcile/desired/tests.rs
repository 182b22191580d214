//! Tests of which servers are in or out of rotation, and why.

use super::*;
use crate::{
    OutReason, Presence, ReconcileInputs, VipsReady,
    fixture::{
        all_vips_ready, cluster, dest, director, down, host, http, name, own, roles, target, up,
        vip, vip_name,
    },
};
use lvs_model::{
    Floor, ServiceName, Weight, WhenDown,
    state::Verdict,
    verdict::{DynamicWeight, HealthState},
};
use std::{assert_matches, sync::Arc};

mod connection_sync;
mod director;
mod failures;
mod histories;
mod ipvs_only;
mod maintenance;
mod pool;
mod real_servers;
mod source_nat;

fn decide_with(inputs: &ReconcileInputs, observed: &KernelState) -> Desired {
    ServiceCache::default().desired(inputs, observed, &SlowStart::default(), BootInstant::default())
}

/// The elements of the table with this name in logs.
fn elements(desired: &Desired, name: &str) -> Option<String> {
    desired.tables.iter().find(|(id, _)| id.to_string() == name).map(|(_, table)| table.summary())
}

fn decide(inputs: &ReconcileInputs) -> Desired {
    decide_with(inputs, &KernelState::default())
}

/// A kernel that has the service with these servers.
fn kernel_with(servers: &[u8]) -> KernelState {
    let dests =
        servers.iter().map(|number| (dest(*number), Dest::plain(Weight(1), ForwardMethod::Dr)));
    let service = IpvsService {
        options: ServiceOptions::plain(&Scheduler::Rr, Family::V4),
        dests: dests.collect(),
    };
    KernelState { services: BTreeMap::from([(http(), service)]).into(), ..KernelState::default() }
}

/// The servers that are forwarded to, by the last byte of their address.
fn servers(desired: &Desired) -> Vec<u8> {
    let last_byte = |dest: &DestKey| match dest.address {
        IpAddr::V4(address) => address.octets()[3],
        IpAddr::V6(_) => panic!("no such server"),
    };
    desired.services[&http()].dests.keys().map(last_byte).collect()
}

fn presence(desired: &Desired, server: &str) -> Presence {
    desired
        .decisions
        .iter()
        .find(|decision| decision.target == target(server))
        .unwrap()
        .presence
        .clone()
}

fn reason(desired: &Desired, server: &str) -> String {
    desired.decisions.iter().find(|decision| decision.target == target(server)).unwrap().why()
}

fn with_state(inputs: ReconcileInputs, change: impl FnOnce(&mut ClusterState)) -> ReconcileInputs {
    let mut state = cluster();
    change(&mut state);
    ReconcileInputs { state: Arc::new(state), ..inputs }
}

fn server<'a>(state: &'a mut ClusterState, server: &str) -> &'a mut RealServer {
    state
        .rules
        .services
        .get_mut(&name::<ServiceName>("http"))
        .unwrap()
        .servers
        .get_mut(&name(server))
        .unwrap()
}

#[test]
fn forwards_to_servers_that_are_up_and_ready() {
    let wanted = decide(&director());
    let service = &wanted.services[&http()];
    assert_eq!(service.options, ServiceOptions::plain(&Scheduler::Wlc, Family::V4));
    let weights: Vec<u32> = service.dests.values().map(|dest| dest.weight).collect();
    assert_eq!((servers(&wanted), weights), (vec![21, 22, 23], vec![21, 22, 23]));
    assert_eq!(presence(&wanted, "r1"), Presence::In { weight: Weight(21) });
    assert_eq!(reason(&wanted, "r1"), "up, VIP ready");
    assert!(wanted.lo_vips.is_empty() && wanted.serves.is_empty());
}

#[test]
fn local_verdicts_apply_without_a_leader() {
    let inputs = with_state(director(), |state| drop(state.verdicts.insert(target("r1"), down())));
    assert_eq!(servers(&decide(&inputs)), [22, 23]);
    let verdicts = [("r1", Verdict::Up, "d1 200"), ("r2", Verdict::Down, "d1 refused")];
    let verdicts =
        verdicts.map(|(server, verdict, why)| (target(server), (verdict, why.to_owned().into())));
    let wanted = decide(&ReconcileInputs { local_verdicts: Arc::new(verdicts.into()), ..inputs });
    assert_eq!(servers(&wanted), [21, 23]);
    assert_eq!(
        reason(&wanted, "r1"),
        "up according to the reachable checkers (no leader), VIP ready"
    );
    assert_eq!(reason(&wanted, "r2"), "d1 refused");
}

#[test]
fn vip_of_another_program_stays_on_the_loopback() {
    use crate::plan::plan;
    use lvs_kernel::{AddressStep, KernelStep};
    let observed = KernelState { lo_addresses: [vip()].into(), ..KernelState::default() };
    let is_removed = |inputs: &ReconcileInputs| {
        let desired = decide_with(inputs, &observed);
        plan(&desired, &observed, &desired.claims)
            .contains(&KernelStep::Address(AddressStep::Remove(vip())))
    };
    let external = with_state(director(), |state| {
        state.rules.vips.values_mut().for_each(|group| group.mode = GroupMode::External);
    });
    assert!(!is_removed(&external));
    assert!(is_removed(&director()));
    assert!(!is_removed(&ReconcileInputs { roles: roles(&[Role::Witness]), ..director() }));
    let address = director().address;
    let agentless_here = with_state(director(), |state| {
        let server = lvs_model::state::fixture::server_of(&mut state.rules, "r1");
        server.address = address;
        server.agentless = true;
    });
    assert!(!is_removed(&agentless_here));
}

#[test]
fn vip_stays_on_a_member_that_is_agentless_at_another_address() {
    let second = IpAddr::from([192, 0, 2, 77]);
    let inputs = with_state(director(), |state| {
        let server = lvs_model::state::fixture::server_of(&mut state.rules, "r1");
        server.address = second;
        server.agentless = true;
    });
    let inputs = ReconcileInputs { roles: roles(&[Role::RealServer]), ..inputs };
    let networks = [((second, 24), "eth1".to_owned())].into();
    let observed = KernelState { networks, ..KernelState::default() };
    assert_eq!(decide_with(&inputs, &observed).external_vips, [vip()].into());
}

#[test]
fn virtual_mac_parent_suppresses_arp() {
    let silent = |inputs: &ReconcileInputs| -> Vec<String> {
        let settings = decide(inputs).settings;
        let of_eth0 = settings.iter().filter(|setting| setting.name.contains("/eth0/arp_"));
        of_eth0.map(|setting| format!("{} {}", setting.name, setting.value)).collect()
    };
    let inputs = ReconcileInputs { virtual_mac_parents: ["eth0".to_owned()].into(), ..director() };
    assert_eq!(
        silent(&inputs),
        ["net/ipv4/conf/eth0/arp_ignore 1", "net/ipv4/conf/eth0/arp_announce 2"]
    );
    assert_eq!(silent(&director()), [""; 0]);
    assert_eq!(silent(&ReconcileInputs { roles: roles(&[Role::RealServer]), ..inputs }), [""; 0]);
}

#[test]
fn each_vip_address_gets_a_service() {
    let v6 = IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x100]);
    let inputs = with_state(director(), |state| {
        state.rules.vips.get_mut(&vip_name()).unwrap().addresses.extend([host(101), v6]);
    });
    let wanted = decide(&inputs);
    let addresses: Vec<IpAddr> = wanted.services.keys().filter_map(ServiceKey::address).collect();
    assert_eq!(addresses, [host(100), host(101), v6]);
    assert_eq!(wanted.claims.vips, [host(100), host(101), v6].into());
    assert_eq!(wanted.decisions.iter().count(), 3);
    let pools: Vec<usize> = wanted.services.values().map(|service| service.dests.len()).collect();
    assert_eq!(pools, [3, 3, 0], "servers and vip must be of one family");
}

#[test]
fn down_server_is_removed() {
    let inputs = with_state(director(), |state| drop(state.verdicts.insert(target("r2"), down())));
    let wanted = decide_with(&inputs, &kernel_with(&[21, 22, 23]));
    assert_eq!(servers(&wanted), [21, 23]);
    assert_eq!(reason(&wanted, "r2"), "2 of 3 say down");
}

#[test]
fn kernel_state_is_kept_until_the_first_verdict() {
    let inputs = with_state(director(), |state| state.verdicts.clear());
    let wanted = decide_with(&inputs, &kernel_with(&[21]));
    assert_eq!(servers(&wanted), [21]);
    assert_eq!(presence(&wanted, "r1"), Presence::Kept { weight: Weight(21) });
    assert_eq!(presence(&wanted, "r2"), Presence::Out(OutReason::NoVerdict));
}

#[test]
fn unchecked_servers_need_no_verdict() {
    let inputs = with_state(director(), |state| {
        state.verdicts.clear();
        state.rules.services.values_mut().for_each(|service| service.check = None);
    });
    assert_eq!(servers(&decide(&inputs)), [21, 22, 23]);
}

#[test]
fn server_with_unready_vip_is_out() {
    let mut vips_ready = all_vips_ready();
    vips_ready.insert(name("r1"), [(vip_name(), Err("no permission".to_owned()))].into());
    let wanted = decide_with(
        &ReconcileInputs { vips_ready: Arc::new(vips_ready), ..director() },
        &kernel_with(&[21, 22, 23]),
    );
    assert_eq!(servers(&wanted), [22, 23]);
    assert_eq!(reason(&wanted, "r1"), "VIP not ready on the server: no permission");
}

#[test]
fn missing_readiness_keeps_the_kernel_state() {
    let silent = ReconcileInputs { vips_ready: Arc::default(), ..director() };
    assert_eq!(servers(&decide_with(&silent, &kernel_with(&[21, 23]))), [21, 23]);
    let fresh = decide(&silent);
    assert_eq!(servers(&fresh), [0_u8; 0]);
    assert_eq!(presence(&fresh, "r1"), Presence::Out(OutReason::NoReport(name("r1"))));
    // A report for another group does not count.
    let other = [(name("r1"), VipsReady::from([(name("mail"), Ok(()))]))].into();
    assert_eq!(
        servers(&decide(&ReconcileInputs { vips_ready: Arc::new(other), ..director() })),
        [0_u8; 0]
    );
}

#[test]
fn non_member_server_must_be_agentless() {
    let inputs = with_state(director(), |state| drop(state.nodes.remove(&name("r3"))));
    let wanted = decide_with(&inputs, &kernel_with(&[21, 22, 23]));
    assert_eq!(servers(&wanted), [21, 22]);
    assert!(reason(&wanted, "r3").contains("agentless"), "{}", reason(&wanted, "r3"));
    let marked = with_state(director(), |state| {
        state.nodes.remove(&name("r3"));
        server(state, "r3").agentless = true;
    });
    assert_eq!(servers(&decide(&marked)), [21, 22, 23]);
}

#[test]
fn unreachable_server_is_a_path_fault() {
    let mut results: BTreeMap<_, _> =
        [own("r1", HealthState::Down), own("r2", HealthState::Suspect), own("r3", HealthState::Up)]
            .into();
    let wanted = decide(&ReconcileInputs { own: Arc::new(results.clone()), ..director() });
    assert_eq!(servers(&wanted), [22, 23]);
    assert_eq!(
        reason(&wanted, "r1"),
        "path fault, unreachable from this director: connection refused"
    );

    // A result for the server's previous address or check is ignored.
    results.get_mut(&target("r1")).unwrap().fingerprint += 1;
    assert_eq!(
        servers(&decide(&ReconcileInputs { own: Arc::new(results), ..director() })),
        [21, 22, 23]
    );
}

#[test]
fn path_faults_alone_never_empty_a_pool() {
    let own: BTreeMap<_, _> =
        ["r1", "r2", "r3"].map(|server| own(server, HealthState::Down)).into();
    let wanted = decide(&ReconcileInputs { own: Arc::new(own.clone()), ..director() });
    assert_eq!(servers(&wanted), [21, 22, 23]);
    assert!(reason(&wanted, "r1").ends_with("no other server is reachable"));

    // r3 is down for all, so r1 and r2 are the pool that must not be emptied.
    let inputs =
        with_state(ReconcileInputs { own: Arc::new(own.clone()), ..director() }, |state| {
            drop(state.verdicts.insert(target("r3"), down()));
        });
    assert_eq!(servers(&decide(&inputs)), [21, 22]);

    // A drained server takes no new connections, so it does not count as remaining.
    let mut own = own;
    own.remove(&target("r3"));
    let inputs = with_state(ReconcileInputs { own: Arc::new(own), ..director() }, |state| {
        server(state, "r3").weight = Weight(0)
    });
    let wanted = decide(&inputs);
    assert_eq!(servers(&wanted), [21, 22, 23]);
    assert_eq!(wanted.services[&http()].dests[&dest(23)].weight, 0);
}

#[test]
fn former_holder_gets_clients_only_as_the_last_server() {
    let former_holders = [(vip_name(), name("r1"))].into();
    let inputs = ReconcileInputs { former_holders, ..director() };
    assert_eq!(decide(&inputs).services[&http()].dests[&dest(21)].weight, 0);
    let alone = with_state(inputs, |state| {
        state.verdicts.insert(target("r2"), down());
        state.verdicts.insert(target("r3"), down());
    });
    assert_eq!(presence(&decide(&alone), "r1"), Presence::In { weight: Weight(21) });
}

#[test]
fn mostly_unreachable_pool_is_kept_whole() {
    let own: BTreeMap<_, _> = ["r1", "r2"].map(|server| own(server, HealthState::Down)).into();
    let faulty = ReconcileInputs { own: Arc::new(own), ..director() };
    assert_eq!(servers(&decide(&faulty)), [23]);
    let keeps = ReconcileInputs { kept_whole: [name("http")].into(), ..faulty.clone() };
    let wanted = decide(&keeps);
    assert_eq!(servers(&wanted), [21, 22, 23]);
    assert_eq!(
        reason(&wanted, "r1"),
        "up, VIP ready; only this director cannot reach it (connection refused) or \
         most of the pool: keeping the server in and failing the VIP over"
    );
    assert_eq!(reason(&wanted, "r3"), "up, VIP ready");
    // A server that is down by verdict is still taken out.
    let wanted =
        decide(&with_state(keeps, |state| drop(state.verdicts.insert(target("r2"), down()))));
    assert_eq!(servers(&wanted), [21, 23]);
    assert_eq!(
        servers(&decide(&ReconcileInputs { kept_whole: [name("mail")].into(), ..faulty })),
        [23]
    );
}

#[test]
fn path_fault_waits_for_the_grace_period() {
    let own: BTreeMap<_, _> = ["r1", "r2"].map(|server| own(server, HealthState::Down)).into();
    let inputs =
        ReconcileInputs { own: Arc::new(own), in_grace: [target("r1")].into(), ..director() };
    let wanted = decide(&with_state(inputs, |state| {
        let grace = std::time::Duration::from_secs(5);
        state
            .rules
            .services
            .values_mut()
            .for_each(|service| service.when_down.path_faults.grace = grace);
    }));
    assert_eq!(servers(&wanted), [21, 23]);
    assert_eq!(
        reason(&wanted, "r1"),
        "up, VIP ready; only this director cannot reach it (connection refused): it \
         will be taken out after 5s (`path_fault_grace`)"
    );
}

#[test]
fn own_check_applies_before_the_first_verdict() {
    let own = [own("r1", HealthState::Down)].into();
    let inputs = with_state(ReconcileInputs { own: Arc::new(own), ..director() }, |state| {
        state.verdicts.clear()
    });
    assert_eq!(servers(&decide_with(&inputs, &kernel_with(&[21, 22, 23]))), [22, 23]);
}

#[test]
fn serving_director_forwards_only_while_active() {
    let both = ReconcileInputs {
        roles: roles(&[Role::Director, Role::RealServer]),
        ..ReconcileInputs { address: host(21), ..director() }
    };
    let held = Holding::Held { epoch: 1, since_unix_ms: 0 };
    let holder =
        decide(&ReconcileInputs { ownership: [(vip_name(), held)].into(), ..both.clone() });
    assert_eq!((servers(&holder), holder.lo_vips.clone()), (vec![21, 22, 23], [vip()].into()));

    let standby = decide_with(
        &ReconcileInputs { ownership: [(vip_name(), Holding::NotHeld)].into(), ..both.clone() },
        &kernel_with(&[21]),
    );
    assert_eq!((standby.services.len(), standby.lo_vips.clone()), (0, [vip()].into()));
    assert_eq!(presence(&standby, "r2"), Presence::Out(OutReason::NotHolder));

    // Until the guard reports, the kernel's state is kept.
    assert_eq!(decide_with(&both, &kernel_with(&[21])).services.len(), 1);
    assert_eq!(decide(&both).services.len(), 0);
    // A standby that is not a real server is programmed in advance.
    assert_eq!(
        decide(&ReconcileInputs {
            ownership: [(vip_name(), Holding::NotHeld)].into(),
            ..director()
        })
        .services
        .len(),
        1
    );
}

fn all_down(state: &mut ClusterState) {
    state.verdicts =
        BTreeMap::from(["r1", "r2", "r3"].map(|server| (target(server), down()))).into();
}

fn when_down(state: &mut ClusterState, floor: Option<Floor>, sorry_server: Option<RealServer>) {
    state.rules.services.values_mut().for_each(|service| {
        service.when_down =
            WhenDown { floor, sorry_server: sorry_server.clone(), ..WhenDown::default() }
    });
}

#[test]
fn floor_keeps_a_server_that_has_connections() {
    let inputs = with_state(director(), all_down);
    assert_eq!(servers(&decide(&inputs)), [21], "a fresh kernel takes the first");
    let wanted = decide_with(&inputs, &kernel_with(&[22, 23]));
    assert_eq!((servers(&wanted), reason(&wanted, "r1")), (vec![22], "2 of 3 say down".to_owned()));
    assert!(
        reason(&wanted, "r2").starts_with("2 of 3 say down; still receiving traffic"),
        "{}",
        reason(&wanted, "r2")
    );
    let unready = ReconcileInputs { vips_ready: Arc::default(), ..inputs };
    assert_eq!(servers(&decide(&unready)), [0_u8; 0], "no server has the VIP");
}

#[test]
fn inhibit_keeps_failed_servers_at_weight_zero() {
    let inhibits = |change: fn(&mut ClusterState)| {
        with_state(director(), |state| {
            state.rules.services.values_mut().for_each(|service| service.when_down.inhibit = true);
            change(state);
        })
    };
    let weights = |desired: &Desired| -> Vec<u32> {
        desired.services[&http()].dests.values().map(|dest| dest.weight).collect()
    };
    let wanted = decide(&inhibits(|state| drop(state.verdicts.insert(target("r2"), down()))));
    assert_eq!(weights(&wanted), [21, 0, 23]);
    assert_matches!(presence(&wanted, "r2"), Presence::Out(OutReason::Down(_)));
    assert!(
        reason(&wanted, "r2").starts_with("2 of 3 say down; kept in IPVS with weight 0"),
        "{}",
        reason(&wanted, "r2")
    );
    let after = |desired: Desired| {
        let services =
            desired.services.iter().map(|(key, service)| (*key, IpvsService::clone(service)));
        KernelState {
            services: services.collect::<BTreeMap<_, _>>().into(),
            ..KernelState::default()
        }
    };
    let known = after(wanted);
    let unjudged = inhibits(|state| state.verdicts.clear());
    assert_eq!(
        weights(&decide_with(&unjudged, &known)),
        [21, 0, 23],
        "unknown servers keep their state"
    );
    let one_left = after(decide(&inhibits(|state| {
        all_down(state);
        state.verdicts.insert(target("r3"), up());
    })));
    assert_eq!(
        weights(&decide_with(&inhibits(all_down), &one_left)),
        [0, 0, 23],
        "the floor keeps the last active server"
    );
}

#[test]
fn floor_accepts_counts_and_percentages() {
    let kept = |floor| {
        let inputs = with_state(director(), |state| {
            all_down(state);
            when_down(state, Some(floor), None);
        });
        servers(&decide_with(&inputs, &kernel_with(&[21, 22, 23]))).len()
    };
    assert_eq!(
        [Floor::Servers(0), Floor::Servers(2), Floor::Percent(50), Floor::Percent(100)].map(kept),
        [0, 2, 2, 3]
    );
}

#[test]
fn sorry_server_is_used_when_all_are_down() {
    let sorry = || {
        let mut sorry = server(&mut cluster(), "r1").clone();
        sorry.address = host(99);
        sorry.agentless = true;
        Some(sorry)
    };
    let with_sorry = |change: fn(&mut ClusterState)| {
        decide(&with_state(director(), |state| {
            when_down(state, None, sorry());
            change(state);
        }))
    };
    assert_eq!(servers(&with_sorry(|_| ())), [21, 22, 23]);
    assert_eq!(
        servers(&with_sorry(|state| state.verdicts.clear())),
        [0_u8; 0],
        "it is not known yet that all are down"
    );
    let wanted = with_sorry(all_down);
    assert_eq!(servers(&wanted), [99]);
    assert!(
        reason(&wanted, "r1").ends_with("; traffic goes to the sorry server 192.0.2.99"),
        "{}",
        reason(&wanted, "r1")
    );
}

#[test]
fn local_weight_override_is_not_slow_start_after_restart() {
    let slow = with_state(director(), |state| {
        let over = Some(std::time::Duration::from_secs(20));
        state.rules.services.values_mut().for_each(|service| service.when_down.slow_start = over);
    });
    let dynamic = DynamicWeight { by_own_agent: Some(Weight(7)), ..DynamicWeight::default() };
    let informed =
        ReconcileInputs { weights: Arc::new([(target("r1"), dynamic)].into()), ..slow.clone() };
    let mut service = kernel_with(&[21, 22, 23]).services[&http()].clone();
    service.dests.values_mut().zip([70, 220, 230]).for_each(|(dest, weight)| dest.weight = weight);
    let observed = KernelState {
        services: BTreeMap::from([(http(), service)]).into(),
        ..KernelState::default()
    };
    let mut slow_start = SlowStart::default();
    let mut weigh = |inputs: &ReconcileInputs, second| {
        let now = BootInstant::from_boot(std::time::Duration::from_secs(second));
        let wanted = ServiceCache::default().desired(inputs, &observed, &slow_start, now);
        slow_start.record(&inputs.state.rules, &wanted.decisions, now);
        wanted.services[&http()].dests[&dest(21)].weight
    };
    assert_eq!(weigh(&slow, 100), 69, "a part of 210, as it was");
    assert_eq!([weigh(&informed, 101), weigh(&informed, 110)], [70, 70]);
}

#[test]
fn new_service_of_a_held_vip_waits_for_its_first_server() {
    let master = Holding::Master { since_unix_ms: 1, priority: 100, rivals: 0 };
    let mut inputs = ReconcileInputs { vips_ready: Arc::default(), ..director() };
    inputs.ownership = [(vip_name(), Holding::NotHeld)].into();
    assert!(servers(&decide(&inputs)).is_empty());
    inputs.ownership = [(vip_name(), master)].into();
    assert!(decide(&inputs).services.is_empty());
    assert!(servers(&decide_with(&inputs, &kernel_with(&[]))).is_empty());
    inputs.vips_ready = director().vips_ready;
    assert!(!servers(&decide(&inputs)).is_empty());
}
