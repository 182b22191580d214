//! The keys of `[[service]]`, `[defaults]`, `[[pool]]` and their servers.

use super::{
    key::{Key, inherited, inheriting, shared},
    kinds::{
        U32_MAX, any_case, any_of, duration, integer, keyword, list, map, matching, name, port,
        switch, table_ref, text,
    },
};
use lvs_model::{Protocol, Scheduler};
use serde_json::{Value, json};

pub(super) fn keys() -> Vec<Key> {
    let own = vec![
        Key::new("name", name()).required().about("The service's name."),
        Key::tables("server", [server_identity(), server_settings()].concat())
            .about("A real server."),
    ];
    [own, inheriting(settings())].concat()
}

pub(super) fn defaults() -> Vec<Key> {
    let (check, others) = settings().into_iter().partition(|key| key.name == "check");
    shared([inheriting(check), others].concat(), "as for a service")
}

/// The keys that a service shares with `[defaults]`.
fn settings() -> Vec<Key> {
    [listener(), forwarding(), rotation()].concat()
}

fn listener() -> Vec<Key> {
    let ports = any_of([port(), matching("[+0-9]+\\s*-\\s*[+0-9]+")]);
    let scheduler = any_of([keyword(Scheduler::ALL), matching("[iI][pP]_[vV][sS]_.+")]);
    vec![
        Key::new("vip", name()).if_absent("required").about("The name of its VIP group."),
        Key::new("addresses", list(text()))
            .if_absent("all")
            .about("A subset of the group's addresses."),
        Key::new("port", any_of([list(ports), keyword(["all"])]))
            .if_absent("required, or `mark`")
            .about(
                "The port: `80`, `\"8000-8010\"`, a list of these, or `\"all\"`, which needs \
             persistence.",
            ),
        Key::new("mark", integer(1..=U32_MAX))
            .about("Match a firewall mark instead of a port. You set the mark on the directors."),
        Key::new("protocol", keyword(Protocol::ALL))
            .default("tcp")
            .about("The transport protocol: `\"tcp\"`, `\"udp\"` or `\"sctp\"`."),
        Key::new("scheduler", scheduler).default("wlc").about(
            "The IPVS scheduler: `rr wrr lc wlc lblc lblcr dh sh mh sed nq fo ovf twos` \
             (ipvsadm(8)), or a newer one as `\"ip_vs_NAME\"`. With `sh`, `mh` and `dh`, all \
             directors map a client to the same server.",
        ),
        Key::new("scheduler_flags", list(text())).default(json!([])).about(
            "Flags of the scheduler: `\"sh-port\"`, `\"mh-port\"`, or `\"flag-1\"` to \
             `\"flag-3\"`. `\"sh-fallback\"` and `\"mh-fallback\"` are always on.",
        ),
        Key::new("one_packet", switch()).default(false).about(
            "Schedule each datagram separately; `\"udp\"` and `mark` only. With NAT, clients \
             get no response.",
        ),
    ]
}

fn forwarding() -> Vec<Key> {
    let aliases = any_case(["route", "gate", "masq", "tunnel", "ipip"]);
    vec![
        Key::new("forward", any_of([keyword(["dr", "nat", "tun"]), aliases]))
            .default("dr")
            .about("The forwarding method: `\"dr\"` (direct routing), `\"nat\"` or `\"tun\"`."),
        Key::new("source_nat", switch()).default(false).about(
            "`\"nat\"` only: also rewrite the source to the director's address, so servers \
             need no return route.",
        ),
        Key::new("tunnel", keyword(["ipip", "gre", "gue"]))
            .default("ipip")
            .about("`\"tun\"` only: `\"ipip\"`, `\"gre\"` or `\"gue\"`."),
        Key::new("tunnel_port", port())
            .default(6080)
            .about("`\"gue\"` only: the servers' UDP port."),
        Key::new("tunnel_checksum", keyword(["none", "full", "remote"])).default("none").about(
            "The tunnel's checksum: `\"full\"` for `\"gre\"` and `\"gue\"`, or `\"remote\"` \
             for `\"gue\"`.",
        ),
    ]
}

