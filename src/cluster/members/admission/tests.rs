//! Tests of admission decisions.

use super::*;
use crate::members::request::SignedJoin;
use lvs_model::{
    Fingerprint, NodeName, PublicKey, Role, TimingProfile,
    state::{
        SecurityChange,
        fixture::{cluster, name},
        security::Token,
    },
};
use lvs_transport::{
    node_key::{NodeKey, Signature},
    token::JoinToken,
};
use std::assert_matches;

const NOW: u64 = 1_800_000_000;
/// The fixture's CA.
const CA: Fingerprint = Fingerprint([1; 32]);

struct Case {
    state: ClusterState,
    key: NodeKey,
    token: JoinToken,
    reachable: Vec<NodeName>,
    awaited: Vec<NodeName>,
}

impl Case {
    fn new() -> Self {
        let mut state = cluster();
        let token = JoinToken::generate(CA);
        let known = Token {
            key: token.public(),
            roles: Roles::new([Role::RealServer]).unwrap(),
            uses_left: 2,
            expires_unix_s: NOW + 60,
            made_by: name("d1"),
            authority: CA,
            labels: Default::default(),
        };
        let made = SecurityChange::TokenMade { id: token.id(), token: known, at_unix_s: NOW };
        state.apply(&Command::Security(made)).unwrap();
        Self { state, key: NodeKey::generate(), token, reachable: Vec::new(), awaited: Vec::new() }
    }

    fn request(&self) -> JoinRequest {
        JoinRequest {
            name: name("r9"),
            roles: Roles::new([Role::RealServer]).unwrap(),
            addr: "192.0.2.99:7420".parse().unwrap(),
            zone: None,
            key: self.key.public(),
            version: "0.1.0".to_owned(),
            timing: None,
            known: None,
            authority: Some(CA),
            at_unix_s: NOW,
        }
    }

    fn signed(&self, request: &JoinRequest) -> SignedJoin {
        SignedJoin::sign(request, &self.key, Some(&self.token)).unwrap()
    }

    fn decide_as(
        &self,
        signed: &SignedJoin,
        certificate: Option<&Certificate>,
    ) -> Result<Admission, JoinRefusal> {
        let is_reachable = |node: &NodeRecord| self.reachable.contains(&node.name);
        let is_awaited = |node: &NodeRecord| self.awaited.contains(&node.name);
        let join = signed.clone().verify()?;
        decide(&AdmissionInput {
            state: &self.state,
            join: &join,
            certificate,
            is_reachable: &is_reachable,
            is_awaited: &is_awaited,
            now_unix_s: NOW,
        })
    }

    fn decide(&self, request: &JoinRequest) -> Result<Admission, JoinRefusal> {
        self.decide_as(&self.signed(request), None)
    }

    /// Admits the node.
    fn commit(&mut self, request: &JoinRequest) -> NodeId {
        match self.decide(request).unwrap() {
            Admission::Commit(change) => self.state.apply(&change).unwrap().unwrap(),
            Admission::AlreadyMember(id) => id,
        }
    }
}

fn joining(admission: Result<Admission, JoinRefusal>) -> Joining {
    match admission.unwrap() {
        Admission::Commit(Command::NodeJoined(joining)) => joining,
        other => panic!("{other:?}"),
    }
}

#[test]
fn token_admits_and_is_recorded_in_the_entry() {
    let case = Case::new();
    let joined = joining(case.decide(&case.request()));
    assert_eq!(joined.token, Some(TokenUse { id: case.token.id(), at_unix_s: NOW }));
    assert_eq!((joined.key, joined.keeps_id), (case.key.public(), false));
}

#[test]
fn captured_request_admits_no_other_node() {
    let case = Case::new();
    let signed = case.signed(&case.request());
    let thief = NodeKey::generate();
    // The token's signature does not cover the thief's key or name.
    for stolen in [
        JoinRequest { key: thief.public(), ..case.request() },
        JoinRequest { key: thief.public(), name: name("r8"), ..case.request() },
    ] {
        let mut forged = SignedJoin::sign(&stolen, &thief, None).unwrap();
        forged.by_token = signed.by_token.clone();
        assert_eq!(case.decide_as(&forged, None), Err(JoinRefusal::ForgedToken(case.token.id())));
    }
    let mut renamed = signed.clone();
    renamed.request = case.signed(&JoinRequest { name: name("r8"), ..case.request() }).request;
    assert_eq!(case.decide_as(&renamed, None), Err(JoinRefusal::Forged));
    let late = NOW + MAX_REQUEST_AGE_S + 1;
    let never = |_: &NodeRecord| false;
    let state = &case.state;
    let join = &signed.verify().unwrap();
    let input = AdmissionInput {
        state,
        join,
        certificate: None,
        is_reachable: &never,
        is_awaited: &never,
        now_unix_s: late,
    };
    assert_eq!(decide(&input), Err(JoinRefusal::Clock { s: 3601 }));
}

