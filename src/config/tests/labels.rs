//! Labels, and the members that pools select by them.

use crate::cluster::{parse, to_toml};
use lvs_model::{
    Fingerprint, Labels, Level, PublicKey, Role, Roles, TokenId,
    state::{
        ClusterState, Command, CommandRefusal, Joining, RuleSet,
        fixture::{cluster, joining, name},
        security::{Token, TokenUse},
    },
};

fn rules(listed: &str) -> RuleSet {
    let text = format!(
        "vip = [{{ name = 'front', interface = 'eth0', addresses = ['192.0.2.100'] }}]\n\
         pool = [{{ name = 'web', select = {{ role = 'web' }}, weight = 3 }}]\n\
         service = [{{ name = 'http', vip = 'front', port = 80, pool = 'web', server = [{listed}] }}]"
    );
    parse("c.toml", &text).unwrap()
}

fn apply(state: &mut ClusterState, rules: RuleSet) {
    state.apply(&Command::Apply { base_revision: None, rules: rules.into() }).unwrap();
}

fn selecting() -> ClusterState {
    let mut state = ClusterState { level: Level::MAX, ..cluster() };
    apply(&mut state, rules(""));
    state
}

fn role(value: &str) -> Labels {
    [(name("role"), name(value))].into()
}

fn label(nodes: &[&str], set: Labels) -> Command {
    let names = nodes.iter().map(|node| name(node)).collect();
    Command::NodeLabels { names, set, remove: [].into() }
}

fn join_with_token(state: &mut ClusterState, joining: Joining, labels: Labels) {
    let id = TokenId([7; 8]);
    let token = Token {
        key: PublicKey([9; 32]),
        roles: Roles::new([Role::RealServer]).unwrap(),
        uses_left: 1,
        expires_unix_s: 100,
        made_by: name("d1"),
        authority: Fingerprint([1; 32]),
        labels,
    };
    state.security.tokens.insert(id, token);
    let token = Some(TokenUse { id, at_unix_s: 0 });
    state.apply(&Command::NodeJoined(Joining { token, ..joining })).unwrap();
}

fn servers(state: &ClusterState) -> Vec<String> {
    let targets = state.rules.targets();
    targets.map(|(_, _, server)| format!("{} {}", server.name, server.weight.0)).collect()
}

#[test]
fn member_enters_and_leaves_the_pool_without_a_revision() {
    let mut state = selecting();
    let revision = state.revision;
    let version = state.rules_version();
    join_with_token(&mut state, joining("r3", 23, Role::RealServer), role("web"));
    join_with_token(&mut state, joining("r4", 24, Role::RealServer), role("db"));
    assert_eq!(servers(&state), ["r3 3"]);
    assert_eq!(to_toml(&state.rules), to_toml(&rules("")));
    apply(&mut state, rules(""));
    assert_eq!((state.revision, state.rules_version()), (revision, version + 1));
    state.apply(&Command::NodeLeft(name("r3"))).unwrap();
    assert_eq!((servers(&state).len(), state.labels.len()), (0, 1));
    assert_eq!(state.draining.next_end_unix_s(), Some(301), "its connections get time to finish");
}

#[test]
fn replacement_gets_the_labels_of_its_own_token() {
    let mut state = selecting();
    state.apply(&label(&["r1"], role("web"))).unwrap();
    let again = joining("r1", 21, Role::RealServer);
    state.apply(&Command::NodeJoined(again.clone())).unwrap();
    assert_eq!(servers(&state), ["r1 3"], "a member that rejoins keeps its labels");
    join_with_token(&mut state, Joining { key: PublicKey([77; 32]), ..again }, Labels::new());
    assert_eq!(servers(&state), [""; 0]);
}

#[test]
fn only_real_servers_are_selected_and_listed_ones_win() {
    let mut state = selecting();
    state.apply(&label(&["d1", "r1", "r2"], role("web"))).unwrap();
    assert_eq!(servers(&state), ["r1 3", "r2 3"]);
    apply(&mut state, rules("{ name = 'big', address = '192.0.2.22', weight = 9 }"));
    assert_eq!(servers(&state), ["big 9", "r1 3"]);
}

#[test]
fn unknown_node_leaves_all_labels_unchanged() {
    let mut state = selecting();
    let before = state.clone();
    let refusal = state.apply(&label(&["r1", "r9"], role("web")));
    assert_eq!((refusal, state), (Err(CommandRefusal::NoSuchNode(name("r9"))), before));
}
