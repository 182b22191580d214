//! Table tests of the next membership step.

mod history;

use super::*;
use lvs_model::Roles;
use crate::raft::voters::explain::reasons;

/// A situation. `d1 d2 r3@b` lists nodes by role letter, ID and optional zone.
struct Case {
    nodes: &'static str,
    voters: &'static [&'static [u64]],
    learners: &'static [u64],
    /// Unreachable for two minutes.
    dead: &'static [u64],
    /// Unreachable for 20 seconds.
    silent: &'static [u64],
    behind: &'static [u64],
    lately_back: &'static [u64],
    ready: bool,
    quiet_ms: u64,
    settled_ms: Option<u64>,
    untold: &'static [u64],
    /// Not acknowledging the leader.
    mute: &'static [u64],
}

const CALM_MS: u64 = 10_000;
const SPACING_MS: u64 = 600;

const CALM: Case = Case {
    nodes: "",
    voters: &[&[1]],
    learners: &[],
    dead: &[],
    silent: &[],
    behind: &[],
    lately_back: &[],
    ready: true,
    quiet_ms: CALM_MS,
    settled_ms: None,
    untold: &[],
    mute: &[],
};

fn address(id: u64) -> SocketAddr {
    SocketAddr::from(([10, 0, 0, u8::try_from(id).unwrap()], 7946))
}

fn node(word: &str) -> NodeRecord {
    let (word, zone) = word.split_once('@').map_or((word, None), |(word, zone)| (word, Some(zone.parse().unwrap())));
    let (role, id) = word.split_at(1);
    let role = match role {
        "d" => Role::Director,
        "w" => Role::Witness,
        _ => Role::RealServer,
    };
    let id: u64 = id.parse().unwrap();
    NodeRecord {
        id: NodeId(id),
        name: word.parse().unwrap(),
        roles: Roles::new([role]).unwrap(),
        addr: address(id),
        zone,
        key: lvs_model::PublicKey([0; 32]),
    }
}

fn look<T>(case: &Case, at: impl FnOnce(&MembershipInput) -> T) -> T {
    let nodes: BTreeMap<NodeName, NodeRecord> = case.nodes.split_whitespace().map(node).map(|n| (n.name.clone(), n)).collect();
    let heard = |n: &&NodeRecord| !case.dead.contains(&n.id.0) && !case.silent.contains(&n.id.0);
    let named = |ids: &[u64]| nodes.values().filter(|n| ids.contains(&n.id.0)).map(|n| n.name.clone()).collect::<BTreeSet<_>>();
    let live = nodes.values().filter(heard).map(|n| n.name.clone()).collect();
    let dead = named(case.dead).into_iter().map(|name| (name, Duration::from_secs(120)));
    let silent = named(case.silent).into_iter().map(|name| (name, Duration::from_secs(20)));
    let ids: BTreeSet<NodeId> = case.voters.iter().copied().flatten().chain(case.learners).copied().map(NodeId).collect();
    let members = RaftMembers {
        voters: case.voters.iter().map(|set| set.iter().copied().map(NodeId).collect()).collect(),
        addresses: ids.iter().map(|id| (*id, address(id.0))).collect(),
    };
    at(&MembershipInput {
        me: NodeId(1),
        nodes: &nodes,
        live: &live,
        silent_for: &dead.chain(silent).collect(),
        lately_back: &named(case.lately_back),
        caught_up: &ids.iter().copied().filter(|id| !case.behind.contains(&id.0)).collect(),
        acking: &ids.iter().copied().filter(|id| !case.mute.contains(&id.0)).collect(),
        told: &ids.iter().copied().filter(|id| !case.untold.contains(&id.0)).collect(),
        members: &members,
        settled: case.ready,
        own_term_committed: case.ready,
        quiet_for: Duration::from_millis(case.quiet_ms),
        settled_for: Duration::from_millis(case.settled_ms.unwrap_or(case.quiet_ms)),
        spacing: Duration::from_millis(SPACING_MS),
    })
}

fn step(case: &Case) -> Option<MembershipChange> {
    look(case, next_change)
}

