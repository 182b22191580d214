//! The top level of agent.toml, and its tables of settings.

use super::{
    commands,
    key::Key,
    kinds::{U32_MAX, any_of, duration, integer, keyword, list, map, matching, name, switch, text},
    notify, track,
};
use lvs_model::Role;
use serde_json::{Value, json};

pub(super) fn keys() -> Vec<Key> {
    let role =
        any_of([keyword(Role::ALL), matching("[rR][eE][aA][lL][-_ ]*[sS][eE][rR][vV][eE][rR]")]);
    vec![
        Key::new("roles", list(role)).required().about(
            "Any of `\"director\"`, `\"real-server\"`, `\"witness\"`. `init` needs a \
             director. After joining, the cluster's record counts: use `lvs-agent node \
             set-roles`. A director gains or loses `real-server` by a [reload](reload.md).",
        ),
        Key::new("address", text()).if_absent("required without `[enrol]`").about(
            "The cluster address: `\"10.0.0.11\"`, `\"10.0.0.11:7400\"` or \
             `\"[2001:db8::11]:7400\"`, not link-local. It uses that port (UDP and TCP) and \
             the next (UDP), and needs a path MTU of 1280. All nodes use one family for the \
             life of the cluster; VIPs may use either. A change is announced at startup.",
        ),
        Key::new("node", name())
            .if_absent("the name it joined with, else the short host name")
            .about(
                "The node's unique name. To rename a member, leave, set it, restart and rejoin.",
            ),
        Key::new("seeds", list(text()))
            .default(json!([]))
            .about("Members that `lvs-agent join` contacts by default. May include this node."),
        Key::new("token_file", text()).about(
            "A file with a join token, with mode 0600. A node that is in no cluster then \
             [joins by itself](enrolment.md#real-servers-and-witnesses) through `seeds`.",
        ),
        Key::new("interface", text())
            .if_absent("as in the cluster file")
            .about("This director's VIP interface. Ignored if the VIP groups use several."),
        Key::new("interfaces", map(text())).if_absent("the same names").about(
            "The table `[interfaces]` gives the local names of interfaces in the cluster \
             file: `eth1 = \"ens4\"`. Overrides `interface`.",
        ),
        Key::new("arp_limit", any_of([integer(0..=0), integer(15..=65535)]))
            .if_absent("15 with up to two IPv4 VIPs, else 0")
            .about(
                "The switch's [limit of ARP frames](failover.md#arp-rate-limits) a \
                 second, which the agent keeps to on each interface: 15 to 65535, or 0 for none.",
            ),
        Key::new("withhold_refusals", switch()).default(true).about(
            "On a real server: [withhold \"connection \
             refused\"](server-failures.md#new-connections) just after a service's port has \
             closed, so that the client reaches another server.",
        ),
        Key::new("zone", text()).about(
            "The failure domain, such as a rack. Voters are spread across zones. If a member \
             that is not a director changes it, confirm that with `lvs-agent node set-roles`.",
        ),
        Key::new("timing", keyword(["fast", "lan", "wan"])).default("lan").about(
            "The lease duration: `\"fast\"` (100 ms), `\"lan\"` (300 ms) or `\"wan\"` (2 s). \
             Only `init` uses it; `lvs-agent timing` changes it later.",
        ),
        Key::new("data_dir", text())
            .default("/var/lib/lvs-agent")
            .about("Holds the Raft log, keys and the settings that `leave` restores."),
        Key::new("cluster_file", text()).about(
            "Directors only: the absolute path of a cluster file, or of a folder of them, which a \
             [reload](reload.md#the-cluster-file) applies.",
        ),
        Key::new("socket", text())
            .default("/run/lvs-agent/agent.sock")
            .about("The admin socket, for root."),
        Key::new("socket_group", text()).about(
            "A group, by its name in /etc/group or its ID, whose members may use the socket \
             [read-only](automation.md#monitor-without-root).",
        ),
        Key::new("secret_dirs", list(text())).default(json!([])).about(
            "Directories besides `/etc/lvs-agent/check-secrets` from which health checks may read \
             [passwords and keys](health-checks.md#files-that-checks-may-read).",
        ),
        Key::new("log", text()).default("info").about(
            "The log level: `off`, `error`, `warn`, `info`, `debug` or `trace`, or a \
             comma-separated list with `module=level`.",
        ),
        Key::table("enrol", enrol()).about(
            "Directors with this table [form a cluster by themselves](enrolment.md), and return \
             to it after a loss of their data.",
        ),
        Key::table("api", api()).about(
            "The remote API, over mutual TLS. It is off without this table, and read-only on \
             non-directors.",
        ),
        Key::table("http", http()).about(
            "The read-only listener for [metrics and the web \
             page](monitoring.md#turn-on-the-listener). It is off without this table.",
        ),
        Key::table("scripts", scripts()).about(
            "Allows scripts on this node. Without the table, the node runs no script files \
             and abstains on their checks.",
        ),
        Key::table("vrrp", vrrp()).about("Start-up delays of this director's VRRP groups."),
        Key::table("tls", tls()).about(
            "Certificates from [your own CA](keys.md#use-your-own-pki). Without the table, \
             the built-in CA is used.",
        ),
        Key::tables("track", track::keys()).about(
            "A local resource that a director monitors, at most 32. A failing track lowers \
             the director's fitness, or its priority for VRRP groups. The systemd unit hides \
             `/home` and `/tmp`, so keep tracked files elsewhere.",
        ),
        Key::tables("command", commands::command())
            .about("A [command line](commands.md#checks) for script checks, at most 1024."),
        Key::tables("hook", commands::hook()).about(
            "[Commands](commands.md#hooks) that a director runs on a change of state, at most \
             1024.",
        ),
        Key::tables("resource", commands::resource()).about(
            "The [systemd units](commands.md#units-on-the-active-director) that follow a VIP \
             group. A node has at most 64 of these tables.",
        ),
        Key::table("bgp", bgp()).about(
            "The sessions of this director's routing daemon, for [anycast and routed \
             groups](anycast.md). It [adds privileges](security.md#privileges).",
        ),
        Key::tables("notify", notify::keys()).about(
            "A receiver, at most 16. Each has one of five keys. `script`, `url` and `smtp` \
             receive [cluster events](notifications.md). `move_script` and `fifo` receive \
             this director's own VIP state, so put them on every director.",
        ),
    ]
}

