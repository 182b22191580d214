//! Tests of each security change and its refusals.

use super::*;
use crate::{
    NodeId, Role,
    state::{
        Command, CommandRefusal, Joining,
        fixture::{cluster, founding, joining, name},
    },
};
use std::assert_matches;

const OLD: Fingerprint = Fingerprint([1; 32]);
const NEW: Fingerprint = Fingerprint([2; 32]);

fn security() -> Security {
    Security::bootstrap(&founding())
}

fn token(uses_left: u32, expires_unix_s: u64) -> Token {
    let roles = Roles::new([Role::RealServer]).unwrap();
    Token {
        key: PublicKey([9; 32]),
        roles,
        uses_left,
        expires_unix_s,
        made_by: name("d1"),
        authority: OLD,
        labels: Default::default(),
    }
}

fn token_created(id: u8, token: Token) -> SecurityChange {
    SecurityChange::TokenMade { id: TokenId([id; 8]), token, at_unix_s: 50 }
}

fn with_token(mut joining: Joining, at_unix_s: u64) -> Command {
    joining.token = Some(TokenUse { id: TokenId([1; 8]), at_unix_s });
    Command::NodeJoined(joining)
}

#[test]
fn token_admits_only_its_number_of_uses() {
    let mut state = cluster();
    state.apply(&Command::Security(token_created(1, token(2, 100)))).unwrap();
    for (node, number) in [("r3", 23), ("r4", 24)] {
        assert!(state.apply(&with_token(joining(node, number, Role::RealServer), 99)).is_ok());
    }
    let refused = state.apply(&with_token(joining("r5", 25, Role::RealServer), 99)).unwrap_err();
    assert_eq!(refused, CommandRefusal::Security(SecurityRefusal::NoSuchToken(TokenId([1; 8]))));
    assert_eq!(state.nodes.len(), 6);
    let revoked =
        state.apply(&Command::Security(SecurityChange::TokenRevoked(TokenId([1; 8])))).unwrap_err();
    assert_eq!(
        revoked,
        CommandRefusal::Security(SecurityRefusal::NotThere(TokenId([1; 8]))),
        "revoking reports its own error"
    );
}

#[test]
fn expired_or_wrong_role_token_is_refused_unused() {
    let mut state = cluster();
    state.apply(&Command::Security(token_created(1, token(1, 100)))).unwrap();
    let late = state.apply(&with_token(joining("r3", 23, Role::RealServer), 100)).unwrap_err();
    assert_eq!(late, CommandRefusal::Security(SecurityRefusal::TokenExpired(TokenId([1; 8]))));
    assert!(late.to_string().contains("according to the leader's clock"), "{late}");
    let wrong = state.apply(&with_token(joining("d3", 13, Role::Director), 99)).unwrap_err();
    assert!(wrong.to_string().contains("token create --roles director"), "{wrong}");
    assert_eq!(
        state.apply(&with_token(joining("r3", 23, Role::RealServer), 99)),
        Ok(Some(NodeId(5)))
    );
}

#[test]
fn refused_join_does_not_use_the_token() {
    let mut state = cluster();
    state.apply(&Command::Security(token_created(1, token(1, 100)))).unwrap();
    assert_matches!(
        state.apply(&with_token(joining("x", 21, Role::RealServer), 99)),
        Err(CommandRefusal::AddressTaken { .. })
    );
    assert_eq!(state.security.tokens[&TokenId([1; 8])].uses_left, 1);
}

fn token_created_at(id: u16, expires_unix_s: u64, at_unix_s: u64) -> SecurityChange {
    SecurityChange::TokenMade { id: numbered(id), token: token(1, expires_unix_s), at_unix_s }
}

fn numbered(id: u16) -> TokenId {
    let [high, low] = id.to_be_bytes();
    TokenId([high, low, 0, 0, 0, 0, 0, 0])
}

#[test]
fn expired_token_is_kept_for_a_day() {
    let mut security = security();
    security.apply(&token_created_at(1, 100, 50)).unwrap();
    // On a leader whose clock is hours ahead, the first token has long expired.
    security.apply(&token_created_at(2, 50_100, 50_000)).unwrap();
    let roles = Roles::new([Role::RealServer]).unwrap();
    assert!(security.check_token(&TokenUse { id: numbered(1), at_unix_s: 99 }, &roles).is_ok());
    security.apply(&token_created_at(3, 100_000, 100 + 86_400)).unwrap();
    assert_eq!(security.tokens.keys().copied().collect::<Vec<_>>(), [numbered(2), numbered(3)]);
}

#[test]
fn only_expired_tokens_are_evicted() {
    let mut security = security();
    for id in 0..1000 {
        security.apply(&token_created_at(id, 100, 50)).unwrap();
    }
    let before = security.clone();
    let full = SecurityRefusal::TooMany(MAX_TOKENS, "tokens".to_owned());
    assert_eq!(security.apply(&token_created_at(1000, 200, 99)), Err(full));
    assert_eq!(security, before);
    security.apply(&token_created_at(1000, 200, 100)).unwrap();
    assert_eq!(security.tokens.keys().copied().collect::<Vec<_>>(), [numbered(1000)]);
    security.apply(&SecurityChange::TokenRevoked(numbered(1000))).unwrap();
    assert!(security.apply(&SecurityChange::TokenRevoked(numbered(1000))).is_err());
}

#[test]
fn token_lifetime_is_rebased_on_leader_clock() {
    let stamped = Command::Security(token_created_at(1, 5000, 1400)).with_leader_clock(100);
    assert_eq!(stamped, Command::Security(token_created_at(1, 3700, 100)));
    let other = Command::NodeLeft(name("r1"));
    assert_eq!(other.clone().with_leader_clock(100), other);
}

