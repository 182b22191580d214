//! Adds and removes a VIP group's routes and policy rules together with its addresses.
//!
//! Requests are made one at a time while the address thread is otherwise idle, so no address waits
//! for a route.

use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    errors::with_sources,
    repeats::LogThrottles,
};
use lvs_kernel::{
    RoutingEntry,
    io::{
        add_routing_entry,
        address::{AddressError, Addresses},
        remove_routing_entry,
    },
};
use lvs_model::{VipName, VipRoute};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The installed and the wanted routes and rules.
#[derive(Default)]
pub struct Routing {
    /// Entries that the kernel may have, by group.
    installed: BTreeMap<VipName, BTreeSet<RoutingEntry>>,
    /// Outstanding work, by group.
    due: BTreeMap<VipName, Due>,
    /// Counter that orders the groups' work.
    turns: u64,
    /// Throttles repeated failures in the log.
    failing: LogThrottles<RoutingEntry>,
}

#[derive(Default)]
struct Due {
    /// The group with the lowest value goes first.
    turn: u64,
    /// All entries that the group should have.
    wanted: BTreeSet<RoutingEntry>,
    /// Expiry of the group's addresses.
    valid_until: BootInstant,
    /// Entries to remove before any are added.
    stale: BTreeSet<RoutingEntry>,
    /// Entries to add or refresh.
    to_add: BTreeSet<RoutingEntry>,
}

impl Due {
    fn is_done(&self) -> bool {
        self.stale.is_empty() && self.to_add.is_empty()
    }
}

/// One request to the kernel.
enum RouteRequest {
    Remove(RoutingEntry),
    /// Add with this lifetime.
    Add(RoutingEntry, Duration),
}

impl Routing {
    /// Schedules the entries of a group whose addresses are installed until `valid_until`.
    pub fn on_installed(
        &mut self,
        group: &VipName,
        entries: BTreeSet<RoutingEntry>,
        valid_until: BootInstant,
    ) {
        let installed = self.installed.get(group).into_iter().flatten();
        let stale: Vec<RoutingEntry> =
            installed.filter(|entry| !entries.contains(*entry)).cloned().collect();
        let due = self.due_of(group);
        due.stale.extend(stale);
        // A refresh that arrives during the previous one continues it. Restarting would starve the
        // last entries.
        if due.wanted != entries || due.to_add.is_empty() || !due.stale.is_empty() {
            due.to_add.clone_from(&entries);
        }
        due.wanted = entries;
        due.valid_until = valid_until;
        if due.is_done() {
            self.due.remove(group);
        }
    }

    /// Schedules the removal of a group's entries.
    pub fn on_removed(&mut self, group: &VipName) {
        self.on_installed(group, BTreeSet::new(), BootInstant::default());
    }

    /// Handles addresses that were removed by another program and restored. The kernel has cleared
    /// the source of their IPv6 routes, and re-adding a route only renews its lifetime, so those
    /// routes are deleted first.
    pub fn on_restored(&mut self, group: &VipName) {
        let is_ipv6 = |entry: &&RoutingEntry| {
            entry.route().and_then(VipRoute::preferred_source).is_some_and(|ip| ip.is_ipv6())
        };
        let ipv6_routes: Vec<RoutingEntry> =
            self.installed.get(group).into_iter().flatten().filter(is_ipv6).cloned().collect();
        let due = self.due_of(group);
        due.stale.extend(ipv6_routes);
        // IPv4 routes were deleted with the address, so the next refresh starts over.
        due.to_add.clear();
    }

    pub fn is_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Makes at most one request. A failure is retried with the group's next change or refresh.
    pub async fn apply_one(&mut self, addresses: &Addresses) {
        let Some((group, request)) = self.next(BootClock.now()) else { return };
        match request {
            RouteRequest::Remove(entry) => {
                if self.has_failed(&group, &entry, remove_routing_entry(addresses, &entry).await) {
                    self.installed.entry(group).or_default().insert(entry);
                }
            }
            RouteRequest::Add(entry, valid_lft) => {
                self.has_failed(
                    &group,
                    &entry,
                    add_routing_entry(addresses, &entry, valid_lft).await,
                );
            }
        }
    }

    /// Removes all entries in a final attempt.
    pub async fn end(&mut self, addresses: &Addresses) {
        self.due.clear();
        for group in self.installed.keys().cloned().collect::<Vec<_>>() {
            self.on_removed(&group);
        }
        while self.is_due() {
            self.apply_one(addresses).await;
        }
    }

    fn due_of(&mut self, group: &VipName) -> &mut Due {
        self.turns += 1;
        let turn = self.turns;
        self.due.entry(group.clone()).or_insert_with(|| Due { turn, ..Due::default() })
    }

