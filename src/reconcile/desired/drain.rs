//! Decides how long a server that has left the rotation keeps its connections (`drain_failed`,
//! `inhibit`). No I/O.
//!
//! ```text
//!               leaves rotation             its time is up
//!  in rotation ─────────────────▶ weight 0 ────────────────▶ not in IPVS
//!       ▲────────── returns ─────────┘                           │
//!       ▲────────────────────────── returns ─────────────────────┘
//! ```

use super::{DesiredInput, removed_servers::has_drained_sticky_clients};
use crate::{
    clients::ClientGroup,
    decision::{Class, Decision, Drain, OutReason, PoolOutage, Presence, StickyClients},
    pool::{Judgement, Pool},
};
use lvs_base::clock::BootInstant;
use lvs_kernel::sysctls::settings::expire_templates;
use lvs_model::{Listener, Protocol, RealServer, Scheduler, Service, Weight, state::FailureKind};
use std::time::Duration;

/// How long a silent machine keeps its connections. It outlasts a link flap or a paused virtual
/// machine. With the time to detect the silence, clients of a dead one get an error within 10 s.
const SILENCE: Duration = Duration::from_secs(8);
/// The same after the whole pool was down. Its machines have probably lost their network, and
/// spanning tree blocks each port for up to 50 s.
const SILENCE_AFTER_OUTAGE: Duration = Duration::from_secs(60);
/// How long a silent machine keeps its sticky clients. With the time to detect the silence, that
/// outlasts a pause of 3 s, and still moves those of a dead machine within 5 s.
const PAUSE: Duration = Duration::from_millis(3250);
/// By this time, a server that has only paused is back in rotation.
const RETURN_FROM_PAUSE: Duration = Duration::from_secs(7);
/// How long a server that passes again keeps its UDP flows while it awaits `rise`.
const RISE: Duration = Duration::from_secs(60);

/// What can become of the connections of a server that is out.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prospect {
    /// Its machine responds, or ending them would not help.
    Alive,
    /// They may not get through.
    Silent,
    /// They must end now. They still pass through weight 0, where the data plane finds their
    /// clients.
    Over,
}

/// The state of one address family's pool, for clients that would have to reconnect.
struct Alternative {
    clients: ClientGroup,
    /// A server that may serve would take them, or the sorry server after the last one has died.
    is_usable: bool,
    /// A server is known to pass its checks, even if it is drained.
    passes: bool,
}

impl Alternative {
    fn find(
        service: &Service,
        pool: &Pool<'_>,
        sorry_for: &[ClientGroup],
        before: &[Decision],
    ) -> Self {
        let clients = pool.clients;
        let uses_sorry_server = clients.sorry_server(service).is_some()
            && (sorry_for.contains(&clients) || sorry_for.contains(&ClientGroup::All));
        let has_connections =
            |decision: &Decision| decision.drain.is_some() || decision.presence.weight().is_some();
        // Servers that fall silent together have probably lost their network, and will return.
        let silent = pool.decisions.iter().filter(|decision| {
            decision.failure == Some(FailureKind::Silent)
                && previous(before, decision).is_none_or(has_connections)
        });
        let last_has_died = uses_sorry_server && silent.count() <= 1;
        let passes = |decision: &&Decision| matches!(decision.presence, Presence::In { .. });
        Self {
            clients,
            is_usable: last_has_died || !pool.in_rotation().all(Decision::is_dead_in_rotation),
            passes: pool.decisions.iter().any(passes),
        }
    }
}

/// Returns true if a server that is out stays in IPVS with weight 0 (`inhibit`). A server that
/// may have lost its role never does.
pub(super) fn is_inhibited(service: &Service, decision: &Decision) -> bool {
    let stays = matches!(
        decision.presence,
        Presence::Out(OutReason::Down(_) | OutReason::PathFault(_) | OutReason::QuorumLost(_))
    );
    service.when_down.inhibit
        && stays
        && !service.selects_role(&service.servers[&decision.target.server])
}

