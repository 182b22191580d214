//! Decides whether the agent does what keepalived did: before the swap from its tracks, and after
//! it from its routers and their advertisements. No I/O.

use super::{
    advertisements::{HeardPackets, conflict},
    dump::InstanceState,
    running::RunningRouters,
};
use crate::kernel::VrrpPacket;
use lvs_api::{
    Status,
    status::{VipStatus, VrrpState},
};
use lvs_model::{Fitness, Track, TrackHealth, TrackReport, VipGroup, VipName, state::RuleSet};
use std::{collections::BTreeSet, time::Duration};

/// Short enough for keepalived to resume before a backup with the default interval takes over.
pub(super) const ADOPT_LIMIT: Duration = Duration::from_secs(2);
pub(super) const RECONCILE_LIMIT: Duration = Duration::from_secs(10);

/// Something that is not proved yet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ProofGap {
    pub(super) why: String,
    /// The time after the swap until which it may still clear.
    pub(super) limit: Duration,
    pub(super) weight: Consequence,
}

/// The consequence of a doubt that stays.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Consequence {
    /// None: it only keeps the proof open.
    Wait,
    Warning,
    /// A rollback, unless `--force` is given.
    Forceable,
    Rollback,
}

/// The expectations for all virtual routers.
pub(super) struct Proof {
    routers: Vec<ExpectedRouter>,
    syncs_connections: bool,
}

struct ExpectedRouter {
    group: VipGroup,
    interval: Duration,
    state: InstanceState,
    /// keepalived's effective priority, if it has told or advertised it.
    priority: Option<u8>,
    has_peer: bool,
    sent_by_keepalived: BTreeSet<VrrpPacket>,
    sent: BTreeSet<VrrpPacket>,
    backup_since: Option<Duration>,
    /// When another MASTER was first and last heard.
    rival: Option<(Duration, Duration)>,
}

impl Proof {
    pub(super) fn new(running: &RunningRouters, rules: &RuleSet) -> Self {
        let routers = running.paired(rules).filter_map(|(instance, group)| {
            let group = group?;
            let told = instance.details.as_ref();
            let sent = running.heard.for_group(group).filter(|packet| packet.is_sent);
            let sent: BTreeSet<VrrpPacket> = sent.cloned().collect();
            let advertised = sent.first().and_then(|packet| packet.message.get(2).copied());
            Some(ExpectedRouter {
                group: group.clone(),
                interval: group.vrrp.as_ref()?.interval,
                state: instance.state,
                priority: told.map(|told| told.effective_priority).or(advertised),
                has_peer: !running.heard.peers(group).is_empty()
                    || (told.is_some() && instance.state == InstanceState::Backup),
                sent_by_keepalived: sent,
                sent: BTreeSet::new(),
                backup_since: None,
                rival: None,
            })
        });
        Self { routers: routers.collect(), syncs_connections: rules.ipvs.multicast().is_some() }
    }

    /// The groups of which keepalived is MASTER.
    pub(super) fn master_of(&self) -> BTreeSet<VipName> {
        let masters = self.routers.iter().filter(|router| router.state == InstanceState::Master);
        masters.map(|router| router.group.name.clone()).collect()
    }

    /// Describes what the agent's tracks and checks would change, while it is still beside
    /// keepalived.
    pub(super) fn predict(&self, status: &Status, tracks: &[Track]) -> Vec<String> {
        let mut lines = Vec::new();
        for router in &self.routers {
            let name = &router.group.name;
            let is_master = router.state == InstanceState::Master;
            if router.state == InstanceState::Fault {
                if !is_standby(status, name) {
                    lines.push(format!("it could not become MASTER of {name}, which is in FAULT"));
                }
                continue;
            }
            let effect = if is_master { "give up" } else { "not become MASTER of" };
            if is_standby(status, name) {
                lines.push(format!("it would {effect} {name}: its track makes it a standby"));
            }
            let unfit = group_status(status, name).and_then(|group| degradation(group, status));
            let unfit = unfit.filter(|(fitness, _)| is_master || *fitness <= Fitness::LAST_RESORT);
            lines.extend(unfit.map(|(_, why)| format!("it would {effect} {name}: {why}")));
            lines.extend(self.priority_change(router, status, tracks));
        }
        lines
    }

