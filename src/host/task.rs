//! Keeps [`HostFacts`] current. The kernel announces changes of links and addresses; sysctls, routes
//! and modules are polled.

use super::{
    facts::HostFacts,
    io::settings::{obstacles, relevant_lans},
};
use lvs_base::{
    budget::CpuBudget,
    clock::{BootClock, Clock, unix_ms},
    errors::with_sources,
    repeats::LogThrottles,
    tasks::{blocking, cpu_time_of, send_if_changed, with_cpu_time},
};
use lvs_config::AgentConfig;
use lvs_kernel::io::{
    Modules,
    address::{AddressError, Addresses},
    changes::{DrainedChanges, LinkEvents, NetworkChange},
    has_ipv4_default_route, ipvs_sysctls, ipvs_uses_conntrack, node_network, tcp_sockets,
};
use lvs_model::{NodeNetwork, Role, state::ClusterState};
use std::{future::pending, net::SocketAddr, sync::Arc, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::CancellationToken;

/// A manual change of a sysctl just before `plan` may be missed for this long.
const POLL: Duration = Duration::from_secs(2);
/// Listeners have no events. Links are also read without one, since IPv6 networks come from routes.
const MAX_AGE: Duration = Duration::from_secs(5);
/// A host with many links or routes reads them less often without an event.
const MAX_AGE_PER_LINK: Duration = Duration::from_millis(100);
const REREAD_BUDGET: CpuBudget = CpuBudget::one_part_in(500);
/// The least time between two readings. One change causes a burst of events.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// A host that starts containers has events all the time.
const BUDGET: CpuBudget = CpuBudget::one_part_in(20);
/// From here on the kernel picks ports at random, so they differ between machines.
const FIRST_EPHEMERAL_PORT: u16 = 32768;

/// The task that reads the machine.
pub struct HostWatch {
    config: Arc<AgentConfig>,
    state: watch::Receiver<Arc<ClusterState>>,
    out: watch::Sender<Arc<HostFacts>>,
    /// `None` if the kernel refuses the subscription. Links are then read with every poll.
    events: Option<LinkEvents>,
    netlink: Option<Addresses>,
    modules: Modules,
    /// The time of the next reading; `None` means now.
    links_due: Option<Instant>,
    listeners_due: Option<Instant>,
    /// The CPU time of the last reading of the LANs, which runs on another thread.
    lans_cost: Duration,
    failing: LogThrottles<()>,
}

impl HostWatch {
    /// Makes the first reading, so that no task starts without one.
    pub async fn start(
        config: Arc<AgentConfig>,
        state: watch::Receiver<Arc<ClusterState>>,
    ) -> Self {
        let mut watch = Self {
            config,
            state,
            out: watch::Sender::default(),
            events: LinkEvents::open().ok(),
            netlink: None,
            modules: Modules::default(),
            links_due: None,
            listeners_due: None,
            lans_cost: Duration::ZERO,
            failing: LogThrottles::default(),
        };
        watch.read().await;
        watch
    }

    pub fn subscribe(&self) -> watch::Receiver<Arc<HostFacts>> {
        self.out.subscribe()
    }

    /// Runs until `shutdown`.
    pub async fn run(
        mut self,
        mut config: watch::Receiver<Arc<AgentConfig>>,
        shutdown: CancellationToken,
    ) {
        let watching = async {
            loop {
                let poll_at = Instant::now() + until_next_poll(BootClock.unix_now());
                let basis = basis(&self.state.borrow(), &self.config);
                let known = self.out.borrow().clone();
                // All arms are cancel-safe: unread events stay in the socket.
                let are_links_stale = tokio::select! {
                    () = sleep_until(poll_at) => self.events.is_none(),
                    Ok(()) = config.changed() => true,
                    () = next_change(&mut self.events, &known) => true,
                    Ok(_) = self.state.wait_for(|now| self::basis(now, &self.config) != basis) => true,
                };
                self.config = config.borrow().clone();
                self.links_due.take_if(|_| are_links_stale);
                let ((), cost) = with_cpu_time(self.read()).await;
                if are_links_stale {
                    sleep(BUDGET.pause_after(cost + self.lans_cost).clamp(DEBOUNCE, POLL)).await;
                }
            }
        };
        // It only reads, so it can be cancelled anywhere.
        shutdown.run_until_cancelled(watching).await;
    }

    async fn read(&mut self) {
        let state = self.state.borrow().clone();
        let config = self.config.clone();
        let mut facts = HostFacts::clone(&self.out.borrow());
        let now = Instant::now();
        let are_links_due = self.links_due <= Some(now);
        if are_links_due {
            let lans = self.read_lans(&mut facts).await;
            match self.read_links(&mut facts).await.and(lans) {
                Ok(()) => self.links_due = Some(now + self.max_age_of_links(&facts)),
                Err(error) => self.log(&error),
            }
        }
        if are_links_due || self.listeners_due <= Some(now) {
            self.listeners_due = Some(now + MAX_AGE);
            read_listeners(&mut facts, &state, &config);
        }
        if let Some(network) = &mut facts.network {
            network.missing_modules.clone_from(self.modules.missing());
            if config.roles.has(Role::Director) {
                network.ipvs_sysctls = ipvs_sysctls();
                network.ipvs_uses_conntrack = ipvs_uses_conntrack();
            }
        }
        let is_director = state.is_director(&config.node);
        facts.obstacles = if is_director { obstacles(&state, &config) } else { Default::default() };
        let forwards = is_director && !state.rules.services.is_empty();
        facts.has_default_route = forwards.then(has_ipv4_default_route).and_then(Result::ok);
        send_if_changed(&self.out, Arc::new(facts));
    }

    fn max_age_of_links(&self, facts: &HostFacts) -> Duration {
        let links = facts.network.as_ref().map_or(0, |network| network.interfaces.len());
        let for_links = MAX_AGE_PER_LINK.saturating_mul(u32::try_from(links).unwrap_or(u32::MAX));
        let for_routes = REREAD_BUDGET.pause_after(self.lans_cost);
        MAX_AGE.max(for_links).max(for_routes)
    }

    async fn read_lans(&mut self, facts: &mut HostFacts) -> Result<(), AddressError> {
        let state = self.state.borrow().clone();
        let config = self.config.clone();
        let (lans, cost) = blocking(move || cpu_time_of(|| relevant_lans(&state, &config))).await;
        self.lans_cost = cost;
        facts.lans = lans.map_err(AddressError::Interfaces)?;
        Ok(())
    }

    async fn read_links(&mut self, facts: &mut HostFacts) -> Result<(), AddressError> {
        let netlink = self.netlink.take().map_or_else(Addresses::open_cached, Ok)?;
        let netlink = self.netlink.insert(netlink);
        let own = self.config.address.ip();
        let addresses = netlink.list().await?;
        facts.network = Some(NodeNetwork {
            off_network: !netlink.is_on_network(own).await?,
            mtu: netlink.mtu_at(own).await?,
            vips_on: self.config.interface.clone(),
            called: self.config.interfaces.clone(),
            ..node_network(netlink).await?
        });
        facts.addresses = addresses;
        for address in &mut facts.addresses {
            let rounded = if address.is_agents() { 0 } else { u32::MAX };
            address.valid_lft = address.valid_lft.map(|_| rounded);
        }
        Ok(())
    }

    fn log(&mut self, error: &AddressError) {
        if let Some(times) = self.failing.due(&(), &error.to_string(), BootClock.now()) {
            let error = with_sources(error);
            tracing::warn!(error, times, "cannot read this node's network configuration");
        }
    }
}

/// Nodes poll at the same wall-clock times, so that they find a shared fault together.
fn until_next_poll(unix_now: Duration) -> Duration {
    POLL.saturating_sub(Duration::from_millis(unix_ms(unix_now) % unix_ms(POLL)))
}

fn read_listeners(facts: &mut HostFacts, state: &ClusterState, config: &AgentConfig) {
    let is_needed =
        state.is_director(&config.node) && state.rules.groups_without_services().next().is_some();
    let found = is_needed.then(|| tcp_sockets::listeners(0)).and_then(Result::ok);
    let is_public = |at: &SocketAddr| !at.ip().is_loopback() && at.port() < FIRST_EPHEMERAL_PORT;
    facts.listeners =
        found.iter().flatten().map(|socket| socket.ends.local).filter(is_public).collect();
    if let Some(network) = &mut facts.network {
        network.tcp_ports = found.map(|_| facts.listeners.iter().map(SocketAddr::port).collect());
    }
}

/// The part of the state that decides what is read.
fn basis(state: &ClusterState, config: &AgentConfig) -> (u64, bool) {
    (state.rules_version(), state.is_director(&config.node))
}

/// Waits for an event that `known` does not reflect. The renewal of a VIP's lifetime is none.
async fn next_change(events: &mut Option<LinkEvents>, known: &HostFacts) {
    let is_news = |change: &NetworkChange| match change {
        NetworkChange::Address { index, address, gone: false, .. } => {
            !known.addresses.iter().any(|own| (own.index, own.address) == (*index, *address))
        }
        NetworkChange::Address { gone: true, .. }
        | NetworkChange::Link { .. }
        | NetworkChange::LinkGone { .. } => true,
    };
    let Some(events) = events else { return pending().await };
    while events.readable().await.is_ok() {
        match events.take() {
            DrainedChanges::All(changes) | DrainedChanges::Partial(changes)
                if !changes.iter().any(is_news) => {}
            DrainedChanges::All(_) | DrainedChanges::Partial(_) | DrainedChanges::Lost => return,
        }
    }
    pending().await
}
