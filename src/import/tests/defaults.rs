//! Tests of writing repeated keys once.

use super::*;
use proptest::{prelude::*, sample::subsequence};

const LINES: [&str; 12] = [
    "scheduler=rr",
    "scheduler=sh\n\tschedflags=flag-1",
    "scheduler=mh\n\tschedflags=flag-1",
    "persistent=60",
    "fallback=10.0.0.30",
    "quiescent=yes",
    "checktype=on",
    "checktype=connect",
    "protocol=udp\n\tops=yes",
    "real=10.0.0.23 ipip 3",
    "real=10.0.0.24:81 masq 3",
    "real=10.0.0.40->10.0.0.45 ipip",
];

fn section(number: usize, lines: &str) -> String {
    format!(
        "virtual=10.0.0.100:{}\n\tservicename=s{number}\n\tservice=http\n\
         \treal=10.0.0.21->10.0.0.22 gate 5\n\t{lines}\n",
        8000 + number
    )
}

fn from_sections(lines: &[impl AsRef<str>]) -> Import {
    let sections = lines.iter().enumerate().map(|(number, it)| section(number, it.as_ref()));
    let import = try_ldirectord(sections.collect::<String>(), &Options::default()).unwrap();
    assert_sound(&import);
    import
}

#[test]
fn repeated_keys_become_defaults_and_others_opt_out() {
    let usual = "persistent=60";
    let import = from_sections(&[usual, usual, usual, usual, "scheduler=rr"]);
    assert_has(
        &import,
        "[defaults]\nvip = \"main\"\nforward = \"dr\"\nscheduler = \"wrr\"\nfloor = 0\n\
         vip_probe = false\ncheck = \"http\"\n\n[defaults.persistence]\ntimeout = \"1m\"",
    );
    assert_has(&import, "name = \"servers\"\nweight = 5\nagentless = true");
    assert_has(&import, "name = \"s3\"\nport = 8003\npool = \"servers\"\n\n[[service]]");
    assert_has(&import, "scheduler = \"rr\"\npool = \"servers\"\npersistence = false");
}

#[test]
fn many_servers_take_one_line_each() {
    let import = from_sections(&["real=10.0.0.31->10.0.0.39 gate"]);
    let first = "{ name = \"10.0.0.21\", address = \"10.0.0.21\", weight = 5, agentless = true },";
    assert_has(&import, &format!("server = [\n{first}"));
    assert!(!import.cluster_file.contains("[defaults]"));
}

proptest! {
    #![proptest_config(few_cases())]

    #[test]
    fn each_service_is_what_it_would_be_alone(
        common in subsequence(LINES.to_vec(), 0..4),
        own in prop::collection::vec((any::<bool>(), subsequence(LINES.to_vec(), 0..2)), 2..7),
    ) {
        let lines = |(is_usual, own): &(bool, Vec<&str>)| {
            [if *is_usual { &common[..] } else { &[] }, own].concat().join("\n\t")
        };
        let lines: Vec<String> = own.iter().map(lines).collect();
        let import = from_sections(&lines);
        prop_assert!(import.cluster_file.contains("[defaults]"), "{}", import.cluster_file);
        let resolved = |service: &lvs_model::Service| {
            let mut service = lvs_model::Service { written: None, ..service.clone() };
            let floor = u16::try_from(service.when_down.min_active(100)).unwrap();
            service.when_down.floor = Some(lvs_model::Floor::Servers(floor));
            // It follows `floor`, and does nothing without a check.
            service.when_down.fail_open &= service.check.is_some();
            service.servers.values_mut().for_each(|it| it.origin = lvs_model::ServerOrigin::Listed);
            service
        };
        for (number, lines) in lines.iter().enumerate() {
            let alone = try_ldirectord(section(number, lines), &Options::default()).unwrap();
            for (name, service) in &alone.rules.services {
                prop_assert_eq!(resolved(&import.rules.services[name]), resolved(service));
            }
        }
    }
}
