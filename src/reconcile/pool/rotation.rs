//! Chooses the servers that get the new clients of one address family. No I/O.

use super::{
    candidate::{Candidate, ServerReadiness, is_in_use},
    evidence::PoolEvidence,
};
use crate::{clients::ClientGroup, decision::Class};
use lvs_model::{Service, state::FailureKind};
use std::time::Duration;

/// Failures this close together, plus two intervals of the check, may have a common cause.
const SAME_TIME: Duration = Duration::from_secs(10);

/// The reason why a server gets new clients.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Ground {
    Floor,
    FailOpen,
    Healthy,
}

/// The outcome for one address family.
pub(super) struct FamilyRotation {
    pub(super) clients: ClientGroup,
    /// By [`Candidate::index`]; `None` for a server that gets no new clients.
    pub(super) grounds: Vec<Option<Ground>>,
    pub(super) uses_sorry_server: bool,
    /// False if this director reaches no server at all, so that the fault is probably its own.
    pub(super) trusts_own_probes: bool,
}

impl FamilyRotation {
    /// The rule. Each step only adds servers.
    pub(super) fn choose(
        evidence: &dyn PoolEvidence,
        service: &Service,
        candidates: &[Candidate<'_>],
        clients: ClientGroup,
        below_quorum: bool,
    ) -> Self {
        let mut choice = RotationDraft::new(evidence, service, candidates, clients);
        let fails_open = service.when_down.fail_open;
        if below_quorum && choice.has_sorry_server {
            return Self { uses_sorry_server: true, ..choice.rotation };
        }

        // 1. Healthy servers. Reserves take part, here and below, only if no other is healthy.
        choice.admit_healthy();
        if !choice.rotation.trusts_own_probes {
            choice.admit(&choice.of_class(Class::Unreachable), Ground::Healthy);
        }

        // 2. Slow servers, unless at least half of the pool is idle and can take their clients.
        let slow = choice.failed_as(FailureKind::Slow);
        let busy = choice.busy_in_rotation();
        if fails_open && slow.len() + busy > choice.admitted - busy {
            choice.admit(&slow, Ground::FailOpen);
        }

        // 3. If there is no server yet, those that still respond. The check may be wrong.
        if fails_open && choice.admitted == 0 && !choice.has_sorry_server {
            choice.admit(&choice.still_responding(), Ground::FailOpen);
        }

        // 4. As many as `floor` still lacks.
        choice.admit(&choice.up_to_floor(), Ground::Floor);

        // 5. If there is still none, and none awaits its first result, the sorry server.
        let uses_sorry_server =
            choice.has_sorry_server && choice.admitted == 0 && !choice.awaits_a_result();
        Self { uses_sorry_server, ..choice.rotation }
    }
}

/// A rotation in the making.
struct RotationDraft<'a> {
    evidence: &'a dyn PoolEvidence,
    service: &'a Service,
    /// The servers that these clients can use, without waiting reserves.
    members: Vec<&'a Candidate<'a>>,
    has_sorry_server: bool,
    admitted: usize,
    rotation: FamilyRotation,
}

