//! Survival: a connection to a living server is not reset unless the configuration asks for it.

use crate::{
    lab::{
        client::{self, REQUEST_TIMEOUT},
        http,
        site::RELEASED_LEVEL,
        system,
    },
    plan::{
        config::{Forward, Group},
        step::{Invariant, Who},
        topology::Host,
    },
    run::{faults, ledger::Register, state::Run},
};
use anyhow::Result;
use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    time::Duration,
};

/// Connections to each group.
pub const CONNECTIONS: usize = 4;
/// A verdict that was on its way when the fault ended has taken effect by then.
const AFTERMATH: Duration = Duration::from_secs(2);
/// The old director releases the VIP within this time after the new one has taken it.
const SWITCHOVER: Duration = Duration::from_secs(1);
/// The kernel holds back its last sync message for this long.
const SYNC_DELAY: Duration = Duration::from_millis(3200);
/// The bound of the `service` invariant.
const FAILOVER: Duration = Duration::from_secs(20);

/// Idle connections to the echo service of each group.
pub struct Connections(BTreeMap<Group, Vec<TcpStream>>);

impl Connections {
    pub fn open(run: &mut Run) -> Result<Self> {
        let groups: Vec<Group> = Group::ALL
            .into_iter()
            .filter(|&group| run.ledger.certainly_has(group) && !awaits_resetting_move(run, group))
            .collect();
        run.wait(SWITCHOVER, Duration::from_millis(20), |run| {
            Ok(!groups.iter().any(|&group| is_in_resetting_move(run, group)))
        })?;
        let connect = |group| {
            let endpoint = run.site.config.endpoint(group);
            let socket = system::within(Host::C, || client::socket_for(endpoint)).ok()?;
            socket.connect_timeout(&endpoint.into(), REQUEST_TIMEOUT).ok()?;
            socket.set_read_timeout(Some(Duration::from_secs(4))).ok()?;
            Some(TcpStream::from(socket)).filter(echoes)
        };
        let open = |group| (group, (0..CONNECTIONS).filter_map(|_| connect(group)).collect());
        Ok(Self(groups.into_iter().map(open).collect()))
    }

    /// Counts those that did not open, or no longer echo.
    pub fn broken(&self) -> BTreeMap<Group, usize> {
        let count = |open: &[TcpStream]| CONNECTIONS - open.iter().filter(|it| echoes(it)).count();
        self.0.iter().map(|(&group, open)| (group, count(open))).collect()
    }
}

/// True if preemption has yet to move a group with source NAT, which resets its connections.
fn awaits_resetting_move(run: &Run, group: Group) -> bool {
    let status = http::api(Host::D1, "status");
    let holder =
        http::named(&status["vips"], group.name())["holder"].as_str().and_then(Host::named);
    run.ledger.possible.iter().any(|config| {
        config.group(group).forward == Forward::Snat
            && holder.is_some_and(|holder| run.may_be_preempted(config, group, holder))
    })
}

/// True while two directors have the address of a group with source NAT. The status already names
/// the new one, but a client may still connect through the old one.
fn is_in_resetting_move(run: &Run, group: Group) -> bool {
    if !run.ledger.may(group, |config| config.forward == Forward::Snat) {
        return false;
    }
    let vip = run.site.config.endpoint(group).ip();
    let script = format!("ip -o address show to {vip} | grep -v ': lo '");
    let has_vip = |director: &Host| system::shell(*director, &script).is_ok();
    run.topology.directors().into_iter().filter(has_vip).count() > 1
}

fn echoes(mut stream: &TcpStream) -> bool {
    stream.write_all(b"x").and_then(|()| stream.read_exact(&mut [0])).is_ok()
}

/// While a server of a persistent service is drained, a failed one must leave IPVS so that its sticky
/// clients can move. See "Open connections" in docs/server-failures.md.
fn has_drained_sticky_server(run: &Run, group: Group) -> bool {
    let is_drain = |register: &Register| match register {
        Register::Halt(of, _) => *of == group,
        Register::Maintenance(_) => true,
        _ => false,
    };
    run.ledger.may(group, |config| config.persistent)
        && run.ledger.registers().iter().any(|it| is_drain(it) && run.ledger.may_be_set(it))
}

/// Ends the faults, and requires that the connections still work. No plan's configuration asks for
/// a reset.
pub fn judge(run: &mut Run, connections: &Connections) -> Result<()> {
    faults::end_all(run)?;
    run.sleep(AFTERMATH)?;
    for (group, broken) in connections.broken() {
        if has_drained_sticky_server(run, group) {
            continue;
        }
        run.report.count("survival");
        if broken > 0 {
            let name = group.name();
            let text =
                format!("{broken} of {CONNECTIONS} connections to living servers of {name} broke");
            run.report.violation(Invariant::Survival, text);
        }
    }
    Ok(())
}

/// Cuts the holder's power, and requires that the connections through it still work. An unfinished
/// upgrade has no sync by default.
pub fn judge_crash(run: &mut Run) -> Result<()> {
    let holder = run.resolve(Who::Holder);
    if http::api(holder, "status")["cluster"]["level"] == RELEASED_LEVEL {
        return Ok(());
    }
    let Connections(mut groups) = Connections::open(run)?;
    groups.retain(|&group, _| {
        !group.is_floating(run.topology) && !run.ledger.may(group, |it| it.forward == Forward::Snat)
    });
    run.sleep(SYNC_DELAY)?;
    let mut entries = String::new();
    for director in run.topology.directors() {
        entries += &system::shell(director, "ipvsadm -Lnc")?;
    }
    faults::power_off(run, holder)?;
    run.sleep(AFTERMATH)?;
    for (group, mut open) in groups {
        open.retain(|stream| !ends_on(holder, stream, &entries));
        // Without a quorum or a server, the group is rightly down.
        if !run.wait(FAILOVER, client::ROUND, |run| Ok(run.client.seen(group).is_served()))? {
            continue;
        }
        run.report.count("crash");
        let broken = open.iter().filter(|stream| !echoes(stream)).count();
        if broken > 0 {
            let name = group.name();
            let text = format!("the crash of {holder} broke {broken} connections of {name}");
            run.report.violation(Invariant::Survival, text);
        }
    }
    Ok(())
}

/// True if `server` is the real server of this connection in a listing of `ipvsadm -Lnc`.
fn ends_on(server: Host, stream: &TcpStream, entries: &str) -> bool {
    let Ok(client) = stream.local_addr() else { return false };
    entries.lines().any(|line| {
        let ends: Vec<SocketAddr> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
        matches!(ends[..], [from, _, to] if from == client && to.ip() == server.address(to.is_ipv6()))
    })
}
