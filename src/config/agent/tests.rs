//! Tests of valid and invalid `agent.toml` files.

use super::*;
use lvs_model::Role;

fn parse(text: &str) -> Result<AgentConfig, Vec<String>> {
    AgentConfig::parse("agent.toml", text, "D1.example.org").map_err(|problems| problems.lines())
}

#[test]
fn two_lines_are_enough() {
    let config = parse("roles = [\"director\"]\naddress = \"10.0.0.11\"\n").unwrap();
    let expected = AgentConfig {
        zone: None,
        bgp: None,
        tls: None,
        scripts: None,
        commands: BTreeMap::new(),
        hooks: Vec::new(),
        resources: Vec::new(),
        tracks: Vec::new(),
        sets_node: false,
        vrrp_delays: VrrpDelays::default(),
        notify: Vec::new(),
        moves: Vec::new(),
        api_listen: None,
        http: None,
        node: "d1".parse().unwrap(),
        roles: Roles::new([Role::Director]).unwrap(),
        address: "10.0.0.11:7400".parse().unwrap(),
        interface: None,
        interfaces: BTreeMap::new(),
        seeds: Vec::new(),
        token_file: None,
        enrol: None,
        cluster_file: None,
        data_dir: "/var/lib/lvs-agent".into(),
        socket: "/run/lvs-agent/agent.sock".into(),
        arp_limit: None,
        withhold_refusals: true,
        socket_group: None,
        secret_dirs: Vec::new(),
        timing: TimingProfile::Lan,
        log: "info".to_owned(),
    };
    assert_eq!(config, expected);
}

#[test]
fn everything_can_be_set() {
    let config = parse(
        r#"
        node = "edge-1"
        roles = ["real-server", "witness"]
        address = "127.0.0.1:17400"
        interface = "ens3"
        seeds = ["10.0.0.11", "10.0.0.12:7500"]
        data_dir = "/srv/lvs"
        socket = "/srv/lvs.sock"
        timing = "wan"
        log = "warn,lvs_agent::guard=debug"
        zone = "rack-1"

        [tls]
        certificate = "/etc/pki/node.crt"
        key = "/etc/pki/node.key"
        ca = "/etc/pki/ca.crt"

        [scripts]
        user = "lvs-check"
        directory = "/srv/checks"

        [api]
        listen = "0.0.0.0:7443"

        [interfaces]
        eth0 = "ens3"
        "bond0.12" = "ens4"
        "#,
    )
    .unwrap();
    assert_eq!(config.node.as_str(), "edge-1");
    assert!(
        config.roles.has(Role::Witness)
            && config.roles.has(Role::RealServer)
            && !config.roles.has(Role::Director)
    );
    assert_eq!(config.address, "127.0.0.1:17400".parse().unwrap());
    assert_eq!(config.interface.as_deref(), Some("ens3"));
    let mapped: Vec<_> =
        config.interfaces.iter().map(|(named, here)| format!("{named} is {here}")).collect();
    assert_eq!(mapped, ["bond0.12 is ens4", "eth0 is ens3"]);
    assert_eq!(
        config.seeds,
        ["10.0.0.11:7400".parse().unwrap(), "10.0.0.12:7500".parse().unwrap()]
    );
    assert_eq!((config.data_dir, config.socket), ("/srv/lvs".into(), "/srv/lvs.sock".into()));
    assert_eq!(config.zone.as_ref().map(ZoneName::as_str), Some("rack-1"));
    let tls = TlsConfig {
        certificate: "/etc/pki/node.crt".into(),
        key: "/etc/pki/node.key".into(),
        ca: "/etc/pki/ca.crt".into(),
    };
    assert_eq!((config.tls, config.api_listen), (Some(tls), Some("0.0.0.0:7443".parse().unwrap())));
    let user = ScriptUser::Name("lvs-check".to_owned());
    assert_eq!(config.scripts, Some(ScriptsConfig { user, directory: "/srv/checks".into() }));
    assert_eq!(
        (config.timing, config.log.as_str()),
        (TimingProfile::Wan, "warn,lvs_agent::guard=debug")
    );
}