fn demote(id: u64) -> Option<MembershipChange> {
    Some(MembershipChange::Demote(NodeId(id)))
}

fn promote(id: u64) -> Option<MembershipChange> {
    Some(MembershipChange::Promote(NodeId(id)))
}

fn remove(id: u64) -> Option<MembershipChange> {
    Some(MembershipChange::RemoveVoter(NodeId(id)))
}

#[test]
fn new_member_becomes_learner_at_once() {
    let add = |word| Some(MembershipChange::AddLearner(node(word)));
    assert_eq!(step(&Case { nodes: "d1 d2 r3", quiet_ms: SPACING_MS - 1, ..CALM }), add("d2"));
    assert_eq!(step(&Case { nodes: "d1 d2 r3", learners: &[2], quiet_ms: SPACING_MS - 1, ..CALM }), add("r3"));
    assert_eq!(step(&Case { nodes: "d1 d2", learners: &[2], ..CALM }), None);
}

#[test]
fn voters_grow_from_one_to_three_to_five() {
    let three: &[&[u64]] = &[&[1, 2, 3]];
    assert_eq!(step(&Case { nodes: "d1 d2", learners: &[2], ..CALM }), None, "two voters tolerate less than one");
    assert_eq!(step(&Case { nodes: "d1 d2 r3", learners: &[2, 3], ..CALM }), promote(2));
    assert_eq!(step(&Case { nodes: "d1 d2 r3", voters: &[&[1, 2]], learners: &[3], ..CALM }), promote(3));
    assert_eq!(step(&Case { nodes: "d1 d2 r3 r4", voters: three, learners: &[4], ..CALM }), None);
    assert_eq!(step(&Case { nodes: "d1 d2 r3 r4 r5", voters: three, learners: &[4, 5], ..CALM }), None, "two directors");
    assert_eq!(step(&Case { nodes: "d1 d2 w3 r4 r5", voters: three, learners: &[4, 5], ..CALM }), promote(4));
    assert_eq!(step(&Case { nodes: "d1 d2 w3 r4 r5", voters: &[&[1, 2, 3, 4]], learners: &[5], ..CALM }), promote(5));
    assert_eq!(
        step(&Case { nodes: "d1 d2 w3 r4 r5 r6 r7", voters: &[&[1, 2, 3, 4, 5]], learners: &[6, 7], ..CALM }),
        None,
        "five are enough"
    );
}

#[test]
fn live_caught_up_directors_are_promoted_first() {
    let three = Case { nodes: "d1 r2 r3 d4", learners: &[2, 3, 4], ..CALM };
    assert_eq!(step(&three), promote(4));
    assert_eq!(step(&Case { dead: &[4], ..three }), promote(2));
    assert_eq!(step(&Case { dead: &[4], behind: &[2], ..three }), None, "one candidate alone would make it even");
    assert_eq!(step(&Case { dead: &[4], voters: &[&[1, 2]], learners: &[3, 4], ..three }), promote(3));
    assert_eq!(step(&Case { dead: &[3, 4], voters: &[&[1, 2]], learners: &[3, 4], ..three }), None, "they may come back");
}

#[test]
fn voter_changes_respect_spacing() {
    let three = Case { nodes: "d1 d2 r3", learners: &[2, 3], ..CALM };
    assert_eq!(step(&Case { quiet_ms: SPACING_MS - 1, ..three }), None);
    assert_eq!(step(&Case { quiet_ms: SPACING_MS - 1, nodes: "d1 d2", voters: &[&[1, 2, 3]], learners: &[], ..CALM }), None);
}

#[test]
fn no_change_before_own_term_commit() {
    assert_eq!(step(&Case { nodes: "d1 d2 r3", ready: false, ..CALM }), None);
    assert_eq!(step(&Case { nodes: "d1 d2 r3", voters: &[&[1], &[1, 2]], ready: false, ..CALM }), None);
}

#[test]
fn joint_configuration_is_completed_at_once() {
    let joint: &[&[u64]] = &[&[1], &[1, 2]];
    assert_eq!(
        step(&Case { nodes: "d1 d2 r3", voters: joint, learners: &[3], quiet_ms: SPACING_MS - 1, ..CALM }),
        Some(MembershipChange::Complete)
    );
}

