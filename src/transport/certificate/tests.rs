//! Tests of parsing built-in, external and malformed certificates.

use super::*;
use crate::{
    authority::{Authority, NodeSubject, request},
    node_key::NodeKey,
};
use proptest::prelude::*;
use rustls::pki_types::pem::PemObject;
use std::{assert_matches, time::Duration};

const NOW: Duration = Duration::from_secs(1_800_000_000);

fn pem_to_der(pem: &str) -> Vec<Vec<u8>> {
    rustls::pki_types::CertificateDer::pem_slice_iter(pem.as_bytes())
        .map(|der| der.unwrap().to_vec())
        .collect()
}

fn built_in_certificate(roles: &Roles) -> Certificate {
    let ca = Authority::generate("c1", NOW);
    let key = NodeKey::generate();
    let subject =
        NodeSubject { cluster_id: "c1", name: &"d1".parse().unwrap(), id: NodeId(7), roles };
    ca.sign_node(&request(&key), &subject, NOW).unwrap()
}

#[test]
fn all_role_combinations_round_trip() {
    for bits in 1..8 {
        let roles = Roles::new((0..3).filter(|bit| bits >> bit & 1 == 1).map(|bit| Role::ALL[bit]))
            .unwrap();
        let certificate = built_in_certificate(&roles);
        assert_eq!(
            certificate.subject,
            CertificateSubject::Node { name: "d1".parse().unwrap(), roles, id: Some(NodeId(7)) }
        );
        assert_eq!(certificate.cluster_id.as_deref(), Some("c1"));
        assert_eq!(Certificate::parse(&certificate.der), Ok(certificate));
    }
}

#[test]
fn remote_identities_round_trip() {
    let ca = Authority::generate("c1", NOW);
    for access in [Access::ReadOnly, Access::Admin] {
        let name: IdentityName = "alice".parse().unwrap();
        let (certificate, key) =
            ca.issue_identity("c1", &name, access, Duration::from_secs(60), NOW).unwrap();
        assert_eq!(certificate.subject, CertificateSubject::Identity { name, access });
        assert_eq!(certificate.cluster_id.as_deref(), Some("c1"));
        let pair = ring::signature::Ed25519KeyPair::from_pkcs8_maybe_unchecked(&key).unwrap();
        assert_eq!(certificate.key, Some(crate::node_key::public_of(&pair)));
        assert_eq!(certificate.not_after_unix_s, NOW.as_secs() + 60);
    }
}

#[test]
fn openssl_certificates_have_no_cluster_or_node_id() {
    let read = |pem: &str| Certificate::parse(&pem_to_der(pem)[0]).unwrap();
    let d1 = read(include_str!("../testdata/rsa.pem"));
    let roles = Roles::new([Role::Director, Role::RealServer]).unwrap();
    assert_eq!(
        d1.subject,
        CertificateSubject::Node { name: "d1".parse().unwrap(), roles, id: None }
    );
    assert_eq!((d1.cluster_id, d1.key), (None, None));
    assert_eq!((d1.not_before_unix_s, d1.not_after_unix_s), (1_577_836_800, 4_733_510_400));

    let w1 = read(include_str!("../testdata/ec.pem"));
    let roles = Roles::new([Role::Witness, Role::RealServer]).unwrap();
    assert_eq!(
        w1.subject,
        CertificateSubject::Node { name: "w1".parse().unwrap(), roles, id: None }
    );

    let alice = read(include_str!("../testdata/ed25519.pem"));
    assert_eq!(
        alice.subject,
        CertificateSubject::Identity { name: "alice".parse().unwrap(), access: Access::Admin }
    );
    assert!(alice.key.is_some());
}

#[test]
fn bad_subject_is_rejected_with_reason() {
    let expected = [
        "no CN",
        "none of lvs-director",
        "CN: `D1` is not a name",
        "`lvs-directors`, which is neither",
        "more than one of node",
        "more than one of node",
        "more than one CN",
        "none of lvs-director",
        "no serialNumber",
    ];
    let wrong = pem_to_der(include_str!("../testdata/wrong.pem"));
    assert_eq!(wrong.len(), expected.len());
    for (der, expected) in wrong.iter().zip(expected) {
        let error = Certificate::parse(der).unwrap_err();
        assert!(matches!(error, BadCertificate::Subject(_)), "{error}");
        assert!(error.to_string().contains(expected), "{error}: not {expected}");
    }
}

#[test]
fn ca_certificate_has_no_subject() {
    assert_matches!(
        Certificate::parse(Authority::generate("c1", NOW).certificate()),
        Err(BadCertificate::Subject(_))
    );
}

#[test]
fn oversized_or_trailing_data_is_rejected() {
    let mut der = built_in_certificate(&Roles::new([Role::Witness]).unwrap()).der;
    der.push(0);
    assert_matches!(Certificate::parse(&der), Err(BadCertificate::Unreadable(_)));
    der.resize(MAX_CERTIFICATE_BYTES + 1, 0);
    assert!(
        Certificate::parse(&der)
            .unwrap_err()
            .to_string()
            .contains("16385 bytes exceed the limit of 16384")
    );
}

proptest! {
    #[test]
    fn random_bytes_are_not_a_certificate(bytes: Vec<u8>) {
        prop_assert!(Certificate::parse(&bytes).is_err());
    }

    #[test]
    fn corruption_changes_fingerprint_and_never_panics(
        at: prop::sample::Index,
        byte: u8,
        cut: prop::sample::Index,
    ) {
        for pem in [include_str!("../testdata/rsa.pem"), include_str!("../testdata/ed25519.pem")] {
            let der = pem_to_der(pem).remove(0);
            let mut changed = der.clone();
            changed[at.index(der.len())] = byte;
            if let Ok(read) = Certificate::parse(&changed) {
                prop_assert_eq!(read.fingerprint == fingerprint(&der), changed == der);
            }
            prop_assert!(Certificate::parse(&der[..cut.index(der.len())]).is_err());
        }
    }
}
