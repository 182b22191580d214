//! Compares IPVS with the configuration directly, independently of the reconciler.

use lvs_api::verification::Finding;
use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_kernel::io::Ipvs;
use lvs_model::{NodeName, state::ClusterState};
use lvs_reconcile::{ReconcileReport, differences};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{sleep, timeout},
};

/// The reconciler repairs or reports a fresh difference within this time.
const REPAIR_TIME: Duration = Duration::from_millis(1500);
/// Enough to read a table of thousands of services.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum differences named; the rest are counted.
const NAMED: usize = 5;

/// The differences in this director's IPVS tables that persist across two readings.
pub async fn examine_tables(
    me: &NodeName,
    state: &watch::Receiver<Arc<ClusterState>>,
    report: &watch::Receiver<ReconcileReport>,
) -> Vec<Finding> {
    let log = || format!("see `journalctl -u lvs-agent` on {me}");
    let read_once = || async {
        let state = state.borrow().clone();
        let report = report.borrow().clone();
        match timeout(READ_TIMEOUT, read(state, report)).await {
            Ok(read) => read.map_err(|why| {
                Finding::new(me, format!("cannot read the IPVS tables: {why}"), log())
            }),
            Err(_) => Err(Finding::new(
                me,
                format!("cannot read the IPVS tables within {READ_TIMEOUT:?}"),
                log(),
            )),
        }
    };
    let both = async {
        let first = read_once().await?;
        if first.is_empty() {
            return Ok(first);
        }
        sleep(REPAIR_TIME).await;
        let second = read_once().await?;
        Ok::<_, Finding>(second.intersection(&first).cloned().collect::<BTreeSet<String>>())
    };
    let wrong = match both.await {
        Ok(wrong) => wrong,
        Err(unread) => return vec![unread],
    };
    let more = wrong.len().saturating_sub(NAMED);
    let more = (more > 0).then(|| format!("{more} more differences"));
    let fix = format!("find the program that changes the IPVS tables on {me}, or {}", log());
    let finding = |what: String| {
        Finding::new(me, format!("IPVS differs from the configuration: {what}"), fix.clone())
    };
    wrong.into_iter().take(NAMED).chain(more).map(finding).collect()
}

/// Reads the differences. Parsing and comparing run off the worker's only thread.
async fn read(
    state: Arc<ClusterState>,
    report: ReconcileReport,
) -> Result<BTreeSet<String>, String> {
    // Until the revision is applied, the reconciler reports its own errors.
    if report.applied_revision != state.revision || state.rules.services.is_empty() {
        return Ok(BTreeSet::new());
    }
    let runtime = Handle::current();
    let compare = move || {
        let table = runtime
            .block_on(async { Ipvs::default().list().await })
            .map_err(|error| with_sources(&error))?;
        Ok(table.map_or_default(|table| differences(&state, &report.decisions, &table)))
    };
    blocking(compare).await
}
