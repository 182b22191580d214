//! Reports a program that keeps undoing the agent's work. Each repair is quick, so no probe notices,
//! but connections end every time.

use crate::condition_board::ConditionBoard;
use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_dataplane::reconcile::{Drift, ReconcileReport};
use lvs_model::{Code, Problem, Severity, Subject};
use std::time::Duration;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

const PERIOD: Duration = Duration::from_secs(3);
/// The same change must have been reverted this often.
const TIMES: u64 = 3;
/// Longer than the 30 s after which kube-proxy cleans up again.
const QUIET: Duration = Duration::from_secs(40);

#[derive(Debug, thiserror::Error)]
#[error(
    "connections may fail: another program keeps changing the kernel, and the agent had to {0}"
)]
struct Contested(String);

impl Problem for Contested {
    fn code(&self) -> Code {
        Code::KernelContested
    }

    fn severity(&self) -> Severity {
        Severity::Warning
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        "stop that program, such as keepalived or a cron job; give kube-proxy the VIPs in \
         --ipvs-exclude-cidrs"
            .to_owned()
    }
}

fn contested(drifts: &[Drift], now: BootInstant) -> Option<Contested> {
    let repeated = drifts.iter().find(|drift| drift.times >= TIMES && now < drift.last + QUIET)?;
    Some(Contested(repeated.step.clone()))
}

/// Runs until `shutdown`.
pub async fn run(
    report: watch::Receiver<ReconcileReport>,
    board: ConditionBoard,
    shutdown: CancellationToken,
) {
    let watching = async {
        loop {
            let found = contested(&report.borrow().recent_drift, BootClock.now());
            board.set("drift", found);
            sleep(PERIOD).await;
        }
    };
    shutdown.run_until_cancelled(watching).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_recent_and_repeated_change_counts() {
        let at = |seconds| BootInstant::from_boot(Duration::from_secs(seconds));
        let found = [(2, 1), (3, 39), (3, 40)].map(|(times, now)| {
            let drift = Drift { step: String::new(), found: String::new(), times, last: at(0) };
            contested(&[drift], at(now)).is_some()
        });
        assert_eq!(found, [false, true, false]);
    }
}
