//! Selects the sync entries that directors relay, and keeps those that IPVS must not have yet.

use super::{
    groups::{services_of, vips},
    transits::GroupNames,
};
use lvs_base::clock::BootInstant;
use lvs_dataplane::{
    kernel::{Family, MAX_COPIED_CONNECTIONS, SyncEntry, SyncedConnection, mark_address},
    reconcile::group_entries::source_nat_paths,
};
use lvs_model::{Listener, NodeName, Protocol, VipName, state::ClusterState};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// The connections that can survive a move.
#[derive(Debug, Default)]
pub struct Relayed {
    pub groups: GroupNames,
    /// The groups in which this director is a real server too. An entry in its kernel would take
    /// that server's packets away from it, or rewrite its responses.
    pub served: GroupNames,
    by_address: BTreeMap<IpAddr, VipName>,
    source_nat: BTreeSet<(Protocol, SocketAddr, IpAddr)>,
}

impl Relayed {
    pub fn new(state: &ClusterState, me: &NodeName) -> Self {
        let synced = state.rules.services.values().filter(|service| state.syncs(service));
        let groups: GroupNames = synced.map(|service| service.vip.clone()).collect();
        let mut by_address = BTreeMap::new();
        for group in &groups {
            let addresses = vips(state, [group].into_iter());
            by_address.extend(addresses.into_iter().map(|vip| (vip, group.clone())));
        }
        for service in services_of(state, &groups) {
            if let Listener::Mark(mark) = service.listener {
                let addresses = Family::ALL.map(|family| mark_address(mark, family));
                by_address.extend(addresses.map(|address| (address, service.vip.clone())));
            }
        }
        let source_nat = source_nat_paths(state, &groups);
        Self { served: state.groups_served_by(me), groups, by_address, source_nat }
    }

    /// The group of an entry, if it is relayed.
    pub fn group_of(&self, entry: SyncEntry<'_>) -> Option<&VipName> {
        let group = self.by_address.get(&entry.table_address())?;
        (self.source_nat.is_empty() || self.can_move(&entry.connection())).then_some(group)
    }

    /// The same for a listed connection.
    pub fn group_of_listed(&self, connection: &SyncedConnection) -> Option<&VipName> {
        self.by_address.get(&connection.ends[1].ip()).filter(|_| self.can_move(connection))
    }

    fn can_move(&self, connection: &SyncedConnection) -> bool {
        let [_, service, server] = connection.ends;
        connection.is_template()
            || !self.source_nat.contains(&(connection.protocol, service, server.ip()))
    }
}

type Key = (Protocol, SocketAddr, SocketAddr);

/// A bounded table of open connections and templates, with their expiry.
#[derive(Debug, Default)]
pub struct OpenEntries(BTreeMap<VipName, HashMap<Key, (SyncedConnection, BootInstant)>>);

impl OpenEntries {
    /// Returns true if the entry had another server.
    pub fn update(
        &mut self,
        group: &VipName,
        connection: SyncedConnection,
        now: BootInstant,
    ) -> bool {
        let is_full = self.0.values().map(HashMap::len).sum::<usize>() >= MAX_COPIED_CONNECTIONS;
        let entries = self.0.entry(group.clone()).or_default();
        let former = entries.remove(&connection.key()).map(|(former, _)| former.ends[2]);
        let has_moved = former.is_some_and(|server| server != connection.ends[2]);
        if connection.is_open() && (former.is_some() || !is_full) {
            let expiry = now + Duration::from_secs(connection.expires_s.into());
            entries.insert(connection.key(), (connection, expiry));
        }
        has_moved
    }

    /// Forgets what has expired, and all but these groups.
    pub fn prune(&mut self, groups: &GroupNames, now: BootInstant) {
        self.0.retain(|group, entries| {
            entries.retain(|_, (_, expiry)| now < *expiry);
            groups.contains(group) && !entries.is_empty()
        });
    }

    pub fn take(&mut self, groups: &GroupNames, now: BootInstant) -> Vec<SyncedConnection> {
        let mut connections = Vec::new();
        for (_, (connection, expiry)) in
            groups.iter().filter_map(|group| self.0.remove(group)).flatten()
        {
            let expires_s =
                u32::try_from(expiry.saturating_since(now).as_secs()).unwrap_or(u32::MAX);
            if expires_s > 0 {
                connections.push(SyncedConnection { expires_s, ..connection });
            }
        }
        connections
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_open_connections_wait_for_a_takeover() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let web: VipName = "web".parse().unwrap();
        let open = |port: u16, expires_s| SyncedConnection {
            protocol: Protocol::Tcp,
            ends: [(10, port), (100, 80), (21, 80)]
                .map(|(host, port)| ([10, 0, 0, host], port).into()),
            state: 1,
            is_active: true,
            expires_s,
        };
        let mut waiting = OpenEntries::default();
        for connection in [open(1, 900), open(2, 900), open(3, 50), open(2, 900).closed()] {
            waiting.update(&web, connection, at(0));
        }
        let groups = [web].into();
        assert_eq!(waiting.take(&groups, at(100)), [open(1, 800)]);
        assert_eq!(waiting.take(&groups, at(100)), []);
    }
}
