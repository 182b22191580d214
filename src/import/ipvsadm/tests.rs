//! Tests with the output of ipvsadm 1.31 and with hand-written rules.

mod pasted;

use super::*;
use lvs_base::io::port_names::PortNames;
use lvs_model::Protocol;

/// `ipvsadm -Sn` of a table that uses every feature (Linux 7.3).
const SAVED: &str = "\
-A -t 10.0.0.100:0 -s rr -p 60
-a -t 10.0.0.100:0 -r 10.0.0.22:0 -g -w 1
-A -t 10.0.0.100:80 -s wlc
-a -t 10.0.0.100:80 -r 10.0.0.21:80 -g -w 1
-a -t 10.0.0.100:80 -r 10.0.0.22:80 -g -w 0
-A -t 10.0.0.100:443 -s sh -p 600 -M 255.255.0.0 -b sh-fallback,sh-port
-a -t 10.0.0.100:443 -r 10.0.0.21:8443 -m -w 3
-a -t 10.0.0.100:443 -r 10.0.0.21:9443 -m -w 3
-A -t 10.0.0.101:445 -s rr -b flag-1
-A -u 10.0.0.100:53 -s rr -o
-a -u 10.0.0.100:53 -r 10.0.0.21:53 -i -w 1 --tun-type ipip
-a -u 10.0.0.100:53 -r 10.0.0.22:53 -i -w 1 --tun-type gue --tun-port 6080 --tun-nocsum
-a -u 10.0.0.100:53 -r 10.0.0.25:53 -i -w 1 --tun-type gre --tun-csum
-A -u 10.0.0.100:5060 -s rr -p 60 --pe sip -o
-A --sctp-service 10.0.0.100:9000 -s lc
-A -f 8 -s rr
-a -f 8 -r 10.0.0.21:0 -g -w 1
";

/// Parses with no port names and one known host name.
fn parse(file: &str, text: &str) -> Result<Imported, Vec<String>> {
    let host = |name: &str| -> Vec<IpAddr> {
        let addresses = ["2001:db8::21", "10.0.0.21", "10.0.0.22"]
            .map(|address| address.parse::<IpAddr>().unwrap());
        if name == "r1.example" { addresses.into() } else { Vec::new() }
    };
    read(file, text, &Resolver { ports: &PortNames::default(), host: &host })
}

fn table(text: &str) -> ImportedTable {
    parse("t", text).unwrap().table
}

#[test]
fn saved_table_round_trips() {
    let read = parse("t", SAVED).unwrap();
    let dests = read.table.values().map(|service| service.dests.len());
    assert_eq!((read.table.len(), dests.sum::<usize>()), (8, 9));
    let origin = ImportOptions { interface: None, vips: [].into(), group_size: 64 };
    let rules = rules(&read, &origin).unwrap();
    let text = lvs_config::cluster::to_toml(&rules);
    assert_eq!(lvs_config::cluster::parse("made", &text).as_ref(), Ok(&rules), "{text}");
    let mut rules = rules;
    lvs_config::cluster::use_default_failure_policies(&mut rules);
    let text = lvs_config::cluster::to_toml(&rules);
    insta::assert_snapshot!(text);
}

#[test]
fn non_ipvsadm_commands_are_skipped() {
    let script = "#!/bin/sh\niptables -t mangle -A PREROUTING -j MARK --set-mark 8\n\
        /sbin/ipvsadm -C\n\nipvsadm -A -f 8 -s rr  # marked\n\
        ipvsadm -a -f 8 -r 192.168.1.198 -w 2 -g\nipvsadm --set 900 120 300\n";
    let read = parse("lvs.sh", script).unwrap();
    let key = ServiceKey::Mark { mark: 8, family: Family::V4 };
    assert_eq!(
        read.table[&key].dests.values().map(ToString::to_string).collect::<Vec<_>>(),
        ["dr weight 2"]
    );
    assert_eq!(read.unsupported.len(), 1, "{:?}", read.unsupported);
    let origin = |vips: &[&str]| ImportOptions {
        interface: None,
        vips: vips.iter().map(|vip| vip.parse().unwrap()).collect(),
        group_size: 64,
    };
    assert!(rules(&read, &origin(&[])).unwrap_err()[0].contains("pass --vip ADDRESS"));
    assert_eq!(rules(&read, &origin(&["192.168.1.200"])).unwrap().services.len(), 1);
}

