//! Drains all servers on this node, whatever their override files say.

use super::{overrides::local_servers, self_reports::SelfReports};
use lvs_model::{state::ClusterState, verdict::Reason};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::sync::watch;

/// Asks the directors to send no new connections to this node. It needs no quorum, and is no
/// event: the caller reports what it does next.
pub struct LocalDrain {
    pub address: IpAddr,
    pub reports: watch::Sender<SelfReports>,
}

impl LocalDrain {
    /// Reports weight 0 for the servers on this node. Returns false if there are none.
    pub fn start(&self, state: &ClusterState, unix: Duration) -> bool {
        let reason = Reason::from("drained because its node is going out of service");
        let servers = local_servers(state, self.address);
        let drained = servers
            .iter()
            .map(|(target, server)| (target.clone(), server.drained(reason.clone(), unix)));
        self.reports.send_modify(|reports| reports.drained = Arc::new(drained.collect()));
        !servers.is_empty()
    }

    pub fn end(&self) {
        self.reports.send_modify(|reports| reports.drained = Arc::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Weight,
        state::fixture::{cluster, server_of, target},
        verdict::{HealthState, Observation},
    };
    use std::collections::BTreeMap;

    #[test]
    fn drain_outweighs_an_override_until_it_ends() {
        let mut state = cluster();
        let address = server_of(&mut state.rules, "r1").address;
        let drain = LocalDrain { address, reports: watch::Sender::default() };
        let merged = || drain.reports.borrow().merged();
        assert!(drain.start(&state, Duration::ZERO));
        let drained = merged()[&target("http", "r1")].clone();
        assert_eq!((merged().len(), drained.weight), (1, Some(Weight(0))));
        for (health, weight) in [(HealthState::Up, Some(Weight(3))), (HealthState::Down, None)] {
            let report = Observation { state: health, weight, ..drained.clone() };
            let overrides = BTreeMap::from([(target("http", "r1"), report)]);
            drain.reports.send_modify(|reports| reports.overrides = Arc::new(overrides.clone()));
            drain.start(&state, Duration::ZERO);
            let found = merged()[&target("http", "r1")].clone();
            assert_eq!((found.state, found.weight), (health, weight.map(|_| Weight(0))));
            drain.end();
            assert_eq!(merged(), overrides);
        }
    }

    #[test]
    fn node_without_servers_has_nothing_to_drain() {
        let address = IpAddr::from([192, 0, 2, 250]);
        let drain = LocalDrain { address, reports: watch::Sender::default() };
        assert!(!drain.start(&cluster(), Duration::ZERO));
    }
}
