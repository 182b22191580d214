//! Makes this director's decisions on a service: the judgement of its pool, then the drains, then
//! slow start. No I/O.

use super::{DesiredInput, dest_key, drain, local_servers};
use crate::{
    decision::{Class, Decision, OutReason, Presence},
    pool::{Judgement, PoolEvidence, Reprieve, judge},
    slow_start::{percent_from_kernel, weight_from_kernel},
    weight,
};
use arcstr::ArcStr;
use lvs_kernel::{Dest, ServiceKey};
use lvs_model::{
    ForwardMethod, Holding, NodeName, RealServer, Scheduler, Service, Weight,
    primary::{RoleOf, RoleRecord},
    state::{ClusterState, Target},
    verdict::{DynamicWeight, LocalVerdicts, Observation},
};
use std::cell::OnceCell;

/// `keys` are the IPVS services that belong here, and `before` has the previous decisions, if any.
pub(super) fn decide(
    input: &DesiredInput<'_>,
    service: &Service,
    keys: &[ServiceKey],
    before: &[Decision],
) -> Judgement {
    if keys.is_empty() {
        return not_holder(service);
    }
    let evidence = OwnEvidence { input, keys, is_replaced: OnceCell::new() };
    let mut judgement = judge(&evidence, service);
    let is_in_kernel = |server: &RealServer| evidence.weight_so_far(service, server).is_some();
    drain::update(input, service, before, is_in_kernel, &mut judgement);
    let decisions = &mut judgement.decisions;
    for decision in decisions.iter_mut() {
        if drain::is_inhibited(service, decision) {
            decision.add_remark(
                "kept in IPVS with weight 0 so that its connections survive (`inhibit`)",
            );
        }
        if input.state.evicted.contains(&decision.target) {
            decision.add_remark("not in IPVS since a rollback returned it to weight 0");
        }
    }
    // Skip slow start while a down server is kept in: a recovered server should take all it can.
    if !decisions.iter().any(|decision| decision.presence.is_in_although_down()) {
        let percents = slow_starts(input, service, keys, decisions);
        for (decision, percent) in decisions.iter_mut().zip(percents) {
            decision.slow_start = percent;
        }
    }
    judgement
}

/// Marks all servers out, for a service that this director does not forward.
fn not_holder(service: &Service) -> Judgement {
    let reason = ArcStr::from(OutReason::NotHolder.to_string());
    let decisions = service.servers.values().map(|server| Decision {
        reason: reason.clone(),
        ..Decision::new(
            Target::for_server(service, server),
            Class::Unknown,
            Presence::Out(OutReason::NotHolder),
        )
    });
    Judgement { decisions: decisions.collect(), sorry_for: Vec::new() }
}

/// The slow start percentage of each server. `None` means full weight.
fn slow_starts(
    input: &DesiredInput<'_>,
    service: &Service,
    keys: &[ServiceKey],
    decisions: &[Decision],
) -> Vec<Option<u8>> {
    if input.slow_start.is_new() && service.when_down.slow_start.is_some() {
        let in_kernel = |decision: &Decision| {
            let server = &service.servers[&decision.target.server];
            let dest = keys
                .iter()
                .find_map(|key| input.in_kernel(key)?.dests.get(&dest_key(server, key)))?;
            percent_from_kernel(service, decision.presence.weight()?, dest.weight)
        };
        let percents: Vec<Option<u8>> = decisions.iter().map(in_kernel).collect();
        // If no server has its full weight, the kernel's weights come from another configuration.
        if decisions
            .iter()
            .zip(&percents)
            .any(|(decision, percent)| decision.takes_new() && percent.is_none())
        {
            return percents;
        }
    }
    let was_requested = |Decision { target, .. }: &Decision| {
        let requested = input.weights.get(target)?.by_own_agent?;
        let full = weight::share(&input.state, target, &service.servers[&target.server])?.weight;
        Some(input.slow_start.matches_override(service, target, requested, full))
    };
    let percent = |decision: &Decision| {
        let percent = input.slow_start.percent(service, decision, input.now)?;
        (was_requested(decision) != Some(true)).then_some(percent)
    };
    decisions.iter().map(percent).collect()
}