fn enrol() -> Vec<Key> {
    vec![
        Key::new("directors", list(text())).required().about(
            "The cluster addresses of all directors, 1 to 16. `address` defaults to the one that \
             this machine has.",
        ),
        Key::new("secret_file", text()).required().about(
            "A file with mode 0600 and at least 32 random characters, the same on all directors.",
        ),
    ]
}

fn api() -> Vec<Key> {
    vec![
        Key::new("listen", text())
            .required()
            .about("An address with a port, such as `\"0.0.0.0:7443\"`."),
    ]
}

fn http() -> Vec<Key> {
    vec![
        Key::new("listen", text())
            .required()
            .about("An address with a port, such as `\"127.0.0.1:7480\"`."),
        Key::new("certificate", text())
            .if_absent("plain HTTP")
            .about("The absolute path of a PEM server certificate, with any intermediates."),
        Key::new("key", text())
            .if_absent("required with `certificate`")
            .about("The absolute path of the certificate's key, in PEM."),
        Key::new("password_file", text())
            .if_absent("no password")
            .about("A file with the password in its first line."),
        Key::new("user", text()).default("monitor").about("The user name for the password."),
        Key::new("hosts", list(text()))
            .default(json!([]))
            .about("Further host names by which clients reach the listener."),
        Key::new("allow_insecure", switch())
            .default(false)
            .about("Allows an address beyond loopback without both TLS and a password."),
    ]
}

fn scripts() -> Vec<Key> {
    vec![
        Key::new("user", text()).required().about(
            "The user or UID that runs scripts, never root, and the default for \
             [commands](commands.md).",
        ),
        Key::new("directory", text()).default("/etc/lvs-agent/checks").about(
            "The script directory. It, its parents and the scripts must be owned and only \
             writable by root.",
        ),
    ]
}

fn vrrp() -> Vec<Key> {
    vec![
        Key::new("startup_delay", duration()).default("0s").about(
            "No VRRP group becomes MASTER here this soon after the agent's start. Up to \
             `\"1h\"`.",
        ),
        Key::new("delay_after_boot", duration()).default("0s").about(
            "No VRRP group becomes MASTER here this soon after the machine's start. Up to \
             `\"1h\"`.",
        ),
    ]
}

fn tls() -> Vec<Key> {
    vec![
        Key::new("certificate", text())
            .required()
            .about("The absolute path of a PEM file with the node's certificate."),
        Key::new("key", text())
            .required()
            .about("The absolute path of a PEM file with the node's key."),
        Key::new("ca", text())
            .required()
            .about("The absolute path of a PEM file with the trusted CAs."),
    ]
}

fn bgp() -> Vec<Key> {
    vec![
        Key::new("local_as", as_number()).required().about("The director's AS number."),
        Key::new("router_id", text())
            .if_absent("`address`, if that is IPv4")
            .about("The BGP router ID."),
        Key::tables("neighbor", neighbor()).about(
            "A directly connected router, 1 to 32. It gets the VIPs of its own address \
             family.",
        ),
    ]
}

fn neighbor() -> Vec<Key> {
    vec![
        Key::new("address", text()).required().about("Its IPv4 or IPv6 address, not link-local."),
        Key::new("remote_as", as_number())
            .required()
            .about("Its AS number; the same as `local_as` for internal BGP."),
    ]
}

fn as_number() -> Value {
    integer(1..=U32_MAX - 1)
}
