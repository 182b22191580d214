//! Tests of classifying certificates against cluster states.

use super::*;
use lvs_model::{
    Fingerprint, PublicKey, Roles,
    state::{
        Command,
        fixture::{cluster, external_ca_cluster, name},
    },
};
use lvs_transport::{
    authority::{Authority, NodeSubject, request},
    node_key::NodeKey,
};
use std::{assert_matches, time::Duration};

fn roles(roles: &[Role]) -> Roles {
    Roles::new(roles.iter().copied()).unwrap()
}

fn certificate(node: &str, id: u64, roles_: &[Role]) -> Certificate {
    Certificate {
        fingerprint: Fingerprint([0; 32]),
        subject: CertificateSubject::Node {
            name: name(node),
            roles: roles(roles_),
            id: Some(NodeId(id)),
        },
        cluster_id: Some("test".to_owned()),
        // Matches the keys of the fixture's members.
        key: Some(PublicKey([if id < 3 { 10 + id as u8 } else { 18 + id as u8 }; 32])),
        not_before_unix_s: 0,
        not_after_unix_s: u64::MAX,
        der: Vec::new(),
    }
}

fn known(state: &ClusterState) -> KnownMembers<'_> {
    KnownMembers {
        me: NodeId(1),
        cluster_id: "test",
        state,
        bootstrap_peers: &[],
        newer_authorities: &[],
    }
}

fn status(
    state: &ClusterState,
    certificate: &Certificate,
    claimed: u64,
) -> Result<PeerStatus, HelloRefusal> {
    let bootstrap_peers = [BootstrapPeer {
        id: NodeId(1),
        name: name("d1"),
        addr: "192.0.2.11:7420".parse().unwrap(),
    }];
    KnownMembers { bootstrap_peers: &bootstrap_peers, ..known(state) }
        .status(certificate, NodeId(claimed))
}

#[test]
fn member_needs_matching_name_id_and_key() {
    let state = cluster();
    let d1 = certificate("d1", 1, &[Role::Director]);
    assert_matches!(status(&state, &d1, 1), Ok(PeerStatus::Member { director: true, .. }));
    assert_matches!(status(&state, &d1, 2), Err(HelloRefusal::IdentityMismatch { .. }));
    let stolen_name = Certificate { key: Some(PublicKey([9; 32])), ..d1.clone() };
    assert_matches!(status(&state, &stolen_name, 1), Err(HelloRefusal::IdentityMismatch { .. }));
    let other = Certificate { cluster_id: Some("other".to_owned()), ..d1.clone() };
    assert_matches!(status(&state, &other, 1), Err(HelloRefusal::WrongCluster { .. }));
    let person =
        CertificateSubject::Identity { name: name("d1"), access: lvs_model::Access::Admin };
    assert_matches!(
        status(&state, &Certificate { subject: person, ..d1.clone() }, 1),
        Err(HelloRefusal::IdentityMismatch { .. })
    );
    let numberless =
        CertificateSubject::Node { name: name("d1"), roles: roles(&[Role::Director]), id: None };
    assert!(
        status(&state, &Certificate { subject: numberless, ..d1 }, 1).is_err(),
        "the built-in CA always includes a node ID"
    );
}

#[test]
fn director_needs_role_in_certificate_and_record() {
    let mut state = cluster();
    let as_real_server = certificate("d1", 1, &[Role::RealServer]);
    assert_matches!(
        status(&state, &as_real_server, 1),
        Ok(PeerStatus::Member { director: false, .. })
    );
    state.nodes.get_mut(&name::<NodeName>("d1")).unwrap().roles = roles(&[Role::RealServer]);
    let as_director = certificate("d1", 1, &[Role::Director]);
    assert_matches!(
        status(&state, &as_director, 1),
        Ok(PeerStatus::Member { director: false, .. })
    );
}

#[test]
fn removed_and_later_nodes_are_distinguished() {
    let mut state = cluster();
    state.apply(&Command::NodeLeft(name("r1"))).unwrap();
    // No CA has signed the certificates of these tests.
    state.security.authorities.issuing = None;
    let server = [Role::RealServer];
    assert_eq!(
        status(&state, &certificate("r1", 3, &server), 3),
        Err(HelloRefusal::Removed { id: NodeId(3), barred: None })
    );
    assert_eq!(status(&state, &certificate("r1", 9, &server), 9), Ok(PeerStatus::Later));
    assert_eq!(
        status(&state, &certificate("r2", 9, &server), 9),
        Ok(PeerStatus::Later),
        "r2 with a new disk"
    );
}

#[test]
fn bootstrap_peers_count_before_the_state() {
    let empty = ClusterState::default();
    let director = [Role::Director];
    assert_eq!(status(&empty, &certificate("d1", 1, &director), 1), Ok(PeerStatus::Bootstrap));
    assert_eq!(
        status(&empty, &certificate("d2", 1, &director), 1),
        Err(HelloRefusal::Unknown { name: name("d2") }),
        "a seed's list is no proof of a removal"
    );
    assert_eq!(status(&empty, &certificate("d2", 2, &director), 2), Ok(PeerStatus::Later));
    let elsewhere = Certificate {
        subject: CertificateSubject::Node { name: name("d1"), roles: roles(&director), id: None },
        cluster_id: None,
        ..certificate("d1", 1, &director)
    };
    assert_eq!(
        status(&empty, &elsewhere, 1),
        Ok(PeerStatus::Bootstrap),
        "external certificates have no node ID"
    );
}

