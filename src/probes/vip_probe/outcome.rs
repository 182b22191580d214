//! Combines the gossiped reports of all nodes into one outcome for each service. Pure.

use super::{
    belief::{Belief, Doubt, FailureFacts},
    plan::{self, ProbeMode, Unprobed},
    probers::{Candidates, can_probe, may_probe},
    roster::{Bits, Rosters},
};
use lvs_cluster::{
    directors::{Directors, HolderClaim},
    gossip::ClusterView,
};
use lvs_model::{
    HolderEvidence, Layer, NodeName, ProbeFailure, ProbeObstacle, Service, ServiceName, VipName,
    VipProbeReport, WorkingShare, shared::Shared, state::ClusterState,
};
use std::collections::{BTreeMap, BTreeSet};

/// The cluster's view of one service's VIP probe.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome<'a> {
    /// It passes for these probers.
    Passing(Vec<&'a NodeName>),
    /// Clients fail.
    Failing(ConfirmedFailure<'a>),
    /// It fails for a prober, but clients may well be served.
    Doubtful(ConfirmedFailure<'a>, Doubt),
    /// This prober cannot run it, and no other has a result.
    Unable(&'a NodeName, ProbeObstacle),
    /// There is no result for the current holder.
    Unknown,
}

/// A confirmed failure.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConfirmedFailure<'a> {
    /// The active director.
    pub holder: &'a NodeName,
    /// The node that reports it.
    pub prober: &'a NodeName,
    /// Its report.
    pub failure: &'a ProbeFailure,
    /// The share of the VIP group that still works.
    pub working: WorkingShare,
    /// The probe has passed earlier, through any director.
    pub passed_before: bool,
}

impl ConfirmedFailure<'_> {
    /// Whether the holder may give up its VIP for this. Only another director's word counts.
    pub fn blames_holder(&self, state: &ClusterState) -> bool {
        self.failure.layer != Some(Layer::Servers) && state.is_director(self.prober)
    }
}

/// One prober's current report on a group.
struct ProberReport<'a> {
    node: &'a NodeName,
    is_director: bool,
    report: &'a VipProbeReport,
    working: WorkingShare,
    /// `None` if its roster differs because the configuration has just changed.
    passing: Option<Bits>,
}

/// Whether no live node reports a failure, so that there is nothing to work out.
pub fn is_quiet(view: &ClusterView) -> bool {
    view.nodes.values().all(|node| !node.live || node.vip_probes.failures.is_empty())
}

/// The reports that apply to the current holders.
pub struct Outcomes<'a> {
    state: &'a ClusterState,
    view: &'a ClusterView,
    rosters: &'a Rosters,
    holders: BTreeMap<&'a VipName, HolderClaim<'a>>,
    reports: BTreeMap<&'a VipName, Vec<ProberReport<'a>>>,
    candidates: Candidates<'a>,
}

impl<'a> Outcomes<'a> {
    /// `rosters` must belong to the configuration in `state`.
    pub fn new(state: &'a ClusterState, view: &'a ClusterView, rosters: &'a Rosters) -> Self {
        let holders = Directors::new(state, view).sole_holders();
        let mut reports = BTreeMap::<_, Vec<_>>::new();
        for (node, peer) in view
            .nodes
            .iter()
            .filter(|(node, peer)| can_probe(peer) && state.nodes.contains_key(*node))
        {
            for (vip, group) in &peer.vip_probes.groups {
                if holders
                    .get(vip)
                    .is_some_and(|of| (of.node, of.tenure()) == (&group.holder, group.tenure))
                {
                    let passing = rosters
                        .group(vip)
                        .filter(|roster| roster.hash == group.roster)
                        .map(|_| Bits::decode(&group.passing));
                    reports.entry(vip).or_default().push(ProberReport {
                        node,
                        is_director: state.is_director(node),
                        report: &peer.vip_probes,
                        working: group.working,
                        passing,
                    });
                }
            }
        }
        for reports in reports.values_mut() {
            reports.sort_by_key(|prober| !prober.is_director);
        }
        Self {
            state,
            view,
            rosters,
            holders,
            reports,
            candidates: Candidates::collect(state, view),
        }
    }