    fn priority_change(
        &self,
        router: &ExpectedRouter,
        status: &Status,
        tracks: &[Track],
    ) -> Option<String> {
        let name = &router.group.name;
        let instance = router.group.vrrp.as_ref()?;
        let counts = |track: &&Track| {
            self.routers.iter().map(|other| &other.group).any(|other| {
                let sync = other.vrrp.as_ref().and_then(|other| other.sync.as_ref());
                let is_tied =
                    other.name == *name || (sync.is_some() && sync == instance.sync.as_ref());
                is_tied && track.applies_to(&other.name)
            })
        };
        let reports = tracks.iter().filter(counts);
        let reports = reports.filter_map(|track| Some((&track.name, report(status, track)?)));
        let added = reports.clone().map(|(_, report)| report.priority_change).sum();
        let own = instance.priority_of(&status.this, &[&status.this]).with_tracks(added).well;
        let former = router.priority.filter(|former| *former != own)?;
        let causes = reports.filter(|(_, report)| report.weight.is_some()).map(|(name, report)| {
            let verb = if report.state == TrackHealth::Passing { "passes" } else { "fails" };
            format!("; track {name} {verb}")
        });
        let causes: String = causes.collect();
        Some(format!("its priority for {name} would be {own} instead of {former}{causes}"))
    }

    /// Takes the agent's status and the new packets, `waited` after the swap.
    pub(super) fn doubts(
        &mut self,
        status: &Status,
        heard: &HeardPackets,
        waited: Duration,
    ) -> Vec<ProofGap> {
        let mut doubts = Vec::new();
        for router in &mut self.routers {
            let Some(group) = group_status(status, &router.group.name) else { continue };
            if router.state == InstanceState::Master {
                doubts.extend(router.as_master(group, status, heard, waited));
            } else {
                doubts.extend(router.as_backup(group, status, waited));
            }
            doubts.extend(router.priority_doubt(group, status, self.syncs_connections));
        }
        doubts
    }
}

impl ExpectedRouter {
    /// A BACKUP is silent, so it counts as content if the agent sends what keepalived sent.
    /// Otherwise it must stay silent for longer than it waits for a MASTER.
    fn as_master(
        &mut self,
        group: &VipStatus,
        status: &Status,
        heard: &HeardPackets,
        waited: Duration,
    ) -> Option<ProofGap> {
        let name = &self.group.name;
        let doubt = |why, limit| Some(ProofGap { why, limit, weight: Consequence::Rollback });
        self.sent.extend(heard.for_group(&self.group).filter(|packet| packet.is_sent).cloned());
        if !heard.peers(&self.group).is_empty() {
            self.rival = Some((self.rival.map_or(waited, |(first, _)| first), waited));
        }
        if !group.holders.contains(&status.this) {
            let why = group.cannot_hold.get(&status.this).map(|why| format!(" ({why})"));
            return doubt(
                format!("it does not hold {name}{}", why.unwrap_or_default()),
                ADOPT_LIMIT,
            );
        }
        // A router with a very short interval may take over during the swap, and yield again.
        if let Some((first, _)) = self.rival.filter(|(_, last)| waited <= *last + self.interval * 2)
        {
            let limit = first + ADOPT_LIMIT.max(self.interval * 3);
            return doubt(format!("another router has become MASTER of {name} too"), limit);
        }
        let mut conflicts = self.sent.iter().filter_map(|packet| conflict(&self.group, packet));
        if let Some(conflict) = conflicts.next() {
            return doubt(format!("the advertisements of {name} {conflict}"), Duration::ZERO);
        }
        let mut destinations = self.sent_by_keepalived.iter().map(|packet| packet.destination);
        if let Some(to) = destinations.find(|to| self.sent.iter().all(|own| own.destination != *to))
        {
            return doubt(format!("it sends no advertisement of {name} to {to}"), ADOPT_LIMIT);
        }
        let is_alike = !self.sent.is_empty() && self.sent.is_subset(&self.sent_by_keepalived);
        let limit = self.interval * 4 + Duration::from_millis(500);
        (!is_alike).then(|| ProofGap { why: String::new(), limit, weight: Consequence::Wait })
    }

