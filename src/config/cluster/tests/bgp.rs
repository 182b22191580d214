//! Tests of anycast and routed VIP groups.

use super::problems;
use crate::cluster::{parse, to_toml};
use lvs_model::{GroupMode, Scheduler};

fn file(mode: &str, group: &str, service: &str) -> String {
    format!(
        "[[vip]]\nname = \"web\"\nmode = \"{mode}\"\naddresses = [\"198.51.100.1\"]\n{group}\n\
         [[service]]\nname = \"http\"\nvip = \"web\"\nport = 80\n\
         server = [{{ name = \"r1\", address = \"10.0.0.21\" }}]\n{service}\n"
    )
}

#[test]
fn groups_round_trip_without_an_interface() {
    for (mode, keys) in [
        (GroupMode::Anycast, "interface = \"eth0\"\nonly = [\"d1\"]"),
        (GroupMode::Routed, "prefer = [\"d1\"]\npreempt = true\non_quorum_loss = \"release\""),
    ] {
        let rules = parse("f", &file(&mode.to_string(), keys, "")).unwrap();
        assert_eq!(rules.vips.values().next().unwrap().mode, mode);
        assert!(rules.interfaces().is_empty());
        assert_eq!(parse("f", &to_toml(&rules)).unwrap(), rules);
    }
}

#[test]
fn anycast_services_default_to_consistent_hashing() {
    let scheduling = |mode, keys| {
        let rules = parse("f", &file(mode, "", keys)).unwrap();
        let service = rules.services.values().next().unwrap();
        (service.scheduler.clone(), service.scheduler_flags.to_names(&service.scheduler).join(" "))
    };
    assert_eq!(scheduling("anycast", ""), (Scheduler::Mh, "mh-fallback mh-port".to_owned()));
    assert_eq!(scheduling("anycast", "persistence = { timeout = \"5m\" }").1, "mh-fallback");
    assert_eq!(scheduling("anycast", "scheduler = \"sh\""), (Scheduler::Sh, String::new()));
    assert_eq!(scheduling("routed", "").0, Scheduler::Wlc);
    let translated = "scheduler = \"rr\"\nforward = \"nat\"\nsource_nat = true";
    assert_eq!(scheduling("anycast", translated).0, Scheduler::Rr);
}

#[test]
fn settings_that_cannot_work_are_refused() {
    let by_port = "scheduler = \"mh\"\nscheduler_flags = [\"mh-port\"]\n\
         persistence = { timeout = \"5m\" }";
    for (mode, group, service, expected) in [
        ("anycast", "", "forward = \"nat\"", "plain NAT does not work"),
        ("routed", "", "forward = \"nat\"", "plain NAT does not work"),
        ("anycast", "", "scheduler = \"wlc\"", "scheduler wlc: the directors"),
        ("anycast", "", by_port, "persistence with a hash of the port"),
        ("anycast", "", "[ipvs.sysctl]\nsloppy_tcp = 0", "needs `sloppy_tcp`"),
        ("anycast", "prefer = [\"d1\"]", "", "`prefer` has no effect with mode = \"anycast\""),
        ("routed", "vrrp = { vrid = 1 }", "", "`vrrp` has no effect with mode = \"routed\""),
        ("bgp", "", "", "`bgp` is not a mode"),
    ] {
        let found = problems(&file(mode, group, service));
        assert!(found.len() == 1 && found[0].contains(expected), "{found:?}");
    }
}
