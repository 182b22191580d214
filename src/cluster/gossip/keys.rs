//! Encodes a node state as gossip keys and values, and parses them. Values are single short lines.
//! Unknown or invalid entries are skipped.
//!
//! | key | value |
//! |---|---|
//! | `facts` | JSON of `NodeInfo` |
//! | `obs/SERVICE/SERVER` | `up\|suspect\|down\|unable\|late FINGERPRINT SINCE_UNIX_MS REASON` |
//! | `why/SERVICE/SERVER` | typed notes of that observation, if any |
//! | `up`, `up/BLOCK` | bitmap of the servers that are up and have no `obs` entry |
//! | `place/VIP` | `yes` or `no WHY` |
//! | `hold/VIP` | the director's state for the group, see below |
//! | `fit/VIP` | `FITNESS WHY`, while the director is degraded for the group |
//! | `off/VIP` | an administrator moved the group off this director, which then does not preempt |
//! | `claim/VIP` | `UNIX_MS` at which a script or hook of the director last ran for `MASTER` |
//! | `bgp/VIP` | JSON of the director's [`Announcement`] |
//! | `track/NAME` | JSON of the `TrackReport` |
//! | `role/KIND/NAME` | JSON of the director's `RoleRecord` for a service or group |
//! | `net` | JSON of [`NodeNetwork`] |
//! | `vs` | `NAME…`: the IPVS sysctls that exist on a director |
//! | `used/VIP:PORT` | `ADDRESS…` of a few recent clients of a program on the director |
//! | `lan/INTERFACE` | `MAC NETWORK…` |
//! | `arp/ADDRESS` | `MAC…` that answer for another node's VIP, unless only the holder does |
//! | `stale/ADDRESS` | `GATEWAY` that has a stale neighbour entry for this node's VIP |
//! | `cond/N` | JSON of a condition detected locally |
//! | `probe/KIND/NAME` | JSON of one part of the `VipProbeReport` |
//! | `rev` | revision of the cluster configuration |
//! | `late` | present while the agent is short of CPU time or memory |
//! | `informed` | present once a director knows the health of at least one server |
//! | `bye` | present while the node is stopping |
//! | `sig` | `COUNTER SIGNATURE`; written last on every change |
//!
//! In `obs`, `:WEIGHT` follows the first word if the check reported a weight. `hold` is one of
//! `held EPOCH SINCE_UNIX_MS`, `fallback SINCE_UNIX_MS`, `master PRIORITY SINCE_UNIX_MS`,
//! `backup PRIORITY [MASTER]` and `not-held [WHY]`.

mod conditions;
mod neighbours;
mod notes;
mod up_bitmap;
mod vip_probes;

use super::view::{NodeInfo, NodeState, NodeView};
use lvs_base::text::characters::is_unsafe;
use lvs_config::cluster::MAX_CHECKED;
use lvs_model::{
    Degraded, Fitness, Holding, NodeNetwork, VipName, Weight,
    bgp::Announcement,
    state::Target,
    verdict::{HealthState, Observation},
};
use std::collections::BTreeMap;

/// chitchat never splits a value, so one above 65 kB would block all later keys of its node.
pub const MAX_VALUE_BYTES: usize = 2048;
/// `obs` and `why`.
pub const KEYS_PER_SERVER: usize = 2;
/// Limit on keys read per node.
pub const MAX_KEYS: usize = KEYS_PER_SERVER * MAX_CHECKED + 4096;
/// Limit on the length of a reason, in characters.
pub const MAX_REASON_CHARS: usize = 160;

/// Announces that the node is stopping.
pub const BYE: &str = "bye";
pub const LATE: &str = "late";
const INFORMED: &str = "informed";
/// The key of the signature over all others.
pub const SIGNATURE: &str = "sig";

