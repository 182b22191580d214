//! Keeps the [`RoleRecord`]s up to date, from the current votes and tracks.
//!
//! A takeover has one author, so that a director with an older view cannot record a false one: the
//! active director for a service, and the successor itself for a group. Committed verdicts are not
//! used, because they can be weeks old in a pair without a quorum.

use lvs_base::clock::BootInstant;
use lvs_cluster::{
    directors::{Directors, Unable},
    gossip::ClusterView,
};
use lvs_model::{
    Check, NodeName, RealServer, Service, Track, TrackHealth, TrackKind, TrackReport, VipGroup,
    primary::{Contender, RoleAnswer, RoleOf, RoleRecord, RoleRecords, merge_records},
    state::{ClusterState, FailureKind, Target, Verdict},
    verdict::{ObserverReports, TargetObservers, live_verdict},
};
use std::{collections::BTreeMap, time::Duration};

/// A starting node waits this long for the other directors, whose records may be newer.
const FIRST_GOSSIP_TIME: Duration = Duration::from_secs(2);

/// The inputs from which a node finds the contenders for each role.
#[derive(Clone, Copy)]
pub struct RoleInputs<'a> {
    pub me: &'a NodeName,
    pub tracks: &'a [Track],
    pub state: &'a ClusterState,
    pub view: &'a ClusterView,
    pub reports: &'a ObserverReports<'a>,
    pub observers: &'a TargetObservers,
}

/// The present contest for one role.
#[derive(Debug)]
pub struct Contest {
    role: RoleOf,
    /// The preferred one first, for a role without a history.
    contenders: Vec<Contender>,
    author: Author,
    /// See [`RoleRecord::hand_over`].
    is_conclusive: bool,
    /// The time by which a failure of the primary has been noticed.
    detection_time: Duration,
}

/// The changes that this node may make to a record.
#[derive(PartialEq, Eq, Debug)]
enum Author {
    Nothing,
    /// Everything but the takeovers of contenders with another name.
    As(String),
    Everything,
}

#[derive(Debug)]
pub struct Primaries {
    /// `None` once the other directors have been heard, or the time for that is over.
    listens_until: Option<BootInstant>,
    /// The time at which each rival of a primary becomes stale.
    rivals: BTreeMap<(RoleOf, String), BootInstant>,
}

impl Primaries {
    pub fn new(now: BootInstant) -> Self {
        Self { listens_until: Some(now + FIRST_GOSSIP_TIME), rivals: BTreeMap::new() }
    }

    /// Returns false while this node must not act, because its records may be out of date.
    pub fn has_listened(&mut self, has_heard_all: bool, now: BootInstant) -> bool {
        self.listens_until.take_if(|until| has_heard_all || now >= *until);
        self.listens_until.is_none()
    }

    /// Updates `records` from the `heard` ones of the directors, and from the `contests`.
    pub fn step(
        &mut self,
        records: &mut RoleRecords,
        heard: &RoleRecords,
        contests: &[Contest],
        now: BootInstant,
    ) {
        merge_records(records, heard);
        let mut known = std::mem::take(records);
        for contest in contests {
            records.extend(known.remove_entry(&contest.role));
        }
        let rivals = std::mem::take(&mut self.rivals);
        for contest in contests {
            let record = records
                .entry(contest.role.clone())
                .or_insert_with(|| contest.before_renaming(&known).unwrap_or_default());
            if contest.author == Author::Nothing {
                continue;
            }
            contest.record_answers(record);
            for rival in record.rivals(&contest.contenders) {
                let key = (contest.role.clone(), rival.to_owned());
                let stale_at = rivals.get(&key).copied().unwrap_or(now + contest.detection_time);
                if now < stale_at {
                    self.rivals.insert(key, stale_at);
                } else {
                    record.mark_stale(rival);
                }
            }
        }
        records.retain(|_, record| *record != RoleRecord::default());
        // A rollback may bring back a role that was removed with a stale server.
        known.retain(|_, record| {
            record.has_stale() && !contests.iter().any(|contest| contest.continues(record))
        });
        records.append(&mut known);
    }

    /// The time at which [`Self::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.rivals.values().copied().chain(self.listens_until).min()
    }
}

impl Contest {
    fn record_answers(&self, record: &mut RoleRecord) {
        record.note_answers(&self.contenders);
        let Some(successor) = record.successor(&self.contenders) else { return };
        if !matches!(&self.author, Author::As(me) if me != successor) {
            record.hand_over(successor, &self.contenders, self.is_conclusive);
        }
    }

    /// The record of a role that no longer exists, and whose primary competes for this one.
    fn before_renaming(&self, former: &RoleRecords) -> Option<RoleRecord> {
        former.values().filter(|record| self.continues(record)).max().cloned()
    }

    fn continues(&self, record: &RoleRecord) -> bool {
        self.contenders.iter().any(|other| record.primary() == Some(&other.name))
    }
}

