//! Decides when this node needs a new certificate, and which CA keys a director needs.

use crate::gossip::KeyInventory;
use lvs_model::{
    Fingerprint, KeyId, NodeName, NodeRecord, Role, Roles,
    state::{ClusterState, security::Authorities},
};
use lvs_transport::certificate::{Certificate, CertificateSubject, compare_creation};
use std::{cmp::Ordering, collections::BTreeSet};

/// This node's current certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnCertificate {
    pub leaf: Certificate,
    /// The CA that signed it.
    pub issuer: Fingerprint,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RenewalReason {
    #[error("there is none yet")]
    Missing,
    /// At most a third of its lifetime is left.
    #[error("it expires soon")]
    Expiring,
    /// The signing director's clock was ahead, or this machine's is behind.
    #[error("it is not valid yet")]
    NotYetValid,
    #[error("the CA was rotated")]
    Issuer,
    #[error("the member's name, ID, roles or key changed")]
    Subject,
}

/// Returns the reason to renew the certificate now, if any. If the issuer is `ahead` of the local
/// state, that state is not used to judge issuer or subject.
pub fn renewal_reason(
    own: Option<&OwnCertificate>,
    record: &NodeRecord,
    authorities: &Authorities,
    ahead: &BTreeSet<Fingerprint>,
    unix_s: u64,
) -> Option<RenewalReason> {
    let issuing = authorities.issuing?;
    let Some(OwnCertificate { leaf, issuer }) = own else { return Some(RenewalReason::Missing) };
    let expected = CertificateSubject::Node {
        name: record.name.clone(),
        roles: record.roles.clone(),
        id: Some(record.id),
    };
    if !ahead.contains(issuer) {
        if *issuer != issuing {
            return Some(RenewalReason::Issuer);
        }
        if leaf.subject != expected || leaf.key != Some(record.key) {
            return Some(RenewalReason::Subject);
        }
    }
    if unix_s < leaf.not_before_unix_s {
        return Some(RenewalReason::NotYetValid);
    }
    (unix_s >= renewed_at(leaf)).then_some(RenewalReason::Expiring)
}

/// The renewal time, two thirds through the certificate's lifetime, in Unix seconds.
pub fn renewed_at(leaf: &Certificate) -> u64 {
    let lifetime = leaf.not_after_unix_s.saturating_sub(leaf.not_before_unix_s);
    leaf.not_before_unix_s + lifetime / 3 * 2
}

/// The adopted CAs that must still be trusted in addition to the state's. They are dropped once the
/// state knows them, or this node's certificate comes from a CA in the state.
///
/// Without a leader, an exposed CA counts as unknown: the token may come from a director that has
/// recovered the cluster from an older backup.
pub fn still_adopted(
    adopted: &BTreeSet<Fingerprint>,
    issuer: Option<Fingerprint>,
    authorities: &Authorities,
    is_current: bool,
) -> BTreeSet<Fingerprint> {
    let is_unknown = |ca: &Fingerprint| {
        !authorities.trusted.contains_key(ca)
            || (!is_current && authorities.exposed.contains_key(ca))
    };
    let unknown: BTreeSet<Fingerprint> = adopted.iter().copied().filter(is_unknown).collect();
    if issuer.is_none_or(|issuer| unknown.contains(&issuer)) { unknown } else { BTreeSet::new() }
}

/// The CAs among `stored` (DER) that may have succeeded the issuing CA of a lagging state.
pub fn possible_successors(mut stored: Vec<Vec<u8>>, authorities: &Authorities) -> Vec<Vec<u8>> {
    let issuing = authorities.issuing.and_then(|issuing| authorities.trusted.get(&issuing));
    stored.retain(|ca| {
        issuing.is_some_and(|issuing| {
            ca != issuing && compare_creation(ca, issuing) != Some(Ordering::Less)
        })
    });
    stored
}

/// The issuer reported while the built-in CA has issued no certificate to this node. It matches no
/// CA, so the node counts neither as having followed a rotation nor as using an external CA.
const NO_ISSUER: Fingerprint = Fingerprint([0; 32]);

/// Builds the key inventory under the built-in CA. `trusted` are the CAs that TLS accepts; `signs`
/// are those whose keys are on disk.
pub fn key_inventory(
    own: Option<&OwnCertificate>,
    keys: BTreeSet<KeyId>,
    trusted: BTreeSet<Fingerprint>,
    signs: BTreeSet<Fingerprint>,
) -> KeyInventory {
    let issuer = Some(own.map_or(NO_ISSUER, |own| own.issuer));
    let certificate_expires_unix_s = own.map(|own| own.leaf.not_after_unix_s);
    KeyInventory { keys, authorities: trusted, issuer, certificate_expires_unix_s, signs }
}