/// Starts, continues and ends the drains of a service. `before` has its previous decisions.
pub(super) fn update(
    input: &DesiredInput<'_>,
    service: &Service,
    before: &[Decision],
    is_in_kernel: impl Fn(&RealServer) -> bool,
    judgement: &mut Judgement,
) {
    let Judgement { decisions, sorry_for } = judgement;
    // Flows have no end to wait for, so they sit out only a pause of their server.
    let has_flows = matches!(service.listener, Listener::Ports(Protocol::Udp, _))
        && !service.one_packet
        && !service.when_down.inhibit;
    if service.when_down.drain_failed.is_none() && !has_flows {
        return;
    }
    // `dh` has no fallback, so a weight of 0 would reject its clients.
    if decisions.iter().all(|decision| decision.presence.weight().is_some())
        || service.scheduler == Scheduler::Dh
    {
        return;
    }
    let alternatives: Vec<Alternative> = Pool::split(&input.state, service, decisions)
        .iter()
        .map(|pool| Alternative::find(service, pool, sorry_for, before))
        .collect();
    // With a sorry server or `floor = 0`, the operator wants no flows on failed servers.
    let is_empty = decisions.iter().all(|decision| decision.presence.weight().is_none());
    let turns_flows_away = has_flows && (is_empty || !sorry_for.is_empty());
    for decision in decisions.iter_mut() {
        let Some(prospect) = prospect(input, service, decision, &alternatives) else { continue };
        let server = &service.servers[&decision.target.server];
        let previous = previous(before, decision);
        let running = previous.and_then(|previous| previous.drain.as_deref());
        let can_move = is_any_usable(&alternatives, server) || turns_flows_away;
        let pool_outage = pool_outage(decision, previous, can_move, input.now);
        let limit = if has_flows {
            flow_limit(input, decision, pool_outage.is_some())
        } else {
            service.when_down.drain_failed
        };
        let Some(limit) = limit else { continue };
        let was_in_ipvs = || match previous.map(|previous| &previous.presence) {
            Some(Presence::Out(OutReason::Reserve)) => true,
            // A director that takes the VIP may have copied connections to it.
            Some(Presence::Out(why)) => *why == OutReason::NotHolder,
            Some(_) => true,
            None => is_in_kernel(server),
        };
        if running.is_none() && !was_in_ipvs() {
            continue;
        }
        let since = running.map_or(input.now, |drain| drain.since);
        let silent_since = (prospect == Prospect::Silent)
            .then(|| running.and_then(|drain| drain.silent_since).unwrap_or(input.now));
        let end = match pool_outage.filter(|_| has_flows) {
            Some(PoolOutage::Ongoing) => input.now + limit,
            Some(PoolOutage::Ended(at)) => at + limit,
            None => since + limit,
        };
        let silence = if pool_outage.is_some() { SILENCE_AFTER_OUTAGE } else { SILENCE };
        let until = match silent_since {
            _ if prospect == Prospect::Over => input.now,
            Some(silent_since) => (silent_since + silence).min(end),
            None => end,
        };
        if running.is_none() || input.now < until {
            let mut drain = Drain { since, silent_since, pool_outage, until, sticky: None };
            let clients = sticky(decision, &drain, has_flows, !sorry_for.is_empty(), input.now);
            if service.persistence.is_some() {
                drain.sticky = Some(clients);
            } else if hashes_client_address(service) {
                drain.sticky = keep_hashed_clients(decision, previous, since, clients, input.now);
            }
            decision.drain = Some(Box::new(drain));
        }
    }
    if decisions.iter().any(Decision::moves_sticky_clients)
        && has_drained_sticky_clients(input, service)
    {
        // Leaving IPVS moves only the server's own clients.
        let failed = decisions.iter_mut().filter(|decision| decision.moves_sticky_clients());
        failed.for_each(|decision| decision.drain = None);
    }
    for decision in decisions.iter_mut().filter(|decision| decision.drain.is_some()) {
        decision.add_remark("its open connections continue");
    }
    keep_sticky_clients(input, decisions);
}

/// True if another server would take the clients of `server`.
fn is_any_usable(alternatives: &[Alternative], server: &RealServer) -> bool {
    alternatives.iter().any(|other| other.clients.can_use(server) && other.is_usable)
}

fn pool_outage(
    decision: &Decision,
    previous: Option<&Decision>,
    can_move: bool,
    now: BootInstant,
) -> Option<PoolOutage> {
    let is_gone = |decision: &Decision| {
        matches!(
            decision.failure,
            Some(FailureKind::Hung | FailureKind::Stopped | FailureKind::Silent)
        )
    };
    if !can_move && is_gone(decision) {
        return Some(PoolOutage::Ongoing);
    }
    let previous = previous?;
    // `floor` has kept it in rotation through the outage, so it had no drain.
    if previous.is_dead_in_rotation() && is_gone(previous) {
        return Some(PoolOutage::Ended(now));
    }
    match previous.drain.as_ref()?.pool_outage? {
        PoolOutage::Ongoing => Some(PoolOutage::Ended(now)),
        ended @ PoolOutage::Ended(_) => Some(ended),
    }
}

/// How long a failed server keeps its UDP flows, not counting an outage of its pool. `None` unless
/// it may only have paused, is unhealthy but passes this director's probe, as after a restart, or has
/// failed with its pool.
fn flow_limit(
    input: &DesiredInput<'_>,
    decision: &Decision,
    was_pool_down: bool,
) -> Option<Duration> {
    let passes = input.own.get(&decision.target).is_some_and(|own| own.reason.has_passed());
    match decision.failure? {
        FailureKind::Slow | FailureKind::Hung | FailureKind::Silent | FailureKind::Unhealthy
            if passes =>
        {
            Some(RISE)
        }
        FailureKind::Slow | FailureKind::Hung | FailureKind::Silent => Some(PAUSE),
        // Flows never return, so they would all stay on the first server that is back.
        _ => was_pool_down.then_some(PAUSE),
    }
}

