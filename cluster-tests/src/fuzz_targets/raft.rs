//! Fuzz targets for RPCs and for Raft's on-disk records.

use super::{Outcome, Target, encoded, round_trip, sample};
use lvs_cluster::{
    members::{
        CertifyRequest, FetchAuthorityKey, JoinAccepted, JoinRefusal, JoinRequest,
        MAX_JOIN_REQUEST_BYTES, NodeIdentity, SignedJoin,
        enrol::{Answer, EnrolRequest, EnrolResponse, Question, Sealed},
    },
    raft::{
        AppliedEntry, Proposed, RaftMember,
        testing::{
            AppendResponse, MAX_ENTRY_BYTES, MAX_SNAPSHOT_BYTES, PackedCommand, Propose,
            RaftLogEntry, RaftRequest, RaftResponse, TypeConfig, Vote, Wire, Wired, record,
            state_machine,
        },
    },
    rpc::{
        Accepted, BootstrapPeer, BulkRequest, Hello, HelloRefusal, MAX_FRAME_BYTES,
        MAX_HELLO_BYTES, PROTOCOL_VERSION, Rpc, RpcRequest, RpcResponse,
    },
};
use lvs_model::{
    Fingerprint, NodeId, TimingProfile, TokenId, codec, packed,
    state::{ClusterState, Command, CommandRefusal, Joining},
};
use lvs_transport::{
    enrol_secret::{Binding, EnrolSecret},
    node_key::Signature,
};
use openraft::{
    EntryPayload, Membership,
    raft::{AppendEntriesRequest, VoteRequest, VoteResponse},
    testing::{blank_ent, log_id},
};
use std::collections::BTreeMap;

const PLACE: &str = "entry 7";

