//! Rotation steps, and a model cluster whose members apply and report late.

use super::*;
use crate::{
    Secret,
    state::{
        SecurityChange,
        fixture::{founding, name},
    },
};
use proptest::prelude::*;

const OLD: Fingerprint = Fingerprint([1; 32]);
const NEW: Fingerprint = Fingerprint([2; 32]);
const K1: KeyId = KeyId(1);
const K2: KeyId = KeyId(2);

/// Parses lines such as `a k1,k2 ca1,ca2 by1`: name, keys, trusted CAs and issuer (`by-` for an
/// external CA).
fn members(lines: &[&str]) -> BTreeMap<NodeName, KeyInventory> {
    let ca = |n: &str| Fingerprint([n.parse().unwrap(); 32]);
    let held = |line: &&str| {
        let words: Vec<&str> = line.split(' ').collect();
        let held = match words.as_slice() {
            [_] => KeyInventory::default(),
            [_, keys, authorities, issuer] => KeyInventory {
                keys: keys
                    .split(',')
                    .map(|key| KeyId(key.strip_prefix('k').unwrap().parse().unwrap()))
                    .collect(),
                authorities: authorities
                    .split(',')
                    .map(|word| ca(word.strip_prefix("ca").unwrap()))
                    .collect(),
                issuer: issuer.strip_prefix("by").filter(|n| *n != "-").map(ca),
                // One signer is enough for a rotation to proceed.
                signs: if words[0] == "a" { [OLD, NEW].into() } else { BTreeSet::new() },
            },
            other => panic!("{other:?}"),
        };
        (name(words[0]), held)
    };
    lines.iter().map(held).collect()
}

fn next_step(
    security: &Security,
    live: &[&str],
    age_s: u64,
    leavers_are_out: bool,
) -> Option<RotationStep> {
    let age = Duration::from_secs(age_s);
    let me = name("a");
    let live = members(live);
    next(&RotationInput {
        security,
        me: &me,
        live: &live,
        key_age: age,
        authority_age: age,
        departed_nodes_detached: leavers_are_out,
        all_present: leavers_are_out,
        majority_present: true,
    })
}

fn after(changes: &[SecurityChange]) -> Security {
    let mut security = Security::bootstrap(&founding());
    changes.iter().for_each(|change| security.apply(change).unwrap());
    security
}

fn key_added() -> SecurityChange {
    SecurityChange::KeyAdded { key: Secret::new([2; 32]), departures: None }
}

fn ca_added() -> SecurityChange {
    SecurityChange::AuthorityAdded { fingerprint: NEW, der: vec![2] }
}

#[test]
fn idle_cluster_needs_no_step() {
    assert_eq!(next_step(&after(&[]), &["a k1 ca1 by1", "b k1 ca1 by1"], 1_000_000, true), None);
    assert_eq!(next_step(&Security::default(), &["a"], 1_000_000, true), None);
}

#[test]
fn key_is_promoted_once_live_members_have_it() {
    let added = after(&[key_added()]);
    assert_eq!(next_step(&added, &["a k1,k2 ca1 by1", "b k1 ca1 by1"], 100, true), None);
    assert_eq!(
        next_step(&added, &["a k1 ca1 by1", "b k1,k2 ca1 by1"], 100, true),
        None,
        "the leader lacks the key"
    );
    assert_eq!(
        next_step(&added, &["a k1,k2 ca1 by1", "b"], 100, true),
        None,
        "b has not reported yet"
    );
    assert_eq!(
        next_step(&added, &["b k1,k2 ca1 by1"], 100, true),
        None,
        "the leader is not among the live members"
    );
    assert_eq!(
        next_step(&added, &["a k1,k2 ca1 by1", "b k1,k2 ca1 by1"], 0, true),
        Some(RotationStep::PromoteKey(K2))
    );
}

