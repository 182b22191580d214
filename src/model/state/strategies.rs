//! Proptest strategies for rule sets. The tests of `lvs-config` compile this file too.

use lvs_model::{
    Check, CheckKind, ConnectionSync, IpvsSettings, Listener, OnQuorumLoss, Ports, Preference,
    Protocol, RealServer, Rebalance, Scheduler, Service, VipGroup, VipRouting, VipRule,
    VrrpInstance, Weight,
    state::{
        RuleSet,
        fixture::{check, host, http, name, script, server, service, web},
    },
};
use proptest::prelude::*;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

prop_compose! {
    fn arb_server()(
        n in 1_u8..4,
        address in 1_u8..4,
        weight in 0_u16..3,
        agentless: bool,
        checks in prop::collection::vec(arb_check(), 0..2),
    ) -> RealServer {
        RealServer {
            address: host(address),
            weight: Weight(weight),
            agentless,
            checks,
            ..server(n)
        }
    }
}

prop_compose! {
    fn arb_check()(
        kind in prop::sample::select(vec![CheckKind::Tcp, http("/"), http("/up"), script("up")]),
        port in prop::option::of(80_u16..82),
        fall in 1_u8..3,
        interval in 1_u64..3,
    ) -> Check {
        Check { port, fall, interval: Duration::from_secs(interval), ..check(kind) }
    }
}

prop_compose! {
    fn arb_service()(
        n in 1_u8..4,
        group in 1_u8..4,
        udp: bool,
        scheduler in prop::sample::select(&Scheduler::ALL[..3]),
        check in prop::option::of(arb_check()),
        servers in prop::collection::vec(arb_server(), 0..4),
    ) -> Service {
        let protocol = if udp { Protocol::Udp } else { Protocol::Tcp };
        let servers: BTreeMap<_, _> =
            servers.into_iter().map(|server| (server.name.clone(), server)).collect();
        let vip = name(&format!("v{group}"));
let name = name(&format!("s{n}"));
        let template = service(&mut web()).clone();
        let listener = Listener::Ports(protocol, Ports::one(80));
        Service { name, vip, listener, scheduler, check, servers, ..template }
    }
}

prop_compose! {
    fn arb_group()(
        n in 1_u8..4,
        addresses in prop::collection::btree_set(4_u8..9, 1..3),
        eth in 0_u8..2,
        apart: bool,
        release: bool,
        by_vrrp: bool,
        routed: bool,
        preferred in 0_u8..3,
    ) -> VipGroup {
        let addresses: BTreeSet<IpAddr> = addresses.into_iter().map(host).collect();
        let elsewhere = addresses
            .first()
            .filter(|_| apart)
            .map(|address| (*address, "eth7".to_owned()))
            .into_iter()
            .collect();
        let on_quorum_loss = if release { OnQuorumLoss::Release } else { OnQuorumLoss::Fallback };
        let vrrp = by_vrrp.then(|| VrrpInstance::new(n));
        let rules =
            routed.then_some(VipRule { to: None, table: 100, priority: 7 }).into_iter().collect();
        let prefer = (1..=preferred).filter(|_| !by_vrrp).map(|n| name(&format!("d{n}"))).collect();
        let preference = Preference { prefer, ..Preference::default() };
        let name = name(&format!("v{n}"));
        let interface = format!("eth{eth}");
        let routing = VipRouting { rules, ..VipRouting::default() };
        VipGroup {
            elsewhere,
            on_quorum_loss,
            vrrp,
            routing,
            preference,
            ..VipGroup::new(name, interface, addresses)
        }
    }
}

prop_compose! {
    /// Draws from few names and values, so that two rule sets overlap a lot. VIPs are `host(4)` to
    /// `host(8)`.
    pub fn arb_rules()(
        groups in prop::collection::vec(arb_group(), 0..3),
        services in prop::collection::vec(arb_service(), 0..3),
        ipvs in prop::option::of(0_u8..2),
        ttl in prop::option::of(1_u8..3),
        rebalance in prop::option::of(1_u64..3),
    ) -> RuleSet {
        RuleSet {
            vips: groups.into_iter().map(|group| (group.name.clone(), group)).collect(),
            services: services
                .into_iter()
                .map(|service| (service.name.clone(), service.into()))
                .collect(),
            ipvs: IpvsSettings {
                all: ipvs
                    .into_iter()
                    .map(|value: u8| ("conntrack".to_owned(), value.to_string()))
                    .collect(),
                sync: ttl.map(|ttl| ConnectionSync { ttl, ..ConnectionSync::default() }),
                ..IpvsSettings::default()
            },
            rebalance: Rebalance { after: rebalance.map(Duration::from_secs) },
            remove_servers_after: ttl.map(|minutes| Duration::from_secs(60 * u64::from(minutes))),
            ..RuleSet::default()
        }
    }
}
