//! A small cluster for tests: directors d1, d2, real servers r1 to r3, one VIP, one HTTP service
//! with a check.

use crate::{ReconcileInputs, VipsReady};
use lvs_kernel::{DestKey, ServiceKey};
use lvs_model::{
    Check, CheckKind, IpvsSettings, Listener, NodeId, NodeName, NodeRecord, Ports, Protocol,
    RealServer, Role, Roles, ServerName, Service, ServiceName, VipGroup, VipName, Weight,
    shared::Shared,
    state::{ClusterState, RuleSet, Target, Verdict, VerdictReason},
    verdict::{HealthState, Observation, check_address, check_fingerprint},
};
use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

pub fn name<T: std::str::FromStr<Err: std::fmt::Debug>>(text: &str) -> T {
    text.parse().unwrap()
}

pub fn host(number: u8) -> IpAddr {
    IpAddr::from([192, 0, 2, number])
}

pub const VIP: u8 = 100;

pub fn vip() -> IpAddr {
    host(VIP)
}

pub fn vip_name() -> VipName {
    name("web")
}

/// The key of a TCP service on the VIP.
pub fn service_key(port: u16) -> ServiceKey {
    ServiceKey::Address { protocol: Protocol::Tcp, address: vip(), port }
}

pub fn http() -> ServiceKey {
    service_key(80)
}

pub fn dest(number: u8) -> DestKey {
    DestKey { address: host(number), port: 80 }
}

/// The target of server `r1`, `r2` or `r3`.
pub fn target(server: &str) -> Target {
    Target { service: name("http"), server: name(server) }
}

pub fn roles(roles: &[Role]) -> Roles {
    Roles::new(roles.iter().copied()).unwrap()
}

/// A cluster in which every node is a member, every server is up, and the revision is not 0.
pub fn cluster() -> ClusterState {
    let nodes = [
        ("d1", 11, Role::Director),
        ("d2", 12, Role::Director),
        ("r1", 21, Role::RealServer),
        ("r2", 22, Role::RealServer),
    ];
    let nodes =
        nodes.into_iter().chain([("r3", 23, Role::RealServer)]).map(|(node, number, role)| {
            let record = NodeRecord {
                id: NodeId(u64::from(number)),
                name: name(node),
                roles: roles(&[role]),
                addr: (host(number), 7420).into(),
                zone: None,
                key: lvs_model::PublicKey([number; 32]),
            };
            (name::<NodeName>(node), record)
        });
    let group = VipGroup::new(vip_name(), "eth0", [vip()].into());
    let service = service();
    let verdicts = service
        .servers
        .keys()
        .map(|server| (Target { service: service.name.clone(), server: server.clone() }, up()));
    ClusterState {
        cluster_id: "test".to_owned(),
        revision: 4,
        verdicts: verdicts.collect::<BTreeMap<_, _>>().into(),
        nodes: nodes.collect(),
        rules: RuleSet {
            vips: [(vip_name(), group)].into(),
            services: [(service.name.clone(), service.into())].into(),
            ipvs: IpvsSettings::default(),
            ..Default::default()
        }
        .into(),
        ..ClusterState::default()
    }
}

fn service() -> Service {
    let servers = [("r1", 21), ("r2", 22), ("r3", 23)].map(|(server, number)| {
        let record = RealServer {
            weight: Weight(u16::from(number)),
            ..RealServer::new(name(server), host(number))
        };
        (name::<ServerName>(server), record)
    });
    Service {
        check: Some(Check { timeout: Duration::from_secs(1), ..Check::new(CheckKind::Tcp) }),
        servers: servers.into(),
        ..Service::new(
            name::<ServiceName>("http"),
            vip_name(),
            Listener::Ports(Protocol::Tcp, Ports::one(80)),
        )
    }
}

pub fn up() -> (Verdict, Shared<VerdictReason>) {
    (Verdict::Up, "3 of 3 say up".to_owned().into())
}

pub fn down() -> (Verdict, Shared<VerdictReason>) {
    (Verdict::Down, "2 of 3 say down".to_owned().into())
}

/// This node's own check result for server `r1`, `r2` or `r3`.
pub fn own(server: &str, seen: HealthState) -> (Target, Observation) {
    let service = service();
    let checked_address = check_address(
        &service,
        &service.servers[&name::<ServerName>(server)],
        service.check.as_ref().unwrap(),
    );
    let fingerprint = check_fingerprint(checked_address, &CheckKind::Tcp, &Default::default());
    (
        target(server),
        Observation {
            state: seen,
            reason: "connection refused".into(),
            weight: None,
            since_unix_ms: 0,
            fingerprint,
        },
    )
}

/// The VIP is ready on all real servers.
pub fn all_vips_ready() -> BTreeMap<NodeName, VipsReady> {
    ["r1", "r2", "r3"].map(|node| (name(node), VipsReady::from([(vip_name(), Ok(()))]))).into()
}

/// The inputs of a director with complete information.
pub fn director() -> ReconcileInputs {
    ReconcileInputs {
        loaded: true,
        roles: roles(&[Role::Director]),
        address: host(11),
        state: Arc::new(cluster()),
        vips_ready: Arc::new(all_vips_ready()),
        weights: Arc::default(),
        own: Arc::default(),
        local_verdicts: Arc::default(),
        is_leaderless: false,
        primaries: Arc::default(),
        ownership: [].into(),
        in_transit: [].into(),
        former_holders: [].into(),
        kept_whole: [].into(),
        withdrawn: Default::default(),
        in_grace: [].into(),
        sync_interface: None,
        is_relaying: None,
        virtual_mac_parents: [].into(),
        directors: [].into(),
    }
}

/// The inputs of r1.
pub fn real_server() -> ReconcileInputs {
    ReconcileInputs {
        roles: roles(&[Role::RealServer]),
        address: host(21),
        vips_ready: Arc::default(),
        ..director()
    }
}
