//! Improvements over the original's behaviour: suggested by default, applied on request.

use crate::{
    Suggestion,
    plan::{Check, ElectionDraft, Group, Plan},
    table::{OutputTable, OutputValue},
};
use lvs_config::value::MAX_ADDRESSES;
use lvs_model::DurationText;
use std::{cmp::Reverse, time::Duration};

/// An improvement's code, description and edit. The edit returns true if it changed the plan.
type Improvement = (&'static str, &'static str, fn(&mut Plan) -> bool);

const IMPROVEMENTS: [Improvement; 8] = [
    (
        "fast-checks",
        "Probe servers every second, confirm a failure at once, and readmit a server after two \
         successes. Scripts keep their timing.",
        fast_checks,
    ),
    (
        "floor",
        "Keep servers in rotation if most of them are slow or none of them passes, so that a load \
         peak or a wrong check cannot empty a pool (remove `floor = 0`).",
        |plan| remove_from_services(plan, "floor"),
    ),
    (
        "in-path",
        "Also check that each server answers for the VIP (remove `in_path = false`).",
        |plan| edit_checks(plan, |check| check.remove("in_path")),
    ),
    (
        "vip-probe",
        "Probe each service through its VIP, and fail over if the director does not forward \
         (remove `vip_probe = false`).",
        |plan| remove_from_services(plan, "vip_probe"),
    ),
    ("http-1.1", "Send HTTP/1.1 in checks, as clients do.", |plan| {
        edit_checks(plan, |check| check.remove("version"))
    }),
    (
        "lease",
        "Replace VRRP with the lease, which fails over in under a second. It needs lvs-agent on \
         all directors, and three nodes for a quorum.",
        |plan| plan.groups.iter_mut().map(use_lease).filter(|changed| *changed).count() > 0,
    ),
    (
        "connection-sync",
        "Sync connections over the agents' encrypted connections instead of multicast (remove \
         [ipvs.sync]). It needs lvs-agent on all directors.",
        |plan| plan.sync.take().is_some(),
    ),
    (
        "process-tracks",
        "Track processes directly instead of running killall, pidof or pgrep as root.",
        track_processes,
    ),
];

/// Lists the improvements that concern `plan`, and makes them if `apply` is set.
pub(crate) fn suggest(plan: &mut Plan, apply: bool) -> Vec<Suggestion> {
    let mut copy = (!apply).then(|| plan.clone());
    let plan = copy.as_mut().unwrap_or(plan);
    let relevant = IMPROVEMENTS.into_iter().filter(|(_, _, edit)| edit(plan));
    relevant.map(|(code, text, _)| Suggestion { code, text, applied: apply }).collect()
}

fn remove_from_services(plan: &mut Plan, key: &str) -> bool {
    let removals = plan.services.iter_mut().map(|service| service.keys.remove(key));
    removals.filter(|removed| *removed).count() > 0
}

fn edit_checks(plan: &mut Plan, edit: impl Fn(&mut OutputTable) -> bool) -> bool {
    let servers = plan.services.iter_mut().flat_map(|service| &mut service.servers);
    let checks = servers.flat_map(|server| &mut server.checks);
    checks.map(|Check { keys, .. }| edit(keys)).filter(|changed| *changed).count() > 0
}

fn fast_checks(plan: &mut Plan) -> bool {
    edit_checks(plan, |check| {
        if check.text("type") == Some("script") {
            return false;
        }
        let interval = check.text("interval").and_then(|text| text.parse::<DurationText>().ok());
        if interval.is_some_and(|interval| interval.0 >= Duration::from_secs(1)) {
            check.remove("interval");
        }
        if matches!(check.get("fall"), Some(OutputValue::Number(..=2))) {
            check.remove("fall");
        }
        check.remove("retry");
        check.remove("rise")
    })
}

/// Groups keep VRRP if they use a feature that the lease lacks.
fn use_lease(group: &mut Group) -> bool {
    const VRRP_ONLY: [&str; 3] = ["accept", "virtual_mac", "track_primary"];
    let Some(vrrp) = group.vrrp() else { return false };
    if vrrp.sync.is_some()
        || VRRP_ONLY.iter().any(|key| vrrp.keys.get(key).is_some())
        || group.addresses.iter().any(|address| lvs_model::is_link_scoped(&address.ip))
        || !(1..=MAX_ADDRESSES).contains(&group.addresses.len())
    {
        return false;
    }
    let mut prefer: Vec<usize> = vrrp.priorities.keys().copied().collect();
    prefer.sort_by_key(|director| Reverse(vrrp.priorities[director]));
    // One file alone does not tell which director is preferred.
    if prefer.len() < 2 {
        prefer.clear();
    }
    let preempt = prefer.first().is_some_and(|best| vrrp.preemptions[best].is_some());
    group.election = ElectionDraft::Lease { prefer, preempt };
    true
}

fn track_processes(plan: &mut Plan) -> bool {
    let mut changed = false;
    for track in plan.groups.iter_mut().flat_map(|group| &mut group.tracks) {
        let Some(process) = track.keys.text("command").and_then(tested_process) else { continue };
        track.keys.replace("type", "process");
        for key in ["command", "user", "group", "like_keepalived", "timeout"] {
            track.keys.remove(key);
        }
        track.keys.set("process", process);
        changed = true;
    }
    changed
}

/// Returns the process if a command line only tests that it is running.
fn tested_process(line: &str) -> Option<String> {
    let words: Vec<&str> = line.split(' ').collect();
    let program = words[0].rsplit('/').next()?;
    let (("killall" | "pkill", ["-0", name]) | ("pidof", [name]) | ("pgrep", ["-x", name])) =
        (program, &words[1..])
    else {
        return None;
    };
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    (name.len() <= 15 && name.chars().all(is_plain)).then(|| (*name).to_owned())
}
