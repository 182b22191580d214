//! Describes how the IPVS tables differ from the last decisions. No I/O.

use super::{
    decision::{Decision, Decisions, OutReason, Presence},
    desired::{dest_key, draining, options, service_keys, wanted_dest},
};
use lvs_kernel::{
    Dest, DestKey, Family, ServiceKey, ServiceOptions,
    ipvs::listing::{ListedService, Listing},
};
use lvs_model::{
    Scheduler, Service, Weight,
    state::{ClusterState, DrainingServer},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

const MAX_DIFFERENCES: usize = 1000;

/// One short line per difference. Foreign services are ignored.
pub fn differences(
    state: &ClusterState,
    decisions: &Decisions,
    table: &Listing,
) -> BTreeSet<String> {
    let listed: BTreeMap<&ServiceKey, &ListedService> =
        table.services.iter().map(|service| (&service.key, service)).collect();
    let mut found = BTreeSet::new();
    for service in state.rules.services.values() {
        let decisions = decisions.for_service(&service.name);
        // A service without servers has no decisions. One that this node also serves is in IPVS
        // only while it holds the VIP.
        let is_elsewhere =
            |decision: &Decision| matches!(decision.presence, Presence::Out(OutReason::NotHolder));
        if decisions.is_empty() || decisions.iter().any(is_elsewhere) {
            continue;
        }
        for key in service_keys(state, service) {
            if found.len() >= MAX_DIFFERENCES {
                return found;
            }
            match listed.get(&key) {
                None => drop(found.insert(format!("{key} is missing"))),
                Some(listed) => {
                    found.extend(service_differences(state, service, decisions, &key, listed))
                }
            }
        }
    }
    found
}

fn service_differences(
    state: &ClusterState,
    service: &Service,
    decisions: &[Decision],
    key: &ServiceKey,
    listed: &ListedService,
) -> Vec<String> {
    let vip = key.address().unwrap_or(key.family().unspecified());
    let family = key.family();
    let actual: BTreeMap<DestKey, Dest> =
        listed.dests.iter().map(|dest| (dest.key, dest.dest)).collect();
    let present = decisions.iter().filter_map(|decision| {
        let server =
            service.servers.get(&decision.target.server).filter(|server| server.can_serve(&vip))?;
        let dest = dest_key(server, key);
        let to = wanted_dest(state, service, server, decision, family)?;
        // During slow start the weight is still growing.
        let growing = actual
            .get(&dest)
            .filter(|_| decision.slow_start.is_some())
            .map(|current| current.weight);
        Some((dest, Dest { weight: growing.unwrap_or(to.weight), ..to }))
    });
    // The sorry server is optional.
    let sorry = service.when_down.sorry_server.iter().map(|server| (dest_key(server, key), server));
    let sorry = sorry.filter(|(dest, _)| actual.contains_key(dest));
    let sorry = sorry.map(|(dest, server)| (dest, Dest::plain(server.weight, server.forward)));
    // So is a removed server that only finishes its connections.
    let draining =
        draining(state, service).filter_map(|DrainingServer { server, moves_clients, .. }| {
            let dest = dest_key(server, key);
            let is_wanted =
                server.can_serve(&vip) && (!moves_clients || actual.contains_key(&dest));
            is_wanted.then(|| (dest, Dest::plain(Weight(0), server.forward)))
        });
    let wanted: BTreeMap<DestKey, Dest> = draining.chain(sorry).chain(present).collect();
    let mut found = Vec::new();
    let to = options(service, family);
    if listed.options != to {
        let properties = |options| service_properties(options, &service.scheduler, family);
        found.extend(
            mismatches(properties(&listed.options), properties(&to))
                .map(|mismatches| format!("{key} {mismatches}")),
        );
    }
    for (dest, to) in &wanted {
        match actual.get(dest) {
            None => found.push(format!("{dest} of {key} is missing")),
            Some(current) if current == to => {}
            Some(current) => found.extend(
                mismatches(dest_properties(current), dest_properties(to))
                    .map(|mismatches| format!("{dest} of {key} {mismatches}")),
            ),
        }
    }
    let surplus = actual.keys().filter(|dest| !wanted.contains_key(*dest));
    found.extend(surplus.map(|dest| format!("{dest} of {key} should not be there")));
    found
}

/// A property's name and value.
type Property = (&'static str, String);

/// Describes each property that differs.
fn mismatches<const N: usize>(
    current: [Property; N],
    wanted: [Property; N],
) -> impl Iterator<Item = String> {
    let both = current.into_iter().zip(wanted).filter(|(current, wanted)| current != wanted);
    both.map(|((name, current), (_, wanted))| format!("has {name} {current} instead of {wanted}"))
}

/// `scheduler` determines the names of the flags.
fn service_properties(
    options: &ServiceOptions,
    scheduler: &Scheduler,
    family: Family,
) -> [Property; 6] {
    let none = || "none".to_owned();
    let flags = Some(options.scheduler_flags().to_names(scheduler).join(","))
        .filter(|flags| !flags.is_empty());
    let persistence = options.persistence(family).map(|_| format!("{} s", options.timeout_s));
    let netmask = match family {
        Family::V4 => Ipv4Addr::from_bits(u32::from_be(options.netmask)).to_string(),
        Family::V6 => format!("/{}", options.netmask),
    };
    [
        ("scheduler", options.scheduler.clone()),
        ("scheduler flags", flags.unwrap_or_else(none)),
        ("one-packet scheduling", if options.is_one_packet() { "on" } else { "off" }.to_owned()),
        ("persistence", persistence.unwrap_or_else(none)),
        ("persistence netmask", netmask),
        ("persistence engine", options.persistence_engine.clone().unwrap_or_else(none)),
    ]
}

/// A tunnel's name includes its options.
fn dest_properties(dest: &Dest) -> [Property; 4] {
    [
        ("weight", dest.weight.to_string()),
        ("forwarding method", dest.forward.to_string()),
        ("upper threshold", dest.upper_threshold.to_string()),
        ("lower threshold", dest.lower_threshold.to_string()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Class,
        fixture::{cluster, dest, http, target},
    };
    use lvs_kernel::{Forward, ipvs::listing::ListedDest};
    use lvs_model::{ForwardMethod, Tunnel, TunnelChecksum, Weight};

    fn decided(server: &str, presence: Presence) -> Decision {
        Decision::new(target(server), Class::Healthy, presence)
    }

    fn present(weight: u16) -> Presence {
        Presence::In { weight: Weight(weight) }
    }

    /// The HTTP service with these servers, each with its weight.
    fn table(dests: &[(u8, u16)]) -> Listing {
        let listed = |(number, weight): &(u8, u16)| ListedDest {
            key: dest(*number),
            dest: Dest::plain(Weight(*weight), ForwardMethod::Dr),
            active: 0,
            inactive: 0,
            persistent: 0,
            counters: Default::default(),
        };
        let options = ServiceOptions::plain(&Scheduler::Wlc, http().family());
        let dests = dests.iter().map(listed).collect();
        let service = ListedService { key: http(), options, counters: Default::default(), dests };
        Listing { services: vec![service], ..Listing::default() }
    }

    #[test]
    fn reports_missing_extra_and_reweighted_servers() {
        let decisions = [
            decided("r1", present(21)),
            decided("r2", present(22)),
            decided("r3", Presence::Out(OutReason::Disabled)),
        ];
        let decisions: Decisions = decisions.into_iter().collect();
        let reported = |table: &Listing| {
            differences(&cluster(), &decisions, table).into_iter().collect::<Vec<_>>()
        };
        assert_eq!(reported(&table(&[(21, 21), (22, 22)])).len(), 0);
        let first = dest(21);
        let second = dest(22);
        let third = dest(23);
        let key = http();
        assert_eq!(
            reported(&table(&[(21, 7), (23, 23)])),
            [
                format!("{first} of {key} has weight 7 instead of 21"),
                format!("{second} of {key} is missing"),
                format!("{third} of {key} should not be there")
            ]
        );
        assert_eq!(reported(&Listing::default()), [format!("{key} is missing")]);
    }

    #[test]
    fn reports_every_differing_property() {
        let decisions: Decisions = [decided("r1", present(21))].into_iter().collect();
        let mut table = table(&[(21, 21)]);
        let ListedService { options, dests, .. } = &mut table.services[0];
        *options = ServiceOptions {
            scheduler: "sh".to_owned(),
            flags: 0x15,
            timeout_s: 600,
            netmask: u32::from_ne_bytes([255, 255, 0, 0]),
            persistence_engine: Some("sip".to_owned()),
        };
        let forward = Forward::Tunnel(Tunnel::Gre(TunnelChecksum::Full));
        dests[0].dest =
            Dest { weight: 21, forward, upper_threshold: 7, lower_threshold: 3, conntrack: false };
        let service_differences = [
            "scheduler sh instead of wlc",
            "scheduler flags flag-2 instead of none",
            "one-packet scheduling on instead of off",
            "persistence 600 s instead of none",
            "persistence netmask 255.255.0.0 instead of 255.255.255.255",
            "persistence engine sip instead of none",
        ];
        let dest_properties = [
            "forwarding method tun gre with checksums instead of dr",
            "upper threshold 7 instead of 0",
            "lower threshold 3 instead of 0",
        ];
        let service_differences =
            service_differences.iter().map(|mismatches| format!("{} has {mismatches}", http()));
        let dest_properties = dest_properties
            .iter()
            .map(|mismatches| format!("{} of {} has {mismatches}", dest(21), http()));
        assert_eq!(
            differences(&cluster(), &decisions, &table),
            service_differences.chain(dest_properties).collect()
        );
    }

    #[test]
    fn inhibited_server_is_expected_with_weight_zero() {
        let mut state = cluster();
        state.rules.services.values_mut().for_each(|service| service.when_down.inhibit = true);
        let down = Presence::Out(OutReason::Down("2 of 3 say down".to_owned()));
        let decisions: Decisions =
            [decided("r1", present(21)), decided("r2", down)].into_iter().collect();
        assert_eq!(differences(&state, &decisions, &table(&[(21, 21), (22, 0)])), BTreeSet::new());
        assert_eq!(differences(&state, &decisions, &table(&[(21, 21)])).len(), 1);
    }
}