#[test]
fn any_bit_flip_is_rejected() {
    let case = Case::new();
    let signed = case.signed(&case.request());
    for bit in 0..signed.request.len() * 8 {
        let mut wrong = signed.clone();
        wrong.request[bit / 8] ^= 1 << (bit % 8);
        let refused = case.decide_as(&wrong, None).unwrap_err();
        assert!(
            matches!(refused, JoinRefusal::Forged | JoinRefusal::Unreadable(_)),
            "bit {bit}: {refused}"
        );
    }
    let cut = SignedJoin { by_node: Signature(Vec::new()), ..signed };
    assert_eq!(case.decide_as(&cut, None), Err(JoinRefusal::Forged));
}

#[test]
fn request_for_another_cluster_is_rejected() {
    let case = Case::new();
    for authority in [None, Some(Fingerprint([9; 32]))] {
        let request = JoinRequest { authority, ..case.request() };
        assert_eq!(case.decide(&request), Err(JoinRefusal::OtherAuthority));
    }
    let request = JoinRequest { known: Some(("other".to_owned(), NodeId(1))), ..case.request() };
    assert_matches!(case.decide(&request), Err(JoinRefusal::OtherCluster { .. }));
}

#[test]
fn rejoining_member_needs_no_token() {
    let mut case = Case::new();
    let first = case.commit(&case.request());
    assert_eq!(case.state.security.tokens[&case.token.id()].uses_left, 1);
    // After an empty disk or a lost response, it gets a fresh ID that has never voted.
    let again = joining(case.decide(&case.request()));
    assert_eq!((again.token, again.keeps_id), (None, false));
    let returning = JoinRequest { known: Some(("test".to_owned(), first)), ..case.request() };
    assert_eq!(case.decide(&returning), Ok(Admission::AlreadyMember(first)));
    let moved = JoinRequest {
        addr: "192.0.2.98:7420".parse().unwrap(),
        zone: Some(name("z1")),
        ..returning.clone()
    };
    let change = joining(case.decide(&moved));
    assert_eq!(
        (change.addr, change.zone.clone(), change.keeps_id),
        (moved.addr, moved.zone.clone(), true)
    );
    case.reachable.push(name("r9"));
    assert!(
        matches!(case.decide(&moved), Err(JoinRefusal::NameTaken { .. })),
        "it is reachable at its old address, so this is a copy"
    );
    case.state.apply(&Command::NodeLeft(name("r9"))).unwrap();
    assert_eq!(case.decide(&returning), Err(JoinRefusal::Forgotten { id: first }));
}

#[test]
fn replayed_request_cannot_displace_live_member() {
    let mut case = Case::new();
    case.commit(&case.request());
    case.awaited.push(name("r9"));
    assert!(case.decide(&case.request()).is_ok(), "a retry after a lost response is accepted");
    case.reachable.push(name("r9"));
    assert!(
        matches!(case.decide(&case.request()), Err(JoinRefusal::NameTaken { .. })),
        "it would get a new ID"
    );
}

#[test]
fn member_keeps_its_granted_roles() {
    let mut case = Case::new();
    let id = case.commit(&case.request());
    let both = Roles::new([Role::RealServer, Role::Witness]).unwrap();
    case.state.apply(&Command::NodeRoles { name: name("r9"), roles: both.clone() }).unwrap();
    let fewer = JoinRequest { known: Some(("test".to_owned(), id)), ..case.request() };
    assert_eq!(case.decide(&fewer), Ok(Admission::AlreadyMember(id)));
    let more = JoinRequest { roles: Roles::new(Role::ALL).unwrap(), ..fewer };
    let refused = case.decide(&more).unwrap_err();
    assert_eq!(
        refused.to_string(),
        "r9 has the roles real-server,witness in this cluster, not director,real-server,witness: \
         run `lvs-agent node set-roles r9 --roles director,real-server,witness` on a director"
    );
}

#[test]
fn only_a_dead_members_name_can_be_taken() {
    let mut case = Case::new();
    let request = JoinRequest { name: name("r1"), ..case.request() };
    assert!(!joining(case.decide(&request)).keeps_id);
    case.reachable.push(name("r1"));
    let addr = case.state.nodes[&name("r1")].addr;
    assert_eq!(case.decide(&request), Err(JoinRefusal::NameTaken { name: name("r1"), addr }));
    // Claiming the same address proves nothing.
    let same_place = JoinRequest { addr, ..request };
    let refused = case.decide(&same_place).unwrap_err();
    assert_eq!(refused, JoinRefusal::NameTaken { name: name("r1"), addr });
    let message = refused.to_string();
    for next in ["is still reachable", "stop that one and wait", "`lvs-agent node remove r1`"] {
        assert!(message.contains(next), "{message}");
    }
    case.reachable.clear();
    assert!(case.decide(&same_place).is_ok(), "the machine was reinstalled");
}