/// Encodes a node state. Also returns the keys that were dropped because their values are too long.
pub fn entries(node_state: &NodeState) -> (BTreeMap<String, String>, Vec<String>) {
    let info = serde_json::to_string(&node_state.info).expect("node info is serialisable");
    let mut all = BTreeMap::from([
        ("facts".to_owned(), info),
        ("rev".to_owned(), node_state.revision.to_string()),
    ]);
    all.extend(node_state.informed.then(|| (INFORMED.to_owned(), String::new())));
    all.extend(
        node_state
            .observations
            .iter()
            .map(|(target, seen)| (format!("obs/{target}"), observation_text(seen))),
    );
    all.extend(
        node_state
            .observations
            .iter()
            .filter_map(|(target, seen)| Some((format!("why/{target}"), notes::value(seen)?))),
    );
    all.extend(up_bitmap::entries(&node_state.up_bitmap));
    all.extend(
        node_state
            .in_place
            .iter()
            .map(|(vip, state)| (format!("place/{vip}"), readiness_text(state))),
    );
    let why = |vip| node_state.hold_blockers.get(vip).map(String::as_str);
    all.extend(
        node_state
            .holding
            .iter()
            .map(|(vip, holding)| (format!("hold/{vip}"), hold_text(*holding, why(vip)))),
    );
    all.extend(
        node_state.degraded.iter().map(|(vip, less)| (format!("fit/{vip}"), fit_text(less))),
    );
    all.extend(node_state.moved_off.iter().map(|vip| (format!("off/{vip}"), String::new())));
    all.extend(node_state.claims.iter().map(|(vip, at)| (format!("claim/{vip}"), at.to_string())));
    all.extend(
        node_state.network.as_ref().map(|network| ("net".to_owned(), network_text(network))),
    );
    let sysctls = node_state
        .network
        .iter()
        .map(|network| &network.ipvs_sysctls)
        .filter(|names| !names.is_empty());
    all.extend(sysctls.map(|names| {
        ("vs".to_owned(), names.iter().map(String::as_str).collect::<Vec<_>>().join(" "))
    }));
    let announcements = node_state.announcements.iter();
    all.extend(announcements.map(|(vip, own)| (format!("bgp/{vip}"), announcement_text(own))));
    all.extend(node_state.tracks.iter().map(|(name, track)| {
        (format!("track/{name}"), serde_json::to_string(track).expect("a track is serialisable"))
    }));
    all.extend(node_state.primaries.iter().map(|(role, record)| {
        (format!("role/{role}"), serde_json::to_string(record).expect("a record is serialisable"))
    }));
    all.extend(neighbours::entries(&node_state.neighbours));
    all.extend(vip_probes::entries(&node_state.vip_probes));
    all.extend(conditions::entries(&node_state.conditions));
    let too_long: Vec<String> =
        all.iter().filter(|(_, v)| v.len() > MAX_VALUE_BYTES).map(|(key, _)| key.clone()).collect();
    all.retain(|_, value| value.len() <= MAX_VALUE_BYTES);
    (all, too_long)
}

/// A node's parsed entries.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ParsedState {
    /// `live` is as reported by the node itself: false only while it is stopping.
    pub view: NodeView,
    /// The first unknown or invalid key.
    pub junk: Option<String>,
}

/// Parses a node's entries.
pub fn read<'a>(entries: impl Iterator<Item = (&'a str, &'a str)>) -> ParsedState {
    let mut parsed =
        ParsedState { view: NodeView { live: true, ..NodeView::default() }, junk: None };
    for (key, value) in entries.take(MAX_KEYS) {
        let is_valid =
            value.len() <= MAX_VALUE_BYTES && read_entry(&mut parsed.view, key, value).is_some();
        if !is_valid && parsed.junk.is_none() {
            parsed.junk = Some(key.chars().take(MAX_REASON_CHARS).collect());
        }
    }
    parsed
}