#[test]
fn loopback_destination_becomes_the_sorry_server() {
    let restored = |dests: &str| {
        let read = parse("t", &format!("-A -t 10.0.0.100:80 -s rr\n{dests}")).unwrap();
        let rules =
            rules(&read, &ImportOptions { interface: None, vips: [].into(), group_size: 64 })?;
        let text = lvs_config::cluster::to_toml(&rules);
        assert_eq!(lvs_config::cluster::parse("made", &text).as_ref(), Ok(&rules), "{text}");
        let service = rules.services.values().next().unwrap();
        let sorry = service.when_down.sorry_server.as_ref().unwrap();
        Ok::<_, Vec<String>>((
            sorry.address.to_string(),
            sorry.forward.name(),
            service.servers.len(),
        ))
    };
    let loopback = |method: &str, weight: u8| {
        format!("-a -t 10.0.0.100:80 -r 127.0.0.1:80 {method} -w {weight}\n")
    };
    let other = |weight: u8| format!("-a -t 10.0.0.100:80 -r 10.0.0.21:80 -g -w {weight}\n");
    let sorry = |servers| Ok(("127.0.0.1".to_owned(), "dr", servers));
    assert_eq!(restored(&loopback("-g", 1)), sorry(0));
    assert_eq!(
        restored(&loopback("-m", 1)),
        sorry(0),
        "the kernel would drop what clients send there"
    );
    assert_eq!(restored(&(other(0) + &loopback("-g", 1))), sorry(1), "while the others are down");
    assert_eq!(restored(&(other(1) + &loopback("-g", 0))), sorry(1), "while they are up");
    let refused = restored(&(other(1) + &loopback("-g", 1))).unwrap_err();
    assert!(refused[0].contains("gets clients alongside other servers"), "{refused:?}");
}

#[test]
fn second_loopback_destination_is_refused() {
    let loopback = |port: u16| format!("-a -t 10.0.0.100:80 -r 127.0.0.1:{port} -m -w 0\n");
    let refused =
        parse("t", &format!("-A -t 10.0.0.100:80 -s rr\n{}{}", loopback(81), loopback(80)))
            .unwrap_err();
    let expected = "127.0.0.1:80 is the director itself, which tcp 10.0.0.100:80 already has as \
         127.0.0.1:81: \
         remove one of the two lines";
    assert_eq!(refused, [format!("t:3: {expected}")]);
}

#[test]
fn timeouts_and_daemons_become_ipvs_settings() {
    let daemons = "ipvsadm --start-daemon master --mcast-interface eth1 --syncid 7\n\
         ipvsadm --start-daemon=backup --mcast-interface=eth1 --syncid=7\n";
    let table = "ipvsadm -A -t 10.0.0.100:80 -s rr\n";
    let read = parse(
        "lvs.sh",
        &format!("ipvsadm --set 900 120 300\nipvsadm --set 1200 0 77\n{daemons}{table}"),
    )
    .unwrap();
    assert_eq!(read.skipped, Vec::<String>::new());
    let origin = ImportOptions { interface: None, vips: [].into(), group_size: 64 };
    let text = lvs_config::cluster::to_toml(&rules(&read, &origin).unwrap());
    for line in [
        "tcp_timeout = \"20m\"",
        "tcp_fin_timeout = \"2m\"",
        "udp_timeout = \"77s\"",
        "[ipvs.sync]",
        "interface = \"eth1\"",
        "id = 7",
    ] {
        assert!(text.contains(line), "{line} is missing in\n{text}");
    }
    // Without options, the daemons get the cluster's defaults.
    let plain = parse("t", &format!("--start-daemon backup\n{table}")).unwrap().settings;
    assert_eq!(
        plain,
        IpvsSettings {
            sync: Some(lvs_model::ConnectionSync::default().with_keys()),
            ..Default::default()
        }
    );
    let other =
        parse("lvs.sh", &format!("{daemons}ipvsadm --start-daemon backup --syncid 8\n{table}"))
            .unwrap();
    assert!(
        other.unsupported[0].starts_with("lvs.sh:3: all directors of a cluster"),
        "{:?}",
        other.unsupported
    );
    let unknown = parse("lvs.sh", &format!("ipvsadm --start-daemon $STATE\n{table}")).unwrap();
    assert!(
        unknown.unsupported[0].contains("the value of `$STATE`") && unknown.settings.sync.is_none(),
        "{:?}",
        unknown.unsupported
    );
    for wrong in [
        "--set 900 120",
        "--set 900 120 2678401",
        "--start-daemon both",
        "--start-daemon master --syncid 256",
    ] {
        assert!(parse("t", wrong).unwrap_err()[0].starts_with("t:1: "), "{wrong}");
    }
}

