//! Hints for keepalived and ldirectord keywords that appear in a configuration file.

/// Keywords of keepalived.conf(5) and ldirectord(8), with the equivalent key and its table.
const KEYWORDS: [(&[&str], &str, &str); 31] = [
    (&["lb_kind", "lvs_method"], "forward", "[[service]]"),
    (&["lb_algo", "lvs_sched"], "scheduler", "[[service]]"),
    (&["fwmark"], "mark", "[[service]]"),
    (&["ops"], "one_packet", "[[service]]"),
    (&["inhibit_on_failure", "quiescent"], "inhibit", "[[service]]"),
    (&["hysteresis"], "quorum_hysteresis", "[[service]]"),
    (&["persistence_timeout", "persistent"], "timeout", "[service.persistence]"),
    (&["persistence_granularity"], "ipv4_prefix", "[service.persistence]"),
    (&["persistence_engine"], "engine", "[service.persistence]"),
    (&["real_server"], "address", "[[service.server]]"),
    (&["uthreshold"], "upper_threshold", "[[service.server]]"),
    (&["lthreshold"], "lower_threshold", "[[service.server]]"),
    (&["virtual_server"], "port", "[[service]]"),
    (
        &["tcp_check", "http_get", "ssl_get", "smtp_check", "dns_check", "misc_check", "checktype"],
        "type",
        "[service.check]",
    ),
    (&["delay_loop", "checkinterval"], "interval", "[service.check]"),
    (
        &["connect_timeout", "misc_timeout", "checktimeout", "negotiatetimeout"],
        "timeout",
        "[service.check]",
    ),
    (&["connect_port", "checkport"], "port", "[service.check]"),
    (&["connect_ip"], "connect_address", "[service.check]"),
    (&["nb_get_retry", "failurecount"], "fall", "[service.check]"),
    (&["delay_before_retry"], "retry", "[service.check]"),
    (&["status_code"], "status", "[service.check]"),
    (&["virtualhost"], "host", "[service.check]"),
    (&["misc_path"], "script", "[service.check]"),
    (&["virtual_ipaddress"], "addresses", "[[vip]]"),
    (&["vrrp_instance"], "name", "[[vip]]"),
    (&["virtual_router_id"], "vrid", "[vip.vrrp]"),
    (&["priority"], "priorities", "[vip.vrrp]"),
    (&["nopreempt"], "preempt", "[vip.vrrp]"),
    (&["advert_int"], "interval", "[vip.vrrp]"),
    (&["auth_pass"], "password", "[vip.vrrp]"),
    (&["unicast_peer"], "peers", "[vip.vrrp]"),
];

pub(super) fn keyword_hint(word: &str) -> Option<String> {
    let matches_word =
        |keywords: &[&str]| keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(word));
    let (_, key, table) = KEYWORDS.iter().find(|(keywords, ..)| matches_word(keywords))?;
    Some(format!("that is a keepalived or ldirectord keyword: did you mean `{key}` in {table}?"))
}

/// Explains a key that takes a plain number in keepalived and something else here.
pub(super) fn number_hint(key: &str) -> Option<&'static str> {
    (key == "retry").then_some(
        "this is a delay, such as \"500ms\"; the failure count, keepalived's `retry`, is `fall` \
         here",
    )
}
