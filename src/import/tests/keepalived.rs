//! Tests of the translation of keepalived's keywords and defaults.

use super::*;
use crate::Treatment::{Carried, Changed, Ignored, Unsupported};

/// A TCP service with these lines, and one real server with those.
fn service(own: &str, server: &str) -> Import {
    from_keepalived(&format!(
        "virtual_server 10.0.0.100 80 {{\nprotocol TCP\n{own}\nreal_server 10.0.0.21 80 {{\n\
         {server}\n}}\n}}\n"
    ))
}

#[test]
fn sample_is_imported_whole() {
    let import = from_keepalived(MASTER);
    assert_sound(&import);
    insta::assert_snapshot!(everything(&import));
}

#[test]
fn modernize_applies_the_suggestions() {
    let options = Options { modernize: true, ..Options::default() };
    let plain = from_keepalived(MASTER);
    let modern = try_keepalived(MASTER, &options).unwrap();
    let codes = |import: &Import| -> Vec<_> {
        import.report.suggestions.iter().map(|it| it.code).collect()
    };
    assert_eq!(codes(&plain), codes(&modern));
    assert_eq!(servers(&plain), servers(&modern));
    for key in ["[vip.vrrp]", "floor", "in_path", "vip_probe", "version", "interval = \"6s\""] {
        assert!(plain.cluster_file.contains(key) && !modern.cluster_file.contains(key), "{key}");
    }
    assert_has(&modern, "name = \"nginx\"\ntype = \"process\"");
}

#[test]
fn defaults_are_keepalived_s() {
    let import = from_keepalived(
        "virtual_server 10.0.0.100 {\nreal_server 10.0.0.21 80 {\nTCP_CHECK {\n}\n}\n}",
    );
    assert_has(&import, "mode = \"external\"");
    assert_has(
        &import,
        "protocol = \"udp\"\nport = \"all\"\nforward = \"nat\"\nscheduler = \"wlc\"\nfloor = 0",
    );
    assert_has(&import, "[service.persistence]\ntimeout = \"6m\"");
    assert_has(&import, "interval = \"1m\"\ntimeout = \"5s\"\nretry = \"1s\"\nfall = 2\nrise = 1");
    assert!(import.report.is_complete());
}

#[test]
fn wrong_values_fall_back() {
    let import = service("lb_kind dr\nlb_algo loadbalance\npersistence_timeout 0", "weigth 5");
    assert_has(&import, "forward = \"nat\"\nscheduler = \"wlc\"");
    assert!(!import.cluster_file.contains("persistence"));
    assert_outcome(&import, "lb_kind", Ignored, "invalid");
    assert_outcome(&import, "weigth", Ignored, "may have meant weight");
}

#[test]
fn checkers_inherit_timing() {
    let import = service(
        "delay_loop 7\nconnect_timeout 2\nvirtualhost example.org",
        "retry 4\nSSL_GET {\nurl {\npath /a b\nregex ok\nregex_options caseless\n}\n\
         url {\npath /c\nstatus_code 301-302 200\n}\n}\nTCP_CHECK {\nnb_get_retry 9\nretry 0\n}",
    );
    assert_has(&import, "path = \"/a\"\nhost = \"example.org\"\nbody = \"(?i)ok\"");
    assert_has(&import, "interval = \"7s\"\ntimeout = \"2s\"\nretry = \"3s\"\nfall = 5");
    assert_has(&import, "type = \"tcp\"\ninterval = \"7s\"\ntimeout = \"2s\"\nfall = 1");
    assert_outcome(&import, "nb_get_retry", Ignored, "only HTTP_GET");
    assert!(everything(&import).contains("only the first 64 KB"));
    assert_sound(&import);
}

