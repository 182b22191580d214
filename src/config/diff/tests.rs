//! Tests that a plan shows every changeable property, and nothing else.

use super::*;
use crate::strategies::arb_rules;
use lvs_model::{
    Check, CheckKind, ForwardMethod, Listener, OnQuorumLoss, Persistence, PoolQuorum, Ports,
    ProbeAddress, Protocol, Scheduler, SchedulerFlags, StatusRange, VipRule, VrrpHmac,
    VrrpHmacMode, VrrpInstance, VrrpKey, VrrpProtocol, Weight,
    check::http::HttpRequest,
    state::fixture::{host, http, name, server, server_of, service, vip, web},
};
use proptest::prelude::*;
use serde::Serialize;
use std::time::Duration;

/// The rendered plan from [`web`] to its edited copy.
fn plan(edit: impl FnOnce(&mut RuleSet)) -> Vec<String> {
    let mut rules = web();
    edit(&mut rules);
    diff(&web(), &rules).iter().map(ToString::to_string).collect()
}

fn persistence(ipv4_prefix: u8) -> Persistence {
    Persistence { timeout: Duration::from_secs(60), ipv4_prefix, ipv6_prefix: 128, engine: None }
}

const CHECK: &str = "check tcp every 1s, timeout 500ms, fall 2, rise 2";

