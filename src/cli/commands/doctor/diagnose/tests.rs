//! Tests of the findings for each kind of machine.

use super::{super::facts::Intent, *};
use lvs_kernel::{
    io::Firewall,
    own_address::{AddressSource, ChosenAddress},
    table_size::LoadedTable,
};
use lvs_model::Roles;

fn healthy() -> DoctorFacts {
    DoctorFacts {
        intent: Intent {
            roles: Roles::new([Role::Director]).unwrap(),
            address: None,
            interfaces: [].into(),
            data_dir: "/var/lib/lvs-agent".into(),
            uses_ipvs: true,
            deployment: Default::default(),
        },
        is_root: true,
        is_network_hidden: false,
        kernel: "6.1.0-18-amd64".to_owned(),
        ipvs: IpvsSupport::Loaded,
        missing_modules: [].into(),
        table: Some(LoadedTable { bits: 20, built_in: false }),
        wanted_bits: 20,
        conntrack: Some((10, 1000)),
        address: Ok(ChosenAddress {
            address: [192, 0, 2, 11].into(),
            interface: Some("eth0".to_owned()),
            origin: AddressSource::DefaultRoute,
            warnings: Vec::new(),
        }),
        mtu: Some(1500),
        links: [("eth0".to_owned(), LinkState::Up)].into(),
        bridges: [].into(),
        proxies_arp: [].into(),
        cards_with_lro: [].into(),
        unix_s: 1_800_000_000,
        is_clock_synchronised: Some(true),
        is_disk_unwritable: false,
        firewall: Ok(Default::default()),
        ipvs_uses_conntrack: false,
        networks: Vec::new(),
        busy_ports: Vec::new(),
        is_agent_running: false,
        processes: Vec::new(),
        vrrp_pids: [].into(),
        ipvs_services: 0,
        enabled_units: Vec::new(),
    }
}

fn process(name: &str) -> Vec<ListedProcess> {
    vec![ListedProcess { pid: 7, parent: 1, name: name.to_owned(), is_stopped: false }]
}

#[test]
fn full_disk_is_a_warning() {
    let findings = diagnose(&DoctorFacts { is_disk_unwritable: true, ..healthy() });
    let disk = findings.iter().find(|finding| finding.topic == DoctorTopic::Disk).unwrap();
    assert!(disk.severity == Grade::Warning && disk.what.contains("/var/lib/lvs-agent"));
}

#[test]
fn lro_is_harmless_without_ipvs() {
    let mut facts = DoctorFacts { cards_with_lro: ["eth0".to_owned()].into(), ..healthy() };
    facts.intent.uses_ipvs = false;
    assert!(diagnose(&facts).iter().all(|finding| finding.severity == Grade::Ok));
}

#[test]
fn healthy_machine_passes_every_topic() {
    let grades: Vec<Grade> = diagnose(&healthy()).iter().map(|found| found.severity).collect();
    assert_eq!(grades, [Grade::Ok; 8]);
}

