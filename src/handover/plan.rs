//! Decides what a director does when VIP groups move: its nftables rules, and the jobs to start.
//! No I/O.

use super::{
    drained::{DrainedServers, drained_servers},
    groups::{Cached, Forwarded, vips},
    places::{Places, sightings},
    rivals::Rivals,
    transits::{GroupNames, Transits},
};
use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::{ClusterView, NodeView};
use lvs_kernel::io::HandoverRules;
use lvs_model::{Mac, NodeName, Ownership, state::ClusterState};
use std::{
    collections::BTreeSet,
    mem::replace,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

pub struct Inputs {
    pub me: NodeName,
    pub state: Arc<ClusterState>,
    pub view: Arc<ClusterView>,
    pub ownership: Ownership,
    pub is_withdrawn: bool,
}

/// Work that runs beside the following steps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Job {
    /// These VIPs have just arrived: delete the conntrack entries from before.
    ForgetFlows(BTreeSet<IpAddr>),
    /// These services have just got source NAT here: apply it to the flows that came earlier.
    TranslateEarlyFlows(BTreeSet<SocketAddr>),
    /// These servers have just been drained: find out whether their synced connections still exist.
    VerifyInherited(DrainedServers),
    /// Copy the connections of groups that have just come from this director.
    CopyFromHolder(NodeName, GroupNames),
    /// Copy them from any director that has held these groups unnoticed.
    CopyFromRivals(GroupNames),
    /// These groups have moved between two other directors. The former holder has dropped the
    /// entries that it had yet to relay.
    NoteLoss(GroupNames),
    /// End the connections that could not follow these groups.
    EndStranded(GroupNames),
}

pub struct Plan {
    pub rules: HandoverRules,
    /// Whether groups with services can move between this and other directors.
    pub has_moves: bool,
    /// The groups whose services the reconciler must keep in IPVS, once `rules` are in force.
    pub in_transit: GroupNames,
    pub jobs: Vec<Job>,
    /// The time of the next step, unless an input changes before.
    pub deadline: Option<BootInstant>,
}

/// Remembers the previous step, so that each change starts its job once.
#[derive(Default)]
pub struct Planner {
    forwarded: Cached<Forwarded>,
    masqueraded: BTreeSet<SocketAddr>,
    drained: DrainedServers,
    rivals: Rivals,
}

impl Planner {
    /// `transits` and `places` belong to the caller, because jobs and requests use them too.
    pub fn step(
        &mut self,
        inputs: &Inputs,
        transits: &mut Transits,
        places: &mut Places,
        now: BootInstant,
    ) -> Plan {
        let Inputs { me, state, view, ownership, .. } = inputs;
        let forwarded = self.forwarded.get(state, || Forwarded::new(state, me)).clone();
        // A group is neither held nor on standby until the guard has reported it.
        let reported = forwarded.all.iter().filter(|group| ownership.contains_key(*group));
        let (held, mut standby): (GroupNames, GroupNames) =
            reported.cloned().partition(|group| ownership[group].is_held());

        let held_before = transits.held().clone();
        let mut jobs = self.cleanups(state, &forwarded, &held, &held_before);
        jobs.extend(self.step_transits(inputs, held, transits, now));
        places.step(sightings(state, view, me, ownership), now);
        jobs.extend(unless_empty(places.take_due(now), Job::EndStranded));

        let arriving = transits.arriving();
        let active = transits.active();
        let in_transit = &active & &forwarded.served;
        if inputs.is_withdrawn {
            standby.retain(|group| in_transit.contains(group));
        }
        let paused = transits.paused();
        let macs = other_directors_macs(inputs);
        let mut rules = forwarded.rules(state, &standby, &arriving, &active, &paused, macs);
        rules.quiet_mid_stream.extend(vips(state, places.preemptible().difference(&forwarded.all)));
        rules.invalid_nat = forwarded.invalid_nat(&standby, transits.held(), &transits.recent());
        Plan {
            rules,
            has_moves: !forwarded.all.is_empty() && state.directors().nth(1).is_some(),
            in_transit,
            jobs,
            deadline: transits.deadline().into_iter().chain(places.deadline()).min(),
        }
    }

