//! Starts the tasks that program the kernel as the director task has decided.

use super::context::{Context, MemberParts};
use crate::{dispatch::refusals_task::RefusalsTask, lifecycle::running::ReconcileTask};
use lvs_base::clock::BootClock;
use lvs_handover::Handovers;
use lvs_kernel::io::Linux;
use lvs_reconcile::{InputSource, Owned, ReconcileInputs, ReconcileReport};
use tokio::sync::watch;

/// The reconciler before its start. The report is empty until then.
pub(super) struct Reconciler {
    kernel: (Linux, Owned),
    report: watch::Sender<ReconcileReport>,
}

impl Reconciler {
    pub fn new(kernel: (Linux, Owned)) -> (Self, watch::Receiver<ReconcileReport>) {
        let (out, report) = watch::channel(ReconcileReport::default());
        (Self { kernel, report: out }, report)
    }

    pub fn start(
        self,
        context: &Context<'_>,
        decisions: watch::Receiver<ReconcileInputs>,
        handovers: &Handovers,
    ) -> ReconcileTask {
        let MemberParts { withdrawn, threads, tasks, shutdown, .. } = &context.parts;
        let refusals = RefusalsTask {
            config: context.loaded(),
            pools: decisions.clone(),
            view: context.view.clone(),
            withdrawn: withdrawn.subscribe(),
        };
        context.run_on(&threads.kernel, "refusals", |stop| refusals.run(stop));

        let Self { kernel: (linux, owned), report } = self;
        let stop = shutdown.child_token();
        let inputs = InputSource::new(decisions, context.raft().priority_state())
            .with_transits(handovers.in_transit.subscribe());
        let reconcile =
            lvs_reconcile::run(linux, owned, inputs, report.clone(), BootClock, stop.clone());
        // A withdrawn node does not program the kernel.
        let running = (!*withdrawn.borrow()).then(|| {
            let _entered = threads.kernel.enter();
            let handovers = handovers.clone();
            tasks.spawn("reconcile", &stop, async move {
                handovers.inherit_services().await;
                reconcile.await
            })
        });
        ReconcileTask { running, stop, report }
    }
}