#[test]
fn departed_voter_is_removed_given_a_majority() {
    let three: &[&[u64]] = &[&[1, 2, 3]];
    assert_eq!(step(&Case { nodes: "d1 d2", voters: three, ..CALM }), remove(3));
    assert_eq!(step(&Case { nodes: "d1 d2", voters: three, silent: &[2], ..CALM }), None, "one of two is no majority");
    assert_eq!(step(&Case { nodes: "d2 r3", voters: three, ..CALM }), remove(1), "the leader itself may leave");
}

#[test]
fn departed_node_stays_learner_until_informed() {
    let gone = Some(MembershipChange::RemoveLearner(NodeId(3)));
    let left = Case { nodes: "d1 d2", learners: &[2, 3], ..CALM };
    // It must learn of its demotion before it is removed as a learner.
    assert_eq!(step(&Case { quiet_ms: SPACING_MS - 1, ..left }), None);
    assert_eq!(step(&Case { quiet_ms: SPACING_MS, ..left }), gone);
    assert_eq!(step(&Case { quiet_ms: 4999, untold: &[3], ..left }), None);
    assert_eq!(step(&Case { quiet_ms: 5000, untold: &[3], ..left }), gone, "it may be switched off");
    let new_leader = Case { quiet_ms: 1, settled_ms: Some(5000), ..left };
    assert_eq!(step(&Case { untold: &[3], ..new_leader }), gone, "leader changes do not restart the timer");
}

#[test]
fn last_voter_leaves_after_a_promotion() {
    assert_eq!(step(&Case { nodes: "d2", learners: &[2], ..CALM }), promote(2));
    assert_eq!(step(&Case { nodes: "d2", voters: &[&[1, 2]], ..CALM }), remove(1));
    assert_eq!(step(&Case { nodes: "", ..CALM }), None, "no member is left");
    let deaf = Case { nodes: "d2", voters: &[&[1, 2]], silent: &[2], ..CALM };
    assert_eq!(step(&deaf), remove(1), "a departed leader uses Raft acknowledgements instead of gossip");
    assert_eq!(step(&Case { mute: &[2], ..deaf }), None);
    assert_eq!(step(&Case { nodes: "d2", learners: &[2], silent: &[2], ..CALM }), promote(2));
}

#[test]
fn departing_voters_count_until_removed() {
    let three: &[&[u64]] = &[&[1, 2, 3]];
    assert_eq!(step(&Case { nodes: "d1", voters: three, ..CALM }), remove(2));
    assert_eq!(step(&Case { nodes: "d1", voters: three, mute: &[3], ..CALM }), remove(3), "the unresponsive one goes first");
    assert_eq!(step(&Case { nodes: "d1", voters: three, mute: &[2, 3], ..CALM }), None, "one of three is no majority");
    assert_eq!(step(&Case { nodes: "d3", voters: three, silent: &[3], ..CALM }), remove(2), "the leader goes last");
    assert_eq!(step(&Case { nodes: "d4 d5", voters: &[&[1, 2, 3, 4, 5]], ..CALM }), remove(2));
}

#[test]
fn wiped_node_replaces_its_old_id() {
    // d3 was wiped and rejoined as ID 4. Its name does not matter here.
    let wiped = Case { nodes: "d1 d2 d4", voters: &[&[1, 2, 3]], ..CALM };
    assert_eq!(step(&Case { quiet_ms: SPACING_MS - 1, ..wiped }), Some(MembershipChange::AddLearner(node("d4"))));
    assert_eq!(step(&Case { learners: &[4], ..wiped }), remove(3));
    assert_eq!(step(&Case { voters: &[&[1, 2]], learners: &[4], ..wiped }), promote(4));
}

