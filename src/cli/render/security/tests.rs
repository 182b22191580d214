//! Snapshot and width tests for tokens, members and identities.

use super::*;
use crate::render::text::columns;
use lvs_api::{JoinClusterResponse, status::sample};
use lvs_model::{Fingerprint, TokenId};

const PLAIN: Palette = Palette { colours: false };

fn created_token(uses: u32, roles: &[Role]) -> CreatedToken {
    let status = TokenStatus {
        labels: Default::default(),
        id: TokenId([0x5f, 0x0c, 0x2a, 0x9e, 0x11, 0xd3, 0xb7, 0xa4]),
        roles: Roles::new(roles.iter().copied()).unwrap(),
        uses_left: uses,
        expires_unix_s: 1_795_000_000,
        made_by: "d1".parse().unwrap(),
    };
    CreatedToken { token: "lvs1_secret".to_owned().into(), status }
}

fn assert_fits(text: &str) {
    for line in text.lines() {
        assert!(columns(line) <= WIDTH, "{} columns: {line}", columns(line));
    }
}

#[test]
fn init_prints_the_join_command() {
    let membership = JoinClusterResponse {
        cluster_id: "7f3a9c51e2b04d18".to_owned(),
        node: "d1".parse().unwrap(),
    };
    let mut founded = InitResponse {
        membership,
        seed: "10.0.0.11:7400".parse().unwrap(),
        token: Some(created_token(100, &Role::ALL)),
        real_server_token: Some(created_token(100, &[Role::RealServer])),
    };
    insta::assert_snapshot!(cluster_created(&founded));
    founded.token = None;
    assert!(cluster_created(&founded).ends_with("agent.toml:\n  lvs-agent join 10.0.0.11\n"));
}

#[test]
fn token_shows_join_command_and_limits() {
    let members = ["10.0.0.11:7400", "10.0.0.12:7500"].map(|member| member.parse().unwrap());
    let text = token(&created_token(1, &[Role::Director, Role::RealServer]), &members);
    assert_fits(&text);
    insta::assert_snapshot!(text);
    assert!(
        token(&created_token(2, &[Role::Witness]), &[])
            .contains("lvs-agent join SEED --token-file -")
    );
}

#[test]
fn token_and_identity_lists() {
    let identities =
        [("ann", Access::Admin), ("grafana", Access::ReadOnly)].map(|(name, access)| {
            IdentityStatus {
                name: name.parse().unwrap(),
                access,
                certificate: Fingerprint([0xab; 32]),
                expires_unix_s: 1_795_000_000,
            }
        });
    let tokens =
        [created_token(1, &[Role::RealServer]).status, created_token(30, &Role::ALL).status];
    let text = [
        super::tokens(&tokens, PLAIN),
        super::identities(&identities, PLAIN),
        identity(&identities[0], "ann.pem"),
        identity(&identities[1], "grafana.pem"),
    ]
    .join("\n");
    assert_fits(&text);
    insta::assert_snapshot!(text);
    assert_eq!(super::tokens(&[], PLAIN), "");
}

#[test]
fn node_list_shows_voter_reasons() {
    let mut status = sample::status();
    status.nodes[0].roles = Roles::new(Role::ALL).unwrap();
    status.nodes[4].voter = false;
    status.nodes[4].voter_why = "does not vote: five others vote".to_owned();
    let text = nodes(&status, PLAIN);
    assert_fits(&text);
    insta::assert_snapshot!(text);
    assert_fits(&nodes(&sample::status_with_long_names(), PLAIN));
}

#[test]
fn barred_names_are_listed_with_the_fix() {
    let mut status = sample::status();
    assert_eq!(barred(&status), "");
    let names = (0..30).map(|n| format!("web{n}").parse().unwrap());
    status.cluster.as_mut().unwrap().security.barred = names.collect();
    let text = barred(&status);
    assert_fits(&text);
    assert!(
        text.starts_with("removed and barred until `lvs-agent node allow NAME`: web0, web1"),
        "{text}"
    );
    assert!(text.contains("web29"), "{text}");
}
