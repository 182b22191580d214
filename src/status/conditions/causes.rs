//! Decides which conditions report the same fault, so that only one of them pages. The catalogue
//! names the possible causes of each code, and this file finds them.

use super::cluster::released_groups;
use crate::StatusInput;
use lvs_api::status::VipStatus;
use lvs_model::{
    Code, Condition, ConditionCause, NodeName, Related, Scope, ServerName, Service, ServiceName,
    Severity, VipName,
};
use std::collections::{BTreeMap, BTreeSet};

/// Selects the conditions that may cover another.
#[derive(Clone, Copy)]
struct ConditionPattern<'a> {
    code: Code,
    scope: Scope,
    subject: &'a str,
    /// `None` matches every node.
    node: Option<&'a NodeName>,
}

/// The causes that every condition of a scope has, also one of a later release.
fn common_causes(effect: &Condition) -> &'static [ConditionCause] {
    match effect.scope {
        Scope::Vip | Scope::Service if !effect.is(Code::VipUnheld) => {
            &[(Code::VipUnheld, Related::Group)]
        }
        Scope::Server => &[
            (Code::ServiceDown, Related::Service),
            (Code::DeadServerInPool, Related::Service),
            (Code::NodeUnreachable, Related::Node),
        ],
        Scope::Cluster | Scope::Node | Scope::Vip | Scope::Service => &[],
    }
}

/// What the rules need to know about the cluster.
pub(super) struct CauseContext<'a> {
    input: &'a StatusInput<'a>,
    /// The groups that have no active director because there is no quorum.
    released: BTreeSet<VipName>,
    /// The groups that are announced by BGP and have no active director.
    unannounced: Vec<VipName>,
    holders: BTreeMap<VipName, NodeName>,
}

impl<'a> CauseContext<'a> {
    pub(super) fn new(input: &'a StatusInput<'a>, vips: &[VipStatus]) -> Self {
        let unannounced = vips.iter().filter(|vip| !vip.bgp.is_empty() && vip.holders.is_empty());
        let holder = |vip: &VipStatus| Some((vip.name.clone(), vip.holder.clone()?));
        Self {
            input,
            released: released_groups(input, vips).into_iter().collect(),
            unannounced: unannounced.map(|vip| vip.name.clone()).collect(),
            holders: vips.iter().filter_map(holder).collect(),
        }
    }

    /// Sets `covered_by` of every condition, which also discards what another node has claimed.
    pub(super) fn mark(&self, conditions: &mut [Condition]) {
        for (index, root) in self.roots(conditions).into_iter().enumerate() {
            conditions[index].covered_by = root.map(|root| conditions[root].name());
        }
    }

    /// Returns for each condition the index of the uncovered one that covers it, if any.
    fn roots(&self, conditions: &[Condition]) -> Vec<Option<usize>> {
        let mut by_name = BTreeMap::<(&str, Scope, &str), Vec<usize>>::new();
        for (index, of) in conditions.iter().enumerate() {
            by_name
                .entry((of.code.as_str(), of.scope, of.subject.as_str()))
                .or_default()
                .push(index);
        }
        let cause = |effect: &Condition| {
            let patterns = Some(effect).filter(|of| of.severity > Severity::Info);
            patterns.into_iter().flat_map(|of| self.patterns(of)).find_map(|pattern| {
                let found = by_name.get(&(pattern.code.name(), pattern.scope, pattern.subject))?;
                found.iter().copied().find(|index| {
                    let cause = &conditions[*index];
                    cause.severity >= effect.severity
                        && pattern.node.is_none_or(|node| cause.node.as_ref() == Some(node))
                })
            })
        };
        let direct: Vec<Option<usize>> = conditions.iter().map(cause).collect();
        // The catalogue has no circle. If one were added, its conditions would all page.
        let root = |first: &Option<usize>| {
            let chain = std::iter::successors(*first, |index| direct[*index]);
            chain.take(direct.len()).find(|index| direct[*index].is_none())
        };
        direct.iter().map(root).collect()
    }