#[test]
fn surplus_voter_is_demoted() {
    assert_eq!(step(&Case { nodes: "d1 d2", voters: &[&[1, 2]], ..CALM }), demote(2));
    assert_eq!(step(&Case { nodes: "d1 r2 d3 d4", voters: &[&[1, 2, 3, 4]], ..CALM }), demote(2), "directors stay");
    let four = Case { nodes: "d1 d2 r3 d4", voters: &[&[1, 2, 3, 4]], ..CALM };
    assert_eq!(step(&Case { dead: &[4], ..four }), demote(4), "the dead go first");
    assert_eq!(step(&Case { nodes: "d1 d2 d3 d4", silent: &[2], ..four }), demote(2), "then the unreachable");
    let lost = Case { nodes: "d1 d2", voters: &[&[1, 2]], dead: &[2], ..CALM };
    assert_eq!(step(&lost), None, "one of two cannot commit a demotion");
}

#[test]
fn dead_voter_is_replaced_but_not_before_timeout() {
    let three = Case { nodes: "d1 d2 r3 r4", voters: &[&[1, 2, 3]], learners: &[4], ..CALM };
    assert_eq!(step(&Case { silent: &[2], ..three }), None);
    let dead = Case { dead: &[2], ..three };
    assert_eq!(step(&dead), promote(4), "promote first, so that three never become two");
    assert_eq!(step(&Case { voters: &[&[1, 2, 3, 4]], ..dead }), demote(2));
    assert_eq!(step(&Case { behind: &[4], ..dead }), None);
    assert_eq!(step(&Case { silent: &[4], ..dead }), None);
    assert_eq!(step(&Case { silent: &[3], ..dead }), None, "one of three is no majority");
    let five = Case { nodes: "d1 d2 w3 r4 r5 r6", voters: &[&[1, 2, 3, 4, 5]], learners: &[6], ..dead };
    assert_eq!(step(&five), demote(2), "demote first, so that five never become six");
    assert_eq!(step(&Case { voters: &[&[1, 3, 4, 5]], learners: &[2, 6], ..five }), promote(6));
    assert_eq!(step(&Case { voters: &[&[1, 3, 4, 5]], learners: &[2, 6], lately_back: &[6], ..five }), promote(6));
}

#[test]
fn five_shrink_to_three_if_more_tolerant() {
    let five = Case { nodes: "d1 d2 d3 d4 d5", voters: &[&[1, 2, 3, 4, 5]], ..CALM };
    assert_eq!(step(&Case { dead: &[5], ..five }), None, "both tolerate one more failure, and this one may return");
    assert_eq!(step(&Case { dead: &[4, 5], ..five }), demote(5));
    assert_eq!(step(&Case { dead: &[4, 5], voters: &[&[1, 2, 3, 4]], learners: &[5], ..five }), demote(4));
    assert_eq!(step(&Case { dead: &[4], silent: &[5], ..five }), None);
    let three = Case { voters: &[&[1, 2, 3]], learners: &[4, 5], ..five };
    assert_eq!(step(&Case { dead: &[3, 4, 5], ..three }), None, "never below three");
    assert_eq!(step(&Case { dead: &[4], ..three }), None, "one alone would make it even");
    assert_eq!(step(&three), promote(4));
    assert_eq!(step(&Case { lately_back: &[5], ..three }), None, "it is on probation");
    assert_eq!(step(&Case { lately_back: &[2, 3], voters: &[&[1]], learners: &[2, 3, 4, 5], ..three }), promote(4));
}

#[test]
fn director_displaces_real_server_when_stable() {
    let four = Case { nodes: "d1 r2 r3 d4", voters: &[&[1, 2, 3]], learners: &[4], ..CALM };
    assert_eq!(step(&four), promote(4));
    assert_eq!(step(&Case { voters: &[&[1, 2, 3, 4]], learners: &[], ..four }), demote(3));
    assert_eq!(step(&Case { voters: &[&[1, 2, 4]], learners: &[3], ..four }), None, "once");
    assert_eq!(step(&Case { quiet_ms: SPACING_MS, lately_back: &[4], ..four }), promote(4), "the second director does not wait");
    let third = Case { nodes: "d1 d2 r3 d4", ..four };
    assert_eq!(step(&third), promote(4));
    assert_eq!(step(&Case { quiet_ms: CALM_MS - 1, ..third }), None);
    assert_eq!(step(&Case { lately_back: &[4], ..third }), None);
    assert_eq!(step(&Case { silent: &[2], ..third }), None, "wait until the unreachable voter returns or dies");
    assert_eq!(step(&Case { nodes: "d1 r2 r3 d4 r5", learners: &[4, 5], quiet_ms: SPACING_MS, ..four }), promote(4));
}

