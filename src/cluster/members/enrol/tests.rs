//! Tests of the secret, the messages and the rules of enrolment.

use super::{
    founding::{FoundingStep, next_step},
    io::{exchange::ask, listener},
    member_rules::{are_all_empty, check_applicant, is_electable_alone},
    message::{Answer, EnrolRefusal, NoAnswer, Question, Sealed, Unverified},
};
use lvs_base::io::scratch::Scratch;
use lvs_config::{AgentConfig, EnrolConfig};
use lvs_model::{
    Fingerprint, Level, NodeName, NodeRecord, Role, Roles,
    state::{
        ClusterState, Command, Origin, SecurityChange,
        fixture::{cluster, host, name},
    },
};
use lvs_transport::{
    enrol_secret::{Binding, EnrolSecret},
    files,
};
use std::{collections::BTreeSet, fs, net::SocketAddr, os::unix::fs::PermissionsExt};

const SECRET: &str = "b1946ac92492d2347c6235b4d2611184";
const SERVER: Binding = Binding::Request(Fingerprint([1; 32]));

fn addr(number: u8) -> SocketAddr {
    (host(number), 7420).into()
}

fn listed() -> BTreeSet<SocketAddr> {
    [11, 12, 13].map(addr).into()
}

fn record(node: &str) -> NodeRecord {
    cluster().nodes[&name::<NodeName>(node)].clone()
}

fn load(text: &str, mode: u32) -> Option<EnrolSecret> {
    let dir = Scratch::new();
    let path = dir.path().join("secret");
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    files::enrol_secret(&path).ok()
}

/// Everything that a director may say, other than "blank" with the same list or "joining".
fn other_answers() -> [Result<Answer, NoAnswer>; 5] {
    [
        Ok(Answer::Member),
        Ok(Answer::Blank([addr(13)].into())),
        Err(NoAnswer::Silent(String::new())),
        Err(NoAnswer::OtherNode(addr(12))),
        Err(Unverified::OtherSecret.into()),
    ]
}

#[test]
fn weak_or_exposed_secret_is_refused() {
    for weak in ["", &SECRET[1..], &"a".repeat(64), &"changeme123".repeat(6)] {
        assert!(load(&format!("{weak}\n"), 0o600).is_none(), "{weak}");
    }
    for mode in [0o644, 0o602, 0o660] {
        assert!(load(SECRET, mode).is_none(), "{mode:o}");
    }
}

#[test]
fn message_opens_only_with_its_secret_and_binding() {
    let sealed = Sealed::new(&load(SECRET, 0o600).unwrap(), SERVER, &7_u8);
    let same = load(&format!("\u{feff}{SECRET}\r\n"), 0o640).unwrap();
    let other = load(&format!("{SECRET}0"), 0o600).unwrap();
    assert_eq!(sealed.open(&same, SERVER), Ok(7_u8));
    for (secret, binding) in [
        (&other, SERVER),
        (&same, Binding::Request(Fingerprint([2; 32]))),
        (&same, Binding::Response([1; 32])),
    ] {
        assert_eq!(sealed.open::<u8>(secret, binding), Err(Unverified::OtherSecret));
    }
}

#[test]
fn only_the_first_founds_and_only_if_all_are_blank() {
    let blank = |number| (addr(number), Ok(Answer::Blank(listed())));
    assert_eq!(next_step(addr(11), &listed(), vec![blank(12), blank(13)]), FoundingStep::Found);
    assert_ne!(next_step(addr(12), &listed(), vec![blank(11), blank(13)]), FoundingStep::Found);
    for answer in other_answers().into_iter().chain([Ok(Answer::Joining)]) {
        let round = vec![blank(12), (addr(13), answer)];
        assert_ne!(next_step(addr(11), &listed(), round), FoundingStep::Found);
    }
}