/// A director's evidence on one service, including its own probes and its IPVS table.
struct OwnEvidence<'a> {
    input: &'a DesiredInput<'a>,
    keys: &'a [ServiceKey],
    is_replaced: OnceCell<bool>,
}

impl OwnEvidence<'_> {
    /// Returns true if `node` is this director, which has the VIP as its holder and so needs none
    /// on `lo`. Between the two reloads of a pair, it may still lack the `real-server` role.
    fn serves_as_holder(&self, node: &NodeName, service: &Service) -> bool {
        let input = self.input;
        input.state.nodes.get(node).is_some_and(|node| node.addr.ip() == input.address)
            && input.ownership.get(&service.vip).is_some_and(Holding::is_held)
            && local_servers(input, service).all(|own| own.forward == ForwardMethod::Dr)
    }

    /// Returns true if IPVS sends all new clients to servers that the service no longer has.
    fn is_pool_replaced(&self, service: &Service) -> bool {
        let is_replaced_at = |key: &ServiceKey| {
            let Some(present) = self.input.in_kernel(key) else { return false };
            let is_used = |dest: &Dest| dest.weight > 0;
            let servers = service.servers.values().chain(&service.when_down.sorry_server);
            let mut kept = servers.filter_map(|server| present.dests.get(&dest_key(server, key)));
            present.dests.values().any(is_used) && !kept.any(is_used)
        };
        *self.is_replaced.get_or_init(|| self.keys.iter().any(is_replaced_at))
    }
}

impl PoolEvidence for OwnEvidence<'_> {
    fn state(&self) -> &ClusterState {
        &self.input.state
    }

    fn vip_report(&self, node: &NodeName, service: &Service) -> Option<&Result<(), String>> {
        if self.serves_as_holder(node, service) {
            return Some(&Ok(()));
        }
        self.input.vips_ready.get(node)?.get(&service.vip)
    }

    fn reported_weight(&self, target: &Target) -> DynamicWeight {
        self.input.weights.get(target).copied().unwrap_or_default()
    }

    fn local_verdicts(&self) -> &LocalVerdicts {
        &self.input.local_verdicts
    }

    fn role_record(&self, role: &RoleOf) -> Option<&RoleRecord> {
        self.input.primaries.get(role)
    }

    fn weight_so_far(&self, service: &Service, server: &RealServer) -> Option<Weight> {
        let dest = |key: &ServiceKey| self.input.in_kernel(key)?.dests.get(&dest_key(server, key));
        let dests = self.keys.iter().filter_map(dest);
        let weight = dests.map(|dest| weight_from_kernel(service, dest.weight)).max();
        // Waiting for the first checks of a whole new pool would refuse every client.
        let is_successor = weight <= Some(Weight(0))
            && self.verdict(&Target::for_server(service, server)).is_none()
            && !service.selects_role(server)
            && self.is_pool_replaced(service);
        if is_successor { Some(server.weight) } else { weight }
    }

    fn is_ramping(&self, target: &Target) -> bool {
        self.input.slow_start.is_ramping(target)
    }

    fn own_result(&self, target: &Target) -> Option<&Observation> {
        self.input.own.get(target)
    }

    fn may_send_back(&self, service: &Service, server: &RealServer) -> bool {
        let former_holders = &self.input.former_holders;
        // With these, both tables choose the same server.
        let hashes = matches!(service.scheduler, Scheduler::Sh | Scheduler::Mh | Scheduler::Dh);
        if former_holders.is_empty() || hashes || !server.forward.needs_vip() {
            return false;
        }
        let node = self.input.state.node_of(server);
        node.is_some_and(|node| former_holders.contains(&(service.vip.clone(), node.name.clone())))
    }

    fn reprieve(&self, target: &Target) -> Option<Reprieve> {
        if self.input.kept_whole.contains(&target.service) {
            Some(Reprieve::Failover)
        } else {
            self.input.in_grace.contains(target).then_some(Reprieve::Grace)
        }
    }
}