#[test]
fn short_and_long_options_are_equivalent() {
    let short =
        table("-A -t 10.0.0.100:80 -s rr -p\n-a -t 10.0.0.100:80 -r 10.0.0.21:8080 -w 5 -x 9 -y 3");
    let long = table(
        "--add-service --tcp-service=10.0.0.100:80 --scheduler=rr --persistent 360\n\
         --add-server --tcp-service 10.0.0.100:80 --real-server 10.0.0.21 --gatewaying --weight=5 \
         --u-threshold 9 --l-threshold 3",
    );
    assert_eq!(short, long, "direct routing ignores the server's port");
    assert_eq!(
        table("-A -t [2001:db8::1]:80 -s rr -p 60 -M 64\n")
            .values()
            .next()
            .unwrap()
            .options
            .netmask,
        64
    );
}

#[test]
fn named_service_accepts_address_mark_or_nothing() {
    let names = Resolver { ports: &PortNames::default(), host: &|_| Vec::new() };
    let named = |udp: Option<&str>, mark| named_service([None, udp, None], mark, &names);
    let udp_key =
        ServiceKey::Address { protocol: Protocol::Udp, address: [10, 0, 0, 100].into(), port: 53 };
    assert_eq!(named(Some("10.0.0.100:53"), (None, false)), Ok(Some(udp_key)));
    assert_eq!(
        named(None, (Some(8), true)),
        Ok(Some(ServiceKey::Mark { mark: 8, family: Family::V6 }))
    );
    assert_eq!(named(None, (None, false)), Ok(None));
    assert!(named(None, (Some(0), false)).is_err());
}

#[test]
fn variables_and_host_names_are_resolved() {
    let script = "IPVSADM=/sbin/ipvsadm\nVIP=10.0.0.100\ncase \"$1\" in\n\
         start)\n  $IPVSADM -D -t $VIP:80 2>/dev/null\n  $IPVSADM -A -t \"${VIP}:80\" \\\n    -s \
         wlc -p 300 -M 255.255.255.0\n  $IPVSADM -a -t $VIP:80 -r r1.example:80 -m || exit 1\n  ;\
         ;\nstop) $IPVSADM -C ;;\nesac\n";
    let rules = "-A -t 10.0.0.100:80 -s wlc -p 300 -M 255.255.255.0\n\
         -a -t 10.0.0.100:80 -r 10.0.0.21:80 -m -w 1\n";
    assert_eq!(table(script), table(rules));
    let ipv6_table = table("-A -t [r1.example]:80 -s rr\n");
    assert_eq!(ipv6_table.keys().next().unwrap().address(), Some("2001:db8::21".parse().unwrap()));
    let unknown =
        parse("lvs.sh", "for R in 1 2\ndo ipvsadm -A -t 10.0.0.$R:80\ndone\n").unwrap_err();
    assert!(
        unknown[0].starts_with("lvs.sh:2: `10.0.0.$R:80`: the variable's value is unknown"),
        "{unknown:?}"
    );
}

#[test]
fn mark_service_takes_its_vip_from_iptables() {
    let marked = |option: &str| {
        let rule = "iptables -t mangle -A PREROUTING -d 10.0.0.100/32 -p tcp --dport 80 -j MARK";
        parse("lvs.sh", &format!("{rule} {option}\nipvsadm -A -f 8 -s rr\n"))
            .unwrap()
            .marked
            .into_iter()
            .collect::<Vec<_>>()
    };
    for option in ["--set-mark 8", "--set-xmark 0x8/0xffffffff"] {
        assert_eq!(marked(option), ["10.0.0.100".parse::<IpAddr>().unwrap()], "{option}");
    }
    for option in ["", "--set-mark 9"] {
        assert_eq!(marked(option), Vec::<IpAddr>::new(), "{option}: not for this service");
    }
}

#[test]
fn errors_name_their_lines() {
    let text = "-A -t 10.0.0.100:80\n-A -t 10.0.0.100:80 -s rr\n-a -t 10.0.0.100:81 -r 10.0.0.21\n\
         -a -t 10.0.0.100:80\n-D -t 10.0.0.100:80\n-A\n-A -t www:80\n-A -t 10.0.0.1:nosuch\n\
         -A -t 10.0.0.1:81 -s rr --colour\n-A -t 10.0.0.1:82 -p 60 -M 255.0.255.0\n-A -f 0\n\
         -a -t 10.0.0.100:80 -r 10.0.0.21 -i --tun-type gue\n";
    insta::assert_snapshot!(parse("t", text).unwrap_err().join("\n"));
}

#[test]
fn flood_of_other_commands_is_refused() {
    let script = format!("{SAVED}{}", "true\n".repeat(MAX_OTHER_COMMANDS + 1));
    let errors = parse("flood", &script).unwrap_err();
    assert!(errors[0].contains("over the limit of 100000 commands"), "{errors:?}");
}