#[test]
fn other_checkers_are_translated() {
    let import = from_keepalived(
        "track_file drain {\nfile /run/drain\nweight 0\n}\nvirtual_server 10.0.0.100 25 {\n\
         real_server 10.0.0.21 25 {\nSMTP_CHECK {\nhost {\nconnect_ip 10.1.0.21\n}\n}\n\
         DNS_CHECK {\n}\nUDP_CHECK {\npayload ab1 f\nrequire_reply 2x\n}\nPING_CHECK {\n}\n\
         FILE_CHECK {\ntrack_file drain\n}\n}\n}",
    );
    assert_has(&import, "type = \"smtp\"\nconnect_address = \"10.1.0.21\"");
    assert_has(&import, "type = \"dns\"\nname = \".\"\nrecord = \"SOA\"");
    assert_has(&import, "steps = [{ send_hex = \"ab 01 0f\" }, { expect_hex = \"2?\" }]");
    assert_has(&import, r#"command = 'n=$(cat /run/drain 2>/dev/null); [ "${n:-0}" -eq 0 ]'"#);
    assert!(import.report.is_complete(), "{}", import.report);
}

#[test]
fn direct_routing_merges_servers_on_other_ports() {
    let import =
        service("lb_kind DR\nreal_server 10.0.0.21 81 {\nTCP_CHECK {\n}\n}", "TCP_CHECK {\n}");
    assert_eq!(servers(&import), ["tcp port 80: 10.0.0.21"]);
    assert_has(&import, "rise = 1\nin_path = false\nport = 81\n\n[[service.check]]");
}

#[test]
fn groups_expand_to_addresses_ports_and_marks() {
    let import = from_keepalived(
        "virtual_server_group shop {\n10.0.0.1-3 80\n10.0.0.1-10.0.0.3 443\n10.0.1.0/31 53\n\
         10.0.2.1/24 80\nfwmark 7\n}\n\
         virtual_server group shop {\nprotocol TCP\nlb_kind TUN type gue port 6081 csum\n\
         real_server 10.1.0.1 80 {\n}\n}",
    );
    assert_has(&import, "addresses = [\"10.0.0.1-10.0.0.3\"]\nport = [80, 443]");
    assert_has(&import, "addresses = [\"10.0.1.0\", \"10.0.1.1\"]\nport = 53");
    assert_has(&import, "forward = \"tun\"\ntunnel = \"gue\"\ntunnel_port = 6081");
    assert_has(&import, "vip = \"marks\"\nmark = 7");
    assert_outcome(&import, "10.0.2.1/24", Ignored, "invalid");
}

#[test]
fn inhibit_is_kept_where_it_can_work() {
    let persistent = service("persistence_timeout 50\ninhibit_on_failure", "TCP_CHECK {\n}");
    assert_has(&persistent, "inhibit = true");
    assert_has(&persistent, "[ipvs.sysctl]\nexpire_quiescent_template = 1");
    let hashed = service("lb_algo dh\ninhibit_on_failure", "TCP_CHECK {\n}");
    assert_outcome(&hashed, "inhibit_on_failure", Unsupported, "does not keep failed servers");
    assert_eq!(servers(&hashed).len(), 1);
}

#[test]
fn failed_servers_drain_unless_the_check_may_select_a_primary() {
    let http = |path: &str| format!("HTTP_GET {{\nurl {{\npath {path}\n}}\n}}");
    let script = "MISC_CHECK {\nmisc_path /usr/local/bin/is-primary\n}".to_owned();
    for (check, drains) in [(http("/health"), true), (http("/primary"), false), (script, false)] {
        let import = service("sorry_server 10.1.0.9 80", &check);
        let when_down = &import.rules.services.values().next().unwrap().when_down;
        assert_eq!((when_down.drain_failed.is_some(), when_down.fail_open), (drains, false));
    }
}

#[test]
fn state_and_strict_mode_decide_the_router_s_settings() {
    let password = "authentication {\nauth_type PASS\nauth_pass ab!cd\n}";
    let master =
        from_keepalived(&instance("A", 1, &format!("state MASTER\nnopreempt\n{password}")));
    assert_has(&master, "version = 2\npassword = \"ab\"\npriorities = { d1 = 255 }");
    assert_outcome(&master, "nopreempt", Ignored, "cancels");
    let strict = from_keepalived(&instance(
        "A",
        1,
        &format!("strict_mode\nnopreempt\nadvert_int 1.6\n{password}"),
    ));
    assert_has(
        &strict,
        "version = 2\ninterval = \"2s\"\naccept = false\npriorities = { d1 = 100 }\npreempt = false",
    );
}

#[test]
fn routes_leave_to_the_kernel_what_keepalived_does() {
    let routes = "virtual_routes {\n10.8.0.0/16 via 10.1.0.9 dev eth1\n10.7.0.1 dev eth0\n\
        default via fe80::9 dev eth2 no_track\n10.6.0.0/16 via 10.1.0.9 src 10.1.0.11\n}";
    let import = from_keepalived(&instance("A", 1, routes));
    assert_sound(&import);
    assert_eq!(
        import.rules.vips.values().next().unwrap().routing.to_string(),
        ", route to 10.7.0.1/32, route to 10.8.0.0/16 via 10.1.0.9 on eth1, route to ::/0 via \
         fe80::9 on eth2 metric 1024"
    );
    assert_outcome(&import, "10.6.0.0", Unsupported, "remove `src`");
    let agent = &import.directors[0].agent_file;
    assert!(agent.contains("interface = \"eth1\"") && !agent.contains("eth2"), "{agent}");
}

#[test]
fn link_local_address_is_a_vip_on_one_interface() {
    let gateway = |name, vrid| {
        instance(name, vrid, "").replace(&format!("10.0.0.{vrid}"), "fe80::1/64 scope link")
    };
    let import = from_keepalived(&gateway("A", 1));
    assert_has(&import, "addresses = [\"fe80::1/64\"]");
    assert!(import.report.is_complete(), "{}", import.report);
    let twice = gateway("A", 1) + &gateway("B", 2).replace("eth0", "eth1");
    assert!(!from_keepalived(&twice).report.is_complete());
}

#[test]
fn addresses_keep_their_options_and_advertisement() {
    let import = from_keepalived(&instance(
        "A",
        1,
        "use_vmac vrrp.1\nvirtual_ipaddress {\n10.1.0.1/16 dev eth1 brd +\n2001:db8::1\n}\n\
         virtual_ipaddress_excluded {\n2001:db8::2/64 dev vrrp.1\n}\n\
         virtual_routes {\n10.2.0.0/16 via 10.0.0.254 src 10.0.0.1\nblackhole 10.3.0.0/16\n}\n\
         virtual_rules {\nfrom 10.0.0.1 table 7\n}",
    ));
    assert_has(&import, "\"10.0.0.1\",\n\"10.1.0.1/16 dev eth1 brd +\",\n\"2001:db8::2/64\",");
    assert_has(&import, "virtual_mac_name = \"vrrp.1\"\nexcluded = [\"2001:db8::2\"]");
    assert_has(&import, "to = \"10.2.0.0/16\"\nvia = \"10.0.0.254\"\ninterface = false");
    assert_has(&import, "interface = false\nsource = \"10.0.0.1\"");
    assert_outcome(&import, "from 10.0.0.1", Unsupported, "also reroute packets from 10.1.0.1");
    assert_outcome(&import, "2001:db8::1", Ignored, "family");
    assert_outcome(&import, "blackhole", Unsupported, "blackhole");
}

#[test]
fn same_rule_for_every_address_is_carried_over() {
    let import = from_keepalived(&instance(
        "A",
        1,
        "virtual_ipaddress {\n10.1.0.1\n}\n\
         virtual_rules {\nfrom 10.0.0.1 table 7\nfrom 10.1.0.1 table 7\n}",
    ));
    assert!(import.report.is_complete());
    assert_has(&import, "[[vip.rule]]\ntable = 7");
}

#[test]
fn sync_group_shares_priorities_and_drops_weighted_tracks() {
    let import = from_keepalived(&format!(
        "vrrp_script s {{\nscript /bin/true\nweight 5\n}}\n\
         vrrp_sync_group G {{\ngroup {{\nA\nB\n}}\nnotify /bin/tell\n}}\n{}{}",
        instance("A", 1, "priority 120\ntrack_script {\ns\n}"),
        instance("B", 2, "priority 90\ntrack_interface {\neth0\neth1 weight 9\n}"),
    ));
    assert_eq!(import.cluster_file.matches("{ d1 = 120 }").count(), 2);
    assert_has(
        &import,
        "sync = \"G\"\nuser = \"root\"\nlike_keepalived = true\non_change = '/bin/tell GROUP G \"$3\" 0'",
    );
    assert_has(
        &import,
        "type = \"interface\"\ninterface = \"eth1\"\ninterval = \"200ms\"\nfall = 1",
    );
    assert_has(&import, "vips = [\"B\"]");
    assert_eq!(import.directors[0].agent_file.matches("[[track]]").count(), 1);
}

/// A sync group with weights, and the interface tracks of the group and of its two instances.
fn synced_tracks([shared, a, b]: [&str; 3]) -> Import {
    let list = |lines| format!("track_interface {{\n{lines}\n}}");
    from_keepalived(&format!(
        "vrrp_sync_group G {{\ngroup {{\nA\nB\n}}\nsync_group_tracking_weight\n{}\n}}\n{}{}",
        list(shared),
        instance("A", 1, &list(a)),
        instance("B", 2, &list(b)),
    ))
}

#[test]
fn track_of_both_instance_and_sync_group_counts_once() {
    let import = synced_tracks(["eth1 weight -5", "eth1 weight -5", ""]);
    assert!(import.report.is_complete());
    assert_eq!(import.directors[0].agent_file.matches("weight = -5").count(), 1);
    let conflict = synced_tracks(["eth1 weight 20", "eth1", "eth1"]);
    assert_outcome(&conflict, "eth1 weight 20", Unsupported, "different weights");
}

#[test]
fn weight_of_one_instance_in_a_sync_group_is_refused() {
    let uneven = synced_tracks(["", "eth1 weight 20", ""]);
    assert_outcome(&uneven, "eth1 weight 20", Unsupported, "also change the priority of B");
    assert!(synced_tracks(["", "eth1 weight 20", "eth1 weight 20"]).report.is_complete());
}

#[test]
fn omega_is_refused_if_it_would_run_a_script() {
    let service = |of_service: &str, of_server: &str| {
        from_keepalived(&format!(
            "virtual_server 10.0.0.1 80 {{\nprotocol TCP\nomega\n{of_service}\n\
             real_server 10.0.0.2 80 {{\n{of_server}\nTCP_CHECK {{\n}}\n}}\n}}"
        ))
    };
    assert_outcome(&service("quorum_down /bin/tell", ""), "omega", Unsupported, "ExecStopPost");
    assert_outcome(&service("", "notify_down /bin/tell"), "omega", Unsupported, "ExecStopPost");
    assert!(service("quorum_up /bin/tell", "").report.is_complete());
}

#[test]
fn scripts_are_quoted_unless_they_need_a_shell() {
    for (line, expected) in [
        (r#""/bin/log a->b *""#, r#"on_master = "/bin/log 'a->b' '*'""#),
        (r#""/bin/sh -c 'a && b'""#, r#"on_master = "/bin/sh -c 'a && b'""#),
        (r#""pidof x > /dev/null""#, r#"on_master = "pidof x > /dev/null""#),
        (r#""[[ -f /x ]] && exit 1""#, r#"on_master = "bash -c '[[ -f /x ]] && exit 1'""#),
        (r#""/bin/log a|b""#, r#"on_master = "/bin/log 'a|b'""#),
        (r#""/etc/tell a | b""#, r#"on_master = "/etc/tell a '|' b""#),
        (r#""ps ax | grep x""#, r#"on_master = "ps ax | grep x""#),
        (
            "/bin/tell nobody",
            "user = \"nobody\"\nlike_keepalived = true\non_master = \"/bin/tell\"",
        ),
    ] {
        assert_has(&from_keepalived(&instance("A", 1, &format!("notify_master {line}"))), expected);
    }
    let unquoted = from_keepalived(&instance("A", 1, "notify_master /bin/tell master"));
    assert_outcome(&unquoted, "notify_master", Ignored, "user name");
}

#[test]
fn track_needs_an_earlier_definition() {
    let text =
        instance("A", 1, "track_script {\nlate\n}") + "vrrp_script late {\nscript /bin/true\n}";
    let import = from_keepalived(&text);
    assert_outcome(&import, "late", Ignored, "not defined above");
    assert_outcome(&import, "script /bin/true", Ignored, "nothing tracks it");
}

#[test]
fn unsupported_lines_leave_the_rest_and_a_comment() {
    let authentication = "authentication {\nauth_type AH\nauth_pass secret\n}";
    let import =
        from_keepalived(&format!("net_namespace blue\n{}", instance("A", 1, authentication)));
    assert_outcome(&import, "net_namespace", Unsupported, "NetworkNamespacePath");
    assert_outcome(&import, "auth_type", Unsupported, "auth_hmac");
    assert_outcome(&import, "virtual_router_id", Carried, "");
    assert!(
        !import.report.is_complete() && import.cluster_file.contains("# TODO (keepalived.conf:1")
    );
    assert!(!everything(&import).contains("secret"));
}

#[test]
fn invalid_parts_are_left_out_and_reported() {
    let import = service(
        "real_server 224.0.0.9 80 {\n}",
        "HTTP_GET {\nurl {\npath /\nregex \"(?<=a)b\"\n}\n}",
    );
    assert_outcome(&import, "real_server 224", Unsupported, "not a routable");
    assert_outcome(&import, "regex", Unsupported, "body");
    assert_eq!(servers(&import), ["tcp port 80: 10.0.0.21"]);
    assert_has(&import, "type = \"http\"\npath = \"/\"\nversion = \"1.0\"");
}

#[test]
fn undecodable_command_is_unsupported() {
    let text = instance("A", 1, "notify_master /bin/caf?").replace('?', "\u{e9}");
    let latin1: Vec<u8> = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
    let import = try_keepalived(latin1, &Options::default()).unwrap();
    assert_outcome(&import, "notify_master", Unsupported, "not UTF-8");
}

#[test]
fn other_files_are_refused_with_a_hint() {
    for (text, hint) in [(LDIRECTORD, "use `lvs-agent import ldirectord`"), ("", "expected blocks")]
    {
        let error = try_keepalived(text, &Options::default()).unwrap_err().to_string();
        assert!(error.contains(hint), "{error}");
    }
}

#[test]
fn scripts_run_as_keepalived_script_if_that_user_exists() {
    let files = MemoryFiles::default()
        .with(MAIN, instance("A", 1, "notify_stop /bin/tell"))
        .with("/etc/passwd", "root:x:0:0::/:\nkeepalived_script:x:990:990::/:\n");
    let import = crate::keepalived(&[Source::new(MAIN)], &Options::default(), &files).unwrap();
    assert_has(
        &import,
        "user = \"keepalived_script\"\nlike_keepalived = true\non_stop = \"/bin/tell\"",
    );
}

#[test]
fn script_security_never_falls_back_to_root() {
    let security = "global_defs {\nenable_script_security\n}\n";
    let import = from_keepalived(&(security.to_owned() + &instance("A", 1, "notify_stop /bin/a")));
    assert_has(
        &import,
        "user = \"keepalived_script\"\nlike_keepalived = true\non_stop = \"/bin/a\"",
    );
}

#[test]
fn items_beyond_our_limits_are_unsupported() {
    let lists = "track_interface {\n~SEQ(N, 100) eth1.$N\n}\n\
        virtual_ipaddress {\n~SEQ(A, 2) ~SEQ(B, 150) 10.1.${A}.$B\n}";
    let import = from_keepalived(&instance("A", 1, lists));
    assert_eq!(import.directors[0].agent_file.matches("[[track]]").count(), 32);
    assert_outcome(&import, "~SEQ(N", Unsupported, "at most 32");
    assert_outcome(&import, "~SEQ(A", Unsupported, "at most 256");
    assert_has(&import, "excluded = [\"10.1.2.105\"]");
}

#[test]
fn service_outlives_its_unsupported_vip() {
    let text = instance("A", 1, "virtual_ipaddress {\n10.0.0.100 dev lo\n}")
        + "virtual_server 10.0.0.100 80 {\nreal_server 10.0.0.21 80 {\n}\n}";
    let import = from_keepalived(&text);
    assert_outcome(&import, "10.0.0.100 dev lo", Unsupported, "`lo`");
    assert_has(&import, "mode = \"external\"\naddresses = [\"10.0.0.100\"]");
}

#[test]
fn process_track_without_a_weight_is_a_fault() {
    let tracking = instance("A", 1, "track_process {\np\n}");
    let import =
        from_keepalived(&format!("vrrp_track_process p {{\nprocess haproxy\n}}\n{tracking}"));
    let file = &import.directors[0].agent_file;
    assert!(file.contains("haproxy") && !file.contains("weight"), "{file}");
}

#[test]
fn service_of_two_groups_runs_each_hook_once() {
    let service = "virtual_server_group g {\n10.0.0.1 80\n10.0.0.2 80\n}\nvirtual_server group g {\n\
        protocol TCP\nlb_kind DR\nquorum_down /opt/none\nreal_server 10.0.0.21 80 {\n\
        notify_down /opt/one\nTCP_CHECK {\n}\n}\n}";
    let import = from_keepalived(&[&instance("A", 1, ""), &instance("B", 2, ""), service].concat());
    let runs = |program| import.directors[0].agent_file.matches(program).count();
    assert_eq!((import.rules.services.len(), runs("/opt/none"), runs("/opt/one")), (2, 1, 1));
}

#[test]
fn longest_garp_interval_becomes_the_arp_limit() {
    let group = "garp_group {\ngarp_interval 0.02\ninterfaces {\neth0\n}\n}\n";
    for (interval, group, limit) in [
        ("0", "", None),
        ("0.01", "", Some("100")),
        ("0.01", group, Some("50")),
        ("1", "", Some("15")),
    ] {
        let defs = format!("global_defs {{\nvrrp_garp_interval {interval}\n}}\n{group}");
        let import = from_keepalived(&(defs + &instance("web", 51, "")));
        assert_sound(&import);
        let file = &import.directors[0].agent_file;
        let value = file.lines().find_map(|line| line.strip_prefix("arp_limit = "));
        assert_eq!(value.and_then(|value| value.split(' ').next()), limit, "{file}");
    }
}

#[test]
fn start_up_delays_go_to_the_agent_file() {
    let defs = "global_defs {\nvrrp_startup_delay 5.5\nvrrp_delay_after_boot 60\n}\n";
    let import = from_keepalived(&(defs.to_owned() + &instance("web", 51, "")));
    assert_sound(&import);
    let file = &import.directors[0].agent_file;
    assert!(
        file.contains("[vrrp]\nstartup_delay = \"5500ms\"\ndelay_after_boot = \"1m\""),
        "{file}"
    );
}

#[test]
fn instance_lines_that_clients_would_miss_are_unsupported() {
    let address = |line: &str| format!("virtual_ipaddress_excluded {{\n{line}\n}}");
    for (lines, start, outcome) in [
        (address("10.9.0.1 dev eth1 no_track"), "10.9", Unsupported),
        (address("10.9.0.1 dev eth0 no_track"), "10.9", Changed),
        (address("10.9.0.1 scope host"), "10.9", Unsupported),
        ("track_src_ip\nmcast_src_ip 10.0.0.11".to_owned(), "track_src", Unsupported),
        ("track_src_ip".to_owned(), "track_src", Changed),
        ("unicast_fault_no_peer".to_owned(), "unicast", Unsupported),
        ("fault_init_exit_delay 5".to_owned(), "fault", Unsupported),
    ] {
        assert_outcome(&from_keepalived(&instance("A", 1, &lines)), start, outcome, "");
    }
}

#[test]
fn service_lines_that_clients_would_miss_are_unsupported() {
    let checked = "real_server 10.0.0.22 80 {\nTCP_CHECK {\n}\n}";
    let anchored = "HTTP_GET {\nurl {\npath /\nregex ok\nregex_options anchored\n}\n}";
    for (own, server, start, outcome) in [
        ("sorry_server 10.0.0.9 80\nsorry_server_inhibit", "", "sorry_server_", Unsupported),
        ("sorry_server_inhibit", "", "sorry_server_", Changed),
        ("alpha", "notify_up /bin/tell", "alpha", Unsupported),
        ("alpha", "", "alpha", Changed),
        (checked, "inhibit_on_failure", "inhibit", Unsupported),
        ("", anchored, "regex_options", Unsupported),
        ("", "TCP_CHECK {\nretry 999\n}", "TCP_CHECK", Unsupported),
    ] {
        assert_outcome(&service(own, server), start, outcome, "");
    }
}

#[test]
fn process_delays_become_fall_and_rise() {
    let definition = "vrrp_track_process p {\nprocess haproxy\ndelay 10\nfork_delay 2.5\n}\n";
    let text = definition.to_owned() + &instance("A", 1, "track_process {\np\n}");
    assert_has(&from_keepalived(&text), "fall = 11\nrise = 4");
}

#[test]
fn rule_keeps_to_its_address_family() {
    let lines = "virtual_ipaddress_excluded {\n2001:db8::1\n}\n\
        virtual_rules {\nfrom 10.0.0.1 table 7\n}";
    assert_has(&from_keepalived(&instance("A", 1, lines)), "table = 7\nto = \"0.0.0.0/0\"");
}
