//! Observes the virtual routers of the running keepalived, and compares them with a configuration.

use super::{
    advertisements::{Conflict, HeardPackets, VrrpTaps, conflict},
    compare::{Kernel, master_of, routers},
    dump::{self, Details, InstanceRoute, InstanceState, RunningInstance},
    keepalived::Keepalived,
    pair::{RouterIdentity, counterparts},
};
use crate::kernel::AddressForm;
use lvs_api::CommandFailure;
use lvs_kernel::io::address::InstalledAddress;
use lvs_model::{NodeName, Track, VipGroup, VrrpInstance, state::RuleSet, vrrp_router::OWNER};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
    time::Duration,
};
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(50);

/// keepalived's virtual routers and their advertisements.
#[derive(Clone, Debug, Default)]
pub(super) struct RunningRouters {
    pub(super) instances: Vec<RunningInstance>,
    pub(super) heard: HeardPackets,
}

impl RunningRouters {
    /// Listens for one advertisement interval, or until a silent MASTER would count as dead.
    pub(super) async fn observe(
        keepalived: &Keepalived,
        imported: &RuleSet,
    ) -> Result<Self, CommandFailure> {
        let mut listener = VrrpTaps::open(imported.vips.values())?;
        let started = Instant::now();
        let mut running = Self::default();
        running.refresh(keepalived, imported).await?;
        loop {
            running.heard.extend(listener.read());
            let is_pending = |(group, instance): (&VipGroup, &VrrpInstance)| {
                let intervals = if running.heard.for_group(group).next().is_some() { 1 } else { 3 };
                started.elapsed() < instance.interval * intervals + POLL * 2
            };
            if keepalived.is_without_vrrp || !routers(imported).any(is_pending) {
                return Ok(running);
            }
            sleep(POLL).await;
        }
    }

    /// Asks keepalived again. If it does not answer, its file and the addresses stand in.
    pub(super) async fn refresh(
        &mut self,
        keepalived: &Keepalived,
        imported: &RuleSet,
    ) -> Result<(), CommandFailure> {
        if keepalived.is_without_vrrp {
            return Ok(());
        }
        self.instances = match dump::ask(keepalived.pid).await {
            Some(instances) => instances,
            None => inferred(imported, &Kernel::read().await?.addresses),
        };
        Ok(())
    }

    pub(super) fn has_answered(&self) -> bool {
        self.instances.iter().all(|instance| instance.details.is_some())
    }

    /// Each instance, with the group of `rules` that replaces it.
    pub(super) fn paired<'a>(
        &'a self,
        rules: &'a RuleSet,
    ) -> impl Iterator<Item = (&'a RunningInstance, Option<&'a VipGroup>)> {
        let identities = self.instances.iter().map(RouterIdentity::of_instance);
        self.instances.iter().zip(counterparts(identities, rules))
    }

    /// The form of each address of each instance.
    pub(super) fn address_forms(&self) -> BTreeMap<IpAddr, AddressForm> {
        self.instances.iter().flat_map(|instance| instance.addresses.clone()).collect()
    }

    /// `rules` has this machine's interface names.
    pub(super) fn differences(
        &self,
        rules: &RuleSet,
        (node, tracks): (&NodeName, &[Track]),
        addresses: &[InstalledAddress],
    ) -> Vec<RouterDifference> {
        let held = master_of(rules, addresses);
        let mut found = Vec::new();
        let mut replacing = BTreeSet::new();
        for (instance, group) in self.paired(rules) {
            let mut add = |kind| found.push(RouterDifference { name: instance.name.clone(), kind });
            let is_master = instance.state == InstanceState::Master;
            let allowed = group.filter(|group| group.preference.allows(node));
            let Some((group, vrrp)) = allowed.and_then(|group| Some((group, group.vrrp.as_ref()?)))
            else {
                add(DifferenceKind::NotReplaced { is_held: is_master || allowed.is_some() });
                continue;
            };
            replacing.insert(&group.name);
            let is_elsewhere = ![&group.interface, ""].contains(&instance.interface.as_str());
            if instance.vrid != vrrp.vrid || (is_elsewhere && !vrrp.virtual_mac) {
                add(DifferenceKind::Router {
                    vrid: instance.vrid,
                    interface: instance.interface.clone(),
                });
            }
            let selects_role = |track: &Track| track.selects_role && track.applies_to(&group.name);
            if instance.state == InstanceState::Fault && !tracks.iter().any(selects_role) {
                add(DifferenceKind::Fault);
            }
            if is_master != held.contains(&group.name) && !group.addresses.is_empty() {
                add(DifferenceKind::State(instance.state));
            }
            let rivals = self.heard.peers(group).into_iter().filter(|_| is_master);
            rivals.map(DifferenceKind::SecondMaster).for_each(&mut add);
            address_differences(instance, group).into_iter().for_each(&mut add);
            if let Some(details) = &instance.details {
                let tracks = tracks.iter().filter(|track| track.applies_to(&group.name));
                election_differences(details, vrrp, node, tracks).into_iter().for_each(&mut add);
                routing_differences(details, group).into_iter().for_each(&mut add);
            }
        }
        for (group, _) in routers(rules).filter(|(group, _)| group.preference.allows(node)) {
            let added = (!replacing.contains(&group.name)).then_some(DifferenceKind::Added);
            let conflicts = self.heard.for_group(group).filter_map(|packet| {
                let peer = (!packet.is_sent).then_some(packet.source);
                Some(DifferenceKind::Advertisements { peer, conflict: conflict(group, packet)? })
            });
            let kinds = added.into_iter().chain(conflicts);
            found.extend(kinds.map(|kind| RouterDifference { name: group.name.to_string(), kind }));
        }
        found.dedup();
        found
    }
}