    /// Lists what can cover `effect`, the most basic fault first.
    fn patterns<'c>(&'c self, effect: &'c Condition) -> Vec<ConditionPattern<'c>> {
        let own = effect.known_code().into_iter().flat_map(|code| code.entry().causes());
        let causes = common_causes(effect).iter().copied().chain(own);
        causes.flat_map(|cause| self.locate(cause, effect)).collect()
    }

    /// The subjects that a cause of `effect` can have.
    fn locate<'c>(
        &'c self,
        (code, on): ConditionCause,
        effect: &'c Condition,
    ) -> Vec<ConditionPattern<'c>> {
        let StatusInput { me, state, raft, view, .. } = self.input;
        let any = |scope, subject: &'c str| ConditionPattern { code, scope, subject, node: None };
        let of_node = |node: &'c NodeName| any(Scope::Node, node.as_str());
        let of_group = |vip: &'c VipName| any(Scope::Vip, vip.as_str());
        let on_same_node = |vip| ConditionPattern { node: effect.node.as_ref(), ..of_group(vip) };
        // A named service is covered through its VIP group instead.
        let is_named_service = matches!(effect.scope, Scope::Service | Scope::Server);
        let cluster_if = |applies: bool| {
            Vec::from_iter((applies && !is_named_service).then(|| any(Scope::Cluster, "cluster")))
        };
        let member = effect.node.as_ref().and_then(|name| state.nodes.get(name));
        let is_director = member.is_some_and(|node| state.is_director(&node.name));
        let group = || self.group_of(effect).into_iter();
        match on {
            Related::Cluster => cluster_if(true),
            Related::ClusterIfDirector => cluster_if(is_director),
            Related::ClusterIfVoter => {
                cluster_if(member.is_some_and(|node| raft.voters.contains(&node.id)))
            }
            Related::ClusterIfReleased => cluster_if(group().any(|of| self.released.contains(of))),
            Related::RespondingNode => {
                Vec::from_iter((!raft.quorum && !is_named_service).then(|| of_node(me)))
            }
            Related::Node => Vec::from_iter(self.node_of(effect).map(of_node)),
            Related::ActiveDirector => {
                group().filter_map(|vip| self.holders.get(vip)).map(of_node).collect()
            }
            Related::Group => group().map(of_group).collect(),
            Related::GroupOnNode => group().map(on_same_node).collect(),
            Related::GroupsOfDegradedNode => {
                let peer = member.and_then(|node| view.nodes.get(&node.name));
                peer.into_iter().flat_map(|peer| peer.degraded.keys()).map(on_same_node).collect()
            }
            Related::UnannouncedGroups => {
                self.unannounced.iter().filter(|_| is_director).map(of_group).collect()
            }
            Related::Service => {
                Vec::from_iter(service_of(effect).map(|of| any(Scope::Service, of)))
            }
        }
    }

    fn group_of(&self, effect: &Condition) -> Option<&VipName> {
        if effect.scope == Scope::Vip {
            let vips = &self.input.state.rules.vips;
            return vips.get(&effect.subject.parse::<VipName>().ok()?).map(|group| &group.name);
        }
        self.service(service_of(effect)?).map(|service| &service.vip)
    }

    fn node_of<'c>(&'c self, effect: &'c Condition) -> Option<&'c NodeName> {
        if effect.scope != Scope::Server {
            return effect.node.as_ref();
        }
        let (service, server) = effect.subject.split_once('/')?;
        let server = self.service(service)?.servers.get(&server.parse::<ServerName>().ok()?)?;
        self.input.state.node_of(server).map(|node| &node.name)
    }

    fn service(&self, name: &str) -> Option<&Service> {
        self.input
            .state
            .rules
            .services
            .get(&name.parse::<ServiceName>().ok()?)
            .map(|service| &**service)
    }
}

/// The name of a condition's service, or that of its server.
fn service_of(effect: &Condition) -> Option<&str> {
    match effect.scope {
        Scope::Service => Some(&effect.subject),
        Scope::Server => effect.subject.split_once('/').map(|(service, _)| service),
        Scope::Cluster | Scope::Node | Scope::Vip => None,
    }
}
