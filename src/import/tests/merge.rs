//! Tests of merging the files of several directors.

use super::*;
use crate::Treatment::Unsupported;

fn pair(backup: &str) -> Import {
    let files = MemoryFiles::default().with("master", MASTER).with("backup", backup);
    let sources = ["master", "backup"].map(Source::new);
    let import = crate::keepalived(&sources, &Options::default(), &files).unwrap();
    assert_sound(&import);
    import
}

fn backup() -> String {
    let swapped = MASTER.replace("10.0.0.11", "own").replace("10.0.0.12", "10.0.0.11");
    let renamed = swapped.replace("src_ip own", "src_ip 10.0.0.12").replace("lb1", "lb2");
    renamed.replace("state MASTER", "state BACKUP").replace("priority 110", "priority 100")
}

#[test]
fn matching_pair_has_no_differences() {
    let import = pair(&backup());
    assert!(
        import.report.is_complete() && import.report.differences.is_empty(),
        "{}",
        import.report
    );
    assert_eq!(import.rules.services, from_keepalived(MASTER).rules.services);
    assert_has(
        &import,
        "priorities = { lb1 = 110, lb2 = 100 }\npeers = [\"10.0.0.11\", \"10.0.0.12\"]",
    );
    assert_has(&import, "node = \"lb2\"\nroles = [\"director\"]\naddress = \"10.0.0.12\"");
}

#[test]
fn each_director_keeps_its_preemption() {
    for (line, expected) in [
        ("nopreempt", "preempt = { lb2 = false }"),
        ("preempt_delay 5", "preempt_delay = { lb2 = \"5s\" }"),
    ] {
        let import = pair(&backup().replace("priority 100", &format!("priority 100\n{line}")));
        assert!(import.report.is_complete(), "{}", import.report);
        assert_has(&import, expected);
    }
}

#[test]
fn local_differences_go_into_agent_files() {
    let import = pair(&backup().replace("eth0", "ens4").replace("announce", "tell"));
    assert!(import.report.is_complete(), "{}", import.report);
    let [master, backup] = [0, 1].map(|index| &import.directors[index].agent_file);
    assert!(master.contains("announce") && !master.contains("tell") && !master.contains("ens4"));
    assert!(
        backup.contains("tell") && backup.contains("[interfaces]\neth0 = \"ens4\""),
        "{backup}"
    );
}

#[test]
fn conflicts_keep_the_first_value_and_all_servers() {
    let changed = backup().replace("weight 3", "weight 4").replace("21, 22", "21, 23");
    let import = pair(&changed.replace("correcthorse", "other"));
    assert_eq!(
        import.report.differences,
        [
            "VI_1: `password` is <redacted> on lb1 and <redacted> on lb2",
            "service tcp-80 on 10.0.0.100: lb2 has the server 10.0.0.23 and lb1 does not",
            "service tcp-443 on 10.0.0.100: lb2 has the server 10.0.0.23 and lb1 does not",
            "service udp-53 on 10.0.0.100, server 10.0.0.23: `weight` is 3 on lb1 and 4 on lb2",
        ]
    );
    assert_has(&import, "weight = 3");
    assert_eq!(servers(&import)[0], "tcp port 443: 10.0.0.21 10.0.0.22 10.0.0.23");
    assert!(import.report.lines.iter().any(|it| it.file == "backup" && it.outcome == Unsupported));
}

#[test]
fn group_of_one_director_stays_there() {
    let import = pair(&(backup() + &instance("B", 2, "")));
    assert_has(&import, "interface = \"eth0\"\nonly = [\"lb2\"]");
}

#[test]
fn shared_router_id_names_no_node() {
    let import = pair(&backup().replace("lb2", "lb1"));
    assert_has(&import, "priorities = { d1 = 110, d2 = 100 }");
}

#[test]
fn interfaces_of_addresses_and_unicast_are_compared() {
    let file = |lines: &str| instance("A", 1, lines);
    let one = file("virtual_ipaddress {\n10.0.1.1 dev eth1\n}\nunicast_peer {\n10.0.0.12\n}");
    let other = file("virtual_ipaddress {\n10.0.1.1 dev ens4\n}");
    let files = MemoryFiles::default().with("one", one).with("other", other);
    let sources = ["one", "other"].map(Source::new);
    let import = crate::keepalived(&sources, &Options::default(), &files).unwrap();
    assert_has(&import, "[interfaces]\neth1 = \"ens4\"");
    assert!(import.report.differences.iter().any(|line| line.contains("VRRP is unicast")));
}

#[test]
fn service_of_one_director_is_unsupported_if_its_vip_moves() {
    let service = "virtual_server 10.0.0.100 25 {\nreal_server 10.0.0.21 25 {\n}\n}\n";
    assert!(!pair(&(backup() + service)).report.is_complete());
    let own = instance("B", 2, "") + &service.replace("10.0.0.100", "10.0.0.2");
    assert!(pair(&(backup() + &own)).report.is_complete());
}
