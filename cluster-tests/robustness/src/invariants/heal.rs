//! Ends all faults, and waits until the cluster is healthy and has what the commands asked for.

use super::{cluster, disks, durability, edits, kernel, logs, truth};
use crate::{
    lab::{
        http::{self, items},
        system::now,
    },
    plan::{
        config::Group,
        step::{Invariant, Manner},
        topology::Host,
    },
    run::{
        cluster_file::ClusterFile,
        faults,
        ledger::{Effect, Register},
        lifecycle,
        state::{LATE_COMMIT, Run},
        world::Cause,
    },
};
use anyhow::Result;
use rustix::time::{ClockId, clock_gettime};
use serde_json::Value;
use std::{collections::BTreeSet, time::Duration};

const CONVERGENCE: Duration = Duration::from_secs(30);
/// A server that flapped may stay out for a minute, and an expired certificate or the removal of a
/// former director's CA takes as long.
const DAMPING: Duration = Duration::from_secs(65);
/// A condition that is still there by then gets its documented remedy.
const PATIENCE: Duration = Duration::from_secs(4);

/// The product's limit on trusted CAs.
const MAX_AUTHORITIES: usize = 4;
/// No plan asks for a longer `--confirm-within`.
const LONGEST_TRIAL_S: i64 = 10;

type Difference = (Invariant, String);

/// Returns false if the cluster does not heal, so that further steps would prove nothing.
pub fn heal(run: &mut Run) -> Result<bool> {
    faults::end_all(run)?;
    for node in run.topology.nodes() {
        lifecycle::revive(run, node)?;
    }
    run.finish_jobs()?;
    if run.ledger.has_unknown_outcome() {
        run.sleep(LATE_COMMIT)?;
    }
    let start = now();
    let mut remedied = BTreeSet::new();
    let mut last = None;
    let mut had_most_authorities = false;
    let has_healed = loop {
        let waited = now() - start;
        let Some(found) = inspect(run)? else { break true };
        had_most_authorities |= trusts_most_authorities();
        let waits = waits_in_a_row(run) + u32::from(had_most_authorities);
        if waited > CONVERGENCE + DAMPING * waits {
            run.report.violation(found.0, found.1);
            break false;
        }
        if waited > PATIENCE {
            if last.as_ref() != Some(&found) {
                run.report.say(format!("  waiting: {:.300}", found.1));
            }
            last = Some(found);
            remedy(run, &mut remedied)?;
        }
        run.sleep(Duration::from_millis(500).max(waited / 8))?;
    };
    run.report.count("heals");
    logs::judge(run);
    for host in Host::MACHINES {
        run.world[host].causes.clear();
    }
    Ok(has_healed)
}

/// The minute until an old CA is dropped begins only when expired certificates have been renewed.
fn waits_in_a_row(run: &Run) -> u32 {
    let status = http::api(Host::D1, "status");
    let mut servers = items(&status["services"]).iter().flat_map(|it| items(&it["servers"]));
    let had = |cause| u32::from(run.world.any_had(cause));
    let is_damped = servers.any(|server| !server["steady_ms"].is_null());
    let in_a_row = had(Cause::ExpiredCertificates) + had(Cause::FormerDirector);
    in_a_row.max(had(Cause::ClockStep)).max(is_damped.into())
}

/// A cluster that trusts as many CAs as it can must drop old ones before it replaces another.
fn trusts_most_authorities() -> bool {
    let status = http::api(Host::D1, "status");
    1 + items(&status["cluster"]["security"]["other_authorities"]).len() >= MAX_AUTHORITIES
}

/// Joins the nodes that have left. Returns true once all are members.
pub fn readmit(run: &mut Run) -> Result<bool> {
    let mut nodes = run.topology.nodes();
    nodes.retain(|&node| run.world[node].may_have_left);
    for &node in &nodes {
        lifecycle::rejoin(run, node, Manner::default())?;
        run.finish_jobs()?;
        run.world[node].may_have_left = !lifecycle::is_member(run, node);
    }
    Ok(nodes.into_iter().all(|node| !run.world[node].may_have_left))
}

/// An `apply --verify` that was interrupted leaves its change unconfirmed for two minutes. The
/// operator confirms it, as `status` advises, unless a command has said that it stays.
pub fn confirm_abandoned(run: &mut Run) -> Result<()> {
    let Some(director) = run.director(None) else { return Ok(()) };
    let history = http::api(director, "history?limit=1");
    let soon = clock_gettime(ClockId::Realtime).tv_sec + LONGEST_TRIAL_S;
    let revision = history["revision"].as_u64().unwrap_or_default();
    if history["confirm_by_unix_s"].as_i64() > Some(soon)
        && !durability::is_acknowledged(run, revision)
    {
        run.command(director, &format!("confirm {revision}"), Effect::Confirm(Some(revision)))?;
    }
    Ok(())
}

/// A removed server drains for five minutes by default. The operator ends that, as `status` advises.
fn end_long_drains(run: &mut Run) -> Result<()> {
    let Some(director) = run.director(None) else { return Ok(()) };
    let history = http::api(director, "history?limit=1");
    let soon = clock_gettime(ClockId::Realtime).tv_sec + LONGEST_TRIAL_S;
    for server in items(&history["draining"]) {
        if server["until_unix_s"].as_i64() > Some(soon) {
            let [service, address] = ["service", "address"].map(|key| server[key].as_str());
            let name = format!("{}/{}", service.unwrap_or_default(), address.unwrap_or_default());
            run.command(director, &format!("disable {name}"), Effect::Other)?;
        }
    }
    Ok(())
}