fn read_entry(view: &mut NodeView, key: &str, value: &str) -> Option<()> {
    match key.split('/').collect::<Vec<_>>()[..] {
        ["facts"] => view.info = Some(read_info(value)?),
        ["rev"] => view.revision = value.parse().ok()?,
        [BYE] => view.live = false,
        [LATE] => view.runs_late = true,
        [INFORMED] => view.informed = true,
        // Verified before parsing.
        [SIGNATURE] => {}
        ["obs", service, server] => {
            let target = Target { service: service.parse().ok()?, server: server.parse().ok()? };
            view.observations.insert(target, read_observation(value)?);
        }
        ["why", service, server] => {
            let target = Target { service: service.parse().ok()?, server: server.parse().ok()? };
            notes::read(view.observations.get_mut(&target)?, value)?;
        }
        ["up"] => view.up_bitmap.index_id = up_bitmap::read_index_id(value)?,
        ["up", block] => {
            view.up_bitmap.blocks.insert(block.parse().ok()?, up_bitmap::read_block(value)?);
        }
        ["place", vip] => {
            view.in_place.insert(vip.parse::<VipName>().ok()?, read_readiness(value)?);
        }
        ["hold", vip] => {
            let vip = vip.parse::<VipName>().ok()?;
            let (holding, why) = read_hold(value)?;
            view.hold_blockers.extend(why.map(|why| (vip.clone(), why)));
            view.holding.insert(vip, holding);
        }
        ["fit", vip] => {
            view.degraded.insert(vip.parse::<VipName>().ok()?, read_fit(value)?);
        }
        ["off", vip] => {
            view.moved_off.insert(vip.parse::<VipName>().ok()?);
        }
        ["claim", vip] => {
            view.claims.insert(vip.parse::<VipName>().ok()?, value.parse().ok()?);
        }
        ["bgp", vip] => {
            let announcement = bounded(serde_json::from_str(value).ok()?);
            view.announcements.insert(vip.parse::<VipName>().ok()?, announcement);
        }
        ["track", name] => {
            view.tracks.insert(name.parse().ok()?, serde_json::from_str(value).ok()?);
        }
        ["role", _, _] => {
            let role = key.strip_prefix("role/")?.parse().ok()?;
            view.primaries.insert(role, serde_json::from_str(value).ok()?);
        }
        ["net"] => {
            view.network = Some(
                serde_json::from_str::<NodeNetwork>(value)
                    .ok()
                    .filter(NodeNetwork::is_valid_gossip)?,
            );
        }
        // Release 0.6.0 lists the clients of floating addresses.
        ["used", _] => {}
        // This sorts after `net`, so the network is already set.
        ["vs"] => view.network.as_mut()?.ipvs_sysctls = value.split(' ').map(one_line).collect(),
        [kind @ ("lan" | "arp" | "stale"), of] => {
            neighbours::read_entry(&mut view.neighbours, kind, of, value)?
        }
        ["probe", kind, name] => vip_probes::read_entry(&mut view.vip_probes, kind, name, value)?,
        ["cond", _] => conditions::read_entry(&mut view.conditions, value)?,
        // A key from a newer version.
        _ => return None,
    }
    Some(())
}

fn read_info(value: &str) -> Option<NodeInfo> {
    let mut info: NodeInfo = serde_json::from_str(value).ok()?;
    let NodeInfo { version, kernel, build, .. } = &mut info;
    for text in
        kernel.iter_mut().chain([version]).chain(&mut build.commit).chain(&mut build.old_guard)
    {
        *text = one_line(text);
    }
    Some(info)
}

/// Truncates text to one line that is safe to print on a terminal.
fn one_line(text: &str) -> String {
    text.chars().map(|c| if is_unsafe(c) { ' ' } else { c }).take(MAX_REASON_CHARS).collect()
}

fn observation_text(observation: &Observation) -> String {
    let Observation { state: seen, reason, weight, since_unix_ms, fingerprint } = observation;
    let seen = match seen {
        HealthState::Up => "up",
        HealthState::Suspect => "suspect",
        HealthState::Down => "down",
        HealthState::Unable => "unable",
        HealthState::Late => "late",
    };
    let weight = weight.map_or_default(|weight| format!(":{}", weight.0));
    format!("{seen}{weight} {fingerprint:08x} {since_unix_ms} {}", one_line(&reason.to_string()))
}

fn read_observation(text: &str) -> Option<Observation> {
    let mut fields = text.splitn(4, ' ');
    let first = fields.next()?;
    let (seen, weight) = match first.split_once(':') {
        None => (first, None),
        Some((seen, weight)) => (seen, Some(Weight(weight.parse().ok()?))),
    };
    let seen = match seen {
        "up" => HealthState::Up,
        "suspect" => HealthState::Suspect,
        "down" => HealthState::Down,
        "unable" => HealthState::Unable,
        "late" => HealthState::Late,
        _ => return None,
    };
    let fingerprint = u32::from_str_radix(fields.next()?, 16).ok()?;
    let since_unix_ms = fields.next()?.parse().ok()?;
    Some(Observation {
        state: seen,
        reason: one_line(fields.next()?).into(),
        weight,
        since_unix_ms,
        fingerprint,
    })
}