#[test]
fn each_fault_gives_one_finding_with_a_fix() {
    use Grade::{Error, Warning};
    type Case = (fn(&mut DoctorFacts), Grade, &'static str);
    let cases: [Case; 23] = [
        (|facts| facts.cards_with_lro = ["eth0".into()].into(), Warning, "eth0 merges packets"),
        (|facts| facts.proxies_arp = ["eth0".into()].into(), Warning, "proxy ARP"),
        (
            |facts| facts.bridges = [("br0".into(), ["eth0".into(), "tap0".into()].into())].into(),
            Warning,
            "uplink",
        ),
        (|facts| facts.kernel = "4.15.0".to_owned(), Error, "too old"),
        (|facts| facts.kernel = "4.18.0-513.el8".to_owned(), Warning, "untested"),
        (|facts| facts.is_root = false, Warning, "without root"),
        (|facts| facts.ipvs = IpvsSupport::Missing, Error, "no IPVS"),
        (|facts| facts.ipvs = IpvsSupport::Refused, Error, "user namespace"),
        (|facts| facts.missing_modules = ["ip_vs_wlc".to_owned()].into(), Warning, "ip_vs_wlc"),
        (|facts| facts.table = Some(LoadedTable { bits: 12, built_in: true }), Warning, "4096"),
        (|facts| facts.conntrack = Some((900, 1000)), Warning, "conntrack"),
        (|facts| facts.address = Err("no address".to_owned()), Error, "no address"),
        (|facts| facts.mtu = Some(1000), Error, "MTU of 1000"),
        (|facts| facts.intent.interfaces = ["eth9".to_owned()].into(), Error, "eth9 does not"),
        (|facts| facts.links = [("eth0".to_owned(), LinkState::SetDown)].into(), Error, "is down"),
        (|facts| facts.unix_s = 60, Error, "years behind"),
        (|facts| facts.is_clock_synchronised = Some(false), Warning, "not synchronised"),
        (
            |facts| {
                let legacy_tables = ["filter".to_owned()].into();
                let firewall = Firewall { legacy_tables, ..Default::default() };
                facts.firewall = Ok((firewall, Default::default()));
            },
            Warning,
            "iptables-legacy",
        ),
        (|facts| facts.busy_ports = facts.intent.ports()[2..].to_vec(), Error, "UDP port 7401"),
        (|facts| facts.processes = process("keepalived"), Warning, "keepalived is running"),
        (
            |facts| (facts.processes, facts.vrrp_pids) = (process("holod"), [7].into()),
            Warning,
            "holod (process 7) uses VRRP",
        ),
        (|facts| facts.ipvs_services = 2, Warning, "services (2)"),
        (|facts| facts.enabled_units = vec!["ldirectord"], Warning, "starts at boot"),
    ];
    for (change, severity, text) in cases {
        let mut facts = healthy();
        change(&mut facts);
        let mut found = diagnose(&facts);
        found.retain(|finding| matches!(finding.severity, Warning | Error));
        let [finding] = found.as_slice() else { panic!("{text}: {found:?}") };
        assert!(finding.what.contains(text) && finding.fix.is_some(), "{finding:?}");
        assert_eq!(finding.severity, severity, "{text}");
    }
}

#[test]
fn missing_features_are_advice_where_they_are_needed() {
    let mut facts = DoctorFacts {
        kernel: "5.10.0-9".to_owned(),
        missing_modules: ["ip_vs_twos", "fou"].map(str::to_owned).into(),
        firewall: Err("refused".to_owned()),
        ..healthy()
    };
    let with_fix = |facts: &DoctorFacts| -> Vec<_> {
        let found = diagnose(facts).into_iter().filter(|finding| finding.fix.is_some());
        found.map(|finding| (finding.topic, finding.severity)).collect()
    };
    assert_eq!(
        with_fix(&facts),
        [(DoctorTopic::Kernel, Grade::Ok), (DoctorTopic::Firewall, Grade::Ok)]
    );
    let mut rules = lvs_model::state::fixture::web();
    rules.services.values_mut().for_each(|service| service.scheduler = Scheduler::Twos);
    facts.intent.deployment.rules = Some(rules);
    assert!(with_fix(&facts).contains(&(DoctorTopic::Modules, Grade::Warning)));
    facts.intent.roles = Roles::new([Role::RealServer]).unwrap();
    assert_eq!(with_fix(&facts), []);
}

#[test]
fn check_without_its_privilege_is_skipped() {
    let hidden =
        DoctorFacts { is_network_hidden: true, firewall: Err("refused".to_owned()), ..healthy() };
    let busy_ports = hidden.intent.ports().to_vec();
    let user = DoctorFacts {
        is_root: false,
        processes: process("lvs-agent"),
        busy_ports,
        ..hidden.clone()
    };
    for (facts, expected) in [
        (hidden, &[DoctorTopic::Firewall, DoctorTopic::Programs][..]),
        (user, &[DoctorTopic::Firewall, DoctorTopic::Ports, DoctorTopic::Programs]),
    ] {
        let found = diagnose(&facts);
        let skipped = found.iter().filter(|finding| finding.severity == Grade::Skipped);
        assert_eq!(skipped.map(|finding| finding.topic).collect::<Vec<_>>(), expected);
        let json = serde_json::to_string(&found).unwrap();
        assert!(!json.contains("modprobe") && !json.contains("skipped"), "{json}");
    }
}

#[test]
fn ports_of_an_agent_without_its_data_are_not_blamed_on_another_program() {
    let mut facts = DoctorFacts { processes: process("lvs-agent"), ..healthy() };
    facts.busy_ports = facts.intent.ports().to_vec();
    let json = serde_json::to_string(&diagnose(&facts)).unwrap();
    assert!(json.contains("does not have its data") && !json.contains("ss -lntup"), "{json}");
}

#[test]
fn running_agent_and_real_server_raise_no_alarm() {
    let mut facts = DoctorFacts {
        is_agent_running: true,
        ipvs: IpvsSupport::Missing,
        ipvs_services: 3,
        processes: process("lvs-agent"),
        vrrp_pids: [7].into(),
        ..healthy()
    };
    facts.busy_ports = facts.intent.ports().to_vec();
    facts.intent.roles = Roles::new([Role::RealServer]).unwrap();
    assert!(diagnose(&facts).iter().all(|finding| finding.severity == Grade::Ok));
}

#[test]
fn director_without_services_gets_no_advice_about_ipvs() {
    let mut facts = DoctorFacts {
        ipvs: IpvsSupport::Missing,
        ipvs_services: 3,
        table: Some(LoadedTable { bits: 12, built_in: false }),
        processes: process("kube-proxy"),
        enabled_units: vec!["ipvsadm"],
        ..healthy()
    };
    facts.intent.uses_ipvs = false;
    for finding in diagnose(&facts) {
        assert!(
            finding.severity == Grade::Ok && !finding.what.contains("IPVS"),
            "{}",
            finding.what
        );
    }
}
