//! Validates VRRP groups: advertised addresses, unique virtual router IDs and sync groups.

use crate::{cluster::vip::DraftVip, document::Located, problem::ProblemCollector};
use lvs_model::{
    Preference, SyncName, VrrpInstance,
    vrrp_router::{SettingsError, router_settings},
};
use std::{collections::BTreeMap, net::IpAddr};

const NONE_ADVERTISED: &str = "VRRP needs an address to advertise: one on the group's own \
     `interface`, or one on another interface with `excluded = []`";

pub(super) fn check(vips: &[DraftVip], problems: &mut ProblemCollector<'_>) {
    let mut seen = BTreeMap::new();
    let mut link_names = BTreeMap::new();
    for vip in vips {
        let Some(Located { value: Some(instance), at }) = &vip.vrrp else { continue };
        own_addresses(vip, instance, *at, problems);
        one_owner(instance, *at, problems);
        named_directors(vip, instance, *at, problems);
        let advertised = vip.advertised(instance);
        // Advertising nothing must be deliberate. Invalid addresses have been reported already.
        if advertised.is_empty() && !vip.has_no_address() && instance.excluded.is_none() {
            if !vip.addresses.is_empty() {
                problems.add(*at, NONE_ADVERTISED);
            }
            continue;
        }
        let is_ipv4 = router(instance, advertised, *at, problems);
        if let Some(name) = &instance.virtual_mac_name
            && let Some(other) = link_names.insert(name, *at)
        {
            let place = problems.place_of(other);
            problems
                .add(*at, format!("another VIP group already has a link named {name} ({place})"));
        }
        if let Some(name) = &instance.virtual_mac_name
            && vips.iter().any(|other| other.uses_interface(name))
        {
            problems.add(
                *at,
                format!(
                    "`virtual_mac_name`: {name} is an interface of a VIP group: choose a new name"
                ),
            );
        }
        let id = (vip.interface.as_deref(), instance.vrid, is_ipv4);
        if let Some(place) = seen.insert(id, *at).map(|other| problems.place_of(other)) {
            problems.add(
                *at,
                format!(
                    "another VIP group on this interface already has virtual router id {} ({place})",
                    instance.vrid
                ),
            );
        }
    }
    sync_groups(vips, problems);
}

/// `excluded` names addresses of the group, and `link_local` does not.
fn own_addresses(
    vip: &DraftVip,
    instance: &VrrpInstance,
    at: usize,
    problems: &mut ProblemCollector<'_>,
) {
    let is_in_group =
        |address: &&IpAddr| vip.addresses.iter().any(|of_group| of_group.value == **address);
    if let Some(other) = instance.excluded.iter().flatten().find(|address| !is_in_group(address)) {
        problems.add(at, format!("`excluded`: {other} is not among the `addresses` of this group"));
    }
    if let Some(address) = instance.link_local.filter(|it| is_in_group(&&IpAddr::V6(*it))) {
        problems
            .add(at, format!("`link_local`: {address} is among the `addresses`: remove it here"));
    }
}

/// Each director that a key names may hold the group, and has a priority.
fn named_directors(
    vip: &DraftVip,
    instance: &VrrpInstance,
    at: usize,
    problems: &mut ProblemCollector<'_>,
) {
    let named = (instance.priorities.keys().map(|node| ("priorities", node)))
        .chain(instance.without_preemption.iter().map(|node| ("preempt", node)))
        .chain(instance.preempt_delays.keys().map(|node| ("preempt_delay", node)));
    for (key, node) in named {
        if !vip.preference.allows(node) {
            problems.add(
                at,
                format!("`{key}`: {node} is not in `only`, so it can never hold the group"),
            );
        } else if !instance.priorities.contains_key(node) {
            problems.add(at, format!("`{key}`: {node} is not in `priorities`: add it there"));
        }
    }
}

/// Checks the virtual router that advertises these addresses. Returns true if it uses IPv4.
fn router(
    instance: &VrrpInstance,
    advertised: Vec<IpAddr>,
    at: usize,
    problems: &mut ProblemCollector<'_>,
) -> bool {
    if advertised.is_empty() && instance.virtual_mac {
        problems.add(at, "`virtual_mac` needs an advertised address: remove it");
    }
    let first = advertised.first().copied().or(instance.link_local.map(IpAddr::V6));
    let is_ipv4 = first.is_none_or(|first| first.is_ipv4());
    let addresses = instance.link_local.map(IpAddr::V6).into_iter().chain(advertised).collect();
    if let Err(why) = router_settings(instance, addresses) {
        problems.add(at, describe_error(why));
    } else if let Some(peer) = instance.peers.iter().find(|peer| peer.is_ipv4() != is_ipv4) {
        let message = match first {
            Some(first) => format!(
                "`peers`: {peer} is not in the same address family as the advertised {first}"
            ),
            None => format!("`peers`: {peer} is IPv6, which needs `link_local` or an address"),
        };
        problems.add(at, message);
    }
    is_ipv4
}

/// An address owner becomes MASTER unconditionally.
fn one_owner(instance: &VrrpInstance, at: usize, problems: &mut ProblemCollector<'_>) {
    let owners: Vec<String> = instance.owners().map(ToString::to_string).collect();
    if owners.len() > 1 {
        problems.add(
            at,
            format!("`priorities`: only one router can have 255, but {} do", owners.join(" and ")),
        );
    } else if !owners.is_empty() && instance.sync.is_some() {
        problems.add(
            at,
            "`priorities`: 255 makes a router MASTER unconditionally, which conflicts with \
             `sync`: use 254 at most",
        );
    }
}

/// Groups with the same `sync` must rank directors identically, or they would never settle on one.
fn sync_groups(vips: &[DraftVip], problems: &mut ProblemCollector<'_>) {
    let mut all = BTreeMap::<&SyncName, Vec<(usize, &VrrpInstance, &Preference)>>::new();
    for (vip, Located { value, at }) in
        vips.iter().filter_map(|vip| Some((vip, vip.vrrp.as_ref()?)))
    {
        // The invalid instance may be the missing partner.
        let Some(instance) = value else { return };
        if let Some(sync) = &instance.sync {
            all.entry(sync).or_default().push((*at, instance, &vip.preference));
        }
    }
    for (sync, groups) in all {
        let (first, one, preference) = groups[0];
        if groups.len() == 1 {
            problems.add(
                first,
                format!(
                    "`sync`: no other VIP group is in `{sync}`: set the same name in each \
                     [vip.vrrp] that should move with this one"
                ),
            );
        }
        let place = problems.place_of(first);
        for (at, other, of_other) in &groups {
            let differs = [
                ("priorities", other.priorities != one.priorities),
                ("only", of_other.only != preference.only),
            ];
            for (key, _) in differs.into_iter().filter(|(_, differs)| *differs) {
                problems.add(
                    *at,
                    format!(
                        "`{key}`: groups in `{sync}` move together, so this must match {place}"
                    ),
                );
            }
        }
    }
}

fn describe_error(why: SettingsError) -> String {
    match why {
        SettingsError::Families { first, other } => format!(
            "a virtual router advertises one address family, but this group has {first} and \
             {other}: split it into two groups, each with a [vip.vrrp], or list one family in \
             `excluded`"
        ),
        SettingsError::AddressCount(_) => format!("{why}: list the others in `excluded`"),
        SettingsError::Version(_)
        | SettingsError::Vrid
        | SettingsError::Priority
        | SettingsError::Seconds(_)
        | SettingsError::Centiseconds(_)
        | SettingsError::PreemptDelay(_) => why.to_string(),
    }
}
