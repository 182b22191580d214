//! Steps a director's reaction to failing probes, and takes the samples that it asks for.

use super::inputs::{CachedRosters, ProbeInputs};
use crate::vip_probe::{
    outcome::Outcomes,
    reaction::{HolderJudgement, Reaction, StepInput},
};
use lvs_base::{
    clock::{BootClock, Clock},
    debounce::debounce_interval,
    tasks::{blocking, sleep_until_some},
};
use lvs_host::{
    certain_blocks, read_table,
    traffic::{ExaminedNode, one_port},
};
use lvs_kernel::io::{NftError, Ruleset, ipvs_uses_conntrack};
use lvs_model::state::ClusterState;
use lvs_reconcile::ReconcileReport;
use std::time::Duration;
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// Debounce interval for changes of the view.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// Runs until `shutdown`. Idle on nodes that are not directors.
pub async fn run_holder(
    mut inputs: ProbeInputs,
    reconciled: watch::Receiver<ReconcileReport>,
    shutdown: CancellationToken,
) {
    let mut reaction = Reaction::default();
    let mut rosters = CachedRosters::default();
    let mut generation = None;
    // Without nftables, each further request would search for a module.
    let mut has_nftables = true;
    loop {
        let (state, view) = &inputs.latest();
        let judgement = if state.is_director(&inputs.me) {
            let rosters = &rosters.get(state);
            let outcomes = &Outcomes::new(state, view, rosters);
            let input = StepInput { me: &inputs.me, state, view, rosters, outcomes };
            if reaction.follow(&input, BootClock.now()) {
                let (sample, cost) = read_table().await;
                reaction.observe(&input, sample, cost);
                let read = if has_nftables { Ruleset::generation() } else { Ok(None) };
                has_nftables &= !matches!(read, Err(NftError::Refused(..)));
                if let Ok(Some(current)) = read {
                    let has_changed = generation.replace(current) != Some(current);
                    trace_failing_ports(&mut reaction, &inputs, state, has_changed).await;
                }
            }
            reaction.judge(&input, &reconciled.borrow().decisions, BootClock.now())
        } else {
            (reaction, rosters) = Default::default();
            HolderJudgement::default()
        };
        publish(&inputs, judgement);
        let now = Instant::now();
        let boot_now = BootClock.now();
        let due = reaction.deadline(boot_now).map(|at| now + at.saturating_since(boot_now));
        let not_before = now + DEBOUNCE + debounce_interval(state.rules.services.len() * 10);
        // Cancel-safe: a change that is not taken stays, and the instants are fixed.
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = inputs.changed(not_before) => {}
            () = sleep_until_some(due) => {}
        }
    }
}

/// Tells the reaction which failing ports the firewall closes to everybody.
async fn trace_failing_ports(
    reaction: &mut Reaction,
    inputs: &ProbeInputs,
    state: &ClusterState,
    have_rules_changed: bool,
) {
    let Some(me) = state.nodes.get(&inputs.me) else { return };
    let host = inputs.host.borrow().clone();
    let node = ExaminedNode {
        own: me.addr.ip(),
        peer: None,
        networks: &host.addresses,
        ipvs_uses_conntrack: ipvs_uses_conntrack(),
    };
    let mut services = Vec::new();
    let mut packets = Vec::new();
    for (name, failure) in reaction.untraced(have_rules_changed) {
        let service = state.rules.services.get(&name);
        let Some(group) = service.and_then(|it| state.rules.vips.get(&it.vip)) else { continue };
        let port = one_port(failure.protocol, failure.address.port());
        packets.extend(node.requests(group, port, failure.address.ip()).packets().next());
        services.push(name);
    }
    if !packets.is_empty() {
        let blocks = blocking(move || certain_blocks(&packets)).await;
        for (position, service) in services.iter().enumerate() {
            reaction.set_port_closed(service, blocks.get(position).is_some_and(Option::is_some));
        }
    }
}

fn publish(inputs: &ProbeInputs, HolderJudgement { evidence, suspicions }: HolderJudgement) {
    inputs.report.send_if_modified(|report| {
        let changed = (&report.evidence, &report.suspicions) != (&evidence, &suspicions);
        report.evidence = evidence;
        report.suspicions = suspicions;
        changed
    });
}