/// Returns the first difference from a healthy cluster, with the cheapest tests first. If there is
/// none, the ledger starts anew from the cluster's state.
pub fn inspect(run: &mut Run) -> Result<Option<Difference>> {
    if !readmit(run)? {
        return Ok(Some((Invariant::Convergence, "a node cannot join again".into())));
    }
    confirm_abandoned(run)?;
    end_long_drains(run)?;
    if let Some(split) = cluster::split(run) {
        return Ok(Some((Invariant::Cluster, split)));
    }
    edits::catch_up(run)?;
    Ok(settle(run).err())
}

fn settle(run: &mut Run) -> Result<(), Difference> {
    let broken = |invariant| move |error: anyhow::Error| (invariant, format!("{error:#}"));
    let status = http::api(Host::D1, "status");
    let history = http::api(Host::D1, "history");
    if status["health"] != "ok" && !truth::has_only_flapped(&status) {
        let conditions = items(&status["conditions"]).iter().map(|it| it["message"].to_string());
        return Err((
            Invariant::Truth,
            format!("d1 reports {}", conditions.collect::<Vec<_>>().join(", ")),
        ));
    }
    let is_pending = !history["confirm_by_unix_s"].is_null();
    if is_pending
        && history["revision"].as_u64().is_some_and(|it| durability::is_acknowledged(run, it))
    {
        return Err((Invariant::Durability, "an acknowledged change awaits its rollback".into()));
    }
    if is_pending || !items(&history["draining"]).is_empty() {
        return Err((Invariant::Convergence, "a change is unconfirmed, or a server drains".into()));
    }
    if let Some(alarm) = truth::open_notification(run) {
        return Err((Invariant::Truth, alarm));
    }
    let registers =
        durability::registers(run, &status, &history).map_err(broken(Invariant::Durability))?;
    let revisions = durability::revisions(run, &history).map_err(broken(Invariant::Durability))?;
    let config = revisions.values().next_back().expect("there is a first revision");
    if let Some((group, _)) =
        config.groups().find(|&(group, _)| !run.client.seen(group).is_served())
    {
        return Err((Invariant::Service, format!("requests to {} fail", group.name())));
    }
    kernel::compare_holders(run, config).map_err(broken(Invariant::Convergence))?;
    for node in run.topology.nodes() {
        kernel::compare(run, node, config, &registers).map_err(broken(Invariant::Convergence))?;
    }
    if let Some(alarm) = truth::false_alarm(run) {
        return Err((Invariant::Truth, alarm));
    }
    if !run.files.values().all(ClusterFile::is_settled) {
        return Err((Invariant::Files, "a cluster file is still not loaded".into()));
    }
    run.ledger.settle(revisions, registers);
    run.watch_groups();
    Ok(())
}

/// Applies the manual's fix for one of the conditions that are documented to stay, once for each.
fn remedy(run: &mut Run, remedied: &mut BTreeSet<(String, Host)>) -> Result<()> {
    let conditions = run
        .topology
        .nodes()
        .into_iter()
        .flat_map(|node| items(&http::api(node, "status")["conditions"]).to_vec());
    for condition in conditions.collect::<Vec<Value>>() {
        let code = condition["code"].as_str().unwrap_or_default();
        let named = |key: &str| condition[key].as_str().and_then(Host::named);
        let node = named("node").or(named("subject")).unwrap_or(Host::D1);
        if remedied.contains(&(code.to_owned(), node)) {
            continue;
        }
        let had = |cause| run.world[node].causes.contains(&cause);
        match code {
            "director_suspected" => lifecycle::restart(run, node)?,
            "roles_differ" => drop(lifecycle::set_roles(run, node, Manner::default())?),
            "node_refused" if had(Cause::Departed) => run.world[node].may_have_left = true,
            "node_untrusted" if had(Cause::CaRotation) => {
                lifecycle::join(run, node, node.partner(), Manner::default())?;
            }
            // A director from files that has missed a rotation enrols again, without its data.
            "ca_exposed" if had(Cause::CaRotation) && run.topology.has_files() => {
                let message = condition["message"].as_str().unwrap_or_default();
                for former in Host::PAIR.into_iter().filter(|host| message.contains(host.name())) {
                    disks::expect_new_identity(run, former);
                }
            }
            // A rollback can leave a service with only the servers that were set aside.
            "service_down" if enable_all(run)? => {}
            _ => continue,
        }
        run.report.say(format!("  remedied {code} on {node}"));
        run.report.count("remedies");
        remedied.insert((code.to_owned(), node));
        // The next fix may depend on this one, as a join does on its seed's new certificate.
        return run.finish_jobs();
    }
    Ok(())
}

/// Enables the servers of every service that may have none left. Returns false if there is none.
fn enable_all(run: &mut Run) -> Result<bool> {
    let mut emptied = Group::ALL.to_vec();
    emptied.retain(|&group| !run.has_other_server(group, Host::C));
    for (group, server) in emptied
        .iter()
        .flat_map(|&group| run.topology.servers().into_iter().map(move |server| (group, server)))
        .collect::<Vec<_>>()
    {
        let enable = format!("enable {}/{server}", group.service());
        run.command(
            Host::D1,
            &enable,
            Effect::Write(Register::Halt(group, server), String::new()),
        )?;
        let end = format!("maintenance off {server}");
        run.command(Host::D1, &end, Effect::Write(Register::Maintenance(server), String::new()))?;
    }
    Ok(!emptied.is_empty())
}