#[test]
fn recovery_needs_proof_that_no_leader_is_possible() {
    let round = |answer| vec![(addr(12), Ok(Answer::Blank(listed()))), (addr(13), answer)];
    assert!(are_all_empty(&round(Ok(Answer::Joining)), &listed()));
    for answer in other_answers() {
        assert!(!are_all_empty(&round(answer), &listed()));
    }
    for (names, expected) in
        [("d1", true), ("d2", false), ("d1 d2", false), ("d1 d2 r1", true), ("d2 r1 r2", false)]
    {
        let voters = names.split(' ').map(|voter| record(voter).id).collect();
        assert_eq!(is_electable_alone(&cluster(), &voters, record("d1").id), expected, "{names}");
    }
}

#[test]
fn applicant_must_be_listed_and_take_only_its_own_place() {
    let state = ClusterState { level: Level::MAX, ..cluster() };
    let check = |node, number| check_applicant(&state, &listed(), &name(node), addr(number));
    assert_eq!([check("d2", 12), check("d3", 13), check("d3", 12)], [Ok(()), Ok(()), Ok(())]);
    assert_eq!(check("d4", 14), Err(EnrolRefusal::NotListed));
    for (node, number) in [("d1", 12), ("r1", 12), ("r1", 13)] {
        assert!(matches!(check(node, number), Err(EnrolRefusal::Taken { .. })), "{node}");
    }
}

#[test]
fn former_director_is_refused_until_allowed() {
    let origin = Origin { node: name("d1"), unix_ms: 0 };
    let check = |state: &ClusterState| check_applicant(state, &listed(), &name("new"), addr(12));
    let demotion =
        Command::NodeRoles { name: name("d2"), roles: Roles::new([Role::Witness]).unwrap() };
    for departure in [Command::NodeRemoved(name("d2")), Command::NodeLeft(name("d2")), demotion] {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        state.apply_from(&origin, &departure).unwrap();
        assert_eq!(check(&state), Err(EnrolRefusal::Removed(name("d2"))));
        state.apply(&Command::Security(SecurityChange::NodeAllowed(name("d2")))).unwrap();
        assert!(state.security.former_directors.is_empty());

        let mut older = ClusterState { level: Level(5), ..cluster() };
        older.apply_from(&origin, &departure).unwrap();
        assert!(older.security.former_directors.is_empty());
    }
}

#[test]
fn placeholder_works_but_does_not_look_generated() {
    let looks_generated = |text| load(text, 0o600).unwrap().looks_generated();
    assert!(looks_generated(SECRET));
    assert!(looks_generated("q0Zr+7mXb1T/4kYwE9uHs2LdN6vCa8PjG3fRi5oUxBM=\n"));
    assert!(!looks_generated("CHANGE-ME-to-a-long-random-secret-value"));
    assert!(!looks_generated("{{ vault_lvs_agent_enrolment_secret }}"));
    assert!(!looks_generated("thequickbrownfoxjumpsoverthelazydog"));
}

#[tokio::test]
async fn wrong_secrets_block_their_source() {
    let dir = Scratch::new();
    let secret_file = dir.path().join("secret");
    lvs_base::io::durable::write(&secret_file, SECRET.as_bytes()).unwrap();
    let bound = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = bound.local_addr().unwrap();
    let text = format!(
        "roles = ['director']\naddress = '{address}'\ndata_dir = '{}'",
        dir.path().display()
    );
    let config = AgentConfig::parse("agent.toml", &text, "d1").unwrap();
    let enrol = EnrolConfig { directors: [address].into(), secret_file };
    let asking = async {
        let wrong = EnrolSecret::new(format!("x{SECRET}").as_bytes()).unwrap();
        for _ in 0..30 {
            if let Err(NoAnswer::Failed(why)) = ask(&wrong, address, Question::Membership).await {
                return why;
            }
        }
        String::new()
    };
    tokio::select! {
        () = listener::serve(bound, &config, &enrol) => unreachable!(),
        why = asking => assert!(why.contains("too many wrong secrets"), "{why}"),
    }
}