#[test]
fn old_key_is_dropped_after_a_minute() {
    let promoted = after(&[key_added(), SecurityChange::KeyPromoted(K2)]);
    let both = ["a k1,k2 ca1 by1", "b k1,k2 ca1 by1"];
    assert_eq!(next_step(&promoted, &both, 59, true), None);
    assert_eq!(next_step(&promoted, &both, 60, true), Some(RotationStep::DropKey(K1)));
    assert_eq!(
        next_step(&promoted, &["a k1,k2 ca1 by1", "b k1 ca1 by1"], 60, true),
        None,
        "b came back without the new one"
    );
}

#[test]
fn departure_triggers_a_key_the_leaver_cannot_get() {
    let mut stale = after(&[]);
    stale.keyring.stale = true;
    let live = ["a k1 ca1 by1"];
    assert_eq!(next_step(&stale, &live, 0, false), None, "it still follows the log");
    assert_eq!(next_step(&stale, &live, 0, true), Some(RotationStep::AddKey));
    // A second departure during a rotation: it completes, then another starts.
    let mut again = after(&[key_added()]);
    again.keyring.stale = true;
    assert_eq!(next_step(&again, &["a k1 ca1 by1"], 0, true), None);
    assert_eq!(
        next_step(&again, &["a k1,k2 ca1 by1"], 0, true),
        Some(RotationStep::PromoteKey(K2))
    );
    again.apply(&SecurityChange::KeyPromoted(K2)).unwrap();
    assert_eq!(next_step(&again, &["a k1,k2 ca1 by1"], 0, true), Some(RotationStep::AddKey));
}

#[test]
fn full_keyring_drops_before_adding() {
    let mut full = after(&[]);
    for id in 2..=4 {
        full.apply(&SecurityChange::KeyAdded { key: Secret::new([id; 32]), departures: None })
            .unwrap();
        full.apply(&SecurityChange::KeyPromoted(KeyId(u16::from(id)))).unwrap();
    }
    full.keyring.stale = true;
    let live = ["a k1,k2,k3,k4 ca1 by1"];
    assert_eq!(next_step(&full, &live, 0, true), None);
    assert_eq!(next_step(&full, &live, 60, true), Some(RotationStep::DropKey(K1)));
}

#[test]
fn ca_is_promoted_then_old_one_dropped() {
    let added = after(&[ca_added()]);
    assert_eq!(next_step(&added, &["a k1 ca1,ca2 by1", "b k1 ca1 by1"], 100, true), None);
    assert_eq!(
        next_step(&added, &["a k1 ca1,ca2 by1", "b k1 ca1,ca2 by1"], 0, true),
        Some(RotationStep::PromoteAuthority(NEW))
    );
    let promoted = after(&[ca_added(), SecurityChange::AuthorityPromoted(NEW)]);
    let renewed = ["a k1 ca1,ca2 by2", "b k1 ca1,ca2 by2"];
    assert_eq!(next_step(&promoted, &["a k1 ca1,ca2 by2", "b k1 ca1,ca2 by1"], 100, true), None);
    assert_eq!(next_step(&promoted, &renewed, 59, true), None);
    assert_eq!(next_step(&promoted, &renewed, 60, true), Some(RotationStep::DropAuthority(OLD)));
    let elsewhere = ["a k1 ca1,ca2 by2", "b k1 ca1,ca2 by-"];
    assert_eq!(
        next_step(&promoted, &elsewhere, 60, true),
        Some(RotationStep::DropAuthority(OLD)),
        "b's external CA is irrelevant"
    );
    assert_eq!(
        next_step(&promoted, &["a k1 ca1,ca2 by2", "b"], 60, true),
        None,
        "b has not reported yet"
    );
}

#[test]
fn each_stage_lists_pending_members() {
    let live = members(&["a k1,k2 ca1,ca2 by2", "b k1 ca1,ca2 by1", "c k1,k2 ca1 by1"]);
    let waits = |changes: &[SecurityChange]| {
        let stage = RotationStage::current(&after(changes))?;
        Some((
            stage,
            stage.pending_members(&live).map(NodeName::as_str).collect::<Vec<_>>().join(" "),
        ))
    };
    let promoted = SecurityChange::AuthorityPromoted(NEW);
    assert_eq!(waits(&[]), None);
    assert_eq!(waits(&[key_added()]), Some((RotationStage::Key(K2), "b".to_owned())));
    assert_eq!(waits(&[ca_added(), key_added()]), Some((RotationStage::Key(K2), "b".to_owned())));
    assert_eq!(waits(&[ca_added()]), Some((RotationStage::Authority(NEW), "c".to_owned())));
    assert_eq!(
        waits(&[ca_added(), promoted.clone()]),
        Some((RotationStage::Certificates(NEW), "b c".to_owned()))
    );
    assert_eq!(waits(&[ca_added(), promoted, SecurityChange::AuthorityDropped(OLD)]), None);
}