#[test]
fn all_problems_are_reported_in_order() {
    let problems = parse(
        r#"node = "D 1"
roles = ["director", "webserver"]
adress = "10.0.0.11"
interface = "an-interface-too-long"
seeds = ["d2.example.org", "0.0.0.0", "10.0.0.1:65535", "fe80::1", 7]
data_dir = "var/lib"
timing = "man"
log = "inof"
colour = true
"#,
    )
    .unwrap_err();
    assert_eq!(
        problems,
        [
            "agent.toml:1:1: agent.toml needs `address`",
            "agent.toml:1:8: `node`: `D 1` is not a name: use 1 to 63 of a-z, 0-9, `-`, `_` and \
             `.`, starting with a letter or digit",
            "agent.toml:2:22: `roles`: `webserver` is not a role: use director, real-server or \
             witness",
            "agent.toml:3:1: agent.toml has no key `adress`: did you mean `address`?",
            "agent.toml:4:13: `interface`: `an-interface-too-long` is not an interface name: use \
             1 to 15 characters without spaces, `/` and `:`",
            "agent.toml:5:10: `seeds`: `d2.example.org` is not an address: write one like \
             10.0.0.11 or 10.0.0.11:7400 (host names are not looked up)",
            "agent.toml:5:28: `seeds`: 0.0.0.0 is not a unicast address",
            "agent.toml:5:39: `seeds`: port 65535 cannot be used: use 1 to 65534 (the guard \
             listens on the next one)",
            "agent.toml:5:57: `seeds`: fe80::1 is link-local: use a global or unique local \
             address (fd00::/8)",
            "agent.toml:5:68: `seeds`: `7` is not an address: write one like 10.0.0.11 or \
             10.0.0.11:7400 (host names are not looked up)",
            "agent.toml:6:12: `data_dir`: `var/lib` is not an absolute path: it must start with \
             `/`",
            "agent.toml:7:10: `timing`: `man` is not a timing profile: use fast, lan or wan",
            "agent.toml:8:7: `log`: `inof` is not a log filter: use a log level (off, error, warn, \
             info, debug, trace), or module=level, separated by commas",
            "agent.toml:9:1: agent.toml has no key `colour`: expected one of node, roles, \
             address, enrol, interface, seeds, token_file, \
             data_dir, cluster_file, socket, socket_group, secret_dirs, timing, log, \
             zone, arp_limit, withhold_refusals, bgp, tls, scripts, api, http, command, hook, \
             resource, track, vrrp, notify, interfaces",
        ]
    );
}

#[test]
fn seeds_must_match_the_address_family() {
    let at = |address: &str, seeds: &str| {
        let config =
            parse(&format!("roles = [\"director\"]\naddress = \"{address}\"\nseeds = [{seeds}]\n"));
        config.map(|config| {
            [vec![config.address], config.seeds]
                .concat()
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
        })
    };
    let six = at("2001:db8::11", r#""[2001:db8::12]", "[fd00::13]:7500""#);
    assert_eq!(six.unwrap(), ["[2001:db8::11]:7400", "[2001:db8::12]:7400", "[fd00::13]:7500"]);
    let family = "all nodes must use IPv4 or all IPv6";
    for (address, seeds, wrong, why) in [
        (
            "2001:db8::11",
            r#""2001:db8::12", "10.0.0.12""#,
            "3:26: `seeds`: 10.0.0.12 is not in the same address family as `address`",
            family,
        ),
        (
            "10.0.0.11",
            r#""2001:db8::12""#,
            "3:10: `seeds`: 2001:db8::12 is not in the same address family as `address`",
            family,
        ),
        ("fe80::11", "", "2:11: `address`: fe80::11 is link-local", "fd00::/8"),
        ("fe80::11%eth0", "", "2:11: `address`: fe80::11%eth0 is link-local", "fd00::/8"),
        (
            "::ffff:10.0.0.11",
            "",
            "2:11: `address`: ::ffff:10.0.0.11 is an IPv4-mapped address",
            "write 10.0.0.11",
        ),
        ("ff02::1", "", "2:11: `address`: ff02::1 is not a unicast address", ""),
        ("[10.0.0.11]", "", "2:11: `address`: `[10.0.0.11]` is not an address", ""),
    ] {
        let problems = at(address, seeds).unwrap_err();
        assert!(
            problems.len() == 1 && problems[0].starts_with(&format!("agent.toml:{wrong}")),
            "{problems:?}"
        );
        assert!(problems[0].contains(why), "{problems:?}");
    }
}

#[test]
fn syntax_errors_have_positions() {
    let problems = parse("roles = [\"director\"]\naddress = \"10.0.0.11\nlog = = 3\n").unwrap_err();
    assert!(problems.iter().any(|line| line.starts_with("agent.toml:2:")), "{problems:?}");
    assert!(problems.iter().any(|line| line.starts_with("agent.toml:3:")), "{problems:?}");
}

#[test]
fn role_and_valid_name_are_required() {
    let problems = AgentConfig::parse("a", "roles = []\naddress = \"10.0.0.1\"", "_host.example")
        .unwrap_err()
        .lines();
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems[0].contains("the host name is not a valid node name"), "{problems:?}");
    assert!(
        problems[1].starts_with("a:1:9: `roles`: at least one role is required"),
        "{problems:?}"
    );
}

