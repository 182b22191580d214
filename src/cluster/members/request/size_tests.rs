//! Tests of message size limits and of decoding malformed input.

use super::*;
use crate::rpc::{
    HelloRefusal, Method, RpcRequest, RpcResponse,
    hello::{Accepted, Hello, MAX_HELLO_BYTES},
    message::MAX_NON_MEMBER_REQUEST_BYTES,
};
use lvs_model::{
    Fingerprint, NodeId, NodeName, NodeRecord, PublicKey, Role, Roles, TimingProfile, TokenId,
    codec,
};
use lvs_transport::node_key::{NodeKey, Signature};
use proptest::prelude::*;
use std::assert_matches;

fn signed() -> SignedJoin {
    let key = NodeKey::generate();
    let request = JoinRequest {
        name: "n".repeat(63).parse().unwrap(),
        roles: Roles::new(Role::ALL).unwrap(),
        addr: "[2001:db8:ffff:ffff:ffff:ffff:ffff:ffff]:65534".parse().unwrap(),
        zone: Some("z".repeat(63).parse().unwrap()),
        key: key.public(),
        version: "v".repeat(64),
        timing: Some(TimingProfile::Wan),
        known: Some(("0123456789abcdef".to_owned(), NodeId(u64::MAX))),
        authority: Some(Fingerprint([255; 32])),
        at_unix_s: u64::MAX,
    };
    let signed = SignedJoin::sign(&request, &key, None).unwrap();
    assert_eq!(*signed.clone().verify().unwrap().request(), request);
    SignedJoin { by_token: Some((TokenId([255; 8]), Signature(vec![255; 64]))), ..signed }
}

fn accepted(nodes: u64) -> JoinAccepted {
    let record = |id: u64| NodeRecord {
        id: NodeId(u64::MAX - id),
        name: format!("n{id:0>62}").parse::<NodeName>().unwrap(),
        roles: Roles::new(Role::ALL).unwrap(),
        addr: "[2001:db8:ffff:ffff:ffff:ffff:ffff:ffff]:65534".parse().unwrap(),
        zone: Some("z".repeat(63).parse().unwrap()),
        key: PublicKey([255; 32]),
    };
    JoinAccepted {
        cluster_id: "0123456789abcdef".to_owned(),
        id: NodeId(1),
        timing: TimingProfile::Lan,
        nodes: (0..nodes).map(record).collect(),
        authorities: vec![vec![255; 1024]; lvs_model::state::security::MAX_AUTHORITIES],
    }
}

#[test]
fn largest_request_and_response_fit() {
    let request =
        codec::encode(&RpcRequest::encode(&signed()).unwrap(), MAX_NON_MEMBER_REQUEST_BYTES)
            .unwrap();
    let frame = codec::decode::<RpcRequest>(&request, MAX_NON_MEMBER_REQUEST_BYTES).unwrap();
    assert!(frame.decode::<SignedJoin>().is_ok_and(|read| read.verify().is_ok()));
    let RpcResponse::Success(bytes) = RpcResponse::encode::<SignedJoin>(&Ok(accepted(1000))) else {
        panic!("the response is too long")
    };
    let read: Result<JoinAccepted, JoinRefusal> =
        codec::decode(&bytes, Method::Join.response_limit()).unwrap();
    assert_eq!(read.unwrap(), accepted(1000));
    let refusal = Accepted::Refused(HelloRefusal::IdentityMismatch {
        says: NodeId(u64::MAX),
        certificate: "x".repeat(100),
    });
    assert!(codec::encode(&refusal, MAX_HELLO_BYTES).is_ok());
}

#[test]
fn oversized_request_is_rejected() {
    let long = SignedJoin { request: vec![0; 3 << 10], ..signed() };
    assert_matches!(long.clone().verify(), Err(JoinRefusal::Unreadable(_)));
}

proptest! {
    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..600)) {
        let _ = codec::decode::<Hello>(&bytes, MAX_HELLO_BYTES);
        let _ = codec::decode::<Accepted>(&bytes, MAX_HELLO_BYTES);
        let _ = codec::decode::<RpcRequest>(&bytes, MAX_NON_MEMBER_REQUEST_BYTES);
        let _ = codec::decode::<RpcResponse>(&bytes, MAX_HELLO_BYTES);
        let _ = codec::decode::<JoinRequest>(&bytes, MAX_JOIN_REQUEST_BYTES);
        let unsigned =
            SignedJoin { request: bytes, by_node: Signature(Vec::new()), by_token: None };
        prop_assert!(unsigned.verify().is_err());
    }

    #[test]
    fn corrupted_request_never_panics(at in 0..400_usize, to: u8, cut in 0..400_usize) {
        let mut bytes = codec::encode(&signed(), MAX_NON_MEMBER_REQUEST_BYTES).unwrap();
        let length = bytes.len();
        bytes[at % length] = to;
        let _ = codec::decode::<SignedJoin>(&bytes, MAX_NON_MEMBER_REQUEST_BYTES);
        bytes.truncate(cut);
        prop_assert!(
            codec::decode::<SignedJoin>(&bytes, MAX_NON_MEMBER_REQUEST_BYTES).is_err()
                || cut >= length
        );
        let response: Result<JoinAccepted, JoinRefusal> = Ok(accepted(3));
        let mut response = codec::encode(&response, Method::Join.response_limit()).unwrap();
        let length = response.len();
        response[at % length] = to;
        let _ = codec::decode::<Result<JoinAccepted, JoinRefusal>>(
            &response,
            Method::Join.response_limit(),
        );
    }
}
