//! Tests of requests outside a cluster, with a real data directory.

use super::*;
use lvs_base::io::{scratch::Scratch, test_clock};
use tokio::net::TcpSocket;

/// The configuration of a node at `10.0.0.21` with these roles and extra lines.
fn config(dir: &Scratch, roles: &str, more: &str) -> AgentConfig {
    let place = dir.path().join("data");
    let text = format!(
        "node = \"r1\"\nroles = [{roles}]\naddress = \"10.0.0.21\"\ndata_dir = \"{}\"\n{more}",
        place.display()
    );
    AgentConfig::parse("agent.toml", &text, "r1").unwrap()
}

fn addresses(list: &str) -> Vec<SocketAddr> {
    list.split_whitespace().map(|one| lvs_config::value::node_address(one).unwrap()).collect()
}

/// The seeds that `join` would use, or its error. Both lists are separated by spaces.
fn seeds_used(named: &str, configured: &str) -> Result<Vec<String>, String> {
    let quoted: Vec<String> =
        configured.split_whitespace().map(|seed| format!("\"{seed}\"")).collect();
    let config =
        config(&Scratch::new(), "\"real-server\"", &format!("seeds = [{}]\n", quoted.join(", ")));
    let seeds = usable_seeds(&config, addresses(named), "; or else");
    seeds
        .map(|seeds| seeds.iter().map(ToString::to_string).collect())
        .map_err(|error| error.to_string())
}

#[tokio::test]
async fn init_without_director_role_fails_cleanly() {
    for (roles, message) in [
        ("\"real-server\"", "`roles = [\"real-server\"]`"),
        ("\"witness\", \"real-server\"", "`roles = [\"real-server\", \"witness\"]`"),
    ] {
        let dir = Scratch::new();
        let config = config(&dir, roles, "");
        let Err(AdminError::Refused(why)) = init(&config, Level::MAX).await else {
            panic!("{roles}: not refused")
        };
        for expected in [
            "r1 is not a director: agent.toml has",
            message,
            "run `lvs-agent init` on a director, or add \"director\" to `roles`",
        ] {
            assert!(why.contains(expected), "{expected} is not in {why}");
        }
        assert!(!config.data_dir.exists(), "no data directory was created");
    }
    let dir = Scratch::new();
    let both = config(&dir, "\"real-server\", \"director\"", "");
    assert!(init(&both, Level::MAX).await.is_ok(), "a real server may also be a director");
}

#[test]
fn own_address_is_not_a_seed() {
    assert_eq!(
        seeds_used("10.0.0.11 10.0.0.21 127.0.0.1", ""),
        Ok(vec!["10.0.0.11:7400".to_owned()]),
        "its own address is skipped silently"
    );
    assert_eq!(seeds_used("", "10.0.0.21 10.0.0.11"), Ok(vec!["10.0.0.11:7400".to_owned()]));
    let elsewhere = seeds_used("10.0.0.21:7500 127.0.0.1:7500", "");
    assert_eq!(elsewhere.unwrap().len(), 2, "another agent on this machine is another node");
    for (named, configured, begins) in [
        (
            "10.0.0.21",
            "10.0.0.11",
            "10.0.0.21:7400 is this node itself: a seed must be an existing member",
        ),
        (
            "127.0.0.1 10.0.0.21",
            "",
            "127.0.0.1:7400 is this node itself: a seed must be an existing member",
        ),
        (
            "",
            "10.0.0.21",
            "`seeds` in agent.toml names only this node itself (10.0.0.21:7400): a seed must be \
             an existing member",
        ),
        ("", "", "no seed given: a seed must be an existing member"),
    ] {
        let message = seeds_used(named, configured).unwrap_err();
        assert!(
            message.starts_with(begins)
                && message.contains("`lvs-agent join ADDRESS --token TOKEN`"),
            "{message}"
        );
        assert!(message.ends_with("; or else"), "{message}");
    }
}

#[tokio::test]
async fn joining_itself_suggests_init() {
    let config = config(&Scratch::new(), "\"real-server\"", "");
    let Err(AdminError::Invalid(message)) = join(&config, addresses("10.0.0.21"), None).await
    else {
        panic!("it tried to join itself")
    };
    assert!(
        message.contains("10.0.0.21:7400 is this node itself")
            && message.contains("run `lvs-agent init` instead"),
        "{message}"
    );
}

#[tokio::test(start_paused = true)]
async fn unreachable_seed_is_reported_once() {
    let _clock = test_clock::stop();
    let dir = Scratch::new();
    let config = config(&dir, "\"real-server\"", "");
    // It does not listen, and keeps others from taking the port.
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let free = closed.local_addr().unwrap();
    let token = JoinToken::generate(lvs_model::Fingerprint([7; 32]));
    let Err(AdminError::NoSeed(lines)) = join(&config, vec![free], Some(token)).await else {
        panic!("the seed should be unreachable")
    };
    assert_eq!(lines.len(), 2, "one line for the seed, one for the hint");
    assert!(lines[0].starts_with(&format!("{free}: cannot connect: ")), "{lines:?}");
    assert_eq!(lines.concat().matches(&free.to_string()).count(), 1, "{lines:?}");
    assert_eq!(lines.concat().matches("refused").count(), 1, "{lines:?}");
}
