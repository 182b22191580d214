//! The note that real servers have the majority of the votes: what follows, and what changes it. Pure.

use super::conditions::note::Note;
use crate::{
    model::{NodeId, NodeRecord},
    raft::{MAX_VOTERS, Precedence, precedence, voter_limit},
    rules::ClusterState,
};
use std::collections::BTreeSet;

/// `None` while directors and witnesses have half of the votes or more.
///
/// It is a note and no problem. With one director and some real servers all works, the majority goes only with the last
/// server, and by default a director then holds the VIP by fallback. A problem that is always there would hide the others, and wake whoever
/// watches `problems`. What such a cluster cannot do in that hour is to take in a new server, which its operator should know before.
pub(super) fn note(state: &ClusterState, voters: &BTreeSet<NodeId>) -> Option<Note> {
    let is_server = |node: &&NodeRecord| precedence(node) == Precedence::RealServer;
    let voting: Vec<&NodeRecord> = voters.iter().filter_map(|id| state.node_by_id(*id)).collect();
    let servers = names(voting.iter().copied().filter(is_server));
    if servers.len() * 2 <= voting.len() {
        return None;
    }
    let (others, idle): (Vec<&NodeRecord>, _) =
        state.nodes.values().filter(|node| !is_server(node)).partition(|node| voters.contains(&node.id));
    let lacking = lacking(others.len() + idle.len(), state.nodes.len());
    Some(Note::RealServersDecide { servers, voters: voting.len(), lacking, idle: names(idle.into_iter()) })
}

/// How many more directors and witnesses give them the majority, in a cluster of so many members that has `others` of them.
fn lacking(others: usize, members: usize) -> usize {
    let enough = |more: &usize| (others + more) * 2 > voter_limit(members + more, others + more);
    (0..MAX_VOTERS).find(enough).unwrap_or(MAX_VOTERS)
}

fn names<'a>(nodes: impl Iterator<Item = &'a NodeRecord>) -> Vec<String> {
    nodes.map(|node| node.name.to_string()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::{
            Problem,
            Role::{self, Director, RealServer, Witness},
        },
        rules::fixture::joined,
    };

    /// Members that join in this order, of which the first few vote.
    fn said(voters: usize, roles: &[Role]) -> Option<String> {
        let mut state = ClusterState::default();
        for (number, role) in (1_u8..).zip(roles) {
            state.apply(&joined(&format!("{}{number}", &role.to_string()[..1]), number, *role)).unwrap();
        }
        note(&state, &state.nodes.values().map(|node| node.id).filter(|id| id.0 <= voters as u64).collect())
            .map(|note| note.line())
    }

    #[test]
    fn one_director_and_four_real_servers_are_told_what_one_more_director_changes() {
        let found = said(5, &[Director, RealServer, RealServer, RealServer, RealServer]).unwrap();
        assert!(
            found.starts_with("4 of 5 voters are real servers only (r2, r3, r4, r5). Without them there is no majority:"),
            "{found}"
        );
        assert!(found.ends_with(": one more director or witness would vote instead of a real server"), "{found}");
    }

    #[test]
    fn nothing_is_said_where_directors_and_witnesses_have_the_majority() {
        assert_eq!(said(5, &[Director, Director, Witness, RealServer, RealServer, RealServer]), None);
        assert_eq!(said(3, &[Director, Witness, RealServer, RealServer]), None);
        assert_eq!(said(1, &[Director, RealServer]), None);
        assert_eq!(said(2, &[Director, RealServer, RealServer]), None, "half of them, while the voters change");
    }

    #[test]
    fn a_second_director_is_enough_where_a_fifth_member_would_add_voters() {
        let found = said(3, &[Director, RealServer, RealServer, RealServer]).unwrap();
        assert!(found.starts_with("2 of 3 voters are real servers only (r2, r3)."), "{found}");
        assert!(found.ends_with(": one more director or witness would vote instead of a real server"), "{found}");
    }

    #[test]
    fn directors_that_do_not_vote_are_named() {
        let found = said(5, &[Director, Director, RealServer, RealServer, RealServer, Director, Witness]).unwrap();
        assert!(found.ends_with(": d6, w7 could vote instead: `lvs-agent node list` says why not"), "{found}");
    }
}