#[test]
fn witness_displaces_real_server_but_not_director() {
    let four = Case { nodes: "d1 r2 r3 w4", voters: &[&[1, 2, 3]], learners: &[4], ..CALM };
    assert_eq!(step(&four), promote(4));
    assert_eq!(step(&Case { voters: &[&[1, 2, 3, 4]], learners: &[], ..four }), demote(3));
    assert_eq!(step(&Case { voters: &[&[1, 2, 4]], learners: &[3], ..four }), None, "once");
    assert_eq!(step(&Case { nodes: "d1 w2 w3 d4", ..four }), promote(4));
    assert_eq!(step(&Case { nodes: "d1 d2 d3 w4", ..four }), None);
    assert_eq!(step(&Case { nodes: "d1 r2 r3 w4 d5", learners: &[4, 5], quiet_ms: SPACING_MS, ..four }), promote(5));
}

#[test]
fn voters_are_spread_over_zones() {
    let three = Case { nodes: "d1@a d2@a r3@a r4@b", learners: &[2, 3, 4], ..CALM };
    assert_eq!(step(&three), promote(2));
    assert_eq!(step(&Case { voters: &[&[1, 2]], learners: &[3, 4], ..three }), promote(4), "one zone must not have all voters");
    assert_eq!(step(&Case { nodes: "d1@a d2@b r3@a r4@c", voters: &[&[1, 2]], learners: &[3, 4], ..three }), promote(4));
    assert_eq!(step(&Case { voters: &[&[1, 2, 3]], learners: &[4], ..three }), demote(3), "even if it already has them");
    assert_eq!(step(&Case { voters: &[&[1, 2, 3, 4]], learners: &[], ..three }), demote(3));
    let spread = Case { nodes: "d1@a r2@b r3@c r4@a r5@a", voters: &[&[1, 2, 3]], learners: &[4, 5], ..CALM };
    assert_eq!(step(&spread), None, "five would depend on zone a");
    assert_eq!(step(&Case { nodes: "a majority of directors takes priority", ..spread }), promote(4), "the directors' majority goes first");
    assert_eq!(step(&Case { nodes: "five would not depend on one zone", ..spread }), promote(4), "so would they not");
    let loose = Case { nodes: "d1 r2 r3 d4 d5", ..spread };
    assert_eq!(step(&loose), promote(4), "a node without a zone is its own zone");
}

#[test]
fn new_real_servers_do_not_change_voters() {
    let words: Vec<String> = (1..=50).map(|n| format!("{}{n}@z{}", if n % 10 == 1 { 'd' } else { 'r' }, n % 3)).collect();
    let ids: Vec<u64> = (1..=50).collect();
    let case = |count: usize, voters: &[u64]| Case {
        nodes: Box::leak(words[..count].join(" ").into_boxed_str()),
        voters: Box::leak(Box::new([&*Box::leak(voters.to_vec().into_boxed_slice())])),
        learners: Box::leak(ids[..count].to_vec().into_boxed_slice()),
        ..CALM
    };
    let mut voters: Vec<u64> = vec![1];
    let mut grown = Vec::new();
    for count in 1..=50 {
        while let Some(change) = step(&case(count, &voters)) {
            match change {
                MembershipChange::Promote(id) => voters.push(id.0),
                MembershipChange::Demote(id) => voters.retain(|voter| *voter != id.0),
                other => panic!("{other:?}"),
            }
        }
        grown.push(voters.clone());
    }
    // After the fifth node, only directors (11, 21, 31, 41) change the voters, as zones allow.
    for count in 6..=50 {
        let is_director = count % 10 == 1;
        assert!(
            is_director || grown[count - 1] == grown[count - 2],
            "node {count}: {:?} -> {:?}",
            grown[count - 2],
            grown[count - 1]
        );
    }
    let directors = voters.iter().filter(|id| *id % 10 == 1).count();
    assert_eq!((voters.len(), directors), (5, 5), "{voters:?}");
}