    /// Takes the next piece of work. Returns `None` if it needs no request.
    fn next(&mut self, now: BootInstant) -> Option<(VipName, RouteRequest)> {
        let group = self.due.iter().min_by_key(|(_, due)| due.turn)?.0.clone();
        let mut due = self.due.remove(&group)?;
        let request = if let Some(entry) = due.stale.pop_first() {
            if let Some(installed) = self.installed.get_mut(&group) {
                installed.remove(&entry);
            }
            // A renamed group leaves its routes to its successor, like its addresses.
            let is_shared = !due.wanted.contains(&entry) && self.is_used_elsewhere(&entry);
            (!is_shared).then_some(RouteRequest::Remove(entry))
        } else {
            // The kernel rejects a route whose source address has expired.
            due.to_add.pop_first().filter(|_| now < due.valid_until).map(|entry| {
                self.installed.entry(group.clone()).or_default().insert(entry.clone());
                RouteRequest::Add(entry, due.valid_until - now)
            })
        };
        if !due.is_done() {
            self.due.insert(group.clone(), due);
        }
        self.installed.retain(|_, entries| !entries.is_empty());
        Some((group, request?))
    }

    /// Returns true if a group other than the one being processed has or wants the entry.
    fn is_used_elsewhere(&self, entry: &RoutingEntry) -> bool {
        self.installed.values().any(|entries| entries.contains(entry))
            || self.due.values().any(|due| due.wanted.contains(entry))
    }

    fn has_failed(
        &mut self,
        group: &VipName,
        entry: &RoutingEntry,
        result: Result<(), AddressError>,
    ) -> bool {
        let Err(error) = result else {
            self.failing.clear(entry);
            return false;
        };
        let error = with_sources(&error);
        if let Some(times) = self.failing.due(entry, &error, BootClock.now()) {
            tracing::error!(
                vip = %group, error, times,
                "cannot update a route or rule of the VIP group; retrying"
            );
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::IpPrefix;

    const NOW: BootInstant = BootInstant::from_boot(Duration::from_secs(100));
    const VALID_UNTIL: BootInstant = BootInstant::from_boot(Duration::from_secs(103));

    fn group(name: &str) -> VipName {
        name.parse().unwrap()
    }

    fn entries(to: &[&str]) -> BTreeSet<RoutingEntry> {
        let entry = |to: &&str| {
            let to: IpPrefix = to.parse().unwrap();
            let route = VipRoute::new(to, to.address);
            RoutingEntry::Route { interface: "eth0".to_owned(), route }
        };
        to.iter().map(entry).collect()
    }

    fn next(routing: &mut Routing) -> Option<String> {
        let (what, group, entry) = match routing.next(NOW)? {
            (group, RouteRequest::Remove(entry)) => ("remove", group, entry),
            (group, RouteRequest::Add(entry, _)) => ("put", group, entry),
        };
        let RoutingEntry::Route { route, .. } = entry else { return None };
        Some(format!("{what} {} {group}", route.to))
    }

    fn all(routing: &mut Routing) -> Vec<String> {
        let mut request = Vec::new();
        while routing.is_due() {
            request.extend(next(routing));
        }
        request
    }

    #[test]
    fn ipv6_route_is_recreated_after_address_restore() {
        let mut routing = Routing::default();
        let web = group("web");
        let both = entries(&["10.2.0.0/16", "2001:db8:1::/48"]);
        let put = ["put 10.2.0.0/16 web", "put 2001:db8:1::/48 web"];
        for _ in 0..2 {
            routing.on_installed(&web, both.clone(), VALID_UNTIL);
            assert_eq!(all(&mut routing), put);
        }
        routing.on_restored(&web);
        routing.on_installed(&web, both.clone(), VALID_UNTIL);
        assert_eq!(all(&mut routing), ["remove 2001:db8:1::/48 web", put[0], put[1]]);
        routing.on_installed(&web, both, NOW);
        assert_eq!(all(&mut routing), [""; 0], "the address has expired");
    }

    #[test]
    fn refresh_continues_where_the_last_one_was() {
        let mut routing = Routing::default();
        let web = group("web");
        let both = entries(&["10.2.0.0/16", "10.3.0.0/16"]);
        routing.on_installed(&web, both.clone(), VALID_UNTIL);
        assert_eq!(next(&mut routing).as_deref(), Some("put 10.2.0.0/16 web"));
        routing.on_installed(&web, both, VALID_UNTIL);
        assert_eq!(all(&mut routing), ["put 10.3.0.0/16 web"]);
    }

    #[test]
    fn renamed_group_keeps_its_routes() {
        let mut routing = Routing::default();
        let one = entries(&["10.2.0.0/16"]);
        routing.on_installed(&group("web"), one.clone(), VALID_UNTIL);
        all(&mut routing);
        routing.on_removed(&group("web"));
        routing.on_installed(&group("shop"), one, VALID_UNTIL);
        assert_eq!(all(&mut routing), ["put 10.2.0.0/16 shop"]);
        routing.on_removed(&group("shop"));
        assert_eq!(all(&mut routing), ["remove 10.2.0.0/16 shop"]);
    }
}
