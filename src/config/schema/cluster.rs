//! The top level of the cluster file, and its cluster-wide settings.

use super::{
    check,
    key::{Key, inherited, shared},
    kinds::{any_of, duration, integer, map, port, switch, text},
    service, vip,
};

pub(super) fn keys() -> Vec<Key> {
    vec![
        Key::tables("vip", vip::keys())
            .about("A VIP group, whose addresses [fail over](failover.md) together."),
        Key::tables("service", service::keys()).about(
            "One IPVS virtual service for each address and port. See \
             [forwarding](forwarding.md) and [health checks](health-checks.md).",
        ),
        Key::table("defaults", service::defaults()).about(
            "Values for every service that does not set them. It takes the keys and tables of \
             `[[service]]`, except `name` and `server`.",
        ),
        Key::tables("pool", service::pool())
            .about("Real servers that [services share](services.md#pools)."),
        Key::named_tables("check", shared(check::keys(), "as for a check")).about(
            "A health check that services can name. It takes the [check keys](check-keys.md).",
        ),
        Key::table("placement", placement()).about("Automatic spreading of VIP groups."),
        Key::table("nodes", nodes()).about("Cleanup of members, for example after a scale-in."),
        Key::table("ipvs", ipvs()).about(
            "IPVS settings on all directors. The agent reverts outside changes to the listed \
             settings, and restores the original value when you remove one.",
        ),
    ]
}

fn placement() -> Vec<Key> {
    vec![Key::new("rebalance", duration()).if_absent("never").about(
        "After placement has been stable this long (5 s to 24 h), move one group to an \
         eligible director that holds at least two fewer.",
    )]
}

fn nodes() -> Vec<Key> {
    vec![Key::new("remove_servers_after", duration()).if_absent("never").about(
        "Remove a node that is only a real server after it has been unreachable this \
         long, 1 min to 720 h. [Some nodes are \
         kept](nodes.md#remove-dead-servers-automatically). A new leader restarts the \
         count. Its entries here stay, and it needs a token to rejoin.",
    )]
}

fn ipvs() -> Vec<Key> {
    let of_node = inherited(ipvs_values(), "as in `[ipvs]`");
    let own = vec![
        Key::named_tables("node", of_node).defined_as("ipvs_node").about(
            "Overrides for the director NAME. It takes the timeouts and the `sysctl` table of \
             `[ipvs]`.",
        ),
        Key::table("sync", sync()).or_switch().about(
            "Directors sync their connections by themselves, unless `[ipvs]` has `sync = false`. \
             With any of these keys they use the kernel's unauthenticated multicast instead, to \
             share connections with keepalived. Servers must then be in the address family of \
             their VIPs. Do not set the sysctls `sync_version`, `sync_threshold`, \
             `sync_refresh_period` or `sync_retries`; `backup_only = 1` is refused.",
        ),
    ];
    [ipvs_values(), own].concat()
}

fn ipvs_values() -> Vec<Key> {
    vec![
        Key::new("tcp_timeout", duration())
            .if_absent("unchanged; Linux starts with 15 minutes")
            .about("The timeout of idle TCP connections, in whole seconds (`ipvsadm --set`)."),
        Key::new("tcp_fin_timeout", duration())
            .if_absent("unchanged; Linux starts with 2 minutes")
            .about("The timeout of TCP connections after a FIN, in whole seconds."),
        Key::new("udp_timeout", duration())
            .if_absent("unchanged; Linux starts with 5 minutes")
            .about("The timeout of idle UDP flows, in whole seconds."),
        Key::new("sysctl", map(any_of([text(), switch()]))).if_absent("unchanged").about(
            "The table `[ipvs.sysctl]` sets any `net.ipv4.vs.NAME`, such as `sloppy_tcp = 1`. \
             It overrides the agent's own choice. `plan` and `status` name directors that \
             lack it.",
        ),
    ]
}

fn sync() -> Vec<Key> {
    vec![
        Key::new("interface", text()).if_absent("the one with the agent's `address`").about(
            "The sync interface (`--mcast-interface`), required if that address is a /32 or \
             /128. `[interfaces]` in agent.toml applies.",
        ),
        Key::new("id", integer(1..=255)).default(1).about(
            "The sync ID, 1 to 255 (`--syncid`). Clusters on one LAN need a different ID, \
             group or port.",
        ),
        Key::new("group", text()).default("224.0.0.81").about(
            "The multicast group. Without IPv4 addresses use `\"ff02::81\"`, or keep one in \
             224.0.0.0/24 and ignore the kernel's warning.",
        ),
        Key::new("port", port())
            .default(8848)
            .about("The UDP port. Allow it between directors, to `group`."),
        Key::new("ttl", integer(1..=255)).default(1).about("The multicast TTL."),
        Key::new("maxlen", integer(1024..=65487))
            .default(1472)
            .if_absent("`1452` for IPv6")
            .about("The datagram payload, 1024 to 65487 bytes (`--sync-maxlen`)."),
    ]
}
