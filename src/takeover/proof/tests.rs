//! Tests of the proof that the agent continues as keepalived.

use super::{
    super::running::tests::{heard, packet, running, track, unedited},
    *,
};
use lvs_api::status::{DegradedDirector, VrrpRouterStatus, VrrpStatus, sample};

/// The status of d1 as a router of the group `web`.
fn status(state: VrrpState, priority: u8, hears: bool) -> Status {
    let mut status = sample::status();
    status.this = "d1".parse().unwrap();
    let node = status.this.clone();
    let master = hears.then_some([192, 0, 2, 2].into());
    let group = &mut status.vips[0];
    group.name = "web".parse().unwrap();
    group.holders = Vec::from_iter((state == VrrpState::Master).then(|| node.clone()));
    (group.less_fit, group.cannot_hold) = Default::default();
    let routers = vec![VrrpRouterStatus { node, state, priority, master }];
    group.vrrp = Some(VrrpStatus { vrid: 51, version: 2, sync: None, routers, other_master: None });
    status
}

fn degrade(status: &mut Status, fitness: Fitness) {
    let node = status.this.clone();
    let why = "track proxy fails".to_owned();
    status.vips[0].less_fit =
        vec![DegradedDirector { node, fitness: fitness.0, why, starting: false }];
}

/// The weight and limit in milliseconds of each doubt, right after the swap.
fn doubts(state: InstanceState, status: &Status, heard: &HeardPackets) -> Vec<(Consequence, u128)> {
    let doubts = Proof::new(&running(state), &unedited()).doubts(status, heard, Duration::ZERO);
    doubts.iter().map(|doubt| (doubt.weight, doubt.limit.as_millis())).collect()
}

#[test]
fn backup_must_hear_the_master_before_it_would_take_over() {
    let of = |status| doubts(InstanceState::Backup, &status, &HeardPackets::default());
    assert_eq!(of(status(VrrpState::Backup, 100, true)), []);
    assert_eq!(of(status(VrrpState::Backup, 100, false)), [(Consequence::Rollback, 2500)]);
    assert_eq!(of(status(VrrpState::Master, 100, false)), [(Consequence::Rollback, 0)]);
    assert_eq!(of(status(VrrpState::Backup, 150, true)), [(Consequence::Forceable, 2000)]);
}

#[test]
fn backup_must_be_able_to_become_master() {
    let mut status = status(VrrpState::Backup, 100, true);
    status.vips[0].cannot_hold.insert(status.this.clone(), "no interface".to_owned());
    assert_eq!(
        doubts(InstanceState::Backup, &status, &HeardPackets::default()),
        [(Consequence::Forceable, 10_000)]
    );
    status.vips[0].vrrp = None;
    degrade(&mut status, Fitness::NONE);
    assert_eq!(
        doubts(InstanceState::Backup, &status, &HeardPackets::default()),
        [(Consequence::Forceable, 2000)]
    );
    assert_eq!(
        doubts(InstanceState::Fault, &status, &HeardPackets::default()),
        [(Consequence::Warning, 2000)]
    );
}

#[test]
fn master_must_advertise_like_keepalived_and_alone() {
    let own = packet(&unedited(), true);
    let peer = packet(&unedited(), false);
    let of = |packets: &[VrrpPacket]| {
        doubts(
            InstanceState::Master,
            &status(VrrpState::Master, 100, false),
            &heard(packets.to_vec()),
        )
    };
    assert_eq!(of(std::slice::from_ref(&own)), []);
    assert_eq!(of(&[]), [(Consequence::Rollback, 2000)]);
    assert_eq!(of(&[own.clone(), peer]), [(Consequence::Rollback, 3000)]);
    assert_eq!(
        of(&[VrrpPacket { source: [192, 0, 2, 7].into(), ..own }]),
        [(Consequence::Wait, 4500)]
    );
    let lost = doubts(
        InstanceState::Master,
        &status(VrrpState::Backup, 100, true),
        &HeardPackets::default(),
    );
    assert_eq!(lost, [(Consequence::Rollback, 2000)]);
}

#[test]
fn track_that_only_the_agent_finds_failing_is_predicted() {
    let proof = Proof::new(&running(InstanceState::Backup), &unedited());
    let mut status = status(VrrpState::Backup, 100, true);
    let tracks = [track("proxy", Some(-20))];
    let mut report = |state, priority_change| {
        let own = status.nodes.iter_mut().find(|node| node.name == status.this).unwrap();
        let report = TrackReport {
            no_answer: false,
            selects_role: false,
            vips: [].into(),
            state,
            weight: Some(-20),
            priority_change,
            unsteady: false,
            last_test: None,
        };
        own.tracks = [(tracks[0].name.clone(), report)].into();
        (lacks_track_results(&status).is_some(), proof.predict(&status, &tracks).concat())
    };
    assert!(report(TrackHealth::Pending, -20).0);
    assert_eq!(report(TrackHealth::Passing, 0), (false, String::new()));
    let lowered = "its priority for web would be 80 instead of 100; track proxy fails";
    assert_eq!(report(TrackHealth::Failing, -20).1, lowered);
    degrade(&mut status, Fitness::NONE);
    assert_eq!(
        proof.predict(&status, &[]),
        ["it would not become MASTER of web: track proxy fails"]
    );
}
