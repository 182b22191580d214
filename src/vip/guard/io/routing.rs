//! Adds and removes a VIP group's routes and policy rules together with its addresses.
//!
//! Requests are made one at a time while the address thread is otherwise idle, so no address waits
//! for a route.

use lvs_base::{errors::with_sources, clock::{BootClock, BootInstant, Clock}, repeats::Repeats};
use lvs_dataplane::kernel::{VipWay, io::address::{AddressError, Addresses}};
use lvs_model::VipName;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The installed and the wanted routes and rules.
#[derive(Default)]
pub struct Routing {
    /// Entries that the kernel may have, by group.
    there: BTreeMap<VipName, BTreeSet<VipWay>>,
    /// Outstanding work, by group.
    due: BTreeMap<VipName, Due>,
    /// Counter that orders the groups' work.
    turns: u64,
    /// Throttles repeated failures in the log.
    failing: Repeats<VipWay>,
}

#[derive(Default)]
struct Due {
    /// The group with the lowest value goes first.
    turn: u64,
    /// All entries that the group should have.
    wanted: BTreeSet<VipWay>,
    /// Expiry of the group's addresses.
    lasts: BootInstant,
    /// Entries to remove before any are added.
    stale: BTreeSet<VipWay>,
    /// Entries to add or refresh.
    left: BTreeSet<VipWay>,
}

impl Due {
    fn is_done(&self) -> bool {
        self.stale.is_empty() && self.left.is_empty()
    }
}

/// One request to the kernel.
enum Asked {
    Remove(VipWay),
    /// Add with this lifetime.
    Put(VipWay, Duration),
}

impl Routing {
    /// Schedules the entries of a group whose addresses are installed until `valid_until`.
    pub fn is_on(&mut self, group: &VipName, ways: BTreeSet<VipWay>, lasts: BootInstant) {
        let there = self.there.get(group).into_iter().flatten();
        let stale: Vec<VipWay> = there.filter(|way| !ways.contains(*way)).cloned().collect();
        let due = self.due_of(group);
        due.stale.extend(stale);
        // A refresh that arrives during the previous one continues it. Restarting would starve the
        // last entries.
        if due.wanted != ways || due.left.is_empty() || !due.stale.is_empty() {
            due.left.clone_from(&ways);
        }
        due.wanted = ways;
        due.lasts = lasts;
        if due.is_done() {
            self.due.remove(group);
        }
    }

    /// Schedules the removal of a group's entries.
    pub fn is_off(&mut self, group: &VipName) {
        self.is_on(group, BTreeSet::new(), BootInstant::default());
    }

    /// Handles addresses that were removed by another program and restored. The kernel has cleared
    /// the source of their IPv6 routes, and re-adding a route only renews its lifetime, so those
    /// routes are deleted first.
    pub fn was_put_back(&mut self, group: &VipName) {
        let is_of_ipv6 = |way: &&VipWay| matches!(way, VipWay::Route { route, .. } if route.to.address.is_ipv6());
        let of_ipv6: Vec<VipWay> = self.there.get(group).into_iter().flatten().filter(is_of_ipv6).cloned().collect();
        let due = self.due_of(group);
        due.stale.extend(of_ipv6);
        // IPv4 routes were deleted with the address, so the next refresh starts over.
        due.left.clear();
    }

    pub fn is_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// Makes at most one request. A failure is retried with the group's next change or refresh.
    pub async fn settle_one(&mut self, addresses: &Addresses) {
        let Some((group, asked)) = self.next(BootClock.now()) else { return };
        match asked {
            Asked::Remove(way) => {
                if self.has_failed(&group, &way, addresses.remove_way(&way).await) {
                    self.there.entry(group).or_default().insert(way);
                }
            }
            Asked::Put(way, valid_lft) => {
                self.has_failed(&group, &way, addresses.put_way(&way, valid_lft).await);
            }
        }
    }

    /// Removes all entries in a final attempt.
    pub async fn end(&mut self, addresses: &Addresses) {
        self.due.clear();
        for group in self.there.keys().cloned().collect::<Vec<_>>() {
            self.is_off(&group);
        }
        while self.is_due() {
            self.settle_one(addresses).await;
        }
    }

    fn due_of(&mut self, group: &VipName) -> &mut Due {
        self.turns += 1;
        let turn = self.turns;
        self.due.entry(group.clone()).or_insert_with(|| Due { turn, ..Due::default() })
    }