/// The instances of a keepalived that runs `imported`, as far as the addresses show their states.
pub(super) fn inferred(imported: &RuleSet, addresses: &[InstalledAddress]) -> Vec<RunningInstance> {
    let held = master_of(imported, addresses);
    let instance = |(group, vrrp): (&VipGroup, &VrrpInstance)| {
        let form = |vip: &IpAddr| {
            let prefix = group.address_options.get(vip).and_then(|options| options.prefix);
            (*vip, AddressForm::new(*vip, prefix, &[]))
        };
        RunningInstance {
            name: group.name.to_string(),
            vrid: vrrp.vrid,
            is_ipv6: RouterIdentity::of_group(group).is_ipv6.unwrap_or_default(),
            interface: group.interface.clone(),
            state: if held.contains(&group.name) {
                InstanceState::Master
            } else {
                InstanceState::Backup
            },
            addresses: group.addresses.iter().map(form).collect(),
            details: None,
        }
    };
    routers(imported).map(instance).collect()
}

fn address_differences(instance: &RunningInstance, group: &VipGroup) -> Vec<DifferenceKind> {
    let is_held = instance.state == InstanceState::Master;
    let changed = instance.addresses.iter().filter_map(|(address, form)| {
        if !group.addresses.contains(address) {
            return Some(DifferenceKind::AddressLost { address: *address, is_held });
        }
        let prefix = group.address_options.get(address).and_then(|options| options.prefix);
        let wanted = AddressForm::new(*address, prefix, &[]).prefix;
        (wanted != form.prefix && form.has_prefix_route()).then_some(DifferenceKind::Prefix {
            address: *address,
            running: form.prefix,
            wanted,
        })
    });
    // The comparison with the kernel covers a MASTER.
    let added =
        group.addresses.iter().filter(|vip| !is_held && !instance.addresses.contains_key(vip));
    changed.chain(added.copied().map(DifferenceKind::AddressAdded)).collect()
}

fn election_differences<'a>(
    details: &Details,
    vrrp: &VrrpInstance,
    node: &NodeName,
    tracks: impl Iterator<Item = &'a Track>,
) -> Vec<DifferenceKind> {
    let running = details.priority;
    let priority = vrrp.priorities.get(node).filter(|wanted| **wanted != running);
    let priority = priority.map(|wanted| DifferenceKind::Priority { running, wanted: *wanted });
    let preemption = (details.preempts != vrrp.preemption_of(node).is_some() && running != OWNER)
        .then_some(DifferenceKind::Preemption { preempts: details.preempts });
    // The import replaces other characters, and may shorten a name or number it.
    let stem = |name: &str| name.chars().filter(char::is_ascii_alphanumeric).take(24).collect();
    let tracks: Vec<String> = tracks.map(|track| stem(track.name.as_str())).collect();
    let is_lost = |script: &&String| {
        let script: String = stem(script);
        !tracks.iter().any(|track| track.starts_with(&script))
    };
    let lost = details.scripts.iter().filter(is_lost).cloned().map(DifferenceKind::TrackLost);
    priority.into_iter().chain(preemption).chain(lost).collect()
}

fn routing_differences(details: &Details, group: &VipGroup) -> Vec<DifferenceKind> {
    let routes = group.routing.routes.iter().map(|route| InstanceRoute {
        to: Some(route.to).filter(|to| to.length > 0),
        via: route.via,
        source: route.preferred_source(),
    });
    let routes: BTreeSet<InstanceRoute> = routes.collect();
    let tables: BTreeSet<u32> = group.routing.rules.iter().map(|rule| rule.table).collect();
    (details.routes.difference(&routes).copied().map(DifferenceKind::RouteLost))
        .chain(routes.difference(&details.routes).copied().map(DifferenceKind::RouteAdded))
        .chain(details.rule_tables.difference(&tables).copied().map(DifferenceKind::RuleLost))
        .chain(tables.difference(&details.rule_tables).copied().map(DifferenceKind::RuleAdded))
        .collect()
}

