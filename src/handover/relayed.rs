//! Selects the sync entries that directors relay, and keeps those that IPVS must not have yet.

use super::{groups::Movable, transits::GroupNames};
use lvs_base::clock::BootInstant;
use lvs_kernel::{MAX_COPIED_CONNECTIONS, SyncedConnection};
use lvs_model::{NodeName, Protocol, VipName, state::ClusterState};
use std::{collections::HashMap, net::SocketAddr, time::Duration};

#[derive(Debug, Default)]
pub struct Relayed {
    pub groups: GroupNames,
    /// The groups in which this director is a real server too. An entry in its kernel would take
    /// that server's packets away from it, or rewrite its responses.
    pub served: GroupNames,
    pub movable: Movable,
}

impl Relayed {
    pub fn new(state: &ClusterState, me: &NodeName) -> Self {
        let synced = state.rules.services.values().filter(|service| state.syncs(service));
        let groups = synced.map(|service| service.vip.clone()).collect();
        Self { served: state.groups_served_by(me), movable: Movable::new(state, &groups), groups }
    }

    /// Whether such an entry belongs in [`OpenEntries`].
    pub fn keeps(&self, group: &VipName, connection: &SyncedConnection) -> bool {
        connection.is_template() || self.served.contains(group)
    }
}

type Key = (Protocol, SocketAddr, SocketAddr);

/// A bounded table of the connections of served groups, until this director takes one over. It also
/// has all persistence templates, to tell when one changes its server.
#[derive(Debug, Default)]
pub struct OpenEntries(HashMap<Key, (SyncedConnection, VipName, BootInstant)>);

impl OpenEntries {
    /// Returns true if the entry had another server.
    pub fn update(&mut self, group: &VipName, entry: SyncedConnection, now: BootInstant) -> bool {
        let former = self.0.remove(&entry.key());
        let has_moved = former.is_some_and(|(former, ..)| former.ends[2] != entry.ends[2]);
        if entry.is_open() && self.0.len() < MAX_COPIED_CONNECTIONS {
            let expiry = now + Duration::from_secs(entry.expires_s.into());
            self.0.insert(entry.key(), (entry, group.clone(), expiry));
        }
        has_moved
    }

    pub fn prune(&mut self, relayed: &Relayed, now: BootInstant) {
        self.0.retain(|_, (entry, group, expiry)| now < *expiry && relayed.keeps(group, entry));
    }

    pub fn take(&mut self, groups: &GroupNames, now: BootInstant) -> Vec<SyncedConnection> {
        let taken = self.0.extract_if(|_, (_, group, _)| groups.contains(group));
        let open = taken.filter_map(|(_, (entry, _, expiry))| {
            let expires_s = u32::try_from(expiry.saturating_since(now).as_secs()).ok()?;
            (expires_s > 0).then_some(SyncedConnection { expires_s, ..entry })
        });
        open.collect()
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
