//! Fuzz targets for lease messages and for the messages between guard, worker and script runner.

use super::{Target, encoded, round_trip, sample};
use lvs_base::io::runner_channel::MAX_REPORT_BYTES;
use lvs_health::testing::{
    MAX_RUN_BYTES, Program, RunId, ScriptEnd, ScriptReport, ScriptRequest, ScriptSubject,
};
use lvs_kernel::fence::Packets;
use lvs_model::{
    Fitness, GroupMove, Holding, MoveState, MoveSubject, NodeId, ScriptName, TimingProfile,
    VipGroup, VrrpPriority,
};
use lvs_vip::{
    guard::{
        ClockStamp,
        protocol::{
            AddressDrift, GroupSpec, MAX_FRAME_BYTES, OwnershipReport, Pkcs8, ToGuard, ToWorker,
        },
    },
    lease::{AdvertState, LeaseMessage, RefusalReason},
};
use std::{sync::Arc, time::Duration};

/// The limit of the guard's socket.
const MAX_MESSAGE_BYTES: usize = 8 << 10;

pub fn targets() -> Vec<Target> {
    vec![
        Target::new("lease-message", messages(), MAX_MESSAGE_BYTES, |bytes| {
            round_trip::<(ClockStamp, Vec<LeaseMessage>)>(bytes, MAX_MESSAGE_BYTES)
        }),
        Target::new("guard-to-guard-frame", to_guard(), MAX_FRAME_BYTES, |bytes| {
            round_trip::<ToGuard>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new("guard-to-worker-frame", to_worker(), MAX_FRAME_BYTES, |bytes| {
            round_trip::<ToWorker>(bytes, MAX_FRAME_BYTES)
        }),
        Target::new("health-script-request", script_requests(), MAX_RUN_BYTES, |bytes| {
            round_trip::<ScriptRequest>(bytes, MAX_RUN_BYTES)
        }),
        Target::new("health-script-report", reports(), MAX_REPORT_BYTES, |bytes| {
            round_trip::<ScriptReport>(bytes, MAX_REPORT_BYTES)
        }),
    ]
}

fn script_requests() -> Vec<Vec<u8>> {
    let address = sample::addr(21);
    let timeout = Duration::from_millis(500);
    let args = vec!["--user".to_owned(), "monitor".to_owned()];
    let id = RunId { life: 1 << 60, number: 7 };
    let script = sample::name::<ScriptName>("check-mysql");
    let service = sample::name("sql");
    let server = sample::name("r1");
    let subject = MoveSubject::Vip(sample::name("web"));
    let moved = GroupMove {
        subject,
        state: MoveState::Master,
        priority: 100,
        epoch: Some(7),
        since_unix_ms: 1 << 40,
        rivals: 0,
        overtaken_unix_ms: 0,
    };
    let subjects = [
        ScriptSubject::Server { address, service, server, secret_args: Vec::new() },
        ScriptSubject::Move(moved),
    ];
    subjects
        .map(|subject| {
            encoded(&ScriptRequest {
                id,
                program: Program::Script(script.clone()),
                args: args.clone(),
                timeout,
                subject,
            })
        })
        .to_vec()
}

fn reports() -> Vec<Vec<u8>> {
    let why = || "why".to_owned();
    let endings = [
        ScriptEnd::Exited(2),
        ScriptEnd::Killed(9),
        ScriptEnd::TimedOut,
        ScriptEnd::NotNow(why()),
        ScriptEnd::Unable(why()),
        ScriptEnd::Refused(why()),
    ];
    let report = |ended| {
        encoded(&ScriptReport { id: RunId { life: 1 << 60, number: 7 }, ended, line: why() })
    };
    endings.map(report).to_vec()
}

fn messages() -> Vec<Vec<u8>> {
    let group = || sample::name("web");
    let second = Duration::from_secs(1);
    let reasons = [
        RefusalReason::Held { by: NodeId(2), remaining: second },
        RefusalReason::Quiet { remaining: second },
        RefusalReason::NewerMembership(sample::membership()),
        RefusalReason::NotCandidate,
        RefusalReason::OldRound { last: 1 << 40 },
        RefusalReason::TtlTooLong { max: second },
    ];
    let mut messages = vec![
        LeaseMessage::Request {
            group: group(),
            round: 1 << 40,
            incarnation: 9,
            membership: sample::membership().id,
            ttl: second,
            addresses: Arc::new([[192, 0, 2, 1].into(), [192, 0, 2, 2].into()].into()),
            pre_vote: true,
            epoch: 3,
        },
        LeaseMessage::Grant {
            group: group(),
            round: 7,
            incarnation: 9,
            lacking: [[192, 0, 2, 2].into()].into(),
            epoch: 3,
        },
        LeaseMessage::Renew {
            round: 8,
            membership: sample::membership().id,
            ttl: Duration::from_millis(300),
            batch: 1 << 60,
        },
        LeaseMessage::Renewed { round: 8 },
        LeaseMessage::NotRenewed { round: 8 },
        LeaseMessage::Release { group: group(), round: 7, incarnation: 9 },
        LeaseMessage::HandOver { group: group(), first: Some(NodeId(2)) },
        LeaseMessage::Seek { group: group(), fitness: Fitness(1) },
        LeaseMessage::Offer { group: group(), fitness: Fitness::FULL },
        LeaseMessage::Advert { group: group(), state: AdvertState::Fallback, fitness: Fitness(1) },
    ];
    messages.extend(reasons.map(|why| LeaseMessage::Refuse {
        group: group(),
        round: 7,
        incarnation: 9,
        why,
        epoch: 3,
    }));
    let stamp = ClockStamp { read_ns: 1 << 50, heard_ns: 1 << 40, heard_at_ns: 1 << 49 };
    let alone = messages.iter().map(|message| encoded(&(stamp, vec![message])));
    alone.chain([encoded(&(ClockStamp::default(), &messages))]).collect()
}

fn to_guard() -> Vec<Vec<u8>> {
    let group: VipGroup =
        sample::rules().vips.into_values().next().expect("the sample has a group");
    let node = sample::node();
    let messages = [
        ToGuard::Hello {
            id: NodeId(3),
            cluster_id: "0123456789abcdef".to_owned(),
            timing: TimingProfile::Lan,
            node_key: Pkcs8(vec![1, 2, 3].into()),
        },
        ToGuard::PeerKeys {
            keyring: sample::keyring(),
            members: [(node.id, (node.guard_addr(), node.key))].into(),
        },
        ToGuard::Membership(sample::membership()),
        ToGuard::Groups(vec![GroupSpec {
            group,
            candidates: vec![NodeId(1), NodeId(2)],
            packets: Packets::Stop,
            is_silent: false,
            may_be_gateway: false,
            priority: VrrpPriority::default(),
            head_start: 0,
            failover_wait: Duration::ZERO,
        }]),
        ToGuard::Ready(true),
        ToGuard::Fitness([(sample::name("web"), Fitness(333))].into()),
        ToGuard::SwitchOver { group: sample::name("web"), to: NodeId(2) },
        ToGuard::Beat,
        ToGuard::Leave,
        ToGuard::Withdraw,
    ];
    messages.iter().map(encoded).collect()
}

fn to_worker() -> Vec<Vec<u8>> {
    let held = [(sample::name("web"), Holding::Held { epoch: 3, since_unix_ms: 1 << 40 })];
    let messages = [
        ToWorker::MembershipKnown(sample::membership().id),
        ToWorker::Ownership(OwnershipReport {
            ownership: held.clone().into(),
            tenures: held.into(),
            blockers: [(sample::name("db"), "no such device".to_owned())].into(),
            silent: ["eth1".to_owned()].into(),
            fence_error: Some("no nftables".to_owned()),
        }),
        ToWorker::Drift(AddressDrift {
            step: "put 10.0.0.100 on eth0".to_owned(),
            found: "nothing".to_owned(),
        }),
        ToWorker::SwitchedOver { group: sample::name("web"), gap: Duration::from_millis(3) },
        ToWorker::Released,
        ToWorker::Stop,
        ToWorker::Reload,
    ];
    messages.iter().map(encoded).collect()
}