    /// Takes the next piece of work. Returns `None` if it needs no request.
    fn next(&mut self, now: BootInstant) -> Option<(VipName, Asked)> {
        let group = self.due.iter().min_by_key(|(_, due)| due.turn)?.0.clone();
        let mut due = self.due.remove(&group)?;
        let asked = if let Some(way) = due.stale.pop_first() {
            if let Some(there) = self.there.get_mut(&group) {
                there.remove(&way);
            }
            // A renamed group leaves its routes to its successor, like its addresses.
            let is_left_there = !due.wanted.contains(&way) && self.is_others(&way);
            (!is_left_there).then_some(Asked::Remove(way))
        } else {
            // The kernel rejects a route whose source address has expired.
            due.left.pop_first().filter(|_| now < due.lasts).map(|way| {
                self.there.entry(group.clone()).or_default().insert(way.clone());
                Asked::Put(way, due.lasts - now)
            })
        };
        if !due.is_done() {
            self.due.insert(group.clone(), due);
        }
        self.there.retain(|_, ways| !ways.is_empty());
        Some((group, asked?))
    }

    /// Returns true if a group other than the one being processed has or wants the entry.
    fn is_others(&self, way: &VipWay) -> bool {
        self.there.values().any(|ways| ways.contains(way)) || self.due.values().any(|due| due.wanted.contains(way))
    }

    fn has_failed(&mut self, group: &VipName, way: &VipWay, result: Result<(), AddressError>) -> bool {
        let Err(error) = result else {
            self.failing.over(way);
            return false;
        };
        let error = with_sources(&error);
        if let Some(times) = self.failing.due(way, &error, BootClock.now()) {
            tracing::error!(vip = %group, error, times, "cannot update a route or rule of the VIP group; retrying");
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::VipRoute;

    const NOW: BootInstant = BootInstant::from_boot(Duration::from_secs(100));
    const LASTS: BootInstant = BootInstant::from_boot(Duration::from_secs(103));

    fn group(name: &str) -> VipName {
        name.parse().unwrap()
    }

    fn ways(to: &[&str]) -> BTreeSet<VipWay> {
        let way = |to: &&str| {
            let route =
                VipRoute { to: to.parse().unwrap(), via: None, interface: None, source: [10, 0, 0, 1].into(), metric: None };
            VipWay::Route { interface: "eth0".to_owned(), route }
        };
        to.iter().map(way).collect()
    }

    fn next(routing: &mut Routing) -> Option<String> {
        let (what, group, way) = match routing.next(NOW)? {
            (group, Asked::Remove(way)) => ("remove", group, way),
            (group, Asked::Put(way, _)) => ("put", group, way),
        };
        let VipWay::Route { route, .. } = way else { return None };
        Some(format!("{what} {} {group}", route.to))
    }

    fn all(routing: &mut Routing) -> Vec<String> {
        let mut asked = Vec::new();
        while routing.is_due() {
            asked.extend(next(routing));
        }
        asked
    }

    #[test]
    fn ipv6_route_is_recreated_after_address_restore() {
        let (mut routing, web, both) = (Routing::default(), group("web"), ways(&["10.2.0.0/16", "2001:db8:1::/48"]));
        let put = ["put 10.2.0.0/16 web", "put 2001:db8:1::/48 web"];
        for _ in 0..2 {
            routing.is_on(&web, both.clone(), LASTS);
            assert_eq!(all(&mut routing), put);
        }
        routing.was_put_back(&web);
        routing.is_on(&web, both.clone(), LASTS);
        assert_eq!(all(&mut routing), ["remove 2001:db8:1::/48 web", put[0], put[1]]);
        routing.is_on(&web, both, NOW);
        assert_eq!(all(&mut routing), [""; 0], "the address has expired");
    }

    #[test]
    fn refresh_continues_where_the_last_one_was() {
        let (mut routing, web, both) = (Routing::default(), group("web"), ways(&["10.2.0.0/16", "10.3.0.0/16"]));
        routing.is_on(&web, both.clone(), LASTS);
        assert_eq!(next(&mut routing).as_deref(), Some("put 10.2.0.0/16 web"));
        routing.is_on(&web, both, LASTS);
        assert_eq!(all(&mut routing), ["put 10.3.0.0/16 web"]);
    }

    #[test]
    fn renamed_group_keeps_its_routes() {
        let (mut routing, one) = (Routing::default(), ways(&["10.2.0.0/16"]));
        routing.is_on(&group("web"), one.clone(), LASTS);
        all(&mut routing);
        routing.is_off(&group("web"));
        routing.is_on(&group("shop"), one, LASTS);
        assert_eq!(all(&mut routing), ["put 10.2.0.0/16 shop"]);
        routing.is_off(&group("shop"));
        assert_eq!(all(&mut routing), ["remove 10.2.0.0/16 shop"]);
    }
}