/// Checks that an external certificate names this node and covers these roles.
pub fn check_subject(
    leaf: &Certificate,
    node: &NodeName,
    roles: Option<&Roles>,
) -> Result<(), String> {
    let CertificateSubject::Node { name, roles: certified, .. } = &leaf.subject else {
        return Err("this certificate belongs to a remote identity: issue one for this node, see \
                    `[tls]` in docs/security.md"
            .to_owned());
    };
    if name != node {
        return Err(format!(
            "this certificate has CN {name}, but in agent.toml this node is {node}: install this \
             node's certificate, or correct `node`"
        ));
    }
    let lacks: Vec<String> = roles
        .into_iter()
        .flat_map(Roles::iter)
        .filter(|role| !certified.has(*role))
        .map(|role| format!("OU lvs-{role}"))
        .collect();
    if lacks.is_empty() {
        return Ok(());
    }
    Err(format!(
        "this certificate grants {certified}, but this node has more roles: issue one that also \
         has {}",
        lacks.join(", ")
    ))
}

/// True if a part of the state that renewal depends on has changed. The rest changes with every
/// verdict.
pub fn inputs_changed(before: &ClusterState, after: &ClusterState) -> bool {
    let keys =
        |state: &ClusterState| state.security.keyring.keys.keys().copied().collect::<Vec<_>>();
    before.security.authorities != after.security.authorities
        || before.nodes != after.nodes
        || keys(before) != keys(after)
}