#[test]
fn exposed_ca_is_replaced_without_locking_anyone_out() {
    let mut security = after(&[]);
    security.distrust_director(&name("gone"));
    let step =
        |security: &Security, live, all_present| next_step(security, &[live], 60, all_present);
    assert_eq!(step(&security, "a k1 ca1 by1", false), Some(RotationStep::AddAuthority));
    security.apply(&ca_added()).unwrap();
    let has_both = "a k1 ca1,ca2 by1";
    assert_eq!(step(&security, has_both, false), None, "a member is down");
    assert_eq!(step(&security, has_both, true), Some(RotationStep::PromoteAuthority(NEW)));

    let mut again = security.clone();
    again.distrust_director(&name("next"));
    assert_eq!(step(&again, has_both, true), Some(RotationStep::DropAuthority(NEW)));

    security.apply(&SecurityChange::AuthorityPromoted(NEW)).unwrap();
    assert_eq!(step(&security, "a k1 ca1,ca2 by2", false), Some(RotationStep::DropAuthority(OLD)));
    security.apply(&SecurityChange::AuthorityDropped(OLD)).unwrap();
    assert!(security.authorities.exposed.is_empty());
}

#[test]
fn exposed_ca_whose_key_is_lost_is_replaced_without_waiting() {
    let mut security = after(&[]);
    security.distrust_director(&name("gone"));
    security.apply(&ca_added()).unwrap();
    let mut live = members(&["a k1 ca1,ca2 by1"]);
    live.get_mut(&name("a")).unwrap().signs = [NEW].into();
    let input = RotationInput {
        security: &security,
        me: &name("a"),
        live: &live,
        key_age: Duration::ZERO,
        authority_age: Duration::ZERO,
        departed_nodes_detached: true,
        all_present: false,
        majority_present: true,
    };
    assert_eq!(next(&input), Some(RotationStep::PromoteAuthority(NEW)));
    assert_eq!(next(&RotationInput { majority_present: false, ..input }), None);
}

#[test]
fn ca_without_live_signer_is_not_promoted() {
    let added = after(&[ca_added()]);
    let mut live = members(&["a k1 ca1,ca2 by1", "b k1 ca1,ca2 by1"]);
    let decide = |live: &BTreeMap<NodeName, KeyInventory>| {
        let age = Duration::from_secs(100);
        next(&RotationInput {
            security: &added,
            me: &name("a"),
            live,
            key_age: age,
            authority_age: age,
            departed_nodes_detached: true,
            all_present: true,
            majority_present: true,
        })
    };
    live.get_mut(&name("a")).unwrap().signs = [OLD].into();
    assert_eq!(decide(&live), None, "no live member has its key");
    live.get_mut(&name("b")).unwrap().signs = [NEW].into();
    assert_eq!(
        decide(&live),
        Some(RotationStep::PromoteAuthority(NEW)),
        "one signer is enough, and the old CA's key is not needed"
    );
}

/// A member of the model cluster.
#[derive(Clone, Debug, Default)]
struct Member {
    /// Index of the last state that it applied.
    applied: usize,
    /// Index of the last state that it reported.
    reported: usize,
    silent: bool,
    /// Index of the state whose issuing CA signed its certificate.
    certified: usize,
}