    /// A BACKUP that hears nobody is stopped before its three intervals are over.
    fn as_backup(
        &mut self,
        group: &VipStatus,
        status: &Status,
        waited: Duration,
    ) -> Option<ProofGap> {
        let name = &self.group.name;
        let mut routers = group.vrrp.iter().flat_map(|vrrp| &vrrp.routers);
        let own = routers.find(|router| router.node == status.this);
        let blocker = group.cannot_hold.get(&status.this);
        let unable = |why: &str| ProofGap {
            why: format!("it could not become MASTER of {name}: {why}"),
            limit: RECONCILE_LIMIT,
            weight: if self.state == InstanceState::Fault {
                Consequence::Warning
            } else {
                Consequence::Forceable
            },
        };
        let Some(own) = own else {
            if self.state == InstanceState::Fault && is_standby(status, name) {
                return None;
            }
            let unable = unable(blocker.map_or("it does not take part in VRRP", String::as_str));
            let is_certain =
                degradation(group, status).is_some_and(|(left, _)| left == Fitness::NONE);
            return Some(ProofGap {
                limit: if is_certain { ADOPT_LIMIT } else { unable.limit },
                ..unable
            });
        };
        let since = *self.backup_since.get_or_insert(waited);
        let (why, limit) = match own.state {
            VrrpState::Master if self.has_peer => {
                (format!("it became MASTER of {name}, although another router is"), Duration::ZERO)
            }
            VrrpState::Backup if self.has_peer && own.master.is_none() => (
                format!("it does not hear the MASTER of {name}, and would become a second one"),
                since + (self.interval * 5 / 2).max(Duration::from_secs(1)),
            ),
            VrrpState::Master | VrrpState::Backup => return blocker.map(|why| unable(why)),
        };
        Some(ProofGap { why, limit, weight: Consequence::Rollback })
    }

    fn priority_doubt(
        &self,
        group: &VipStatus,
        status: &Status,
        syncs_connections: bool,
    ) -> Option<ProofGap> {
        let mut routers = group.vrrp.iter().flat_map(|vrrp| &vrrp.routers);
        let own = routers.find(|router| router.node == status.this)?.priority;
        let former =
            self.priority.filter(|former| *former != own && self.state != InstanceState::Fault)?;
        let degraded = degradation(group, status);
        // A BACKUP holds back until it has the MASTER's connections, but takes over if that fails.
        let is_syncing = syncs_connections
            && self.state == InstanceState::Backup
            && degraded.is_some_and(|(fitness, _)| fitness > Fitness::LAST_RESORT);
        let cause = degraded.map_or_default(|(_, why)| format!(" while {why}"));
        Some(ProofGap {
            why: format!("its priority for {} is {own} instead of {former}{cause}", group.name),
            limit: if is_syncing { Duration::ZERO } else { ADOPT_LIMIT },
            weight: if is_syncing { Consequence::Warning } else { Consequence::Forceable },
        })
    }
}

fn group_status<'a>(status: &'a Status, name: &VipName) -> Option<&'a VipStatus> {
    status.vips.iter().find(|group| group.name == *name)
}

fn is_standby(status: &Status, name: &VipName) -> bool {
    group_status(status, name).is_some_and(|group| group.role_standbys.contains(&status.this))
}

fn degradation<'a>(group: &'a VipStatus, status: &Status) -> Option<(Fitness, &'a str)> {
    let own = group.less_fit.iter().find(|director| director.node == status.this)?;
    Some((Fitness(own.fitness), &own.why))
}

fn report<'a>(status: &'a Status, track: &Track) -> Option<&'a TrackReport> {
    status.nodes.iter().find(|node| node.name == status.this)?.tracks.get(&track.name)
}

/// Names a track that has no result yet.
pub(super) fn lacks_track_results(status: &Status) -> Option<String> {
    let own = status.nodes.iter().find(|node| node.name == status.this)?;
    let (name, _) = own.tracks.iter().find(|(_, report)| report.state == TrackHealth::Pending)?;
    Some(format!("track {name} has no result"))
}

#[cfg(test)]
mod tests;