#[test]
fn additions_and_removals_list_everything() {
    let lines = |old: &RuleSet, new: &RuleSet| {
        diff(old, new).iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let none = RuleSet::default();
    assert_eq!(
        lines(&none, &web()),
        [
            "+ vip front: 192.0.2.100 on eth0".to_owned(),
            format!("+ service http: tcp port 80 on vip front, wlc, {CHECK}"),
            "+ server http/r1: 192.0.2.21 dr weight 1".to_owned(),
            "+ server http/r2: 192.0.2.22 dr weight 1".to_owned(),
        ]
    );
    assert_eq!(
        lines(&web(), &none),
        ["- vip front", "- service http", "- server http/r1", "- server http/r2"]
    );
    assert_eq!(lines(&none, &none), [""; 0]);
}

#[test]
fn each_server_change_is_one_line() {
    let lines = plan(|rules| {
        service(rules).servers.insert(name("r3"), server(3));
        service(rules).servers.remove(&name("r2"));
        let r1 = server_of(rules, "r1");
        r1.weight = Weight(0);
        r1.agentless = true;
    });
    assert_eq!(
        lines,
        [
            "- server http/r2",
            "~ server http/r1: agentless (unset) -> true, weight 1 -> 0",
            "+ server http/r3: 192.0.2.23 dr weight 1",
        ]
    );
}

#[test]
fn vrrp_key_change_shows_only_digests() {
    let signed_by = |byte: u8| {
        let keys = [(1, VrrpKey::new(vec![byte; 32]).unwrap())].into();
        let hmac = VrrpHmac {
            keys,
            active_key: 1,
            mode: VrrpHmacMode::Enforce,
            time_window: Some(Duration::from_secs(5)),
        };
        let mut rules = web();
        rules.vips.get_mut(&name("front")).unwrap().vrrp =
            Some(VrrpInstance { hmac: Some(hmac), ..VrrpInstance::new(51) });
        rules
    };
    let changes = diff(&signed_by(0), &signed_by(1));
    let [Difference::Change { from, to, keys, .. }] = &changes[..] else { panic!("{changes:?}") };
    let of = |key| {
        format!(
            "192.0.2.100 on eth0, by VRRP 51 version 3 every 1s, auth_hmac enforce by key 1 of 1 \
             (SHA-256 {key}…) within 5s"
        )
    };
    assert_eq!((from, to), (&of("66687aad"), &of("72cd6e84")));
    assert_eq!(keys.len(), 1);
    assert!(!format!("{changes:?}").contains("01010101"), "{changes:?}");
}

#[test]
fn only_changed_keys_are_shown() {
    let lines = plan(|rules| {
        service(rules).scheduler = Scheduler::Rr;
        service(rules).check.as_mut().unwrap().fall = 5;
        server_of(rules, "r1").forward = ForwardMethod::Nat;
    });
    assert_eq!(
        lines,
        [
            "~ service http: check.fall (unset) -> 5, scheduler \"wlc\" -> \"rr\"",
            "~ server http/r1: forward (unset) -> \"nat\"",
        ]
    );
}

#[test]
fn shared_definitions_are_shown_with_their_effect() {
    let rules = |path: &str, secret: &str, pool: &str| {
        let text = format!(
            "vip = [{{ name = 'v', interface = 'eth0', addresses = ['10.0.0.100'] }}]\n\
             check.up = {{ type = 'http', path = '{path}', headers = {{ cookie = '{secret}' }} }}\n\
             service = [{{ name = 's', vip = 'v', port = 80, check = 'up' }}]\n{pool}"
        );
        crate::cluster::parse("c.toml", &text).unwrap()
    };
    let pool = "pool = [{ name = 'p', server = [{ name = 'r1', address = '10.0.0.21' }] }]";
    let changes = diff(&rules("/a", "hunter2", ""), &rules("/b", "hunter3", pool));
    let lines: Vec<String> = changes.iter().map(ToString::to_string).collect();
    let whats: Vec<&str> = lines.iter().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(whats, ["~ check up", "+ pool p", "+ pool p server r1", "~ service s"]);
    assert!(lines[3].ends_with("check.path \"/a\" -> \"/b\""), "{lines:?}");
    assert!(!format!("{changes:?}").contains("hunter"), "{changes:?}");
}

#[test]
fn removed_check_is_shown() {
    let lines = plan(|rules| service(rules).check = None);
    assert!(lines.len() == 1 && lines[0].contains("check.type \"tcp\" -> (unset)"), "{lines:?}");
}

#[test]
fn changed_secret_is_named_but_not_shown() {
    let with = |secret: &str, fall| {
        let mut rules = web();
        let kind = CheckKind::script(name("up"), vec![secret.to_owned()], false);
        service(&mut rules).check = Some(Check { fall, ..Check::new(kind) });
        rules
    };
    let changes = diff(&with("hunter2", 2), &with("hunter3", 3));
    assert_eq!(
        changes[0].to_string(),
        "~ service http: check.args (a redacted value changes), check.fall (unset) -> 3"
    );
    assert!(!format!("{changes:?}").contains("hunter"));
}

#[test]
fn every_property_change_is_one_line() {
    type Edit = fn(&mut RuleSet);
    fn check(rules: &mut RuleSet) -> &mut Check {
        service(rules).check.as_mut().unwrap()
    }
    fn front(rules: &mut RuleSet) -> &mut VipGroup {
        rules.vips.get_mut(&name("front")).unwrap()
    }
    let edits: [(&str, &[Edit]); 3] = [
        (
            "~ vip front: ",
            &[
                |rules| front(rules).interface = "eth1".to_owned(),
                |rules| front(rules).on_quorum_loss = OnQuorumLoss::Release,
                |rules| front(rules).preference.prefer = vec![name("d2")],
                |rules| front(rules).preference.only = [name("d2")].into(),
                |rules| front(rules).preference.preempt_after = Some(Duration::from_secs(60)),
                |rules| front(rules).vrrp = Some(VrrpInstance::new(51)),
                |rules| {
                    front(rules).routing.rules =
                        [VipRule { to: None, table: 100, priority: 7 }].into()
                },
                |rules| {
                    front(rules).addresses.insert(host(101));
                },
            ],
        ),
        (
            "~ service http: ",
            &[
                |rules| service(rules).vip = name("back"),
                |rules| service(rules).listener = Listener::Ports(Protocol::Udp, Ports::one(80)),
                |rules| service(rules).listener = Listener::Ports(Protocol::Tcp, Ports::one(81)),
                |rules| service(rules).addresses = [host(100)].into(),
                |rules| service(rules).listener = Listener::Mark(8),
                |rules| service(rules).scheduler = Scheduler::Rr,
                |rules| service(rules).scheduler_flags = SchedulerFlags::new(1),
                |rules| service(rules).one_packet = true,
                |rules| service(rules).no_vip_probe = true,
                |rules| service(rules).drain_removed = Some(Duration::from_secs(60)),
                |rules| service(rules).persistence = Some(persistence(32)),
                |rules| service(rules).persistence = Some(persistence(24)),
                |rules| service(rules).when_down.path_faults.grace = Duration::from_secs(5),
                |rules| service(rules).when_down.path_faults.share = 30,
                |rules| {
                    service(rules).when_down.quorum = Some(PoolQuorum { weight: 2, hysteresis: 1 })
                },
                |rules| service(rules).further_checks = vec![Check::new(http("/"))],
                |rules| check(rules).kind = http("/"),
                |rules| check(rules).port = Some(80),
                |rules| check(rules).interval = Duration::from_secs(2),
                |rules| check(rules).timeout = Duration::from_millis(501),
                |rules| check(rules).fall = 3,
                |rules| check(rules).rise = 3,
                |rules| check(rules).retry = Some(Duration::from_millis(50)),
                |rules| check(rules).connect = [(name("r1"), host(9))].into(),
                |rules| check(rules).source.mark = Some(7),
                |rules| check(rules).source.interface = Some("eth1".to_owned()),
                |rules| {
                    check(rules).source.bind = Some(ProbeAddress { address: host(9), prefix: 24 })
                },
            ],
        ),
        (
            "~ server http/r1: ",
            &[
                |rules| server_of(rules, "r1").address = host(29),
                |rules| server_of(rules, "r1").node = Some(name("r9")),
                |rules| server_of(rules, "r1").port = Some(81),
                |rules| server_of(rules, "r1").weight = Weight(2),
                |rules| server_of(rules, "r1").forward = ForwardMethod::Nat,
                |rules| server_of(rules, "r1").thresholds.upper = 9,
                |rules| server_of(rules, "r1").agentless = true,
                |rules| server_of(rules, "r1").checks = vec![Check::new(http("/"))],
            ],
        ),
    ];
    for (head, edits) in edits {
        for (at, edit) in edits.iter().enumerate() {
            let lines = plan(edit);
            assert!(
                lines.len() == 1 && lines[0].starts_with(head),
                "edit {at} of `{head}` gives {lines:?}"
            );
        }
    }
}

#[test]
fn different_checks_differ() {
    let http_check = |path: &str, host: Option<&str>, ranges: &[(u16, u16)]| {
        let status =
            ranges.iter().map(|(first, last)| StatusRange { first: *first, last: *last }).collect();
        CheckKind::Http(
            HttpRequest { host: host.map(str::to_owned), status, ..HttpRequest::get(path) }.into(),
        )
    };
    let script_check = |script: &str, args: &[&str]| {
        CheckKind::script(
            name(script),
            args.iter().map(|arg| (*arg).to_owned()).collect(),
            script == "weighs",
        )
    };
    let kinds = [
        script_check("weighs", &[]),
        script_check("up", &[]),
        script_check("down", &[]),
        script_check("up", &[""]),
        script_check("up", &["a b"]),
        script_check("up", &["a", "b"]),
        script_check("up", &["\"a b\""]),
        http_check("/", None, &[(200, 299)]),
        http_check("/up", None, &[(200, 299)]),
        http_check("/", Some("www"), &[(200, 299)]),
        http_check("/", None, &[(200, 200), (299, 299)]),
        http_check("/", None, &[(200, 200)]),
    ];
    let rules = kinds.map(|kind| {
        let mut rules = web();
        service(&mut rules).check.as_mut().unwrap().kind = kind;
        rules
    });
    for (i, old) in rules.iter().enumerate() {
        for (j, new) in rules.iter().enumerate() {
            assert_eq!(diff(old, new).len(), usize::from(i != j), "{i} and {j}");
        }
    }
}

#[test]
fn plan_lists_vips_then_services_then_servers() {
    let lines = plan(|rules| {
        rules.rebalance.after = Some(Duration::from_secs(300));
        server_of(rules, "r1").weight = Weight(2);
        service(rules).listener = Listener::Ports(Protocol::Tcp, Ports::one(81));
        rules.vips.insert(name("back"), vip("back", 101));
    });
    let whats: Vec<&str> = lines.iter().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(
        whats,
        ["+ vip back", "~ service http", "~ server http/r1", "+ placement rebalance"]
    );
}

/// The line as the reverse plan would have it. Removals carry no details.
fn mirrored(line: &Difference) -> (String, Option<(String, String)>, i8) {
    match line {
        Difference::Add { what, .. } => (what.clone(), None, -1),
        Difference::Remove { what } => (what.clone(), None, 1),
        Difference::Change { what, from, to, .. } => {
            (what.clone(), Some((to.clone(), from.clone())), 0)
        }
    }
}

fn straight(line: &Difference) -> (String, Option<(String, String)>, i8) {
    let (what, change, sign) = mirrored(line);
    (what, change.map(|(to, from)| (from, to)), -sign)
}

/// `item` with one of the fields in which `donor` differs, other than its name and its parts.
fn with_field_of<T: Serialize + serde::de::DeserializeOwned>(
    item: &T,
    donor: &T,
    field: prop::sample::Index,
) -> Option<T> {
    let mut fields = serde_json::to_value(item).unwrap();
    let donor = serde_json::to_value(donor).unwrap();
    let differing: Vec<_> = (donor.as_object().unwrap().iter())
        .filter(|(key, _)| !["name", "servers", "written"].contains(&key.as_str()))
        .filter(|(key, value)| fields[key.as_str()] != **value)
        .collect();
    let (key, value) = differing.get(field.index(differing.len().max(1)))?;
    fields[key.as_str()] = (*value).clone();
    Some(serde_json::from_value(fields).unwrap())
}

#[test]
fn new_vrrp_password_is_named_but_not_shown() {
    let with_password = |password: &str| {
        let protocol = VrrpProtocol::V2 { password: Some(password.to_owned()) };
        let mut rules = web();
        rules.vips.get_mut(&name("front")).unwrap().vrrp =
            Some(VrrpInstance { protocol, ..VrrpInstance::new(51) });
        rules
    };
    let changes = diff(&with_password("earlier"), &with_password("later"));
    let lines: Vec<String> = changes.iter().map(ToString::to_string).collect();
    assert_eq!(lines, ["~ vip front: vrrp.password (a redacted value changes)"]);
    assert!(!format!("{changes:?}").contains("later"), "{changes:?}");
}

proptest! {
    #[test]
    fn plan_names_the_item_of_each_changed_field(
        old in arb_rules(),
        donor in arb_rules(),
        field in any::<prop::sample::Index>(),
    ) {
        prop_assert_eq!(diff(&old, &old), []);
        let names = |new: &RuleSet, item: String| diff(&old, new).iter().any(|line| mirrored(line).0 == item);
        for (group, other) in old.vips.values().zip(donor.vips.values()) {
            let Some(edited) = with_field_of(group, other, field) else { continue };
            let mut new = old.clone();
            new.vips.insert(group.name.clone(), edited);
            prop_assert!(names(&new, format!("vip {}", group.name)), "{:?}", new.vips);
        }
        for (service, other) in old.services.values().zip(donor.services.values()) {
            let Some(edited) = with_field_of::<Service>(service, other, field) else { continue };
            let mut new = old.clone();
            new.services.insert(service.name.clone(), edited.into());
            prop_assert!(names(&new, format!("service {}", service.name)), "{:?}", new.services);
        }
    }

    #[test]
    fn reverse_plan_is_the_mirror_image(old in arb_rules(), new in arb_rules()) {
        let sorted = |mut lines: Vec<_>| { lines.sort(); lines };
        let there = sorted(diff(&old, &new).iter().map(mirrored).collect());
        let back = sorted(diff(&new, &old).iter().map(straight).collect());
        prop_assert_eq!(there, back);
    }
}