/// A move cannot be undone, so sticky clients wait for evidence that their server cannot serve.
fn sticky(
    decision: &Decision,
    drain: &Drain,
    has_flows: bool,
    uses_sorry_server: bool,
    now: BootInstant,
) -> StickyClients {
    let until = match (decision.failure, &decision.presence) {
        // A client's new flows must reach the server of its open ones.
        _ if has_flows => drain.until,
        (Some(FailureKind::Slow), _) => drain.until,
        (Some(FailureKind::Silent), _) => match drain.silent_since {
            Some(since) => since + PAUSE,
            None if uses_sorry_server => drain.since + PAUSE,
            None => drain.until,
        },
        // Only its check fails, perhaps for a moment.
        (Some(FailureKind::Unhealthy), _) => drain.since + PAUSE,
        (_, Presence::Out(OutReason::Down(_) | OutReason::VipNotReady(_))) => drain.since,
        // The checkers do not agree, or the server itself has not failed.
        _ => drain.since + PAUSE,
    };
    let until = until.min(drain.until);
    if now < until { StickyClients::Stay(until) } else { StickyClients::Move }
}

/// The sysctl that moves sticky clients acts on every server of weight 0. While it is on for
/// another reason, a server that may only be pausing therefore keeps a weight.
fn keep_sticky_clients(input: &DesiredInput<'_>, decisions: &mut [Decision]) {
    let moves_any = decisions.iter().any(Decision::moves_sticky_clients);
    for decision in decisions.iter_mut().filter(|decision| decision.class != Class::SetAside) {
        let Some(drain) = &mut decision.drain else { continue };
        let Some(StickyClients::Stay(until)) = drain.sticky else { continue };
        let returned_by = drain.since + RETURN_FROM_PAUSE;
        if input.now < returned_by && (moves_any || input.is_in_force(&expire_templates())) {
            drain.sticky = Some(StickyClients::StayByWeight(until.min(returned_by), Weight(1)));
        }
    }
}

fn hashes_client_address(service: &Service) -> bool {
    matches!(service.scheduler, Scheduler::Sh | Scheduler::Mh)
        && !service.scheduler_flags.hashes_port()
}

/// Any other weight would move clients, so a server that may only be pausing keeps its own. It then
/// gets new clients too, which a server that says "not me" must not.
fn keep_hashed_clients(
    decision: &Decision,
    previous: Option<&Decision>,
    since: BootInstant,
    clients: StickyClients,
    now: BootInstant,
) -> Option<StickyClients> {
    let StickyClients::Stay(until) = clients else { return None };
    let until = until.min(since + RETURN_FROM_PAUSE);
    let may_pause = matches!(decision.failure, Some(FailureKind::Slow | FailureKind::Silent));
    let weight = match previous?.drain.as_ref().and_then(|drain| drain.sticky) {
        Some(StickyClients::StayByWeight(_, weight)) => weight,
        _ => previous?.presence.weight()?,
    };
    (may_pause && now < until).then_some(StickyClients::StayByWeight(until, weight))
}

fn previous<'a>(before: &'a [Decision], decision: &Decision) -> Option<&'a Decision> {
    let index = before.binary_search_by(|other| other.target.cmp(&decision.target)).ok()?;
    Some(&before[index])
}

/// `None` if the server is in rotation or in reserve, or must leave IPVS at once.
fn prospect(
    input: &DesiredInput<'_>,
    service: &Service,
    decision: &Decision,
    alternatives: &[Alternative],
) -> Option<Prospect> {
    let Presence::Out(why) = &decision.presence else { return None };
    let server = &service.servers[&decision.target.server];
    let is_withdrawn =
        input.state.node_of(server).is_some_and(|node| input.withdrawn.contains(&node.name));
    let another_passes =
        alternatives.iter().any(|other| other.clients.can_use(server) && other.passes);
    let another_is_usable = is_any_usable(alternatives, server);
    let prospect = match why {
        OutReason::Down(_) | OutReason::PathFault(_) => {
            match decision.failure {
                // Until another server has the role, this one may only be restarting its manager.
                _ if another_passes && service.selects_role(server) => Prospect::Over,
                // If the whole pool is gone, as while its switch restarts, a client that is reset
                // has no better server to connect to.
                Some(FailureKind::Silent) | None if another_is_usable => Prospect::Silent,
                Some(_) | None => Prospect::Alive,
            }
        }
        OutReason::QuorumLost(_) => Prospect::Alive,
        OutReason::RoleTaken(_) | OutReason::Stale(_) => Prospect::Over,
        OutReason::VipNotReady(_) => Prospect::Silent,
        OutReason::NoVerdict
        | OutReason::NoReport(_)
        | OutReason::NoAgent
        | OutReason::NotHolder
        | OutReason::Reserve
        | OutReason::Disabled => return None,
    };
    // A withdrawn node has given up the VIP and its return path.
    Some(if is_withdrawn && !server.agentless { Prospect::Over } else { prospect })
}
