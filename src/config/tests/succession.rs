//! Overrides and labels when a node departs, is reinstalled or gets a successor.

use crate::cluster::parse;
use lvs_model::{
    Labels, Level, MaintenanceChange, PublicKey, Role, TokenId, Weight,
    state::{
        ClusterState, Command, EventBaseline, Joining, Origin,
        fixture::{cluster, joining, name, target},
        security::{Token, TokenUse},
    },
};

/// A pool that selects r1, and the listed server r2. Both are drained and reweighted.
fn state(level: Level) -> ClusterState {
    let text = "vip = [{ name = 'front', interface = 'eth0', addresses = ['192.0.2.100'] }]\n\
         pool = [{ name = 'web', select = { role = 'web' } }]\n\
         service = [{ name = 'http', vip = 'front', port = 80, pool = 'web', quorum = 1, \
         server = [{ name = 'r2', address = '192.0.2.22' }] }]";
    let mut state = ClusterState { level, ..cluster() };
    state.labels.insert(name("r1"), web_role());
    let rules = parse("c.toml", text).unwrap().into();
    state.apply(&Command::Apply { base_revision: None, rules }).unwrap();
    for server in ["r1", "r2"] {
        set(&mut state, server, MaintenanceChange::Drain);
        set(&mut state, server, MaintenanceChange::Weight(Weight(7)));
    }
    state
}

fn web_role() -> Labels {
    [(name("role"), name("web"))].into()
}

fn set(state: &mut ClusterState, server: &str, change: MaintenanceChange) {
    let of = server.parse().unwrap();
    state.apply(&Command::Maintenance { of, change, at_unix_s: 1 }).unwrap();
}

/// Applies a command, and returns the text of its events.
fn run(state: &mut ClusterState, command: &Command) -> String {
    let baseline = EventBaseline::capture(state, command);
    state.apply(command).unwrap();
    let events = baseline.events(state, 7, &Origin { node: name("d1"), unix_ms: 5 });
    events.into_iter().map(|event| event.text + "\n").collect()
}

/// Joins a machine with a new key.
fn join(state: &mut ClusterState, node: &str, number: u8, labels: Labels) -> String {
    let id = TokenId([7; 8]);
    let joining = joining(node, number, Role::RealServer);
    let token = Token {
        key: PublicKey([9; 32]),
        roles: joining.roles.clone(),
        uses_left: 1,
        expires_unix_s: 100,
        made_by: name("d1"),
        authority: lvs_model::Fingerprint([1; 32]),
        labels,
    };
    state.security.tokens.insert(id, token);
    let token = Some(TokenUse { id, at_unix_s: 0 });
    run(state, &Command::NodeJoined(Joining { token, key: PublicKey([77; 32]), ..joining }))
}

fn overridden(state: &ClusterState) -> Vec<String> {
    state.maintenance.keys().map(ToString::to_string).collect()
}

#[test]
fn selected_successor_starts_without_overrides() {
    for depart in [Command::NodeLeft, Command::NodeRemoved] {
        for (node, number) in [("new", 21), ("r1", 21), ("r1", 31)] {
            let mut state = state(Level::MAX);
            run(&mut state, &depart(name("r1")));
            join(&mut state, node, number, web_role());
            assert!(state.rules.server(&target("http", node)).is_some());
            assert_eq!(overridden(&state), ["http/r2"], "{node} at {number}");
            assert!(state.vacated.is_empty() && state.removed_servers.is_empty());
        }
    }
}

#[test]
fn member_keeps_its_overrides_when_reinstalled_or_relabelled() {
    let mut state = state(Level::MAX);
    join(&mut state, "r1", 21, Labels::new());
    let names = [name("r1")].into();
    run(&mut state, &Command::NodeLabels { names, set: web_role(), remove: [].into() });
    assert_eq!(overridden(&state), ["http/r1", "http/r2"]);
}

#[test]
fn listed_server_keeps_its_overrides_only_for_the_same_name() {
    for (node, expected) in [("r2", &["http/r1", "http/r2"][..]), ("new", &["http/r1"])] {
        let mut state = state(Level::MAX);
        run(&mut state, &Command::NodeLeft(name("r2")));
        assert_eq!(overridden(&state), ["http/r1", "http/r2"]);
        let events = join(&mut state, node, 22, Labels::new());
        assert_eq!(overridden(&state), expected);
        assert_eq!(events.contains("the overrides of http/r2 have ended"), node == "new");
        assert_eq!(state.without_quorum.is_empty(), node == "new");
        assert!(state.vacated.is_empty());
    }
}

#[test]
fn drain_after_the_departure_holds_for_the_successor() {
    let mut state = state(Level::MAX);
    run(&mut state, &Command::NodeLeft(name("r2")));
    set(&mut state, "r2", MaintenanceChange::Drain);
    join(&mut state, "new", 22, Labels::new());
    assert_eq!(overridden(&state), ["http/r1", "http/r2"]);
}

#[test]
fn level_3_inherits_as_its_release_did() {
    let mut state = state(Level(3));
    for (old, new, number) in [("r1", "a", 21), ("r2", "b", 22)] {
        run(&mut state, &Command::NodeLeft(name(old)));
        join(&mut state, new, number, web_role());
    }
    assert_eq!(overridden(&state), ["http/a", "http/r2"]);
}

#[test]
fn lost_labels_are_reported() {
    for level in [Level(3), Level::MAX] {
        let events = join(&mut state(level), "r1", 21, Labels::new());
        assert!(events.contains("`lvs-agent node label r1 role=web` restores them"), "{events}");
        assert!(!join(&mut state(level), "r1", 21, web_role()).contains("label"));
        let events = run(&mut state(level), &Command::NodeLeft(name("r1")));
        assert!(events.contains("has left the cluster; it lost the labels role=web"), "{events}");
    }
}