    /// The reports that count for a service, directors' first. Its real servers cannot probe it.
    fn reports(&self, service: &Service) -> impl Iterator<Item = &ProberReport<'a>> + Clone {
        let all = self.reports.get(&service.vip).into_iter().flatten();
        all.filter(|prober| {
            let is_able = |node| may_probe(self.state, node, service);
            prober.is_director || self.state.nodes.get(prober.node).is_some_and(is_able)
        })
    }

    /// The active director of a group.
    pub fn holder(&self, vip: &VipName) -> Option<HolderClaim<'a>> {
        self.holders.get(vip).copied()
    }

    /// The services with a reported failure, confirmed or not.
    pub fn suspect_services(&self) -> Vec<&'a Service> {
        let names: BTreeSet<&ServiceName> = self
            .reports
            .values()
            .flatten()
            .flat_map(|prober| prober.report.failures.keys())
            .collect();
        let services = names
            .into_iter()
            .filter_map(|name| self.state.rules.services.get(name))
            .map(|service| &**service);
        services.filter(|service| self.failures(service).next().is_some()).collect()
    }

    /// Each prober's failure of a service, confirmed or not.
    pub(super) fn failures(&self, service: &Service) -> impl Iterator<Item = &'a ProbeFailure> {
        self.reports(service).filter_map(|prober| prober.report.failures.get(&service.name))
    }

    /// The shapes of the services that pass at every endpoint for some director.
    pub(super) fn passing_shapes(&self) -> impl Iterator<Item = u64> {
        let groups = self
            .reports
            .iter()
            .filter_map(|(vip, reports)| Some((self.rosters.group(vip)?, reports)));
        groups.flat_map(|(roster, reports)| {
            let services = roster.services.iter().enumerate();
            let passing = services.filter(|(position, (name, _))| {
                reports.iter().any(|prober| {
                    prober.is_director
                        && prober.passes(*position)
                        && !prober.report.obstacles.contains_key(name)
                })
            });
            passing.map(|(_, (_, shape))| *shape)
        })
    }

    /// The outcome of a service, with the evidence that its holder has gossiped.
    pub fn for_service(&self, service: &Service) -> Outcome<'a> {
        let holder = self.holder(&service.vip).and_then(|holder| self.view.nodes.get(holder.node));
        self.with_evidence(
            service,
            holder.and_then(|holder| holder.vip_probes.evidence.get(&service.name)).copied(),
        )
    }

    pub(super) fn with_evidence(
        &self,
        service: &Service,
        evidence: Option<HolderEvidence>,
    ) -> Outcome<'a> {
        let (Some(holder), Some((_, position, _))) =
            (self.holder(&service.vip), self.rosters.find(service))
        else {
            return Outcome::Unknown;
        };
        let reports = self.reports(service);
        let confirmed = reports
            .clone()
            .filter_map(|prober| Some((prober, prober.report.failures.get(&service.name)?)));
        let confirmed = confirmed.filter(|(_, failure)| failure.layer.is_some());
        let Some((prober, failure)) = confirmed.min_by_key(|(prober, failure)| {
            (!prober.is_director, !failure.passed_before, failure.caveat.is_some())
        }) else {
            let passing: Vec<_> = reports
                .clone()
                .filter(|prober| prober.passes(position))
                .map(|prober| prober.node)
                .collect();
            let unable = reports.clone().find_map(|prober| {
                let obstacle = prober.report.obstacles.get(&service.name)?;
                Some(Outcome::Unable(prober.node, *obstacle))
            });
            return if passing.is_empty() {
                unable.unwrap_or(Outcome::Unknown)
            } else {
                Outcome::Passing(passing)
            };
        };
        if evidence.is_some_and(|evidence| evidence.is_pool_empty) {
            return Outcome::Unknown;
        }
        let passed_before =
            failure.passed_before || evidence.is_some_and(|evidence| evidence.passed_before);
        let confirmed_failure = ConfirmedFailure {
            holder: holder.node,
            prober: prober.node,
            failure,
            working: prober.working,
            passed_before,
        };
        let disputes = |prober: &ProberReport<'_>| {
            let has_no_complaint = !prober.report.failures.contains_key(&service.name)
                && !prober.report.obstacles.contains_key(&service.name);
            has_no_complaint && (prober.passing.is_none() || prober.passes(position))
        };
        let facts = FailureFacts {
            failure,
            passed_before,
            evidence,
            is_disputed: reports.clone().any(disputes),
            is_holder_deaf: evidence.is_none() && self.is_deaf(holder.node, prober.node, failure),
        };
        match facts.judge() {
            Belief::Believed => Outcome::Failing(confirmed_failure),
            Belief::Doubted(doubt) => Outcome::Doubtful(confirmed_failure, doubt),
        }
    }

    /// Whether a holder without evidence receives nothing: it does not answer ARP for the VIP
    /// either. One real server's word on that is not enough, unless it is
    /// the `prober`. A director's cannot be required, since few members probe by ARP.
    fn is_deaf(&self, holder: &NodeName, prober: &NodeName, failure: &ProbeFailure) -> bool {
        let info = self.view.nodes.get(holder).and_then(|holder| holder.info.as_ref());
        let vip = failure.address.ip();
        let witnesses = self.view.nodes.iter().filter(|(_, node)| {
            node.live && node.neighbours.answers.get(&vip).is_some_and(BTreeSet::is_empty)
        });
        let is_trusted = |name: &NodeName| name == prober || self.state.is_director(name);
        info.is_some()
            && (witnesses.clone().count() > 1
                || witnesses.clone().any(|(name, _)| is_trusted(name)))
    }

    /// The reason why no member probes a service, if that is the case.
    pub fn unprobed(&self, service: &Shared<Service>, mode: ProbeMode) -> Option<Unprobed> {
        if let Err(unprobed) = plan::endpoints(self.state, self.view, service, mode) {
            return Some(unprobed);
        }
        if self.state.rules.mode_of(&service.vip).uses_bgp() {
            return Some(Unprobed::ByDirectors);
        }
        let Some(holder) = self.holder(&service.vip) else { return Some(Unprobed::NoHolder) };
        if !self
            .candidates
            .probers(&service.vip, holder.node)
            .iter()
            .any(|node| may_probe(self.state, node, service))
        {
            return Some(Unprobed::NoProber);
        }
        (mode == ProbeMode::Continuous && self.rosters.find(service).is_none())
            .then_some(Unprobed::TooMany)
    }
}

