//! Checks whether a node may be removed or lose the director role, considering the remaining votes,
//! directors and CA keys.

use crate::gossip::ClusterView;
use lvs_model::{Fingerprint, NodeId, NodeName, NodeRecord, state::ClusterState};
use std::collections::BTreeSet;

#[derive(Clone, Copy)]
pub struct RemovalCheck<'a> {
    pub state: &'a ClusterState,
    /// Provides reachability and key inventories.
    pub view: &'a ClusterView,
    pub voters: &'a BTreeSet<NodeId>,
}

impl RemovalCheck<'_> {
    fn is_reachable(&self, id: NodeId) -> bool {
        self.state.node_by_id(id).is_some_and(|node| {
            self.view.nodes.get(&node.name).is_some_and(|reachable| reachable.live)
        })
    }

    /// A member that has missed a CA rotation still gossips, but Raft cannot connect to it.
    fn can_vote(&self, id: NodeId) -> bool {
        let trusts = |ca: Fingerprint| {
            let seen = self.state.node_by_id(id).and_then(|node| self.view.nodes.get(&node.name));
            let info = seen.and_then(|seen| seen.info.as_ref());
            info.is_some_and(|info| info.key_inventory.authorities.contains(&ca))
        };
        self.is_reachable(id) && self.state.security.authorities.issuing.is_none_or(trusts)
    }

    /// Checks that the remaining voters can revoke the node's vote, which happens after it has
    /// left.
    ///
    /// # Errors
    /// A message that is printed after "no quorum:".
    pub fn check_quorum_without(&self, gone: NodeId) -> Result<(), String> {
        if !self.voters.contains(&gone) {
            return Ok(());
        }
        let others: Vec<NodeId> = self.voters.iter().copied().filter(|id| *id != gone).collect();
        let (wanted, there) = match others.len() {
            // A sole voter passes its vote to any other member.
            0 => (
                1,
                self.state
                    .nodes
                    .values()
                    .filter(|node| node.id != gone && self.can_vote(node.id))
                    .count(),
            ),
            others_vote => {
                (others_vote / 2 + 1, others.iter().filter(|id| self.can_vote(**id)).count())
            }
        };
        if there >= wanted {
            return Ok(());
        }
        Err(format!(
            "without that node only {there} of the {wanted} voters needed are reachable: bring \
             others back first, or try again shortly if one is still leaving"
        ))
    }

    /// The reachable directors that have this CA's private key.
    pub fn signers(&self, ca: Fingerprint) -> BTreeSet<&NodeName> {
        let live = self.view.nodes.iter().filter(|(_, node)| node.live);
        let signs = live.filter(|(_, node)| {
            node.info.as_ref().is_some_and(|info| info.key_inventory.signs.contains(&ca))
        });
        signs.map(|(name, _)| name).filter(|name| self.state.is_director(name)).collect()
    }

    /// Refuses to remove the last director, or the last one with the CA key. Without them nothing
    /// can be changed, or no certificate issued.
    ///
    /// # Errors
    /// A message that says what would be lost and what to do first.
    pub fn check_directors_without(&self, gone: &NodeName) -> Result<(), String> {
        let others = self.state.nodes.keys().filter(|name| *name != gone);
        if !self.state.is_director(gone) || others.clone().next().is_none() {
            return Ok(());
        }
        let todo = if self.state.security.uses_external_ca() {
            "join another node whose certificate has lvs-director, or remove the other nodes first"
        } else {
            "make another node a director too (`lvs-agent node set-roles NAME --roles` with its \
             current roles plus director, or join a new one), or remove the other nodes first"
        };
        if !others.clone().any(|name| self.state.is_director(name)) {
            return Err(format!(
                "{gone} is the only director, and the cluster cannot work without one: {todo}"
            ));
        }
        let is_present = |node: &NodeRecord| node.name != *gone && self.is_reachable(node.id);
        if !self.state.directors().any(is_present) {
            return Err(format!(
                "{gone} is the last reachable director, and the others could not be elected \
                 without it: bring one back or add one first"
            ));
        }
        let Some(issuing) = self.state.security.authorities.issuing else { return Ok(()) };
        let signers = self.signers(issuing);
        if signers.contains(gone) && signers.len() == 1 {
            return Err(format!(
                "among the reachable directors, only {gone} has the CA key, which would be lost: \
                 wait until another has fetched it, {todo}"
            ));
        }
        Ok(())
    }

    /// Describes what a permitted removal destroys: the whole cluster with its only node, or all
    /// service with its last reachable director.
    pub fn consequences(&self, gone: &NodeName) -> Option<String> {
        let ClusterState { nodes, rules, security, cluster_id, .. } = self.state;
        if nodes.keys().eq([gone]) {
            let vips = rules.vips.len();
            let services = rules.services.len();
            let rules = match vips + services {
                0 => String::new(),
                _ => format!(
                    "its configuration ({vips} in [[vip]], {services} in [[service]]; save it \
                     with `lvs-agent export`), "
                ),
            };
            let ca = if security.uses_external_ca() {
                ""
            } else {
                ", its CA key, its tokens and remote identities"
            };
            return Some(format!(
                "{gone} is the only node of cluster {cluster_id}, which ends with it: {rules}its \
                 log{ca} will be lost permanently"
            ));
        }
        let others: Vec<&NodeName> =
            nodes.keys().filter(|name| *name != gone && self.state.is_director(name)).collect();
        let is_reachable =
            |name: &&NodeName| nodes.get(*name).is_some_and(|node| self.is_reachable(node.id));
        if !self.state.is_director(gone) || others.iter().any(is_reachable) {
            return None;
        }
        let names: Vec<&str> = others.iter().map(|name| name.as_str()).collect();
        Some(format!(
            "{gone} is the last reachable director: until {} is back, the VIPs are down and the \
             cluster cannot be changed",
            names.join(" or ")
        ))
    }

    /// Returns the upcoming CA if no reachable member has its key, so that the rotation cannot
    /// finish. `me_has` tests for the key on this node.
    pub fn orphaned_upcoming_ca(&self, me_has: impl Fn(&[u8]) -> bool) -> Option<Fingerprint> {
        let authorities = &self.state.security.authorities;
        let upcoming = authorities.upcoming.filter(|ca| self.signers(*ca).is_empty())?;
        authorities.trusted.get(&upcoming).is_none_or(|der| !me_has(der)).then_some(upcoming)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::{KeyInventory, NodeInfo, NodeView};
    use lvs_model::state::{
        Command, SecurityChange,
        fixture::{cluster, name},
    };

    const CA: Fingerprint = Fingerprint([1; 32]);
    const NEXT: Fingerprint = Fingerprint([2; 32]);

    /// A view in which the first list of nodes is reachable and the second has CA keys.
    fn view(
        state: &ClusterState,
        reachable: &[&str],
        signs: &[(&str, Fingerprint)],
    ) -> ClusterView {
        let nodes = state
            .nodes
            .values()
            .filter(|node| reachable.contains(&node.name.as_str()))
            .map(|node| {
                let has = signs
                    .iter()
                    .filter(|(node_name, _)| *node_name == node.name.as_str())
                    .map(|(_, ca)| *ca);
                let authorities = state.security.authorities.issuing.into_iter().collect();
                let holds =
                    KeyInventory { authorities, signs: has.collect(), ..KeyInventory::default() };
                let info = NodeInfo {
                    roles: node.roles.clone(),
                    addr: node.addr,
                    version: String::new(),
                    kernel: Vec::new(),
                    key_inventory: holds,
                    withdrawn: false,
                    lacks_scripts: false,
                    unstarted_units: Default::default(),
                    timing: None,
                    build: Default::default(),
                    replica: Default::default(),
                };
                (
                    node.name.clone(),
                    NodeView { live: true, info: Some(info), ..NodeView::default() },
                )
            });
        ClusterView { nodes: nodes.collect() }
    }

    const ALL: [&str; 4] = ["d1", "d2", "r1", "r2"];

    fn voters(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn remaining_voters_need_a_reachable_majority() {
        let state = cluster();
        let three = voters(&[1, 2, 3]);
        let check = |reachable: &[&str], gone: u64| {
            let view = view(&state, reachable, &[]);
            RemovalCheck { state: &state, view: &view, voters: &three }
                .check_quorum_without(NodeId(gone))
        };
        assert_eq!(check(&ALL, 1), Ok(()));
        assert_eq!(check(&["d1", "d2"], 4), Ok(()), "it does not vote");
        assert!(
            check(&["d1", "d2"], 1)
                .unwrap_err()
                .starts_with("without that node only 1 of the 2 voters")
        );
    }

    #[test]
    fn voter_that_missed_a_ca_rotation_does_not_count() {
        let mut state = cluster();
        state.security.authorities.issuing = Some(NEXT);
        let check = |ca_of_d2| {
            let mut view = view(&state, &ALL, &[]);
            for (node, seen) in &mut view.nodes {
                let ca = if node.as_str() == "d2" { ca_of_d2 } else { NEXT };
                seen.info.as_mut().unwrap().key_inventory.authorities = [ca].into();
            }
            RemovalCheck { state: &state, view: &view, voters: &voters(&[1, 2, 3]) }
                .check_quorum_without(NodeId(3))
        };
        assert_eq!(check(NEXT), Ok(()));
        assert!(check(CA).is_err());
    }

    #[test]
    fn sole_voter_needs_a_reachable_successor() {
        let mut state = cluster();
        let one = voters(&[1]);
        ["r1", "r2"].iter().for_each(|gone| drop(state.apply(&Command::NodeLeft(name(gone)))));
        let check = |reachable: &[&str]| {
            let view = view(&state, reachable, &[]);
            RemovalCheck { state: &state, view: &view, voters: &one }
                .check_quorum_without(NodeId(1))
        };
        assert_eq!(
            check(&["d1", "d2"]),
            Ok(()),
            "the founder of a two-node cluster can be removed"
        );
        assert!(check(&["d1"]).is_err());
    }

    #[test]
    fn last_director_and_last_ca_key_are_protected() {
        let mut state = cluster();
        state.security.authorities.issuing = Some(CA);
        let check = |state: &ClusterState, reachable: &[&str], signs: &[&str], gone: &str| {
            let signs: Vec<_> = signs.iter().map(|node_name| (*node_name, CA)).collect();
            let view = view(state, reachable, &signs);
            let voters = voters(&[1, 2, 3]);
            RemovalCheck { state, view: &view, voters: &voters }
                .check_directors_without(&name(gone))
        };
        assert_eq!(check(&state, &ALL, &["d1", "d2"], "d1"), Ok(()));
        assert_eq!(check(&state, &ALL, &["d1"], "d2"), Ok(()));
        assert_eq!(check(&state, &ALL, &["d1"], "r1"), Ok(()));
        assert!(check(&state, &ALL, &["d1"], "d1").unwrap_err().contains("only d1 has the CA key"));
        assert!(
            check(&state, &["d1", "r1", "r2"], &["d1", "d2"], "d1").is_err(),
            "d2 is unreachable"
        );
        assert_eq!(
            check(&state, &["d1"], &["d1"], "d2"),
            Ok(()),
            "a dead node's key is already lost"
        );
        assert_eq!(
            check(&state, &ALL, &[], "d1"),
            Ok(()),
            "no director has the key, so nothing is lost"
        );
        let refusal = check(&state, &["d1", "r1", "r2"], &[], "d1").unwrap_err();
        assert!(refusal.starts_with("d1 is the last reachable director"), "{refusal}");
        state.apply(&Command::NodeLeft(name("d2"))).unwrap();
        assert!(
            check(&state, &ALL, &["d1"], "d1").unwrap_err().contains("d1 is the only director")
        );
        ["r1", "r2"].iter().for_each(|gone| drop(state.apply(&Command::NodeLeft(name(gone)))));
        assert_eq!(check(&state, &ALL, &["d1"], "d1"), Ok(()), "it is alone");
    }

    #[test]
    fn losing_last_node_or_director_is_described() {
        let mut state = cluster();
        let check = |state: &ClusterState, reachable: &[&str], gone: &str| {
            let view = view(state, reachable, &[]);
            let voters = voters(&[1]);
            RemovalCheck { state, view: &view, voters: &voters }.consequences(&name(gone))
        };
        assert_eq!(check(&state, &ALL, "d1"), None, "d2 remains");
        assert_eq!(check(&state, &["d1", "r1", "r2"], "r1"), None, "it is not a director");
        let last = check(&state, &["d1", "r1", "r2"], "d1").unwrap();
        assert!(last.starts_with("d1 is the last reachable director: until d2 is back"), "{last}");
        ["d2", "r1", "r2"]
            .iter()
            .for_each(|gone| drop(state.apply(&Command::NodeLeft(name(gone)))));
        let alone = check(&state, &["d1"], "d1").unwrap();
        assert!(
            alone.starts_with(&format!(
                "d1 is the only node of cluster {}, which ends with it",
                state.cluster_id
            )),
            "{alone}"
        );
        assert!(
            alone.contains("save it with `lvs-agent export`")
                && alone.ends_with("will be lost permanently"),
            "{alone}"
        );
    }

    #[test]
    fn upcoming_ca_without_key_is_lost() {
        let mut state = cluster();
        state.security.authorities.issuing = Some(CA);
        let check = |state: &ClusterState, signs: &[(&str, Fingerprint)], me_has: bool| {
            let view = view(state, &["d1", "r1"], signs);
            let voters = voters(&[1]);
            RemovalCheck { state, view: &view, voters: &voters }.orphaned_upcoming_ca(|_| me_has)
        };
        assert_eq!(check(&state, &[], false), None, "there is none");
        let added = SecurityChange::AuthorityAdded { fingerprint: NEXT, der: vec![2] };
        state.apply(&Command::Security(added)).unwrap();
        assert_eq!(check(&state, &[("d1", NEXT)], false), None);
        assert_eq!(
            check(&state, &[("d1", CA)], true),
            None,
            "this node has the key but has not reported it yet"
        );
        assert_eq!(
            check(&state, &[("d1", CA), ("d2", NEXT)], false),
            Some(NEXT),
            "d2 is unreachable"
        );
    }
}
