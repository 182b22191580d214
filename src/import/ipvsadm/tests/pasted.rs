//! Tests with pasted input: each gives the right table, or one error that names the cause.

use super::*;
use lvs_base::text::decode;

const SERVICE: &str = "-A -t 198.51.100.5:443 -s wrr";
const FIRST: &str = "-a -t 198.51.100.5:443 -r 198.51.100.31:443 -g -w 3";
const SECOND: &str = "-a -t 198.51.100.5:443 -r 198.51.100.32:443 -m -w 1";
const LISTING: &str = "\
IP Virtual Server version 1.2.1 (size=32768)
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port           Forward Weight ActiveConn InActConn
TCP  198.51.100.5:443 wrr
  -> 198.51.100.31:443            Route   3      7          210
  -> 198.51.100.32:443            Masq    1      0          0
";

/// The three rules, each after `prefix`.
fn prefixed_rules(prefix: &str) -> String {
    [SERVICE, FIRST, SECOND].map(|rule| format!("{prefix}{rule}\n")).concat()
}

#[test]
fn every_form_gives_the_same_table() {
    let rules = prefixed_rules("");
    let commands = prefixed_rules("ipvsadm ");
    let texts = [
        format!("\u{feff}{rules}"),
        rules.replace('\n', "\r\n"),
        rules.replace("wrr", "WRR"),
        rules.replace(' ', "\u{a0}"),
        rules.replace("-a -t ", "-at").replace("-w ", "--weight="),
        prefixed_rules("[root@edge2 sysconfig]# ipvsadm "),
        prefixed_rules("$ sudo ipvsadm "),
        format!("ipvsadm {SERVICE}\nipvsadm {FIRST}\nops@edge2:~$ sudo /sbin/ipvsadm {SECOND}\n"),
        LISTING.to_owned(),
        format!(
            "{}edge2:~ # ipvsadm -nL\n{LISTING}edge2:~ # ",
            prefixed_rules("edge2:~ # ipvsadm ")
        ),
        format!("ipvsadm -A -u 198.51.100.5:53\nipvsadm -C\n{commands}"),
        format!(
            "{commands}ipvsadm {}\nipvsadm -d -t 198.51.100.5:443 -r 198.51.100.33\n",
            FIRST.replace("31", "33")
        ),
        format!("#!/bin/sh\nipvsadm --restore <<END\n{rules}END\necho done\n"),
        format!(
            "V=198.51.100.5\ncat <<-END | ipvsadm -R\n{}\tEND\n",
            prefixed_rules("\t").replace("198.51.100.5", "$V")
        ),
        format!("$ ipvsadm-restore << 'END'\n{}> END\n", prefixed_rules("> ")),
        format!("echo \"\n{rules}\" | ipvsadm -R\n"),
        format!("printf -- \"{}\" | ipvsadm -R\n", rules.replace('\n', "\\n")),
        format!("ipvsadm -R <<<'{rules}'\n"),
        format!(
            "case $1 in\nrestart) ipvsadm -C\n{commands};;\nstart)\n{commands};;\n\
             stop) ipvsadm -C;;\n*) ipvsadm -nL\nesac\n"
        ),
        format!(
            "start() {{\n{commands}}}\nstop()\n{{\nipvsadm {}\n}}\n$1\n",
            FIRST.replace("-a", "-e")
        ),
        format!("shop() {{\n{commands}}}\nipvsadm -C\nshop\n"),
        format!("[ -x /sbin/ipvsadm -a -f $RULES ]\ncurl -s -u ops:word localhost\n{commands}"),
        format!("case $1 in\nup)\n{commands};;\ndown) ipvsadm -C;;\nesac\n"),
        format!(
            "iptables -t nat -A INPUT -s 10.0.0.0/8\ncp -a -f a b\nss -a -t\n\
             {commands}[ -n \"$1\" ] && ipvsadm -C\n"
        ),
    ];
    let encoded = [
        [b"# \xb8\xba\xd4\xd8 caf\xe9\n", rules.as_bytes()].concat(),
        format!("\u{feff}{rules}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    for text in
        texts.map(String::into_bytes).into_iter().chain(encoded).map(|bytes| decode(&bytes).content)
    {
        assert_eq!(parse("t", &text).map(|read| read.table), Ok(table(&rules)), "{text}");
    }
}

#[test]
fn lost_rule_is_one_error() {
    let after = |line: &str| format!("{SERVICE}\n{FIRST}\n{line}\n");
    for (text, cause) in [
        (String::new(), "t: no rules found"),
        (after(&format!("# saved\r{SECOND}")), "t:3: this line contains a carriage return"),
        (after(&SECOND.replace("", "\0")), "t:3: this line contains a NUL byte"),
        ("ipvsadm --set 1 2 3\nipvsadm -Ln\n".to_owned(), "t: no rules found"),
        (LISTING.lines().take(3).collect::<Vec<_>>().join("\n"), "t: no rules found"),
        (prefixed_rules("# ipvsadm "), "t:1: no rules found: if the `#` here is root's prompt"),
        (
            "! it's edge2\nvirtual_server 198.51.100.5 443 {\n}\n".to_owned(),
            "this is keepalived.conf; convert it with `lvs-agent import keepalived FILE`",
        ),
        (
            "virtual=198.51.100.5:443\n\treal=198.51.100.31:443 gate\n".to_owned(),
            "this is ldirectord.cf",
        ),
        ("[[vip]]\nname = \"a\"\n".to_owned(), "this is already a cluster file"),
        (
            after(&SECOND.replacen('-', "\u{2013}", 1)),
            "t:3: this line contains an en dash (U+2013)",
        ),
        (
            after(&format!("ipvsadm {}", SECOND.replace('-', "\u{2212}"))),
            "t:3: this line contains a typographic dash (U+2212)",
        ),
        (
            after(&format!("\u{200b}ipvsadm {SECOND}")),
            "t:3: this line contains a zero-width space (U+200B)",
        ),
        (after(&SECOND[1..]), "t:3: cannot parse the rule after `a`"),
        (after(&format!("ssh edge2 'ipvsadm {SECOND}'")), "t:3: cannot parse the rule after `ssh`"),
        (after(&format!("$LB {SECOND}")), "t:3: cannot parse the rule after `$LB`"),
        (after(&format!("OUT=$(ipvsadm {SECOND})")), "t:3: cannot parse the rule after `OUT="),
        (
            after(&format!("cat >rules <<END\n{SECOND}\nEND")),
            "t:4: cannot parse the rule after `<<END`",
        ),
        (
            after("ipvsadm -R </etc/more.rules"),
            "t:3: this command reads its rules from another file",
        ),
        (after(&SECOND.replacen("-a", "-A", 1)), "t:3: -A adds a service and takes no -r"),
        (
            after(&format!("case $1 in reload) ipvsadm {SECOND};; esac")),
            "t:3: this rule under `reload` differs",
        ),
        (prefixed_rules("").replace("wrr", "w/r"), "t:1: `w/r` is not a valid scheduler name"),
        (
            format!("{LISTING}  -> 198.51.100.33:443  Rou"),
            "t:7: this line of a listing is incomplete",
        ),
        (LISTING.replace("Scheduler Flags", "Conns InPkts"), "t:2: this listing has no schedulers"),
        ("TCP  C6336405:01BB wrr\n".to_owned(), "t:1: this is /proc/net/ip_vs"),
        ("if a; then\n".repeat(200), "nested too deeply"),
    ] {
        let problems = parse("t", &text).expect_err(&text);
        assert!(problems.len() == 1 && problems[0].contains(cause), "{text}\n{problems:?}");
    }
}

#[test]
fn listing_keeps_every_option() {
    let listing = "\
UDP  [2001:db8::5]:5060 mh (mh-fallback,mh-port) persistent 90 mask 64 pe sip ops
  -> [2001:db8::31]:5060          Tunnel  gue:6080:r+c  2      0          0
FWM  9 IPv6 rr
  -> [2001:db8::32]:0             Route   n/a           0      0          0
";
    let rules = "\
-A -u [2001:db8::5]:5060 -s mh -b mh-fallback,mh-port -p 90 -M 64 --pe sip -o
-a -u [2001:db8::5]:5060 -r [2001:db8::31] -i --tun-type gue --tun-port 6080 --tun-remcsum -w 2
-A -f 9 -6 -s rr
-a -f 9 -6 -r [2001:db8::32] -w 0
";
    assert_eq!(table(listing), table(rules));
}

#[test]
fn live_table_gets_a_warning() {
    let warnings = |text: &str| parse("t", text).unwrap().warnings;
    assert_eq!(warnings(&prefixed_rules("")), [LIVE_TABLE]);
    assert_eq!(warnings(&LISTING.replace("Masq", "Tunnel")), [LIVE_TABLE, TUNNEL_TYPE]);
    assert!(warnings(&prefixed_rules("ipvsadm ")).is_empty());
}

#[test]
fn script_names_the_interface() {
    let interface = |command: &str, given: Option<&str>| {
        let read =
            parse("t", &format!("V=198.51.100.5\n{command}\n{}", prefixed_rules("ipvsadm ")))
                .unwrap();
        let origin =
            ImportOptions { interface: given.map(str::to_owned), vips: [].into(), group_size: 64 };
        rules(&read, &origin).unwrap().vips.into_values().next().unwrap().interface
    };
    assert_eq!(interface("/sbin/ifconfig bond0:1 $V netmask 255.255.255.255 up", None), "bond0");
    assert_eq!(interface("ip addr add $V/32 dev ens4 label ens4:0", None), "ens4");
    assert_eq!(interface("ip addr add $V/32 dev ens4", Some("ens5")), "ens5");
    assert_eq!(interface("ifconfig lo:0 $V up", None), "eth0");
    assert_eq!(interface("ifconfig tunl0 $V up", None), "eth0");
    assert_eq!(interface("ifconfig ens4:0 $V up; ifconfig tunl0 $V up", None), "ens4");
    assert_eq!(interface("ip link add vip type dummy; ip addr add $V dev vip", None), "eth0");
}

#[test]
fn commands_that_clients_depend_on_are_unsupported() {
    for (command, count) in [
        ("iptables -t mangle -A PREROUTING -j MARK --set-mark 8", 1),
        ("ip route add 10.2.0.0/16 via 10.0.0.9", 1),
        ("sysctl -w net.ipv4.vs.conntrack=1", 1),
        ("ifconfig eth1:0 10.1.0.1 up", 1),
        ("ipvsadm -D -t $OLD", 1),
        ("echo 1 >/proc/sys/net/ipv4/vs/conntrack", 1),
        ("iptables -F", 0),
        ("route add -host 198.51.100.5 dev eth0:0", 0),
    ] {
        let read = parse("t", &format!("{}\n{command}", prefixed_rules("ipvsadm "))).unwrap();
        assert_eq!(read.unsupported.len(), count, "{command}");
    }
}