impl RoleInputs<'_> {
    /// One for each role of the `services` that select one, and of the groups with such a track.
    pub fn contests(self, services: &[&Service]) -> Vec<Contest> {
        let mut contests = Vec::new();
        for service in services {
            contests.extend([true, false].map(|is_ipv4| self.of_service(service, is_ipv4)));
        }
        if self.state.is_director(self.me) {
            contests.extend(self.state.rules.vips.values().map(|group| self.of_group(group)));
        }
        contests.into_iter().flatten().collect()
    }

    fn of_service(self, service: &Service, is_ipv4: bool) -> Option<Contest> {
        let mut servers: Vec<&RealServer> = service.servers.values().collect();
        servers
            .retain(|server| server.address.is_ipv4() == is_ipv4 && service.selects_role(server));
        servers.sort_by_key(|server| self.state.up_since(&Target::for_server(service, server)));
        let (role, _) = RoleOf::server(service, servers.first()?);
        let checks = || servers.iter().flat_map(|server| service.checks_of(server));
        let is_external =
            self.state.rules.vips.get(&service.vip).is_some_and(VipGroup::is_external);
        let is_active = self.view.is_active(self.me, &service.vip)
            || (is_external && self.state.is_director(self.me));
        let detection_time = |check: &Check| check.interval * check.fall.into() + check.timeout;
        Some(Contest {
            role,
            contenders: servers.iter().map(|server| self.server(service, server)).collect(),
            author: if is_active { Author::Everything } else { Author::Nothing },
            is_conclusive: !checks().any(Check::takes_stop_for_standby),
            detection_time: checks().map(detection_time).max().unwrap_or_default(),
        })
    }

    fn server(self, service: &Service, server: &RealServer) -> Contender {
        let target = Target::for_server(service, server);
        let answer = match live_verdict(self.me, self.state, self.reports, self.observers, &target)
        {
            Some((Verdict::Up, _)) => RoleAnswer::Claims,
            Some((Verdict::Down, Some(FailureKind::Standby))) => RoleAnswer::Standby,
            Some((Verdict::Down, _)) => RoleAnswer::None,
            None if self.state.failure_of(&target).is_some() => RoleAnswer::None,
            None => RoleAnswer::Pending,
        };
        let overrides = self.state.maintenance.get(&target).cloned().unwrap_or_default();
        let weight = overrides.weight.map_or(server.weight, |weight| weight.value);
        let (_, name) = RoleOf::server(service, server);
        Contender { name, answer, is_in_service: overrides.halt.is_none() && weight.0 > 0 }
    }

    fn of_group(self, group: &VipGroup) -> Option<Contest> {
        let own =
            || self.tracks.iter().filter(|own| own.selects_role && own.applies_to(&group.name));
        let detection_time =
            own().map(|track| track.interval * track.fall.into() + track.timeout).max()?;
        let takes_stop_for_standby = |track: &Track| match &track.kind {
            TrackKind::Check { check, .. } => check.kind.only_finds_program(),
            other => matches!(other, TrackKind::Process(_)),
        };
        let holder = Directors::new(self.state, self.view).latest_holder(&group.name);
        let mut directors: Vec<&NodeName> = self.state.directors().map(|node| &node.name).collect();
        directors.sort_by_key(|name| Some(*name) != holder);
        Some(Contest {
            role: RoleOf::Group(group.name.clone()),
            contenders: directors.into_iter().map(|name| self.director(name, group)).collect(),
            author: Author::As(self.me.to_string()),
            is_conclusive: !own().any(takes_stop_for_standby),
            // A dead director's last report stands until gossip misses it.
            detection_time: detection_time + self.state.timing.ttl() * 2,
        })
    }

    fn director(self, name: &NodeName, group: &VipGroup) -> Contender {
        let peer = self.view.nodes.get(name).filter(|peer| peer.live);
        let reports: Vec<&TrackReport> = peer
            .into_iter()
            .flat_map(|peer| peer.tracks.values())
            .filter(|report| report.selects_role && report.applies_to(&group.name))
            .collect();
        let any_is = |state| reports.iter().any(|report| report.state == state);
        let answer = if reports.iter().any(|report| report.no_answer) {
            RoleAnswer::None
        } else if any_is(TrackHealth::Failing) {
            RoleAnswer::Standby
        } else if reports.is_empty() || any_is(TrackHealth::Refused) {
            RoleAnswer::None
        } else if any_is(TrackHealth::Pending) {
            RoleAnswer::Pending
        } else {
            RoleAnswer::Claims
        };
        let is_withdrawn = peer.and_then(|peer| peer.info.as_ref()).is_some_and(|of| of.withdrawn);
        let is_in_service = !is_withdrawn && Unable::by_state(self.state, name, group).is_none();
        Contender { name: name.to_string(), answer, is_in_service }
    }
}

#[cfg(test)]
mod tests;