/// A difference between a virtual router of keepalived and the agent's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct RouterDifference {
    name: String,
    kind: DifferenceKind,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum DifferenceKind {
    /// `is_held`: the addresses would be on this machine without VRRP.
    NotReplaced {
        is_held: bool,
    },
    Added,
    Router {
        vrid: u8,
        interface: String,
    },
    Fault,
    /// The addresses on this machine contradict keepalived's state.
    State(InstanceState),
    SecondMaster(IpAddr),
    /// `peer` is `None` for the advertisements of this machine's keepalived.
    Advertisements {
        peer: Option<IpAddr>,
        conflict: Conflict,
    },
    Priority {
        running: u8,
        wanted: u8,
    },
    Preemption {
        preempts: bool,
    },
    TrackLost(String),
    AddressLost {
        address: IpAddr,
        is_held: bool,
    },
    AddressAdded(IpAddr),
    Prefix {
        address: IpAddr,
        running: u8,
        wanted: u8,
    },
    RouteLost(InstanceRoute),
    RouteAdded(InstanceRoute),
    RuleLost(u32),
    RuleAdded(u32),
}

impl RouterDifference {
    /// Returns true if an address could end up on both directors. `--force` does not accept that.
    pub(super) fn risks_two_masters(&self) -> bool {
        match &self.kind {
            DifferenceKind::Router { .. }
            | DifferenceKind::State(_)
            | DifferenceKind::SecondMaster(_) => true,
            DifferenceKind::NotReplaced { is_held }
            | DifferenceKind::AddressLost { is_held, .. } => *is_held,
            DifferenceKind::Advertisements { conflict, .. } => !conflict.is_tolerated(),
            DifferenceKind::Added
            | DifferenceKind::Fault
            | DifferenceKind::Priority { .. }
            | DifferenceKind::Preemption { .. }
            | DifferenceKind::TrackLost(_)
            | DifferenceKind::AddressAdded(_)
            | DifferenceKind::Prefix { .. }
            | DifferenceKind::RouteLost(_)
            | DifferenceKind::RouteAdded(_)
            | DifferenceKind::RuleLost(_)
            | DifferenceKind::RuleAdded(_) => false,
        }
    }
}

impl fmt::Display for RouterDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.name)?;
        match &self.kind {
            DifferenceKind::NotReplaced { .. } => {
                f.write_str("keepalived runs this instance, but the agent would not run its VRRP")
            }
            DifferenceKind::Added => f.write_str(
                "this node could become its MASTER, but keepalived does not run it here",
            ),
            DifferenceKind::Router { vrid, interface } => {
                write!(f, "keepalived uses VRID {vrid} on {interface}, but the agent would not")
            }
            DifferenceKind::Fault => f.write_str(
                "this node cannot become MASTER, because keepalived is in FAULT or still starting: \
                 repair its tracks and interfaces first, or pass --role-track NAME if that script \
                 fails on every standby, as of a database",
            ),
            DifferenceKind::State(InstanceState::Master) => {
                f.write_str("keepalived is MASTER, but none of the addresses is in place")
            }
            DifferenceKind::State(state @ (InstanceState::Backup | InstanceState::Fault)) => {
                write!(
                    f,
                    "keepalived is {state}, but an address is on this machine: remove that address"
                )
            }
            DifferenceKind::SecondMaster(peer) => write!(
                f,
                "both this keepalived and {peer} are MASTER: check their settings and firewalls"
            ),
            DifferenceKind::Advertisements { peer, conflict } => {
                let sender = peer.map_or("this keepalived".to_owned(), |peer| peer.to_string());
                write!(f, "the advertisements of {sender} {conflict}, unlike the agent's")
            }
            DifferenceKind::Priority { running, wanted } => {
                write!(f, "the priority would change from {running} to {wanted}")
            }
            DifferenceKind::Preemption { preempts: true } => {
                f.write_str("this node would stop preempting")
            }
            DifferenceKind::Preemption { preempts: false } => {
                f.write_str("this node would start preempting")
            }
            DifferenceKind::TrackLost(name) => {
                write!(f, "the script {name} would no longer be tracked")
            }
            DifferenceKind::AddressLost { address, .. } => {
                write!(f, "the address {address} would no longer move with the MASTER")
            }
            DifferenceKind::AddressAdded(address) => {
                write!(f, "the address {address} would be added")
            }
            DifferenceKind::Prefix { address, running, wanted } => {
                write!(f, "the prefix length of {address} would change from {running} to {wanted}")
            }
            DifferenceKind::RouteLost(route) => write!(f, "{route} would be lost"),
            DifferenceKind::RouteAdded(route) => write!(f, "{route} would be added"),
            DifferenceKind::RuleLost(table) => {
                write!(f, "the rule for table {table} would be lost")
            }
            DifferenceKind::RuleAdded(table) => {
                write!(f, "a rule for table {table} would be added")
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests;