#[test]
fn real_server_token_cannot_replace_director() {
    let mut case = Case::new();
    let addr = case.state.nodes[&name("d1")].addr;
    let request = JoinRequest { name: name("d1"), addr, ..case.request() };
    let replaces = CommandRefusal::Replaces { name: name("d1"), has: "director".to_owned() };
    assert_eq!(case.decide(&request), Err(JoinRefusal::Refused(replaces)));
    // Even a director's token cannot replace the only director with a real server.
    let all = Token {
        roles: Roles::new(Role::ALL).unwrap(),
        ..case.state.security.tokens[&case.token.id()].clone()
    };
    case.state.security.tokens.insert(case.token.id(), all);
    assert!(!joining(case.decide(&request)).keeps_id);
    case.state.apply(&Command::NodeLeft(name("d2"))).unwrap();
    assert_eq!(
        case.decide(&request),
        Err(JoinRefusal::Refused(CommandRefusal::OnlyDirector(name("d1"))))
    );
}

#[test]
fn members_address_is_rejected_on_any_port() {
    let case = Case::new();
    let request = JoinRequest { addr: "192.0.2.21:9".parse().unwrap(), ..case.request() };
    assert_matches!(
        case.decide(&request),
        Err(JoinRefusal::Refused(CommandRefusal::AddressTaken { .. }))
    );
}

#[test]
fn copied_key_is_rejected_under_another_name() {
    let mut case = Case::new();
    case.commit(&case.request());
    let copy = JoinRequest {
        name: name("r8"),
        addr: "192.0.2.98:7420".parse().unwrap(),
        ..case.request()
    };
    assert_matches!(case.decide(&copy), Err(JoinRefusal::KeyTaken { .. }));
}

#[test]
fn bad_address_or_timing_is_rejected() {
    let case = Case::new();
    for addr in
        ["0.0.0.0:7420", "[::]:7420", "224.0.0.1:7420", "255.255.255.255:7420", "192.0.2.99:0"]
    {
        let addr = addr.parse().unwrap();
        assert_eq!(
            case.decide(&JoinRequest { addr, ..case.request() }),
            Err(JoinRefusal::Address(addr))
        );
    }
    let request = JoinRequest { timing: Some(TimingProfile::Wan), ..case.request() };
    assert_matches!(case.decide(&request), Err(JoinRefusal::Timing { .. }));
}

#[test]
fn external_ca_admits_by_certificate_only() {
    let mut case = Case::new();
    case.state.security.authorities = lvs_model::state::security::Authorities::default();
    let request = JoinRequest { authority: None, ..case.request() };
    assert_eq!(case.decide(&request), Err(JoinRefusal::NoCertificate));
    let certificate = |node: &str, roles: &[Role]| Certificate {
        fingerprint: CA,
        subject: CertificateSubject::Node {
            name: name(node),
            roles: Roles::new(roles.iter().copied()).unwrap(),
            id: None,
        },
        cluster_id: None,
        key: Some(PublicKey([9; 32])),
        not_before_unix_s: 0,
        not_after_unix_s: u64::MAX,
        der: Vec::new(),
    };
    let signed = case.signed(&request);
    for wrong in [certificate("r8", &[Role::RealServer]), certificate("r9", &[Role::Witness])] {
        assert_matches!(
            case.decide_as(&signed, Some(&wrong)),
            Err(JoinRefusal::Certificate { .. })
        );
    }
    let right = certificate("r9", &Role::ALL);
    let joined = joining(case.decide_as(&signed, Some(&right)));
    assert_eq!((&joined.token, &joined.roles), (&None, &request.roles));
    // On a rejoin the certificate's roles apply, not the earlier ones.
    case.state.apply(&Command::NodeJoined(joined)).unwrap();
    let more = JoinRequest {
        roles: Roles::new([Role::RealServer, Role::Witness]).unwrap(),
        ..request.clone()
    };
    assert_eq!(joining(case.decide_as(&case.signed(&more), Some(&right))).roles, more.roles);
    // A removed name is barred, whatever the certificate and key.
    case.state.apply(&Command::NodeRemoved(name("r9"))).unwrap();
    let barred = Err(JoinRefusal::Refused(CommandRefusal::Barred(name("r9"))));
    assert_eq!(case.decide_as(&signed, Some(&right)), barred);
    case.key = NodeKey::generate();
    let new_key_request = case.signed(&JoinRequest { key: case.key.public(), ..request });
    assert_eq!(case.decide_as(&new_key_request, Some(&right)), barred);
    assert_eq!(
        case.decide_as(&new_key_request, None),
        Err(JoinRefusal::NoCertificate),
        "the bar is not revealed without a certificate"
    );
    case.state.apply(&Command::Security(SecurityChange::NodeAllowed(name("r9")))).unwrap();
    assert!(case.decide_as(&new_key_request, Some(&right)).is_ok());
}

#[test]
fn unseen_member_may_correct_its_address() {
    let mut case = Case::new();
    let id = case.commit(&case.request());
    case.awaited.push(name("r9"));
    let copy = JoinRequest { addr: "192.0.2.98:7420".parse().unwrap(), ..case.request() };
    assert_matches!(case.decide(&copy), Err(JoinRefusal::NameTaken { .. }));
    let corrected = JoinRequest { known: Some(("test".to_owned(), id)), ..copy };
    assert!(joining(case.decide(&corrected)).keeps_id);
}