impl ProberReport<'_> {
    fn passes(&self, position: usize) -> bool {
        self.passing.as_ref().is_some_and(|bits| bits.get(position))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::{failure, healthy, node, reports};
    use lvs_model::{
        Clients,
        state::fixture::{name, service},
    };

    fn outcome(state: &ClusterState, view: &ClusterView) -> String {
        let rosters = Rosters::from_rules(&state.rules);
        match Outcomes::new(state, view, &rosters).for_service(&state.rules.services[&name("http")])
        {
            Outcome::Failing(confirmed_failure) => {
                format!("fails through {}", confirmed_failure.holder)
            }
            Outcome::Doubtful(_, doubt) => format!("{doubt:?}"),
            other => format!("{other:?}").split('(').next().unwrap().to_owned(),
        }
    }

    /// r1 does not serve `http`, and so may probe it.
    fn with_outsider() -> (ClusterState, ClusterView) {
        let (mut state, view) = healthy();
        service(&mut state.rules).servers.remove(&name("r1"));
        (state, view)
    }

    #[test]
    fn real_server_cannot_fail_or_excuse_its_own_service() {
        let (state, mut view) = healthy();
        reports(&state, &mut view, "r1", Some(failure(Layer::Response)));
        assert_eq!(outcome(&state, &view), "Unknown");
        reports(&state, &mut view, "r1", None);
        reports(&state, &mut view, "d2", Some(failure(Layer::Forwarding)));
        assert_eq!(outcome(&state, &view), "fails through d1");
    }

    #[test]
    fn only_a_directors_probe_moves_the_vip() {
        let (state, mut view) = with_outsider();
        let rosters = Rosters::from_rules(&state.rules);
        let http = &state.rules.services[&name("http")];
        let blames =
            |view: &ClusterView| match Outcomes::new(&state, view, &rosters).for_service(http) {
                Outcome::Failing(confirmed) => Some(confirmed.blames_holder(&state)),
                _ => None,
            };
        reports(&state, &mut view, "r1", None);
        assert_eq!(Outcomes::new(&state, &view, &rosters).passing_shapes().count(), 0);
        reports(&state, &mut view, "r1", Some(failure(Layer::Response)));
        assert_eq!(blames(&view), Some(false));
        let never_passed = ProbeFailure { passed_before: false, ..failure(Layer::Forwarding) };
        reports(&state, &mut view, "d2", Some(never_passed));
        assert_eq!(blames(&view), None);
        reports(&state, &mut view, "d2", Some(failure(Layer::Forwarding)));
        assert_eq!(blames(&view), Some(true));
    }

    #[test]
    fn probe_that_never_passed_counts_if_the_holder_is_deaf() {
        let (state, mut view) = healthy();
        let failure = ProbeFailure { passed_before: false, ..failure(Layer::Forwarding) };
        let vip = failure.address.ip();
        reports(&state, &mut view, "d2", Some(failure));
        assert_eq!(outcome(&state, &view), "NeverPassed");
        node(&mut view, "r1").neighbours.answers.insert(vip, BTreeSet::new());
        assert_eq!(outcome(&state, &view), "NeverPassed", "a real server may be lying");
        node(&mut view, "r2").neighbours.answers.insert(vip, BTreeSet::new());
        assert_eq!(outcome(&state, &view), "fails through d1");
        for server in ["r1", "r2"] {
            node(&mut view, server).neighbours.answers.clear();
        }
        node(&mut view, "d2").neighbours.answers.insert(vip, BTreeSet::new());
        assert_eq!(outcome(&state, &view), "fails through d1");
        let evidence = HolderEvidence { clients: Clients::Earlier, ..HolderEvidence::default() };
        node(&mut view, "d1").vip_probes.evidence.insert(name("http"), evidence);
        assert_eq!(outcome(&state, &view), "NeverPassed", "the switch may isolate the nodes");
    }

    #[test]
    fn one_pass_vetoes_a_failure() {
        let (state, mut view) = with_outsider();
        assert_eq!(outcome(&state, &view), "Unknown");
        reports(&state, &mut view, "d2", Some(failure(Layer::Forwarding)));
        assert_eq!(outcome(&state, &view), "fails through d1");
        reports(&state, &mut view, "r1", None);
        assert_eq!(outcome(&state, &view), "Disputed");
        node(&mut view, "d2").live = false;
        assert_eq!(outcome(&state, &view), "Passing");
    }

    #[test]
    fn unconfirmed_and_outdated_failures_do_not_count() {
        let (state, mut view) = healthy();
        reports(
            &state,
            &mut view,
            "d2",
            Some(ProbeFailure { layer: None, ..failure(Layer::Forwarding) }),
        );
        assert_eq!(outcome(&state, &view), "Unknown");
        reports(&state, &mut view, "d2", Some(failure(Layer::Forwarding)));
        node(&mut view, "d2").vip_probes.groups.values_mut().for_each(|group| group.tenure += 1);
        assert_eq!(outcome(&state, &view), "Unknown");
    }
}