impl<'a> RotationDraft<'a> {
    fn new(
        evidence: &'a dyn PoolEvidence,
        service: &'a Service,
        candidates: &'a [Candidate<'a>],
        clients: ClientGroup,
    ) -> Self {
        let mut members: Vec<_> =
            candidates.iter().filter(|candidate| clients.can_use(candidate.server)).collect();
        let trusts_own_probes = members.iter().any(|member| {
            member.passes_own_probe
                || (member.class == Class::Healthy && member.path_fault.is_none())
        });
        let counts_as_healthy =
            |class| class == Class::Healthy || (class == Class::Unreachable && !trusts_own_probes);
        let regular = || members.iter().filter(|member| !member.server.backup);
        // A sticky client would stay on a reserve that has merely passed its check first.
        let is_early = regular().any(|member| member.awaits_first_result)
            && !members
                .iter()
                .any(|member| member.server.backup && is_in_use(evidence, service, member.server));
        if is_early || regular().any(|member| counts_as_healthy(member.class)) {
            members.retain(|member| !member.server.backup);
        }
        let grounds = vec![None; candidates.len()];
        Self {
            evidence,
            service,
            members,
            has_sorry_server: clients.sorry_server(service).is_some(),
            admitted: 0,
            rotation: FamilyRotation {
                clients,
                grounds,
                uses_sorry_server: false,
                trusts_own_probes,
            },
        }
    }

    fn admit(&mut self, servers: &[&Candidate<'_>], ground: Ground) {
        for server in servers {
            // Only the floor overrules a reported weight of 0.
            if ground == Ground::Floor || server.share.takes_new() {
                self.rotation.grounds[server.index] = Some(ground);
                self.admitted += 1;
            }
        }
    }

    /// A server that may send clients back waits as a reserve if there is another. It still counts
    /// as admitted, so that no failed server takes its place.
    fn admit_healthy(&mut self) {
        let (looping, direct): (Vec<_>, Vec<_>) = self
            .of_class(Class::Healthy)
            .into_iter()
            .partition(|member| self.evidence.may_send_back(self.service, member.server));
        if direct.is_empty() {
            self.admit(&looping, Ground::Healthy);
        } else {
            self.admit(&direct, Ground::Healthy);
            self.admitted += looping.len();
        }
    }

    fn busy_in_rotation(&self) -> usize {
        let busy = self.members.iter().filter(|member| member.is_busy);
        busy.filter(|member| self.rotation.grounds[member.index].is_some()).count()
    }

    /// The members that are not admitted yet, and meet the condition.
    fn remaining(&self, condition: impl Fn(&Candidate<'_>) -> bool) -> Vec<&'a Candidate<'a>> {
        let members = self.members.iter().copied();
        members
            .filter(|member| self.rotation.grounds[member.index].is_none() && condition(member))
            .collect()
    }

    fn of_class(&self, class: Class) -> Vec<&'a Candidate<'a>> {
        self.remaining(|member| member.class == class)
    }

    fn failed_as(&self, kind: FailureKind) -> Vec<&'a Candidate<'a>> {
        self.remaining(|member| {
            member.failure == Some(kind) && member.share.takes_new() && self.may_recall(member)
        })
    }

    /// Returns true if the server has failed, and clients may be sent to it nevertheless. Writers
    /// must reach neither a server that may be a standby, nor a former primary beside the new one.
    fn may_recall(&self, member: &Candidate<'_>) -> bool {
        let may_have_role =
            self.admitted == 0 && member.failure.is_some_and(|kind| kind <= FailureKind::Hung);
        member.class.has_failed()
            && member.has_vip
            && !member.is_barred
            && (may_have_role || !self.service.selects_role(member.server))
    }

    /// The servers with the mildest kind of failure that leaves them able to respond.
    fn still_responding(&self) -> Vec<&'a Candidate<'a>> {
        let by_kind = [
            failed_together(self.service, self.failed_as(FailureKind::Unhealthy)),
            self.failed_as(FailureKind::Unready),
            self.failed_as(FailureKind::Hung),
        ];
        let mut found = by_kind.into_iter().find(|found| !found.is_empty()).unwrap_or_default();
        // While any server passes, none that says "not me" gets clients.
        if self.members.iter().any(|member| member.is_spare()) {
            found.retain(|member| member.passes_own_probe);
        }
        prefer_regular(found)
    }

    /// The most promising of the remaining servers, until the floor is reached.
    fn up_to_floor(&self) -> Vec<&'a Candidate<'a>> {
        // A server without a verdict only replaces one that has dropped out.
        let dropped_out =
            self.remaining(|member| member.class.has_failed() || member.class == Class::Idle);
        let missing = self.floor().saturating_sub(self.admitted).min(dropped_out.len());
        if missing == 0 {
            return Vec::new();
        }
        let mut found = self.remaining(|member| member.is_spare() || self.may_recall(member));
        found.sort_by_cached_key(|member| {
            (
                member.class != Class::Idle,
                !member.passes_own_probe,
                // Dead servers are all alike.
                member.failure.map_or(FailureKind::Stopped, |kind| kind.min(FailureKind::Stopped)),
                member.server.backup,
                // Its connections survive.
                !is_in_use(self.evidence, self.service, member.server),
            )
        });
        found.truncate(missing);
        found
    }

    fn floor(&self) -> usize {
        let when_down = &self.service.when_down;
        let enabled = self.members.iter().copied().filter(|member| member.class != Class::SetAside);
        let configured = match when_down.floor {
            Some(_) => when_down.min_active(prefer_regular(enabled.collect()).len()),
            None => usize::from(!self.has_sorry_server),
        };
        // One director's probes never empty a pool.
        if self.of_class(Class::Unreachable).is_empty() { configured } else { configured.max(1) }
    }

    fn awaits_a_result(&self) -> bool {
        let mut findings = self.members.iter().map(|member| &member.finding);
        findings.any(|finding| matches!(finding, ServerReadiness::Unfit(why) if why.is_pending()))
    }
}

/// Leaves out the reserves, unless there is nothing else.
fn prefer_regular<'a>(mut servers: Vec<&'a Candidate<'a>>) -> Vec<&'a Candidate<'a>> {
    if servers.iter().any(|candidate| !candidate.server.backup) {
        servers.retain(|candidate| !candidate.server.backup);
    }
    servers
}

/// The largest group that failed at the same time, or all if no two did. A server that has been
/// broken for an hour does not return because the check of the others breaks now.
fn failed_together<'a>(
    service: &Service,
    mut failed: Vec<&'a Candidate<'a>>,
) -> Vec<&'a Candidate<'a>> {
    let interval = service.all_checks().map(|check| check.interval).max().unwrap_or_default();
    let window = SAME_TIME + 2 * interval;
    failed.sort_by_key(|candidate| candidate.failed_at);
    let mut largest = 0..0;
    for (start, first) in failed.iter().enumerate() {
        let end = failed.partition_point(|other| other.failed_at <= first.failed_at + window);
        if end - start >= largest.len() {
            largest = start..end;
        }
    }
    if largest.len() > 1 { failed[largest].to_vec() } else { failed }
}