/// The CA keys that this node needs: on a director the issuing and the upcoming one, otherwise
/// none.
pub fn wanted_authorities(record: &NodeRecord, authorities: &Authorities) -> BTreeSet<Fingerprint> {
    if !record.roles.has(Role::Director) {
        return BTreeSet::new();
    }
    authorities.issuing.into_iter().chain(authorities.upcoming).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        NodeId, PublicKey,
        state::{Command, Verdict, fixture},
    };

    const OLD: Fingerprint = Fingerprint([1; 32]);
    const NEW: Fingerprint = Fingerprint([2; 32]);

    fn record(role: Role) -> NodeRecord {
        NodeRecord {
            id: NodeId(3),
            name: "n".parse().unwrap(),
            roles: Roles::new([role]).unwrap(),
            addr: "192.0.2.1:7400".parse().unwrap(),
            zone: None,
            key: PublicKey([7; 32]),
        }
    }

    fn own(role: Role, issuer: Fingerprint) -> OwnCertificate {
        let NodeRecord { name, roles, id, key, .. } = record(role);
        let leaf = Certificate {
            fingerprint: Fingerprint([9; 32]),
            subject: CertificateSubject::Node { name, roles, id: Some(id) },
            cluster_id: Some("c".to_owned()),
            key: Some(key),
            not_before_unix_s: 1000,
            not_after_unix_s: 1300,
            der: Vec::new(),
        };
        OwnCertificate { leaf, issuer }
    }

    fn authorities(issuing: Option<Fingerprint>) -> Authorities {
        Authorities { issuing, ..Authorities::default() }
    }

    fn reason(
        own: Option<&OwnCertificate>,
        role: Role,
        authorities: &Authorities,
        unix_s: u64,
    ) -> Option<RenewalReason> {
        renewal_reason(own, &record(role), authorities, &BTreeSet::new(), unix_s)
    }

    #[test]
    fn certificate_is_renewed_at_two_thirds() {
        let own = own(Role::Director, OLD);
        let ca = authorities(Some(OLD));
        assert_eq!(reason(Some(&own), Role::Director, &ca, 1199), None);
        assert_eq!(reason(Some(&own), Role::Director, &ca, 1200), Some(RenewalReason::Expiring));
        assert_eq!(reason(None, Role::Director, &ca, 0), Some(RenewalReason::Missing));
    }

    #[test]
    fn future_certificate_is_replaced() {
        let own = own(Role::Director, OLD);
        let ca = authorities(Some(OLD));
        assert_eq!(reason(Some(&own), Role::Director, &ca, 999), Some(RenewalReason::NotYetValid));
        assert_eq!(reason(Some(&own), Role::Director, &ca, 1000), None);
    }

    #[test]
    fn new_ca_or_roles_trigger_renewal() {
        let own = own(Role::Director, OLD);
        assert_eq!(
            reason(Some(&own), Role::Director, &authorities(Some(NEW)), 1000),
            Some(RenewalReason::Issuer)
        );
        assert_eq!(
            reason(Some(&own), Role::RealServer, &authorities(Some(OLD)), 1000),
            Some(RenewalReason::Subject)
        );
    }

    #[test]
    fn external_certificates_are_not_renewed() {
        assert_eq!(reason(None, Role::Director, &authorities(None), 9999), None);
    }

    #[test]
    fn exposed_ca_stays_adopted_only_without_a_leader() {
        let trusted = [(OLD, vec![1])].into();
        let exposed = [(OLD, fixture::name("gone"))].into();
        let state = Authorities { trusted, exposed, ..authorities(Some(OLD)) };
        let kept = |is_current| still_adopted(&[OLD].into(), Some(OLD), &state, is_current).len();
        assert_eq!((kept(false), kept(true)), (1, 0));
    }

    #[test]
    fn adopted_ca_is_kept_until_state_catches_up() {
        let mut adopted = BTreeSet::from([NEW]);
        let own = own(Role::Director, NEW);
        let mut state = Authorities { trusted: [(OLD, vec![1])].into(), ..authorities(Some(OLD)) };
        let need = |state: &Authorities, adopted: &BTreeSet<Fingerprint>, role, unix_s| {
            renewal_reason(Some(&own), &record(role), state, adopted, unix_s)
        };
        adopted = still_adopted(&adopted, Some(NEW), &state, false);
        assert_eq!(adopted, [NEW].into());
        assert_eq!(
            need(&state, &adopted, Role::RealServer, 1000),
            None,
            "a lagging state is ignored"
        );
        assert_eq!(need(&state, &adopted, Role::Director, 1200), Some(RenewalReason::Expiring));
        state.trusted.insert(NEW, vec![2]);
        assert_eq!(
            still_adopted(&adopted, Some(NEW), &state, false),
            BTreeSet::new(),
            "it has caught up"
        );
        state.trusted.remove(&NEW);
        assert_eq!(
            still_adopted(&adopted, Some(OLD), &state, false),
            BTreeSet::new(),
            "this node has moved to a known CA"
        );
        assert_eq!(
            need(&state, &BTreeSet::new(), Role::Director, 1000),
            Some(RenewalReason::Issuer)
        );
    }

    #[test]
    fn missing_certificate_reports_placeholder_issuer() {
        let expected = key_inventory(None, [KeyId(1)].into(), [OLD].into(), BTreeSet::new());
        assert_eq!((expected.issuer, expected.certificate_expires_unix_s), (Some(NO_ISSUER), None));
        assert_eq!((expected.keys, expected.authorities), ([KeyId(1)].into(), [OLD].into()));
        assert_eq!(
            key_inventory(
                Some(&own(Role::Director, OLD)),
                BTreeSet::new(),
                BTreeSet::new(),
                [OLD].into()
            )
            .issuer,
            Some(OLD)
        );
    }

    #[test]
    fn certificate_must_match_name_and_roles() {
        let leaf = own(Role::Director, OLD).leaf;
        let check_subject = |node: &str, roles: &[Role]| {
            check_subject(&leaf, &node.parse().unwrap(), Roles::new(roles.iter().copied()).as_ref())
        };
        assert_eq!(check_subject("n", &[Role::Director]), Ok(()));
        assert_eq!(check_subject("n", &[]), Ok(()), "no roles are required");
        assert!(
            check_subject("m", &[])
                .unwrap_err()
                .contains("has CN n, but in agent.toml this node is m")
        );
        assert!(
            check_subject("n", &[Role::Director, Role::Witness])
                .unwrap_err()
                .ends_with("also has OU lvs-witness")
        );
    }

    #[test]
    fn only_keys_cas_and_members_trigger_renewal() {
        let before = fixture::cluster();
        let mut after = before.clone();
        after
            .apply(&Command::Verdicts(vec![fixture::verdict_change(
                "http",
                "r1",
                Verdict::Up,
                "up",
            )]))
            .unwrap();
        assert!(before != after && !inputs_changed(&before, &after));
        after.apply(&Command::NodeLeft(fixture::name("r2"))).unwrap();
        assert!(inputs_changed(&before, &after));
    }

    #[test]
    fn directors_need_issuing_and_upcoming_keys() {
        let rotating = Authorities { upcoming: Some(NEW), ..authorities(Some(OLD)) };
        assert_eq!(wanted_authorities(&record(Role::Director), &rotating), [OLD, NEW].into());
        assert_eq!(wanted_authorities(&record(Role::RealServer), &rotating), BTreeSet::new());
    }
}