fn readiness_text(state: &Result<(), String>) -> String {
    match state {
        Ok(()) => "yes".to_owned(),
        Err(why) => format!("no {}", one_line(why)),
    }
}

fn read_readiness(text: &str) -> Option<Result<(), String>> {
    match text.split_once(' ') {
        None if text == "yes" => Some(Ok(())),
        Some(("no", why)) => Some(Err(one_line(why))),
        None | Some(_) => None,
    }
}

fn hold_text(holding: Holding, why: Option<&str>) -> String {
    match (holding, why) {
        (Holding::Held { epoch, since_unix_ms }, _) => format!("held {epoch} {since_unix_ms}"),
        (Holding::Fallback { since_unix_ms }, _) => format!("fallback {since_unix_ms}"),
        (Holding::Master { since_unix_ms, priority, .. }, _) => {
            format!("master {priority} {since_unix_ms}")
        }
        // An obstacle is reported only for a virtual router that is down.
        (Holding::Backup { priority, master: None }, _) => format!("backup {priority}"),
        (Holding::Backup { priority, master: Some(master) }, _) => {
            format!("backup {priority} {master}")
        }
        (Holding::NotHeld, None) => "not-held".to_owned(),
        (Holding::NotHeld, Some(why)) => format!("not-held {}", one_line(why)),
    }
}

fn read_hold(text: &str) -> Option<(Holding, Option<String>)> {
    match text.split_once(' ') {
        None if text == "not-held" => Some((Holding::NotHeld, None)),
        Some(("not-held", why)) => Some((Holding::NotHeld, Some(one_line(why)))),
        Some(("fallback", since)) => {
            Some((Holding::Fallback { since_unix_ms: since.parse().ok()? }, None))
        }
        Some(("master", rest)) => {
            let (priority, since) = rest.split_once(' ')?;
            Some((
                Holding::Master {
                    since_unix_ms: since.parse().ok()?,
                    priority: priority.parse().ok()?,
                    rivals: 0,
                },
                None,
            ))
        }
        Some(("backup", rest)) => {
            let (priority, master) = match rest.split_once(' ') {
                Some((priority, master)) => (priority, Some(master.parse().ok()?)),
                None => (rest, None),
            };
            Some((Holding::Backup { priority: priority.parse().ok()?, master }, None))
        }
        Some(("held", rest)) => {
            let (epoch, since) = rest.split_once(' ')?;
            Some((
                Holding::Held { epoch: epoch.parse().ok()?, since_unix_ms: since.parse().ok()? },
                None,
            ))
        }
        None | Some(_) => None,
    }
}

/// The value of `fit/VIP` for [`Degraded::copying`]. It is part of the protocol, however that state is
/// displayed.
const FIT_COPYING: &str = "500 open connections are not synced yet";

fn fit_text(degraded: &Degraded) -> String {
    if degraded.is_only_copying() {
        return FIT_COPYING.to_owned();
    }
    format!("{} {}", degraded.fitness, one_line(&degraded.reason()))
}

fn read_fit(text: &str) -> Option<Degraded> {
    if text == FIT_COPYING {
        return Some(Degraded::copying());
    }
    let (fitness, why) = text.split_once(' ')?;
    let fitness = Fitness(fitness.parse().ok()?);
    (fitness < Fitness::FULL).then(|| Degraded::reported(fitness, &one_line(why)))
}

fn announcement_text(announcement: &Announcement) -> String {
    serde_json::to_string(&bounded(announcement.clone())).expect("an announcement is serialisable")
}

/// Makes an announcement fit one value. Requests beyond the limit are granted later.
fn bounded(announcement: Announcement) -> Announcement {
    const MAX_GRANTS: usize = 48;
    Announcement {
        why: announcement.why.as_deref().map(one_line),
        granted: announcement.granted.iter().copied().take(MAX_GRANTS).collect(),
        ..announcement
    }
}

fn network_text(network: &NodeNetwork) -> String {
    serde_json::to_string(network).expect("a network is serialisable")
}

#[cfg(test)]
mod tests;
