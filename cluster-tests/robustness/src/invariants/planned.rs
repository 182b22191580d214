//! Planned: operations on a healthy cluster fail no request and break no connection.

use super::{
    heal,
    survival::{CONNECTIONS, Connections},
    truth,
};
use crate::{
    lab::{
        client::REQUEST_TIMEOUT,
        http::{self, items},
        system::now,
    },
    plan::{
        config::{Forward, Group, Mode},
        step::Invariant,
    },
    run::state::Run,
};
use anyhow::Result;
use std::time::Duration;

/// A handover is over by then.
const AFTERMATH: Duration = Duration::from_millis(700);
/// A restarted director is fit again by then.
const READY: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(250);

/// The time since the last `calm`, and the connections that were opened then.
pub struct Period {
    start: Duration,
    connections: Connections,
}

impl Period {
    pub fn begin(run: &mut Run) -> Result<Self> {
        run.ends_connections = false;
        Ok(Self { start: now(), connections: Connections::open(run)? })
    }

    /// Judges the period, and waits until the cluster is ready for the next operation.
    pub fn judge(self, run: &mut Run) -> Result<()> {
        run.sleep(AFTERMATH)?;
        let broken = self.connections.broken();
        heal::confirm_abandoned(run)?;
        run.wait(READY, POLL, |run| Ok(heal::readmit(run)? && is_ready(run)))?;
        let time = self.start..now();
        for (group, broken) in broken {
            run.report.count("planned");
            run.wait(2 * REQUEST_TIMEOUT, POLL / 10, |run| {
                Ok(run.client.seen(group).during(time.clone()).all(|it| it.result.is_some()))
            })?;
            let failed: Vec<String> = run
                .client
                .seen(group)
                .during(time.clone())
                .filter_map(|it| Some(format!("{:.2?} {}", it.start, it.result?.err()?)))
                .collect();
            // A step that may end connections may also end the one request that is in flight.
            let may_break = may_break_connections(run, group);
            let name = group.name();
            if failed.len() > usize::from(may_break) {
                let text = format!(
                    "{} requests to {name} failed: {:.300}",
                    failed.len(),
                    failed.join(", ")
                );
                run.report.violation(Invariant::Planned, text);
            }
            if broken > 0 && !may_break {
                let text = format!("{broken} of {CONNECTIONS} open connections to {name} broke");
                run.report.violation(Invariant::Planned, text);
            }
        }
        Ok(())
    }
}

/// The exceptions of docs/operations.md, docs/two-nodes.md and docs/anycast.md.
fn may_break_connections(run: &Run, group: Group) -> bool {
    let believed = run.ledger.believed.group(group);
    run.ends_connections
        || group.is_floating(run.topology)
        || believed.forward == Forward::Snat
        || believed.mode == Mode::Anycast
            && run.ledger.may(group, |it| it.persistent != believed.persistent)
}

/// True if all nodes are back, and no change is pending.
fn is_ready(run: &Run) -> bool {
    let Some(director) = run.director(None) else { return false };
    let status = http::api(director, "status");
    let is_fit = |vip| items(vip).is_empty();
    let is_pending = |condition: &serde_json::Value| {
        let code = &condition["code"];
        code == "change_unconfirmed" || (condition["severity"] != "info" && code != "vip_flapping")
    };
    (status["health"] == "ok" || truth::has_only_flapped(&status))
        && !items(&status["conditions"]).iter().any(is_pending)
        && items(&status["vips"]).iter().all(|vip| is_fit(&vip["less_fit"]))
}