#[derive(Clone, Debug)]
enum Event {
    Apply(usize),
    Report(usize),
    Certify(usize),
    Silence(usize),
    Return(usize),
    /// Seconds. A live member never lags by more than [`DROP_AFTER`], or gossip would declare it
    /// dead.
    Wait(u64),
    RotateKey,
    RotateAuthority,
    Leave,
    LeaverIsOut,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0_usize..3).prop_map(Event::Apply),
        4 => (0_usize..3).prop_map(Event::Report),
        2 => (0_usize..3).prop_map(Event::Certify),
        1 => (0_usize..3).prop_map(Event::Silence),
        1 => (0_usize..3).prop_map(Event::Return),
        3 => (1_u64..50).prop_map(Event::Wait),
        1 => Just(Event::RotateKey),
        1 => Just(Event::RotateAuthority),
        1 => Just(Event::Leave),
        1 => Just(Event::LeaverIsOut),
    ]
}

/// Member 0 is the leader and applies immediately.
struct Cluster {
    history: Vec<(u64, Security)>,
    members: Vec<Member>,
    now: u64,
    key_since: u64,
    authority_since: u64,
    leaver_follows: bool,
}

impl Cluster {
    fn new() -> Self {
        Self {
            history: vec![(0, after(&[]))],
            members: vec![Member::default(); 3],
            now: 0,
            key_since: 0,
            authority_since: 0,
            leaver_follows: false,
        }
    }

    fn agreed(&self) -> &Security {
        &self.history.last().unwrap().1
    }

    fn commit(&mut self, security: Security) {
        if security.keyring.primary != self.agreed().keyring.primary {
            self.key_since = self.now;
        }
        if security.authorities.issuing != self.agreed().authorities.issuing {
            self.authority_since = self.now;
        }
        self.history.push((self.now, security));
        self.members[0].applied = self.history.len() - 1;
    }

    fn change(&mut self, change: &SecurityChange) {
        let mut security = self.agreed().clone();
        if security.apply(change).is_ok() {
            self.commit(security);
        }
    }

    fn handle(&mut self, event: &Event) {
        let newest = self.history.len() - 1;
        match event {
            Event::Apply(n) if !self.members[*n].silent => self.members[*n].applied = newest,
            Event::Report(n) if !self.members[*n].silent => {
                self.members[*n].reported = self.members[*n].applied
            }
            Event::Certify(n) if !self.members[*n].silent => {
                self.members[*n].certified = self.members[*n].applied
            }
            Event::Silence(n) => self.members[*n].silent = *n != 0,
            // Raft catches it up before gossip declares it live again.
            Event::Return(n) if self.members[*n].silent => {
                let certified = self.members[*n].certified;
                self.members[*n] =
                    Member { applied: newest, silent: false, certified, ..self.members[*n] };
                // If its certificate's CA has been dropped, it must renew before it can connect.
                if !self.agreed().authorities.trusted.contains_key(&self.issuer(certified)) {
                    self.members[*n].certified = newest;
                }
                self.members[*n].reported = newest;
            }
            Event::Apply(_) | Event::Report(_) | Event::Certify(_) | Event::Return(_) => {}
            Event::Wait(seconds) => {
                self.now += seconds;
                self.catch_up();
            }
            Event::RotateKey => {
                let byte = u8::try_from(self.history.len() % 256).unwrap();
                self.change(&SecurityChange::KeyAdded {
                    key: Secret::new([byte; 32]),
                    departures: None,
                });
            }
            Event::RotateAuthority => {
                let byte = u8::try_from(self.history.len() % 256).unwrap();
                self.change(&SecurityChange::AuthorityAdded {
                    fingerprint: Fingerprint([byte; 32]),
                    der: vec![byte],
                });
            }
            Event::Leave => {
                let mut security = self.agreed().clone();
                security.keyring.record_departure();
                self.leaver_follows = true;
                self.commit(security);
            }
            Event::LeaverIsOut => self.leaver_follows = false,
        }
    }

    /// No live member lags by more than 50 s.
    fn catch_up(&mut self) {
        let due = self.history.iter().rposition(|(at, _)| at + 50 <= self.now).unwrap_or(0);
        for member in self.members.iter_mut().filter(|member| !member.silent) {
            member.applied = member.applied.max(due);
        }
    }

