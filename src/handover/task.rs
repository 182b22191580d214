//! Steps the plan of handovers whenever an input changes, and carries it out.

use super::{
    copy_io::Handovers,
    filter_io::HandoverFilter,
    jobs_io::Jobs,
    plan::{Inputs, Plan, Planner},
};
use futures_util::future::OptionFuture;
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    tasks::send_if_changed,
};
use lvs_host::ConditionBoard;
use lvs_kernel::io::schedules_mid_stream;
use lvs_model::Ownership;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// Runs until `shutdown`.
pub async fn run(
    handovers: Handovers,
    mut ownership: watch::Receiver<Ownership>,
    mut withdrawn: watch::Receiver<bool>,
    conditions: ConditionBoard,
    shutdown: CancellationToken,
) {
    let mut state = handovers.raft.state();
    let mut view = handovers.view.clone();
    let mut transits = handovers.transits.subscribe();
    let mut planner = Planner::default();
    let mut filter = HandoverFilter::new(conditions);
    let mut jobs = Jobs::new(&handovers);
    loop {
        let inputs = Inputs {
            me: handovers.me.clone(),
            state: state.borrow_and_update().clone(),
            view: view.borrow_and_update().clone(),
            ownership: ownership.borrow_and_update().clone(),
            is_withdrawn: *withdrawn.borrow_and_update(),
        };
        transits.mark_unchanged();
        let now = BootClock.now();
        let mut plan = step(&mut planner, &inputs, &handovers, &jobs, now);
        // These go first, because nftables may keep the rules waiting.
        for job in plan.jobs {
            jobs.start(job, now);
        }
        // Without `sloppy_tcp`, IPVS ignores a connection until it is copied.
        if !plan.rules.paused.is_empty() && !schedules_mid_stream() {
            plan.rules.paused.clear();
        }
        let are_rules_in_force = filter.set(plan.rules, plan.has_moves).await;
        if !are_rules_in_force {
            plan.in_transit.clear();
        }
        send_if_changed(&handovers.in_transit, plan.in_transit);
        jobs.tidy_up().await;

        let due = plan.deadline.map(|deadline| sleep(deadline - BootClock.now()));
        // All arms are cancel-safe. A closed watch means that the worker is ending.
        tokio::select! {
            () = shutdown.cancelled() => return jobs.stop().await,
            Ok(()) = ownership.changed() => {}
            Ok(()) = state.changed() => {}
            Ok(()) = withdrawn.changed() => {}
            Ok(()) = transits.changed() => {}
            Ok(()) = view.changed(), if inputs.state.is_director(&inputs.me) => {}
            () = jobs.changed() => {}
            Some(()) = OptionFuture::from(due) => {}
        }
    }
}

/// Steps the planner on the state that it shares with jobs and requests.
fn step(
    planner: &mut Planner,
    inputs: &Inputs,
    handovers: &Handovers,
    jobs: &Jobs,
    now: BootInstant,
) -> Plan {
    let mut plan = None;
    handovers.transits.send_if_modified(|transits| {
        let before = transits.clone();
        jobs.stranded.places.send_modify(|places| {
            plan = Some(planner.step(inputs, transits, places, now));
        });
        *transits != before
    });
    plan.expect("both closures have run")
}