/// A certificate from an external CA: no cluster ID, no node ID, and its own key.
fn external(node: &str) -> Certificate {
    Certificate {
        subject: CertificateSubject::Node {
            name: name(node),
            roles: roles(&[Role::Director, Role::RealServer]),
            id: None,
        },
        cluster_id: None,
        key: None,
        ..certificate(node, 1, &[Role::Director])
    }
}

#[test]
fn external_certificate_needs_a_members_name() {
    let state = external_ca_cluster();
    assert_matches!(
        status(&state, &external("d1"), 1),
        Ok(PeerStatus::Member { director: true, .. })
    );
    assert_eq!(
        status(&state, &external("d1"), 1_000_000_000),
        Ok(PeerStatus::Later),
        "this may be d1 with a new disk"
    );
    let unknown = HelloRefusal::Unknown { name: name("r9") };
    assert_eq!(status(&state, &external("r9"), 1_000_000_000), Err(unknown.clone()));
    assert!(unknown.to_string().contains("restart the leader's agent"), "{unknown}");
    assert_eq!(
        status(&state, &external("r9"), 1),
        Err(HelloRefusal::Removed { id: NodeId(1), barred: None })
    );
    let empty = ClusterState::default();
    assert_eq!(status(&empty, &external("d1"), 1), Ok(PeerStatus::Bootstrap));
    assert_eq!(
        status(&empty, &external("d1"), 9),
        Ok(PeerStatus::Later),
        "it may have rejoined with a new ID"
    );
    assert_eq!(status(&empty, &external("r9"), 9), Err(unknown));
}

#[test]
fn removed_node_is_told_how_to_rejoin() {
    let mut state = external_ca_cluster();
    state.apply(&Command::NodeRemoved(name("r1"))).unwrap();
    let refused = status(&state, &external("r1"), 3).unwrap_err();
    assert_eq!(refused, HelloRefusal::Removed { id: NodeId(3), barred: Some(name("r1")) });
    assert_eq!(
        refused.naming(&name("r1")),
        "r1 was removed from the cluster: run `lvs-agent leave` on it; to rejoin, then run \
         `lvs-agent node allow r1` on a director and `lvs-agent join SEED` here"
    );
    // An unknown ID may have been readmitted since, so the refusal is not `Removed`.
    let refused = status(&state, &external("r1"), 1_000_000_000).unwrap_err();
    assert_eq!(refused, HelloRefusal::Barred { name: name("r1") });
    assert!(refused.to_string().contains("`lvs-agent node allow r1`"), "{refused}");
}

#[test]
fn issued_certificate_identifies_its_member() {
    let mut state = cluster();
    let key = NodeKey::generate();
    let ca = Authority::generate("test", Duration::from_secs(1_000_000_000));
    state.nodes.get_mut(&name::<NodeName>("d2")).unwrap().key = key.public();
    let subject = NodeSubject {
        cluster_id: "test",
        name: &name("d2"),
        id: NodeId(2),
        roles: &roles(&[Role::Director]),
    };
    let made = ca.sign_node(&request(&key), &subject, Duration::from_secs(1_000_000_000)).unwrap();
    assert_matches!(status(&state, &made, 2), Ok(PeerStatus::Member { director: true, .. }));
}

#[test]
fn exposed_ca_proves_nothing_beyond_the_state() {
    let now = Duration::from_secs(1_000_000_000);
    let [old, new, dropped] = [(); 3].map(|()| Authority::generate("test", now));
    let key = NodeKey::generate();
    let mut state = cluster();
    for node in ["d2", "r1"] {
        state.nodes.get_mut(&name::<NodeName>(node)).unwrap().key = key.public();
    }
    let authorities = &mut state.security.authorities;
    authorities.trusted =
        [&old, &new].map(|ca| (ca.fingerprint(), ca.certificate().to_vec())).into();
    authorities.exposed = [(old.fingerprint(), name("gone"))].into();
    let directors = |known: KnownMembers<'_>, ca: &Authority| {
        [("d2", 2), ("r1", 3), ("d9", 9)].map(|(node, id)| {
            let name = name(node);
            let id = NodeId(id);
            let roles = roles(&[Role::Director]);
            let subject = NodeSubject { cluster_id: "test", name: &name, id, roles: &roles };
            known.is_director(&ca.sign_node(&request(&key), &subject, now).unwrap(), id)
        })
    };
    let only_recorded = [true, false, false];
    assert_eq!(directors(known(&state), &old), only_recorded);
    assert_eq!(directors(known(&state), &dropped), only_recorded);
    assert_eq!(directors(known(&state), &new), [true; 3], "promoted or admitted meanwhile");

    let adopted = [dropped.certificate().to_vec()];
    let rejoined = KnownMembers { newer_authorities: &adopted, ..known(&state) };
    assert_eq!(
        (directors(rejoined, &old), directors(rejoined, &dropped)),
        (only_recorded, [true; 3])
    );
    assert_eq!(directors(KnownMembers { me: NodeId(8), ..known(&state) }, &dropped), [true; 3]);
}