#[test]
fn gossip_key_is_added_promoted_and_dropped() {
    let mut security = security();
    let one = KeyId(1);
    let two = KeyId(2);
    security.apply(&key_added(2, None)).unwrap();
    assert_eq!((security.keyring.primary, security.keyring.next()), (Some(one), Some(two)));
    assert_eq!(security.apply(&key_added(3, None)), Err(SecurityRefusal::Rotating));
    assert_eq!(
        security.apply(&SecurityChange::KeyDropped(one)),
        Err(SecurityRefusal::KeyInUse(one))
    );
    security.apply(&SecurityChange::KeyPromoted(two)).unwrap();
    security.apply(&SecurityChange::KeyDropped(one)).unwrap();
    assert_eq!(security.keyring.keys.keys().copied().collect::<Vec<_>>(), [two]);
    assert_eq!(
        security.apply(&SecurityChange::KeyPromoted(one)),
        Err(SecurityRefusal::NoSuchKey(one))
    );
}

#[test]
fn key_ids_wrap_and_skip_used_ones() {
    let mut security = security();
    security.keyring.last = u16::MAX;
    security.apply(&key_added(2, None)).unwrap();
    assert_eq!(security.keyring.next(), Some(KeyId(2)));
}

#[test]
fn dropping_a_ca_revokes_its_tokens_and_identities() {
    let mut security = security();
    security.apply(&token_created(1, token(1, 100))).unwrap();
    security.apply(&identity_added("ann", OLD)).unwrap();
    assert_eq!(
        security.apply(&token_created(2, Token { authority: NEW, ..token(1, 100) })),
        Err(SecurityRefusal::NoSuchAuthority(NEW))
    );
    security.apply(&SecurityChange::AuthorityAdded { fingerprint: NEW, der: vec![2] }).unwrap();
    assert_eq!(
        (security.authorities.issuing, security.authorities.upcoming),
        (Some(OLD), Some(NEW))
    );
    let again = SecurityChange::AuthorityAdded { fingerprint: Fingerprint([3; 32]), der: vec![3] };
    assert_eq!(security.apply(&again), Err(SecurityRefusal::Rotating));
    security.apply(&SecurityChange::AuthorityPromoted(NEW)).unwrap();
    assert_eq!(
        security.apply(&SecurityChange::AuthorityDropped(NEW)),
        Err(SecurityRefusal::AuthorityInUse(NEW))
    );
    security.apply(&token_created(2, Token { authority: NEW, ..token(1, 100) })).unwrap();
    security.apply(&identity_added("bob", NEW)).unwrap();
    assert_eq!((security.tokens.len(), security.identities.len()), (2, 2));
    security.apply(&SecurityChange::AuthorityDropped(OLD)).unwrap();
    assert_eq!(security.authorities.trusted.keys().copied().collect::<Vec<_>>(), [NEW]);
    assert_eq!(security.tokens.keys().copied().collect::<Vec<_>>(), [TokenId([2; 8])]);
    assert_eq!(security.identities.keys().cloned().collect::<Vec<_>>(), [name("bob")]);
    assert_eq!(
        security.apply(&identity_added("eve", OLD)),
        Err(SecurityRefusal::NoSuchAuthority(OLD)),
        "proposed before the drop, committed after"
    );
}

fn identity_added(identity_name: &str, authority: Fingerprint) -> SecurityChange {
    let identity = RemoteIdentity {
        access: Access::ReadOnly,
        certificate: Fingerprint([7; 32]),
        expires_unix_s: 100,
        authority,
    };
    SecurityChange::IdentityAdded { name: name(identity_name), identity }
}

#[test]
fn abandoned_upcoming_ca_frees_its_slot() {
    let mut security = security();
    security.apply(&token_created(1, token(1, 100))).unwrap();
    security.apply(&SecurityChange::AuthorityAdded { fingerprint: NEW, der: vec![2] }).unwrap();
    security.apply(&SecurityChange::AuthorityDropped(NEW)).unwrap();
    assert_eq!(
        (security.authorities.issuing, security.authorities.upcoming, security.tokens.len()),
        (Some(OLD), None, 1)
    );
    let another = Fingerprint([3; 32]);
    security.apply(&SecurityChange::AuthorityAdded { fingerprint: another, der: vec![3] }).unwrap();
    assert_eq!(security.authorities.upcoming, Some(another));
}

#[test]
fn departure_makes_the_keyring_stale() {
    let mut state = cluster();
    state.apply(&Command::NodeLeft(name("r2"))).unwrap();
    assert!(state.security.keyring.stale);
}

#[test]
fn only_a_key_hidden_from_leavers_clears_stale() {
    let mut security = security();
    assert!(!is_stale_after(&mut security, &key_added(2, None)));
    security.keyring.record_departure();
    assert!(
        is_stale_after(&mut security, &key_added(3, None)),
        "a manual rotation does not check for departed nodes"
    );
    assert!(is_stale_after(&mut security, &key_added(4, Some(0))), "another node left in between");
    security.apply(&SecurityChange::KeyDropped(KeyId(1))).unwrap();
    assert!(!is_stale_after(&mut security, &key_added(5, Some(1))));
}

fn is_stale_after(security: &mut Security, added: &SecurityChange) -> bool {
    security.apply(added).unwrap();
    security.apply(&SecurityChange::KeyPromoted(security.keyring.next().unwrap())).unwrap();
    security.keyring.stale
}

fn key_added(byte: u8, departures: Option<u64>) -> SecurityChange {
    SecurityChange::KeyAdded { key: Secret::new([byte; 32]), departures }
}
