//! Tests that a capped, late or outdated listing of real connections harms none of them.

use crate::{
    Completeness, ConnectionList, ImportMode, SyncedConnection,
    io::{
        ImportResult, Ipvs, connections_to, import_connections,
        tests::lab::{lab, run},
    },
};
use lvs_base::clock::{BootClock, Clock as _};
use std::{collections::BTreeSet, net::IpAddr, ops::RangeInclusive, time::Duration};

const AMPLE: Duration = Duration::from_secs(60);
const OPEN: usize = 300;

fn vips() -> BTreeSet<IpAddr> {
    [IpAddr::from([192, 0, 2, 100])].into()
}

/// Client port 0 gives a persistence template.
fn entries(ports: RangeInclusive<usize>, server: u8, state: &str) -> Vec<SyncedConnection> {
    let entry = |port| {
        let line =
            format!("TCP C0000209 {port:04X} C0000264 0050 C00002{server:02X} 0050 {state} 900");
        SyncedConnection::from_listed(&line.parse().unwrap()).unwrap()
    };
    ports.map(entry).collect()
}

async fn import(
    entries: Vec<SyncedConnection>,
    mode: ImportMode,
    within: Duration,
) -> ImportResult {
    let list = ConnectionList::partial(entries);
    import_connections(&mut Ipvs::default(), list, mode, false, BootClock.now() + within)
        .await
        .unwrap()
}

fn after_move(replaces_for: Duration) -> ImportMode {
    ImportMode::AfterMove { replaces_until: BootClock.now() + replaces_for }
}

fn established() -> usize {
    run("ipvsadm -Lnc").matches("ESTABLISHED").count()
}

fn add_service() {
    run("ip link add one type veth peer name two");
    run("ip link set one up");
    run("ip link set two up");
    run("ip address add 192.0.2.1/24 dev one");
    run("ipvsadm -A -t 192.0.2.100:80 -p 300");
    run("ipvsadm -a -t 192.0.2.100:80 -r 192.0.2.21 -g");
    run("ipvsadm -a -t 192.0.2.100:80 -r 192.0.2.22 -g");
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_port_reused_during_a_move_reaches_its_new_server() {
    lab("reused-ports");
    add_service();
    let before = [entries(1..=4, 21, "FIN_WAIT"), entries(5..=5, 21, "ESTABLISHED")];
    import(before.concat(), ImportMode::BeforeMove(vips()), AMPLE).await;
    let after = [
        entries(1..=1, 22, "SYN_RECV"),
        entries(2..=2, 22, "ESTABLISHED"),
        entries(3..=3, 22, "FIN_WAIT"),
        entries(4..=4, 21, "ESTABLISHED"),
        entries(5..=5, 22, "ESTABLISHED"),
    ];
    import(after.concat(), after_move(AMPLE), AMPLE).await;
    // A late copy may be older than the half-closed connection here.
    import(entries(3..=3, 22, "ESTABLISHED"), after_move(Duration::ZERO), AMPLE).await;
    // The replaced entries expire with the next timer tick.
    tokio::time::sleep(Duration::from_millis(100)).await;

    let mut table = connections_to(vips(), OPEN, AMPLE).await.unwrap().entries;
    table.sort_by_key(SyncedConnection::key);
    let expected = [&after[0], &after[1], &before[0][2..], &before[1]].concat();
    let summary = |entry: SyncedConnection| (entry.ends, entry.state);
    assert_eq!(
        table.into_iter().map(summary).collect::<Vec<_>>(),
        expected.into_iter().map(summary).collect::<Vec<_>>()
    );
    run("ipvsadm --stop-daemon backup");
    run("ipvsadm -C");
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_partial_lists_close_no_connection() {
    lab("partial-lists");
    add_service();
    let open = entries(1..=OPEN, 21, "ESTABLISHED");
    assert_eq!(import(open.clone(), after_move(AMPLE), AMPLE).await.known, OPEN);
    let whole = connections_to(vips(), OPEN, AMPLE).await.unwrap();
    assert_eq!((whole.entries.len(), whole.completeness), (OPEN, Completeness::Complete));

    // The former holder's listing is capped, or late.
    for (limit, within) in [(100, AMPLE), (OPEN, Duration::ZERO)] {
        let list = connections_to(vips(), limit, within).await.unwrap();
        assert!((1..OPEN).contains(&list.entries.len()));
        import(list.ended(open.clone()), ImportMode::Closed, AMPLE).await;
        assert_eq!(established(), OPEN);
    }

    // A stale template is replaced, and the connections that the holder did not list stay.
    import(entries(0..=0, 21, "ASSURED"), after_move(AMPLE), AMPLE).await;
    import(entries(0..=0, 22, "ASSURED"), ImportMode::BeforeMove(vips()), AMPLE).await;
    assert_eq!(established(), OPEN);
    assert!(run("ipvsadm -Lnc").contains("192.0.2.22"));

    // The successor's own listing is late. Without sync it adds open connections only.
    let mut copy = entries(1..=OPEN, 21, "FIN_WAIT");
    copy.extend(entries(1000..=1000, 21, "ESTABLISHED"));
    let result = import(copy, after_move(AMPLE), Duration::ZERO).await;
    assert!(result.known < OPEN && result.missing == 0, "{result:?}");
    assert_eq!(established(), OPEN + 1);

    // With sync it replaces nothing.
    run("ipvsadm --stop-daemon backup");
    run("ipvsadm --start-daemon backup --mcast-interface one");
    for mode in [ImportMode::BeforeMove(vips()), after_move(AMPLE), ImportMode::Resync] {
        import(entries(1..=OPEN, 22, "ESTABLISHED"), mode, Duration::ZERO).await;
        assert_eq!(run("ipvsadm -Lnc").matches("192.0.2.21").count(), OPEN + 1);
    }
    run("ipvsadm --stop-daemon backup");
    run("ipvsadm -C");
}