#[test]
fn long_socket_path_is_rejected() {
    let text =
        format!("roles = [\"witness\"]\naddress = \"10.0.0.1\"\nsocket = \"/{}\"", "x".repeat(107));
    assert_eq!(
        parse(&text).unwrap_err(),
        ["agent.toml:3:10: `socket`: a socket path has at most 107 bytes, but this one has 108"]
    );
}

#[test]
fn incomplete_tls_table_is_rejected() {
    let problems = parse(
        "roles = [\"director\"]\naddress = \"10.0.0.11\"\n[tls]\nkey = \"node.key\"\n[api]\n\
         listen = \"7443\"\n",
    );
    let problems = problems.unwrap_err().join("\n");
    for expected_messages in [
        "certificate",
        "`node.key` is not an absolute path",
        "`7443` is not an address with a port",
    ] {
        assert!(problems.contains(expected_messages), "{expected_messages} is not in:\n{problems}");
    }
}

#[test]
fn script_user_cannot_be_root() {
    let scripts = |lines: &str| {
        parse(&format!("roles = [\"director\"]\naddress = \"10.0.0.11\"\n[scripts]\n{lines}\n"))
    };
    let read = scripts("user = 997").unwrap().scripts.unwrap();
    assert_eq!((read.user, read.directory), (ScriptUser::Id(997), DEFAULT_SCRIPTS.into()));
    for root in ["\"root\"", "\"0\"", "0"] {
        let problems = scripts(&format!("user = {root}")).unwrap_err();
        assert_eq!(problems.len(), 1);
        assert!(
            problems[0].starts_with("agent.toml:4:8: `user`: scripts cannot run as root: "),
            "{problems:?}"
        );
    }
    let problems = scripts("directory = \"checks\"\nusr = 1").unwrap_err();
    let expected_messages = [
        "3:1: [scripts] needs `user`",
        "4:13: `directory`: `checks` is not an absolute path: it must start with `/`",
        "5:1: [scripts] has no key `usr`: did you mean `user`?",
    ];
    assert_eq!(problems, expected_messages.map(|line| format!("agent.toml:{line}")));
    assert!(scripts("user = \"a:b\"").unwrap_err()[0].contains("is not a valid user name"));
}

#[test]
fn interface_map_validates_both_sides() {
    let problems = parse(
        "roles = [\"director\"]\naddress = \"10.0.0.11\"\n[interfaces]\neth0 = \"lo\"\n\"eth 1\" \
         = \"ens4\"\neth2 = true\n",
    );
    assert_eq!(
        problems.unwrap_err(),
        [
            "agent.toml:4:8: `eth0`: VIPs go on the directors' network interface, not on `lo` \
             (real servers use `lo` automatically)",
            "agent.toml:5:1: [interfaces]: `eth 1` is not an interface name: use 1 to 15 \
             characters without spaces, `/` and `:`",
            "agent.toml:6:8: `eth2`: expected a string, found a boolean",
        ]
    );
}

#[test]
fn member_needs_no_valid_host_name() {
    let text = "roles = [\"director\"]\naddress = \"10.0.0.1\"\ndata_dir = \"/srv/lvs\"";
    let member_name =
        |data_dir: &Path| (data_dir == Path::new("/srv/lvs")).then(|| "d7".parse().unwrap());
    assert_eq!(
        AgentConfig::parse_on_node("a", text, "(none)", &member_name).unwrap().node.as_str(),
        "d7"
    );
}

#[test]
fn table_of_the_other_file_names_that_file() {
    let text = "roles = ['director']\naddress = '10.0.0.11'\n[[vip]]\nname = 'web'\n";
    let error = AgentConfig::parse("a", text, "lb1").unwrap_err().to_string();
    assert!(error.contains("`vip`: it belongs in the cluster file"), "{error}");
    let text = "[[vip]]\nname = 'web'\npriority = 100\n[[track]]\nname = 'proxy'\n";
    let error = crate::cluster::parse("c", text).unwrap_err().to_string();
    assert!(error.contains("`track`: it belongs in each node's agent.toml"), "{error}");
    assert!(error.contains("`priorities` in [vip.vrrp]"), "{error}");
}
