//! Decides which removed servers stay in IPVS, and moves their sticky clients. No I/O.

use super::DesiredInput;
use crate::weight;
use lvs_kernel::Dest;
use lvs_model::{
    RealServer, Service, Weight,
    state::{ClusterState, DrainingServer, Target, Verdict},
};
use std::{cell::LazyCell, collections::BTreeSet, net::SocketAddr};

/// A director's plan for the removed servers of one service.
#[derive(Default)]
pub(super) struct RemovedServers {
    /// Those that leave IPVS before their drain ends, because their clients would not move otherwise.
    pub(super) cut: BTreeSet<SocketAddr>,
    pub(super) moves_sticky_clients: bool,
}

impl RemovedServers {
    pub(super) fn plan(input: &DesiredInput<'_>, service: &Service, before: Option<&Self>) -> Self {
        let mut planned = Self::default();
        let is_sticky = service.persistence.is_some();
        let moves_others = LazyCell::new(|| has_drained_sticky_clients(input, service));
        for removed in draining(&input.state, service).filter(|removed| removed.moves_clients) {
            let endpoint = service.endpoint(&removed.server);
            // Leaving IPVS moves only the server's own clients.
            if before.is_some_and(|before| before.cut.contains(&endpoint))
                || is_sticky && *moves_others
            {
                planned.cut.insert(endpoint);
            } else {
                planned.moves_sticky_clients |= is_sticky;
            }
        }
        planned
    }

    /// The servers that keep their connections and get no new ones.
    pub(super) fn dests<'a>(
        &self,
        state: &'a ClusterState,
        service: &'a Service,
    ) -> impl Iterator<Item = (&'a RealServer, Dest)> {
        let servers = state.draining.in_service(service);
        let staying = servers.filter(|server| !self.cut.contains(&service.endpoint(server)));
        staying.map(|server| (server, Dest::plain(Weight(0), server.forward)))
    }
}

pub(crate) fn draining<'a>(
    state: &'a ClusterState,
    service: &Service,
) -> impl Iterator<Item = &'a DrainingServer> + use<'a> {
    state.draining.by_service().get(&service.name).into_iter().flatten()
}

/// True if a working server of this or another persistent service is drained. The sysctl that moves
/// sticky clients would move that server's too.
pub(super) fn has_drained_sticky_clients(input: &DesiredInput<'_>, service: &Service) -> bool {
    // The result depends on other services, so the plan must not be cached.
    input.read_kernel.set(true);
    let state = &input.state;
    let is_drained = |target: &Target| {
        let is_down =
            state.verdicts.get(target).is_some_and(|(verdict, _)| *verdict == Verdict::Down);
        state.rules.server(target).is_some_and(|(service, server)| {
            let share = weight::share(state, target, server);
            service.persistence.is_some()
                && !is_down
                && share.is_some_and(|share| !share.takes_new())
        })
    };
    let mut removed = state.draining.all(&state.rules);
    removed.any(|(service, removed)| service.persistence.is_some() && !removed.moves_clients)
        || service.servers.values().any(|server| is_drained(&Target::for_server(service, server)))
        || state.maintenance.keys().any(is_drained)
}
