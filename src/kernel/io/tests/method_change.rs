//! Tests of a change of the forwarding method on a real kernel.

use super::set;
use crate::{
    DataPlane as _, Dest, IpvsStep, KernelStep, ServiceKey,
    io::{
        Linux,
        contract::{dest, execute_ok, observe, options, vip},
        tests::lab::{lab, run},
    },
    sysctls::settings::RESCHEDULING,
};
use lvs_model::{ForwardMethod, Protocol, Scheduler, Tunnel, Weight};
use std::{net::UdpSocket, time::Duration};

fn service() -> ServiceKey {
    ServiceKey::Address { protocol: Protocol::Udp, address: vip(), port: 80 }
}

fn with(method: ForwardMethod) -> Dest {
    Dest::plain(Weight(1), method)
}

fn connections() -> usize {
    run("ipvsadm -Lnc").lines().filter(|line| line.starts_with("UDP")).count()
}

/// Makes a connection with the present method, then changes the method.
async fn change_in_use(linux: &mut Linux, method: ForwardMethod) {
    let before = connections();
    UdpSocket::bind("192.0.2.1:0").unwrap().send_to(b"x", (vip(), 80)).unwrap();
    assert_eq!(connections(), before + 1);
    observe(linux).await;
    execute_ok(linux, &[KernelStep::Ipvs(IpvsStep::EditDest(service(), dest(21), with(method)))])
        .await;
}

#[tokio::test]
#[ignore = "needs the lab"]
async fn in_lab_surviving_connections_are_reported_until_the_server_is_removed() {
    let dir = lab("method-change");
    run("ip link add one type veth peer name two");
    run("ip link set one up");
    run("ip link set two up");
    run("ip address add 192.0.2.1/24 dev one");
    run(&format!("ip address add {}/32 dev one", vip()));
    let mut linux = Linux::open(&dir).unwrap();
    let steps = [
        IpvsStep::AddService(service(), options(Scheduler::Wlc)),
        IpvsStep::AddDest(service(), dest(21), with(ForwardMethod::Tun(Tunnel::Ipip))),
    ];
    execute_ok(&mut linux, &steps.map(KernelStep::Ipvs)).await;

    // Without `expire_nodest_conn` no round ends a connection. Only direct routing suffers.
    change_in_use(&mut linux, ForwardMethod::Nat).await;
    assert_eq!((connections(), linux.hidden_fault()), (1, None));
    change_in_use(&mut linux, ForwardMethod::Dr).await;
    assert_eq!(connections(), 2);
    let fault = linux.hidden_fault().unwrap();
    assert!(fault.starts_with("new connections to 192.0.2.21:80 in "), "{fault}");

    // The kernel rejects a lower threshold above the upper one, so the method stays.
    let refused = Dest { upper_threshold: 1, lower_threshold: 2, ..with(ForwardMethod::Nat) };
    let step = KernelStep::Ipvs(IpvsStep::EditDest(service(), dest(21), refused));
    assert_eq!(linux.execute(&[step]).await.len(), 1);
    assert_eq!(linux.hidden_fault().as_ref(), Some(&fault));

    // The advice: disable and enable the server.
    execute_ok(&mut linux, &set(&RESCHEDULING)).await;
    assert_eq!(linux.hidden_fault(), Some(fault));
    for step in [IpvsStep::RemoveDest, IpvsStep::AddDest] {
        let step = KernelStep::Ipvs(step(service(), dest(21), with(ForwardMethod::Dr)));
        execute_ok(&mut linux, &[step]).await;
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    assert_eq!((connections(), linux.hidden_fault()), (0, None));

    for method in [ForwardMethod::Nat, ForwardMethod::Dr] {
        change_in_use(&mut linux, method).await;
        assert_eq!((connections(), linux.hidden_fault()), (0, None));
    }

    // A failed step empties the cache, and a new instance has none.
    UdpSocket::bind("192.0.2.1:0").unwrap().send_to(b"x", (vip(), 80)).unwrap();
    assert_eq!(connections(), 1);
    drop(linux);
    let mut linux = Linux::open(&dir).unwrap();
    let step = KernelStep::Ipvs(IpvsStep::EditDest(service(), dest(21), with(ForwardMethod::Nat)));
    execute_ok(&mut linux, &[step]).await;
    assert_eq!(connections(), 0);

    // Before Linux 7.1 all namespaces share one table, and a deleted one lingers for a moment.
    execute_ok(&mut linux, &[KernelStep::Ipvs(IpvsStep::RemoveService(service()))]).await;
}
