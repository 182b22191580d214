//! Tests of VIP group placement keys.

use super::problems;
use crate::cluster::{parse, to_toml};
use lvs_model::{Preference, Rebalance};
use std::time::Duration;

fn file(lines: &str) -> String {
    format!(
        "[[vip]]\nname = \"web\"\naddresses = [\"10.0.0.100\"]\ninterface = \"eth0\"\n{lines}\n"
    )
}

fn read(lines: &str) -> Preference {
    let rules = parse("f", &file(lines))
        .unwrap_or_else(|problems| panic!("{lines}: {:?}", problems.lines()));
    let written = to_toml(&rules);
    assert_eq!(parse("f", &written).ok().as_ref(), Some(&rules), "{written}");
    rules.vips.into_values().next().unwrap().preference
}

#[test]
fn preference_and_delay_round_trip() {
    assert_eq!(read(""), Preference::default());
    let all = read(
        "prefer = [\"d2\", \"d1\"]\nonly = [\"d3\", \"d1\", \"d2\"]\npreempt = true\n\
         preempt_delay = \"5m\"",
    );
    let rank = |node: &str| all.rank(&node.parse().unwrap());
    assert_eq!([rank("d2"), rank("d1"), rank("d3"), rank("d4")], [0, 1, 2, 2]);
    assert!(all.allows(&"d3".parse().unwrap()) && !all.allows(&"d4".parse().unwrap()));
    assert_eq!(all.preempt_after, Some(Duration::from_secs(300)));
    assert_eq!(
        read("prefer = [\"d1\"]\npreempt = true").preempt_after,
        Some(Duration::from_secs(60))
    );
    assert_eq!(read("prefer = [\"d1\"]\npreempt = false").preempt_after, None);
    let by_vrrp = read("only = [\"d1\", \"d2\"]\n[vip.vrrp]\nvrid = 1\npriorities = { d1 = 200 }");
    assert!(by_vrrp.allows(&"d2".parse().unwrap()) && !by_vrrp.allows(&"d3".parse().unwrap()));
}

#[test]
fn ineffective_placement_keys_are_rejected() {
    for (lines, expected) in [
        ("prefer = []", "5:10: `prefer`: list at least one director, or omit it"),
        ("only = [\"d1\", \"d1\"]", "5:15: `only`: d1 is listed twice"),
        ("preempt = true", "5:11: `preempt` needs `prefer`: list the preferred directors"),
        ("preempt_delay = \"5m\"", "5:17: `preempt_delay` needs `preempt = true`"),
        (
            "prefer = [\"d1\"]\npreempt = true\npreempt_delay = \"1s\"",
            "7:17: `preempt_delay`: 1s is out of range: use 5s to 24h",
        ),
        (
            "prefer = [\"d3\"]\nonly = [\"d1\"]",
            "5:11: `prefer`: d3 is not in `only`, so it can never hold the group",
        ),
        (
            "prefer = [\"d1\"]\n[vip.vrrp]\nvrid = 1",
            "5:10: `prefer` is for leased groups: with [vip.vrrp], use `priorities`",
        ),
        (
            "only = [\"d1\"]\n[vip.vrrp]\nvrid = 1\npriorities = { d1 = 200, d2 = 100 }",
            "`priorities`: d2 is not in `only`, so it can never hold the group",
        ),
        (
            "prefer = [\"d1\"]\npreempt = 2\npreempt_delay = \"5m\"",
            "6:11: `preempt`: expected true or false, found a number",
        ),
    ] {
        let errors = problems(&file(lines));
        assert!(errors.len() == 1 && errors[0].ends_with(expected), "{lines}: {errors:?}");
    }
}

#[test]
fn rebalance_round_trips() {
    let rebalance = |lines: &str| {
        let rules = parse("f", &format!("{}{lines}", file(""))).unwrap();
        assert_eq!(parse("f", &to_toml(&rules)).ok().as_ref(), Some(&rules));
        rules.rebalance
    };
    assert_eq!(rebalance(""), Rebalance::default());
    assert_eq!(
        rebalance("[placement]\nrebalance = \"5m\"\n"),
        Rebalance { after: Some(Duration::from_secs(300)) }
    );
    let expected = "c.toml:2:13: `rebalance`: 1s is out of range: use 5s to 24h";
    assert_eq!(problems("[placement]\nrebalance = \"1s\"\n"), [expected]);
}