#[test]
fn voter_reasons_are_explained() {
    let says = |case: &Case, id: u64| {
        look(case, |input| reasons(input)[&input.nodes.values().find(|node| node.id == NodeId(id)).unwrap().name].clone())
    };
    let six = Case { nodes: "d1 d2 r3 w4 r5 r6", voters: &[&[1, 2, 3, 4, 5]], learners: &[6], ..CALM };
    assert_eq!(says(&six, 1), "votes: director");
    assert_eq!(says(&six, 3), "votes: real server, there are not enough directors");
    assert_eq!(says(&six, 4), "votes: witness, there are not enough directors");
    assert_eq!(says(&six, 6), "does not vote: five others do, and one more would not tolerate more failures");
    assert_eq!(says(&Case { silent: &[2], ..six }, 2), "votes: unreachable for 20 s, will be replaced in 40 s");
    assert_eq!(says(&Case { silent: &[2, 6], ..six }, 2), "votes: unreachable for 20 s");
    assert_eq!(says(&Case { silent: &[2], dead: &[3, 6], ..six }, 2), "votes: unreachable for 20 s, will lose its vote in 40 s");
    assert_eq!(says(&Case { dead: &[2], ..six }, 2), "votes: unreachable for 2 min, is being replaced");
    assert_eq!(says(&Case { dead: &[2], ..six }, 6), "does not vote yet: about to be promoted");
    assert_eq!(says(&Case { dead: &[2, 6], ..six }, 2), "votes: unreachable for 2 min, and no replacement is available");
    assert_eq!(says(&Case { dead: &[6], ..six }, 6), "does not vote: unreachable for 2 min");
    assert_eq!(says(&Case { behind: &[6], ..six }, 6), "does not vote: its log is not up to date yet");
    assert_eq!(says(&Case { learners: &[], ..six }, 6), "does not vote: its log is not up to date yet");
    let zones = Case { nodes: "d1@a d2@a r3@b d4@a d5@a", voters: &[&[1, 2, 3]], learners: &[4, 5], ..CALM };
    assert_eq!(says(&zones, 3), "votes: real server, zone b has no other voter");
    let idle = Case { nodes: "d1 d2 r3 d4", voters: &[&[1, 2, 3]], learners: &[4], ..CALM };
    assert_eq!(says(&idle, 3), "votes: real server, until d4 replaces it");
    assert_eq!(says(&idle, 4), "does not vote yet: about to be promoted");
    let back = Case { nodes: "d1 d2 d3 d4 d5", voters: &[&[1, 2, 3]], learners: &[4, 5], lately_back: &[4], ..CALM };
    assert_eq!(says(&back, 4), "does not vote: three others do, and it only recently came back");
}

#[test]
fn address_change_is_applied() {
    let mut moved = node("d2");
    moved.addr = address(9);
    let nodes = BTreeMap::from([(node("d1").name, node("d1")), (moved.name.clone(), moved.clone())]);
    let members = RaftMembers {
        voters: vec![BTreeSet::from([NodeId(1)])],
        addresses: BTreeMap::from([(NodeId(1), address(1)), (NodeId(2), address(2))]),
    };
    let input = MembershipInput {
        me: NodeId(1),
        nodes: &nodes,
        live: &BTreeSet::new(),
        acking: &BTreeSet::new(),
        silent_for: &BTreeMap::new(),
        lately_back: &BTreeSet::new(),
        caught_up: &BTreeSet::new(),
        told: &BTreeSet::new(),
        members: &members,
        settled: true,
        own_term_committed: true,
        quiet_for: Duration::ZERO,
        settled_for: Duration::ZERO,
        spacing: Duration::from_millis(600),
    };
    assert_eq!(next_change(&input), Some(MembershipChange::SetAddress(moved)));
}
