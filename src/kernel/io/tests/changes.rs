//! Tests of link and address events on a real kernel.

use crate::{
    addresses::io::{
        address::{Addresses, interface_index},
        secondaries::PromoteSecondaries,
    },
    io::tests::lab::{lab, run},
    links::io::changes::{DrainedChanges, LinkEvents, LinkState, NetworkChange, list},
};
use std::{fs, net::IpAddr, time::Duration};

fn vip() -> IpAddr {
    IpAddr::from([192, 0, 2, 100])
}

fn drain(changes: &mut LinkEvents) -> Vec<NetworkChange> {
    match changes.take() {
        DrainedChanges::All(all) => all,
        other => panic!("{other:?}"),
    }
}

/// Waits until the interface reaches the wanted state.
async fn wait_for_state(changes: &mut LinkEvents, interface: u32, wanted: LinkState) {
    let is_wanted = |change: &NetworkChange| matches!(change, NetworkChange::Link { index, state, .. } if *index == interface && *state == wanted);
    loop {
        tokio::time::timeout(Duration::from_secs(3), changes.readable())
            .await
            .expect("the kernel sends an event")
            .unwrap();
        if drain(changes)
            .iter()
            .rfind(|change| matches!(change, NetworkChange::Link { .. }))
            .is_some_and(is_wanted)
        {
            return;
        }
    }
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_address_and_link_changes_produce_events() {
    lab("changes");
    run("ip link add one type veth peer name two");
    run("ip link property add dev one altname uplink");
    let mut changes = LinkEvents::open().unwrap();
    let addresses = Addresses::open().unwrap();
    let index = interface_index("one").unwrap();
    let expected = |gone| [NetworkChange::Address { index, address: vip(), prefix: 32, gone }];
    addresses.install("one", vip(), None).await.unwrap();
    assert_eq!(drain(&mut changes), expected(false));
    addresses.remove("uplink", vip()).await.unwrap();
    assert_eq!(drain(&mut changes), expected(true));

    run("ip link set one up");
    wait_for_state(&mut changes, index, LinkState::NoCarrier).await;
    run("ip link set two up");
    wait_for_state(&mut changes, index, LinkState::Up).await;
    run("ip link set one address 02:02:02:02:02:02");
    let listed = list().unwrap();
    let names = ["uplink".to_owned()].into();
    assert!(
        listed.contains(&NetworkChange::Link {
            index,
            name: "one".to_owned(),
            alt_names: names,
            state: LinkState::Up,
            has_arp: true,
            mac: Some([2; 6])
        }),
        "{listed:?}"
    );
    run("ip link set two down");
    wait_for_state(&mut changes, index, LinkState::NoCarrier).await;
    run("ip link set one down");
    wait_for_state(&mut changes, index, LinkState::SetDown).await;
    run("ip link del one");
    assert!(drain(&mut changes).contains(&NetworkChange::LinkGone { index }));
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_overflow_is_reported_as_lost() {
    lab("changes-lost");
    run("ip link add many type veth peer name many-peer");
    let mut changes = LinkEvents::open().unwrap();
    let lines: String = (0..20_000)
        .map(|n| format!("addr add 10.9.{}.{}/32 dev many\n", n / 250, n % 250 + 1))
        .collect();
    let file = std::env::temp_dir().join(format!("lvs-agent-many-{}", std::process::id()));
    fs::write(&file, lines).unwrap();
    run(&format!("ip -batch {}", file.display()));
    fs::remove_file(file).unwrap();
    assert_eq!(changes.take(), DrainedChanges::Lost);
    let listed = list().unwrap();
    assert!(
        listed
            .iter()
            .filter(|change| matches!(change, NetworkChange::Address { prefix: 32, .. }))
            .count()
            >= 20_000
    );
    run("ip link del many");
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_secondary_address_survives_vip_removal() {
    lab("secondaries");
    run("ip link add three type veth peer name three-peer");
    let addresses = Addresses::open().unwrap();
    let sysctl = "/proc/sys/net/ipv4/conf/three/promote_secondaries";
    fs::write(sysctl, "0").unwrap();
    run("ip addr add 192.0.2.100/24 dev three");
    run("ip addr add 192.0.2.21/24 dev three");
    {
        let _kept = PromoteSecondaries::enable("three").unwrap();
        addresses.remove("three", vip()).await.unwrap();
    }
    let listed = addresses.list().await.unwrap();
    let left: Vec<IpAddr> = listed
        .into_iter()
        .filter(|found| found.interface == "three")
        .map(|found| found.address)
        .collect();
    assert_eq!(left, [IpAddr::from([192, 0, 2, 21])]);
    assert_eq!(fs::read_to_string(sysctl).unwrap().trim(), "0");
    run("ip link del three");
}