fn rotation() -> Vec<Key> {
    let share = || matching("[+0-9]+\\s*%");
    vec![
        Key::new("pool", name())
            .about("The name of a `[[pool]]`, whose servers the service has besides its own."),
        Key::new("check", checks()).about(
            "The table `[service.check]` with the [check keys](check-keys.md), or several as \
             `[[service.check]]`. Instead, it may be the name of a `[check.NAME]` or a list \
             of names.",
        ),
        Key::new("drain_failed", duration())
            .default("5m")
            .if_absent("`\"0s\"` if `inhibit` is written")
            .about(
                "How long a failed server [keeps its \
                 connections](server-failures.md#open-connections) while its machine \
                 responds, up to 7 days. `\"0s\"` ends them at once. Not for UDP, or with \
                 `inhibit = true`.",
            ),
        Key::new("inhibit", switch()).about(
            "`true` keeps failed servers at weight 0 without a limit, even dead ones \
             (keepalived's `inhibit_on_failure`, ldirectord's `quiescent`). Not for UDP. \
             `false` makes `\"0s\"` the default of `drain_failed`.",
        ),
        Key::new("fail_open", switch())
            .default(true)
            .if_absent("`false` if `floor` is written")
            .about(
                "Keep servers that still respond [in \
                 rotation](server-failures.md#when-most-servers-fail) while most are slow, or \
                 none passes.",
            ),
        Key::new("floor", any_of([integer(0..=65535), share()]))
            .if_absent("1, or 0 with a sorry server")
            .about(
                "Minimum active servers of each address family, kept in rotation even if their \
                 checks fail: `2` or `\"30%\"`.",
            ),
        Key::new("slow_start", duration()).about(
            "[Ramp up](#slow-start) a returning server's weight over this time, `\"1s\"` to \
             `\"1h\"`. Use it with `wrr`.",
        ),
        Key::new("quorum", integer(1..=U32_MAX)).about(
            "Minimum total weight in rotation. Below it, `status` and events report the \
             service, and any sorry server takes over.",
        ),
        Key::new("quorum_hysteresis", integer(0..=U32_MAX))
            .default(0)
            .about("The quorum is lost this far below `quorum`, and regained this far above."),
        Key::new("path_fault_grace", duration()).default("3s").about(
            "How long a director keeps using a server that only it cannot reach, `\"0s\"` to \
             `\"1h\"`.",
        ),
        Key::new("path_fault_share", share()).default("50%").about(
            "If a director alone cannot reach this share of the pool, it keeps the servers \
             and fails its VIPs over. A single server of several is always taken out of \
             rotation.",
        ),
        Key::new("drain_removed", duration()).if_absent("5 minutes, for connections only").about(
            "How long a removed server [keeps all its clients](changes.md#drain-removed-servers), \
             up to 7 days. `\"0s\"` resets its connections.",
        ),
        Key::new("vip_probe", switch())
            .default(true)
            .about("Probe the service through its VIP, continuously and in `verify`."),
        Key::table("persistence", persistence()).about(
            "Sends a returning client to the same server. Each port is tracked separately, \
             unless the service uses `mark`.",
        ),
        Key::table("sorry_server", sorry_server()).about(
            "Receives the traffic while all servers are out of rotation or below `quorum`. It \
             is not checked, and no agent configures it.",
        ),
    ]
}

fn persistence() -> Vec<Key> {
    vec![
        Key::new("timeout", duration())
            .default("5m")
            .about("Time after the client's last connection, in whole seconds."),
        Key::new("ipv4_prefix", integer(1..=32))
            .default(32)
            .about("IPv4 clients within one prefix of this length count as one."),
        Key::new("ipv6_prefix", integer(1..=128))
            .default(128)
            .about("IPv6 clients within one prefix of this length count as one."),
        Key::new("engine", text()).about(
            "A persistence engine. `\"sip\"` also distinguishes calls; `\"udp\"` and `mark` \
             only. Write a newer engine as `\"ip_vs_pe_NAME\"`.",
        ),
    ]
}

fn sorry_server() -> Vec<Key> {
    let mut forwarding = forwarding();
    let method = forwarding.remove(0).default("nat").if_absent("`\"dr\"` for the director");
    let own = vec![
        Key::new("address", text())
            .required()
            .about("Its address. `\"127.0.0.1\"` or `\"::1\"` means the active director itself."),
        Key::new("port", port())
            .if_absent("the client's")
            .about("Its port. Only `\"nat\"` can change the port."),
    ];
    [own, vec![method], shared(forwarding, "as for a service")].concat()
}

fn server_identity() -> Vec<Key> {
    vec![
        Key::new("name", name()).required().about("Unique within the service."),
        Key::new("address", text()).required().about(
            "Normally the `address` in that node's agent.toml, without the agent's port. \
             `\"10.0.0.21:80\"` also sets `port`.",
        ),
        Key::new("node", name())
            .if_absent("the node at `address`")
            .about("The member that runs the server, if `address` is another of its addresses."),
    ]
}

/// The keys that a server shares with its pool.
fn server_settings() -> Vec<Key> {
    let threshold = || integer(0..=i64::from(i32::MAX));
    let own = vec![
        Key::new("port", port())
            .if_absent("the client's")
            .about("The server's port. Only `\"nat\"` can change the port."),
        Key::new("weight", integer(0..=65535))
            .default(1)
            .about("The server's weight, 0 to 65535. Weight 0 gets no new connections."),
        Key::new("upper_threshold", threshold()).default(0).if_absent("unlimited").about(
            "Stop new connections at this count. IPVS also counts closed connections for \
             `tcp_fin_timeout` (2 minutes), and idle UDP flows for `udp_timeout` (5 minutes).",
        ),
        Key::new("lower_threshold", threshold())
            .default(0)
            .if_absent("three quarters of the upper")
            .about("Resume new connections below this count."),
        Key::new("backup", switch()).default(false).about(
            "A [reserve](server-failures.md#a-backup-server): it gets new clients only while no \
             other server is healthy.",
        ),
        Key::new("agentless", switch()).default(false).about(
            "No agent runs there. Configure the VIP yourself, for example with `lvs-agent \
             realserver-script`. If checked, it must answer for the VIP.",
        ),
        Key::new("check", checks()).if_absent("the service's").about(
            "[Checks](check-keys.md) for this server alone, in `[service.server.check]` or by \
             name.",
        ),
    ];
    [own, inherited(forwarding(), "as set for the service")].concat()
}

pub(super) fn pool() -> Vec<Key> {
    let settings = inherited(inheriting(server_settings()), "as set for the pool");
    let server = [shared(server_identity(), "as for a server"), settings].concat();
    let own = vec![
        Key::new("name", name()).required().about("The pool's name."),
        Key::new("select", map(name()))
            .about("Adds every real server that has all of these labels: `{ role = \"web\" }`."),
        Key::tables("server", server)
            .defined_as("pool_server")
            .about("A real server of the pool. It takes the keys of `[[service.server]]`."),
    ];
    let note = "as for a server, and valid for each of its servers that does not set them";
    [own, shared(server_settings(), note)].concat()
}

fn checks() -> Value {
    any_of([list(table_ref("check")), list(name())])
}
