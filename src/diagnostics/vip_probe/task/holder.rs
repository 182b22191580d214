//! Steps a director's reaction to failing probes, and takes the samples that it asks for.

use super::inputs::{CachedRosters, ProbeInputs};
use crate::{
    clients::Sampler,
    vip_probe::{
        outcome::Outcomes,
        reaction::{HolderJudgement, Reaction, Sampling, StepInput},
    },
};
use lvs_base::{
    clock::{BootClock, Clock},
    debounce::debounce_interval,
    tasks::sleep_until_some,
};
use lvs_dataplane::{kernel::io::Arrivals, reconcile::ReconcileReport};
use std::{collections::BTreeSet, net::IpAddr, time::Duration};
use tokio::{sync::watch, time::Instant};
use tokio_util::sync::CancellationToken;

/// Debounce interval for changes of the view.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// Sees packets for the VIPs that probes do not reach. IPVS's table cannot tell them from a NAT
/// server's responses.
#[derive(Default)]
struct VipTraffic {
    vips: BTreeSet<IpAddr>,
    /// If it cannot be opened, the probes decide alone.
    socket: Option<Arrivals>,
}

impl VipTraffic {
    fn watch(&mut self, vips: BTreeSet<IpAddr>) {
        if vips != self.vips {
            self.socket = None;
            if !vips.is_empty() {
                match Arrivals::watch(vips.iter().copied()) {
                    Ok(socket) => self.socket = Some(socket),
                    Err(error) => {
                        tracing::warn!(%error, "cannot watch VIPs, so failing probes decide alone");
                    }
                }
            }
            self.vips = vips;
        }
    }

    fn take(&self) -> Vec<(IpAddr, IpAddr)> {
        self.socket.iter().flat_map(Arrivals::take_addresses).collect()
    }
}

/// Runs until `shutdown`. Idle on nodes that are not directors.
pub async fn run_holder(
    mut inputs: ProbeInputs,
    mut sampler: Sampler,
    reconciled: watch::Receiver<ReconcileReport>,
    shutdown: CancellationToken,
) {
    let mut reaction = Reaction::default();
    let mut rosters = CachedRosters::default();
    let mut traffic = VipTraffic::default();
    loop {
        let (state, view) = &inputs.latest();
        let judgement = if state.is_director(&inputs.me) {
            let rosters = &rosters.get(state);
            let outcomes = &Outcomes::new(state, view, rosters);
            let input = StepInput { me: &inputs.me, state, view, rosters, outcomes };
            match reaction.follow(&input, BootClock.now()) {
                Sampling::Off => sampler.pause(),
                Sampling::NotDue => {}
                Sampling::Due { ports, is_forced } => {
                    let sample = sampler.sample(ports, is_forced).await;
                    reaction.observe(&input, sample.as_ref(), BootClock.now());
                    reaction.observe_packets(&input, &traffic.take(), BootClock.now());
                }
            }
            reaction.judge(&input, &reconciled.borrow().decisions, BootClock.now())
        } else {
            (reaction, rosters) = Default::default();
            sampler.pause();
            HolderJudgement::default()
        };
        traffic.watch(reaction.unreached_vips(BootClock.now()));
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

fn publish(inputs: &ProbeInputs, HolderJudgement { evidence, suspicions }: HolderJudgement) {
    inputs.report.send_if_modified(|report| {
        let changed = (&report.evidence, &report.suspicions) != (&evidence, &suspicions);
        report.evidence = evidence;
        report.suspicions = suspicions;
        changed
    });
}