    fn issuer(&self, at: usize) -> Fingerprint {
        self.history[at].1.authorities.issuing.unwrap()
    }

    fn decide(&mut self) -> Option<RotationStep> {
        let reported = |member: &Member| {
            let Security { keyring, authorities, .. } = &self.history[member.reported].1;
            let issuer = self.issuer(member.certified.min(member.reported));
            KeyInventory {
                keys: keyring.keys.keys().copied().collect(),
                authorities: authorities.trusted.keys().copied().collect(),
                issuer: Some(issuer),
                signs: authorities.trusted.keys().copied().collect(),
            }
        };
        let live = self.members.iter().zip(["a", "b", "c"]).filter(|(member, _)| !member.silent);
        let live = live.map(|(member, node)| (name(node), reported(member))).collect();
        let wanted = next(&RotationInput {
            security: self.agreed(),
            me: &name("a"),
            live: &live,
            key_age: Duration::from_secs(self.now - self.key_since),
            authority_age: Duration::from_secs(self.now - self.authority_since),
            departed_nodes_detached: !self.leaver_follows,
            all_present: false,
            majority_present: true,
        })?;
        assert!(!(wanted == RotationStep::AddKey && self.leaver_follows));
        let byte = u8::try_from(self.history.len() % 256).unwrap();
        let change = match wanted {
            RotationStep::AddKey => {
                let departures = Some(self.agreed().keyring.departures);
                SecurityChange::KeyAdded { key: Secret::new([byte; 32]), departures }
            }
            RotationStep::PromoteKey(id) => SecurityChange::KeyPromoted(id),
            RotationStep::DropKey(id) => SecurityChange::KeyDropped(id),
            RotationStep::AddAuthority => panic!("no director departs in this model"),
            RotationStep::PromoteAuthority(ca) => SecurityChange::AuthorityPromoted(ca),
            RotationStep::DropAuthority(ca) => SecurityChange::AuthorityDropped(ca),
        };
        let mut security = self.agreed().clone();
        security.apply(&change).expect("the chosen step is valid");
        self.commit(security);
        Some(wanted)
    }

    /// Checks that every live member accepts every other's primary key and certificate.
    fn check_interoperable(&self) -> Result<(), String> {
        let live: Vec<&Member> = self.members.iter().filter(|member| !member.silent).collect();
        for (sender, receiver) in
            live.iter().flat_map(|sender| live.iter().map(move |receiver| (sender, receiver)))
        {
            let theirs = &self.history[sender.applied].1;
            let ours = &self.history[receiver.applied].1;
            let key = theirs.keyring.primary.unwrap();
            if !ours.keyring.keys.contains_key(&key) {
                return Err(format!("{receiver:?} has no {key} of {sender:?}"));
            }
            let issuer = self.issuer(sender.certified);
            if !ours.authorities.trusted.contains_key(&issuer) {
                return Err(format!("{receiver:?} does not trust {issuer} of {sender:?}"));
            }
        }
        Ok(())
    }
}

proptest! {
    #[test]
    fn rotation_never_strands_a_member_and_terminates(
        events in proptest::collection::vec(event(), 0..60),
    ) {
        let mut cluster = Cluster::new();
        for event in &events {
            cluster.handle(event);
            prop_assert_eq!(cluster.check_interoperable(), Ok(()));
            if cluster.decide().is_some() {
                prop_assert_eq!(
                    cluster.check_interoperable(),
                    Ok(()),
                    "{:?}",
                    cluster.history.last()
                );
            }
        }
        // Once all members are back, the rotation ends with one key and one CA.
        cluster.leaver_follows = false;
        for _ in 0..60 {
            for n in 0..3 {
                [Event::Return(n), Event::Apply(n), Event::Certify(n), Event::Report(n)]
                    .iter()
                    .for_each(|event| cluster.handle(event));
            }
            cluster.handle(&Event::Wait(20));
            cluster.decide();
        }
        let Security { keyring, authorities, .. } = cluster.agreed();
        prop_assert_eq!(
            (keyring.keys.len(), keyring.stale, authorities.trusted.len()),
            (1, false, 1)
        );
    }
}