    /// The jobs for kernel entries that date from before this director had a group or a setting.
    fn cleanups(
        &mut self,
        state: &ClusterState,
        forwarded: &Forwarded,
        held: &GroupNames,
        held_before: &GroupNames,
    ) -> Vec<Job> {
        let masqueraded_before = replace(&mut self.masqueraded, forwarded.masqueraded(held));
        let drained_before = replace(&mut self.drained, drained_servers(state, held));
        let jobs = [
            unless_empty(vips(state, held.difference(held_before)), Job::ForgetFlows),
            unless_empty(&self.masqueraded - &masqueraded_before, Job::TranslateEarlyFlows),
            unless_empty(&self.drained - &drained_before, Job::VerifyInherited),
        ];
        jobs.into_iter().flatten().collect()
    }

    /// Records where each group is now. Returns the jobs for connections that another director has
    /// seen, and this one may lack.
    fn step_transits(
        &mut self,
        inputs: &Inputs,
        held: GroupNames,
        transits: &mut Transits,
        now: BootInstant,
    ) -> Vec<Job> {
        let mut reachable = BTreeSet::new();
        let mut held_elsewhere = Vec::new();
        for (name, node) in other_directors(inputs).filter(|(_, node)| node.live) {
            reachable.insert(name.clone());
            let groups = node.holding.iter().filter(|(_, holding)| holding.is_held());
            held_elsewhere.extend(groups.map(|(group, _)| (group, name)));
        }
        let taken = transits.step(held, held_elsewhere.into_iter(), now);
        transits.contest(&self.rivals.step(&inputs.ownership, reachable), now);
        let mut jobs = Vec::from_iter(unless_empty(transits.take_passed_by(), Job::NoteLoss));
        jobs.extend(taken.into_iter().map(|(from, groups)| Job::CopyFromHolder(from, groups)));
        jobs.extend(unless_empty(transits.take_contested(), Job::CopyFromRivals));
        jobs
    }
}

fn unless_empty<T>(items: BTreeSet<T>, job: fn(BTreeSet<T>) -> Job) -> Option<Job> {
    (!items.is_empty()).then(|| job(items))
}

fn other_directors(inputs: &Inputs) -> impl Iterator<Item = (&NodeName, &NodeView)> {
    let others = inputs.state.directors().filter(|record| record.name != inputs.me);
    others.filter_map(|record| inputs.view.nodes.get_key_value(&record.name))
}

fn other_directors_macs(inputs: &Inputs) -> BTreeSet<Mac> {
    let lans = other_directors(inputs).flat_map(|(_, node)| node.neighbours.lans.values());
    lans.map(|lan| lan.mac).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Holding,
        state::fixture::{cluster, name},
    };

    #[test]
    fn announced_takeover_copies_once_and_withholds_resets() {
        let front: GroupNames = [name("front")].into();
        let mut planner = Planner::default();
        let mut transits = Transits::default();
        let now = BootInstant::default();
        transits.expect(&name("d2"), &front, now);
        let inputs = Inputs {
            me: name("d1"),
            state: Arc::new(cluster()),
            view: Arc::default(),
            ownership: [(name("front"), Holding::Held { epoch: 1, since_unix_ms: 0 })].into(),
            is_withdrawn: false,
        };
        let addresses = vips(&inputs.state, front.iter());
        let mut places = Places::default();
        let plan = planner.step(&inputs, &mut transits, &mut places, now);
        let copy = Job::CopyFromHolder(name("d2"), front.clone());
        assert_eq!(plan.jobs, [Job::ForgetFlows(addresses.clone()), copy]);
        assert_eq!(plan.rules.quiet_mid_stream, addresses);

        transits.arrived(&front);
        let plan = planner.step(&inputs, &mut transits, &mut places, now);
        assert_eq!((plan.jobs, plan.rules), (Vec::new(), HandoverRules::default()));
    }
}