/// Mutations rarely hit a valid checksum, so checksummed content has its own target.
pub fn targets() -> Vec<Target> {
    let entries = entries();
    let records = entries
        .iter()
        .map(|entry| {
            record::seal(PLACE, &entry.to_wire(), MAX_ENTRY_BYTES).expect("the sample is short")
        })
        .collect();
    vec![
        Target::new("rpc-hello", hellos(), MAX_HELLO_BYTES, |bytes| {
            round_trip::<Hello>(bytes, MAX_HELLO_BYTES)
        }),
        Target::new("rpc-accepted", acceptances(), MAX_HELLO_BYTES, |bytes| {
            round_trip::<Accepted>(bytes, MAX_HELLO_BYTES)
        }),
        Target::new("rpc-request", request_frames(&entries), MAX_FRAME_BYTES, |bytes| {
            round_trip::<RpcRequest>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new("rpc-response", replies(), MAX_FRAME_BYTES, |bytes| {
            round_trip::<RpcResponse>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new(
            "raft-request",
            raft_requests(&entries).iter().map(encoded).collect(),
            MAX_FRAME_BYTES,
            |bytes| round_trip::<RaftRequest>(bytes, MAX_FRAME_BYTES),
        ),
        Target::new(
            "raft-propose",
            proposals().iter().map(encoded).collect(),
            MAX_FRAME_BYTES,
            |bytes| round_trip::<Propose>(bytes, MAX_FRAME_BYTES),
        ),
        Target::new(
            "raft-command",
            sample::changes().iter().map(encoded).collect(),
            MAX_FRAME_BYTES,
            |bytes| round_trip::<Command>(bytes, MAX_FRAME_BYTES),
        ),
        Target::new("member-join", vec![encoded(&join())], MAX_FRAME_BYTES, |bytes| {
            round_trip::<SignedJoin>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new("member-join-response", joined(), MAX_FRAME_BYTES, |bytes| {
            round_trip::<<SignedJoin as Rpc>::Response>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new("raft-response", raft_responses(), MAX_FRAME_BYTES, |bytes| {
            round_trip::<RaftResponse>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new("raft-propose-response", proposed(), MAX_FRAME_BYTES, |bytes| {
            round_trip::<Proposed>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new(
            "member-join-request",
            vec![encoded(&join_request())],
            MAX_JOIN_REQUEST_BYTES,
            |bytes| round_trip::<JoinRequest>(bytes, MAX_JOIN_REQUEST_BYTES),
        ),
        enrol_target(),
        Target::new("raft-record", records, MAX_ENTRY_BYTES, |bytes| {
            record::open::<Wired<RaftLogEntry>>(PLACE, bytes, MAX_ENTRY_BYTES).into()
        }),
        Target::new(
            "raft-entry",
            entries.iter().map(|entry| encoded(&entry.to_wire())).collect(),
            MAX_ENTRY_BYTES,
            |bytes| round_trip::<Wired<RaftLogEntry>>(bytes, MAX_ENTRY_BYTES),
        ),
        Target::new("raft-snapshot", vec![snapshot()], MAX_SNAPSHOT_BYTES, |bytes| {
            if state_machine::is_readable(bytes) {
                Outcome::Accepted
            } else {
                super::rejected("no snapshot")
            }
        }),
        Target::new("raft-state", vec![encoded(&sample::state())], MAX_SNAPSHOT_BYTES, |bytes| {
            round_trip::<ClusterState>(bytes, MAX_SNAPSHOT_BYTES)
        }),
        Target::new("member-identity-file", vec![identity_file()], 4096, |bytes| {
            serde_json::from_slice::<NodeIdentity>(bytes).into()
        }),
    ]
}

fn snapshot() -> Vec<u8> {
    packed::pack(&(state_machine::VERSION, sample::state()), MAX_SNAPSHOT_BYTES)
        .expect("the sample is short")
}

fn hellos() -> Vec<Vec<u8>> {
    let member = Hello {
        version: PROTOCOL_VERSION,
        cluster_id: Some("0123456789abcdef".to_owned()),
        from: Some(NodeId(1)),
        to: Some(NodeId(2)),
    };
    let non_member = Hello { cluster_id: None, from: None, to: None, ..member.clone() };
    vec![encoded(&member), encoded(&non_member)]
}

fn acceptances() -> Vec<Vec<u8>> {
    let refusals = [
        HelloRefusal::WrongVersion { theirs: 7 },
        HelloRefusal::WrongCluster { theirs: "blue".to_owned() },
        HelloRefusal::WrongNode { theirs: NodeId(9) },
    ];
    refusals
        .map(Accepted::Refused)
        .into_iter()
        .chain([Accepted::Accepted])
        .map(|welcome| encoded(&welcome))
        .collect()
}

fn entries() -> Vec<RaftLogEntry> {
    let entry = |index, payload| RaftLogEntry { payload, ..blank_ent::<TypeConfig>(2, 1, index) };
    let nodes: BTreeMap<u64, RaftMember> = (1..4)
        .map(|n| {
            (n, RaftMember { name: sample::name(&format!("d{n}")), addr: sample::addr(n as u8) })
        })
        .collect();
    let voters = vec![[1, 2, 3].into(), [1, 2].into()];
    let membership = Membership::new(voters, nodes).expect("every voter is a node");
    let mut entries =
        vec![blank_ent::<TypeConfig>(2, 1, 6), entry(7, EntryPayload::Membership(membership))];
    entries.extend(
        sample::changes()
            .into_iter()
            .zip(8..)
            .map(|(change, index)| entry(index, EntryPayload::Normal(packed(&change)))),
    );
    entries
}

fn raft_requests(entries: &[RaftLogEntry]) -> Vec<RaftRequest> {
    let vote = || Vote::new(2, 1);
    let ask = || VoteRequest::new(vote(), Some(log_id::<TypeConfig>(2, 1, 6)));
    let append = |entries: &[RaftLogEntry]| {
        let request = AppendEntriesRequest {
            vote: vote(),
            prev_log_id: Some(log_id::<TypeConfig>(2, 1, 5)),
            entries: entries.to_vec(),
            leader_commit: Some(log_id::<TypeConfig>(2, 1, 5)),
        };
        RaftRequest::Append { request, leader_has_quorum: true }
    };
    vec![append(&[]), append(entries), RaftRequest::Vote(ask()), RaftRequest::PreVote(ask())]
}

fn packed(change: &Command) -> PackedCommand {
    PackedCommand::pack(change).expect("the sample is short")
}

fn proposals() -> Vec<Propose> {
    let left = Command::NodeLeft(sample::name("d1"));
    sample::changes().iter().chain([&left]).map(|change| Propose(packed(change))).collect()
}

fn request_frame(request: &impl Rpc) -> Vec<u8> {
    encoded(&RpcRequest::encode(request).expect("the sample is short"))
}

fn request_frames(entries: &[RaftLogEntry]) -> Vec<Vec<u8>> {
    let mut request_frames: Vec<Vec<u8>> =
        raft_requests(entries).iter().map(request_frame).collect();
    request_frames.extend(proposals().iter().map(request_frame));
    request_frames.push(request_frame(&join()));
    request_frames.push(request_frame(&CertifyRequest { csr: vec![0x30, 3, 2, 1, 0] }));
    request_frames.push(request_frame(&FetchAuthorityKey(Fingerprint([1; 32]))));
    request_frames.push(request_frame(&BulkRequest { session: 7, body: vec![0x53, 0xb0, 0, 3] }));
    request_frames
}

fn join_request() -> JoinRequest {
    let Joining { name, roles, addr, zone, key, .. } = sample::joining();
    JoinRequest {
        name,
        roles,
        addr,
        zone,
        key,
        version: "0.1.0".to_owned(),
        timing: None,
        known: Some(("0123456789abcdef".to_owned(), NodeId(3))),
        authority: Some(Fingerprint([1; 32])),
        at_unix_s: 1_800_000_000,
    }
}

/// Each input is read as a message from the network, and as the content of an authentic one.
fn enrol_target() -> Target {
    let secret = EnrolSecret::new(b"b1946ac92492d2347c6235b4d2611184").expect("it is random");
    let binding = Binding::Request(Fingerprint([1; 32]));
    let addr = sample::addr(11);
    let question = Question::Token { name: sample::name("d1"), addr };
    let request = EnrolRequest { nonce: [1; 16], question };
    let response = EnrolResponse { from: addr, answer: Answer::Blank([addr].into()) };
    let sealed_response: <Sealed as Rpc>::Response = Ok(Sealed::new(&secret, binding, &response));
    let seeds = vec![
        encoded(&request),
        encoded(&response),
        encoded(&Sealed::new(&secret, binding, &request)),
        encoded(&sealed_response),
    ];
    let limit = Sealed::METHOD.response_limit();
    Target::new("member-enrol", seeds, limit, move |bytes| {
        let outcomes = [
            match codec::decode::<Sealed>(bytes, limit) {
                Ok(sealed) => sealed.open::<EnrolRequest>(&secret, binding).into(),
                Err(_) => super::rejected("not sealed"),
            },
            round_trip::<<Sealed as Rpc>::Response>(bytes, limit),
            round_trip::<EnrolRequest>(bytes, limit),
            round_trip::<EnrolResponse>(bytes, limit),
        ];
        let accepted = outcomes.into_iter().find(|outcome| matches!(outcome, Outcome::Accepted));
        accepted.unwrap_or_else(|| super::rejected("no enrolment message"))
    })
}

fn join() -> SignedJoin {
    let signature = || Signature(vec![1; 64]);
    let by_token = Some((TokenId([1; 8]), signature()));
    SignedJoin { request: encoded(&join_request()), by_node: signature(), by_token }
}

fn applied(result: Result<Option<NodeId>, CommandRefusal>) -> AppliedEntry {
    AppliedEntry { index: 6, revision: 2, changed: false, result }
}

fn raft_responses() -> Vec<Vec<u8>> {
    let vote = VoteResponse::new(Vote::new(2, 1), Some(log_id::<TypeConfig>(2, 1, 6)), true);
    let answers = [
        RaftResponse::Append(AppendResponse::Success),
        RaftResponse::Append(AppendResponse::Conflict),
        RaftResponse::Vote(vote),
    ];
    answers.iter().map(encoded).collect()
}

fn proposed() -> Vec<Vec<u8>> {
    let answers = [
        Proposed::Done(applied(Ok(Some(NodeId(3))))),
        Proposed::Done(applied(Err(CommandRefusal::Initialised))),
        Proposed::NotLeader { leader: Some(NodeId(1)) },
    ];
    answers.iter().map(encoded).collect()
}

fn joined() -> Vec<Vec<u8>> {
    let accepted = JoinAccepted {
        cluster_id: "0123456789abcdef".to_owned(),
        id: NodeId(3),
        timing: TimingProfile::Lan,
        nodes: vec![sample::node()],
        authorities: vec![vec![0x30, 0]],
    };
    let refusal = JoinRefusal::NameTaken { name: sample::name("d1"), addr: sample::addr(11) };
    let answers: [<SignedJoin as Rpc>::Response; 2] = [Ok(accepted), Err(refusal)];
    answers.iter().map(encoded).collect()
}

fn replies() -> Vec<Vec<u8>> {
    let replies = [
        RpcResponse::encode::<BulkRequest>(&()),
        RpcResponse::Refused(HelloRefusal::WrongNode { theirs: NodeId(9) }),
        RpcResponse::Failed("it went wrong".to_owned()),
    ];
    replies.iter().map(encoded).collect()
}

fn identity_file() -> Vec<u8> {
    let identity = NodeIdentity {
        cluster_id: "0123456789abcdef".to_owned(),
        node_id: NodeId(3),
        name: sample::name("d1"),
        timing: TimingProfile::Lan,
        bootstrap_peers: vec![BootstrapPeer {
            id: NodeId(1),
            name: sample::name("d1"),
            addr: sample::addr(11),
        }],
    };
    serde_json::to_vec_pretty(&identity).expect("an identity is plain data")
}
