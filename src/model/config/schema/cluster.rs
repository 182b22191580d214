//! The schema of the cluster file.

use super::kinds::{
    Key, U32_MAX, any_case, any_of, document, duration, inheriting, integer, keyword, list, map,
    matching, name, port, switch, table, table_ref, tables, text,
};
use crate::{GroupMode, Protocol, Scheduler, check::protocol::AppProtocol};
use serde_json::{Value, json};

/// The JSON Schema of a cluster file, or of one of several that are applied together.
pub fn cluster_schema() -> Value {
    let root = [
        ("vip", tables("vip"), "VIP groups, whose addresses move together."),
        ("service", tables("service"), "Virtual services."),
        ("pool", tables("pool"), "Real servers that services share."),
        ("check", map(table_ref("check")), "Health checks that services share, by name."),
        ("defaults", table_ref("defaults"), "Keys for every service that does not set them."),
        ("placement", table_ref("placement"), "Automatic spreading of VIP groups."),
        ("nodes", table_ref("nodes"), "Cleanup of members."),
        ("ipvs", table_ref("ipvs"), "IPVS settings on all directors."),
    ];
    let tables = [vip_tables(), service_tables(), check_tables(), setting_tables()].concat();
    document("lvs-agent cluster file", table(&[], root), tables)
}

fn vip_tables() -> Vec<(&'static str, Value)> {
    let by_director = |kind: Value| any_of([kind.clone(), map(kind)]);
    let text_or_false = || any_of([text(), json!({ "const": false })]);
    let vip = [
        ("name", name(), "The group's name."),
        ("mode", keyword(GroupMode::ALL), "How traffic reaches the directors."),
        ("addresses", list(text()), "IPv4 and IPv6 addresses or ranges."),
        ("interface", text(), "The directors' interface for the addresses."),
        ("on_quorum_loss", keyword(["fallback", "release"]), "Behaviour without Raft quorum."),
        ("prefer", list(name()), "Preferred directors, best first."),
        ("only", list(name()), "The only directors that may hold the group."),
        ("preempt", switch(), "Switch back to the best available director in `prefer`."),
        ("preempt_delay", duration(), "How long that director must be eligible first."),
        ("vrrp", table_ref("vrrp"), "Elect the active director by VRRP instead of a lease."),
        ("route", tables("route"), "Routes that only the active director has."),
        ("rule", tables("rule"), "Routing rules for packets from the group's addresses."),
    ];
    let vrrp = [
        ("vrid", integer(1..=255), "The virtual router ID, unique on the LAN."),
        ("version", integer(2..=3), "2 (RFC 3768) or 3 (RFC 9568)."),
        ("interval", duration(), "The advertisement interval."),
        ("priorities", map(integer(1..=255)), "The priority of each director."),
        ("preempt", by_director(switch()), "Take over from a router of lower priority."),
        ("preempt_delay", by_director(duration()), "The wait before preempting."),
        ("sync", name(), "A sync group, whose groups stay on one director."),
        ("password", text(), "Version 2 only: 1 to 8 characters, sent in clear text."),
        ("peers", list(text()), "The unicast addresses of all routers."),
        ("link_local", text(), "IPv6: an address that is advertised first but not configured."),
        ("excluded", list(text()), "Addresses or ranges that are not advertised."),
        ("accept", switch(), "With false, the MASTER accepts only packets for IPVS services."),
        ("track_primary", switch(), "Enter FAULT when the group's interface loses its carrier."),
        ("virtual_mac", switch(), "Give the VIP a MAC address derived from `vrid`."),
        ("virtual_mac_name", text(), "The name of the interface with that MAC address."),
        ("checksum", keyword(["pseudo-header", "message-only"]), "The checksum form to send."),
        ("auth_hmac", table_ref("auth_hmac"), "Signs advertisements."),
    ];
    let auth_hmac = [
        ("keys", map(text()), "Shared secrets by ID."),
        ("active_key", integer(1..=255), "The ID of the signing key."),
        ("mode", keyword(["enforce", "permissive", "receive-only"]), "The use of signatures."),
        ("anti_replay", keyword(["time", "monotonic"]), "How replays are detected."),
        ("time_window", duration(), "The tolerated clock skew."),
    ];
    let route = [
        ("to", text(), "The destination network, or \"default\"."),
        ("via", text(), "The next hop."),
        ("interface", text_or_false(), "The outgoing interface, or false for the kernel's choice."),
        (
            "source",
            text_or_false(),
            "One of the group's addresses, or false for the kernel's choice.",
        ),
        ("metric", integer(1..=U32_MAX), "The lowest wins."),
    ];
    let rule = [
        ("table", integer(1..=U32_MAX), "The number of a routing table."),
        ("to", text(), "Restricts the rule to this destination."),
        ("priority", integer(1..=32765), "The lowest comes first."),
    ];
    vec![
        ("vip", table(&["name", "addresses"], vip)),
        ("vrrp", table(&["vrid"], vrrp)),
        ("auth_hmac", table(&["keys"], auth_hmac)),
        ("route", table(&["to"], route)),
        ("rule", table(&["table"], rule)),
    ]
}

fn service_tables() -> Vec<(&'static str, Value)> {
    let service = [
        ("name", name(), "The service's name."),
        ("server", tables("server"), "The service's own real servers."),
    ];
    let server = || {
        vec![
            ("name", name(), "Unique within the service."),
            ("address", text(), "The server's address, optionally with a port."),
            ("node", name(), "The member that runs the server, if `address` does not tell."),
        ]
    };
    let pool = [
        ("name", name(), "The pool's name."),
        ("select", map(name()), "Adds the members that have all of these labels."),
        ("server", tables("pool_server"), "The pool's real servers."),
    ];
    let persistence = [
        ("timeout", duration(), "The time after the client's last connection."),
        ("ipv4_prefix", integer(1..=32), "IPv4 clients within one prefix count as one."),
        ("ipv6_prefix", integer(1..=128), "IPv6 clients within one prefix count as one."),
        ("engine", text(), "A persistence engine, such as \"sip\"."),
    ];
    let sorry_server = [
        ("address", text(), "Its address; a loopback address means the active director."),
        ("port", port(), "Its port; by default the client's."),
    ];
    let no_check = ("check", any_of([checks(), json!({ "const": false })]), CHECK);
    let endpoint = ["name", "address"];
    vec![
        ("service", table(&["name"], inheriting(service_keys()).chain(service))),
        ("defaults", table(&[], service_keys().into_iter().chain([no_check]))),
        ("server", table(&endpoint, [server(), server_keys()].concat())),
        ("pool", table(&["name"], server_keys().into_iter().chain(pool))),
        ("pool_server", table(&endpoint, inheriting(server_keys()).chain(server()))),
        ("persistence", table(&[], persistence)),
        ("sorry_server", table(&["address"], forward_keys().into_iter().chain(sorry_server))),
    ]
}

const CHECK: &str = "Health checks: tables, or the names of shared checks.";

fn checks() -> Value {
    any_of([list(table_ref("check")), list(name())])
}

/// The keys that a service shares with `[defaults]`.
fn service_keys() -> Vec<Key> {
    let ports = any_of([port(), matching("[+0-9]+\\s*-\\s*[+0-9]+")]);
    let scheduler = any_of([keyword(Scheduler::ALL), matching("[iI][pP]_[vV][sS]_.+")]);
    let share = || matching("[+0-9]+\\s*%");
    let own = vec![
        ("vip", name(), "The name of the VIP group."),
        ("addresses", list(text()), "A subset of the group's addresses."),
        ("port", any_of([list(ports), keyword(["all"])]), "Ports and ranges, or \"all\"."),
        ("mark", integer(1..=U32_MAX), "Matches a firewall mark instead of a port."),
        ("protocol", keyword(Protocol::ALL), "The transport protocol."),
        ("scheduler", scheduler, "The IPVS scheduler."),
        ("scheduler_flags", list(text()), "Flags such as \"mh-fallback\" and \"mh-port\"."),
        ("one_packet", switch(), "Schedule each datagram separately."),
        ("pool", name(), "The name of a pool whose servers the service uses."),
        ("check", checks(), CHECK),
        ("floor", any_of([integer(0..=65535), share()]), "Servers kept in rotation even if down."),
        ("fail_open", switch(), "Keep servers that still respond while most of the pool fails."),
        ("drain_failed", duration(), "How long a failed server keeps its connections."),
        ("inhibit", switch(), "Keep a failed server's connections for ever, or not at all."),
        ("slow_start", duration(), "Ramp up a returning server's weight over this time."),
        ("drain_removed", duration(), "How long a removed server keeps its connections."),
        ("quorum", integer(1..=U32_MAX), "The minimum total weight in rotation."),
        ("quorum_hysteresis", integer(0..=U32_MAX), "The margin on either side of `quorum`."),
        ("path_fault_grace", duration(), "How long to use a server that one director has lost."),
        ("path_fault_share", share(), "The lost share of the pool at which a director fails over."),
        ("vip_probe", switch(), "Probe the service through its VIP."),
        ("persistence", table_ref("persistence"), "Sends a returning client to the same server."),
        ("sorry_server", table_ref("sorry_server"), "Receives the traffic while no server can."),
    ];
    [own, forward_keys()].concat()
}

/// The keys that a server shares with its pool.
fn server_keys() -> Vec<Key> {
    let threshold = || integer(0..=i64::from(i32::MAX));
    let own = vec![
        ("port", port(), "The server's port. Only NAT can change the client's."),
        ("weight", integer(0..=65535), "Weight 0 gets no new connections."),
        ("upper_threshold", threshold(), "Stop new connections at this count."),
        ("lower_threshold", threshold(), "Resume them below this count."),
        ("agentless", switch(), "No agent runs on the server."),
        ("check", checks(), CHECK),
    ];
    [own, forward_keys()].concat()
}

fn forward_keys() -> Vec<Key> {
    let aliases = any_case(["route", "gate", "masq", "tunnel", "ipip"]);
    vec![
        ("forward", any_of([keyword(["dr", "nat", "tun"]), aliases]), "The forwarding method."),
        ("source_nat", switch(), "NAT only: also rewrite the source to the director's address."),
        ("tunnel", keyword(["ipip", "gre", "gue"]), "The type of tunnel."),
        ("tunnel_port", port(), "GUE only: the servers' UDP port."),
        ("tunnel_checksum", keyword(["none", "full", "remote"]), "GRE and GUE: the checksum."),
    ]
}

fn check_tables() -> Vec<(&'static str, Value)> {
    let basic = ["tcp", "udp", "http", "dns", "ping", "script", "file", "process"];
    let types = keyword(basic.into_iter().chain(AppProtocol::ALL.map(AppProtocol::name)));
    let check = vec![
        ("type", types, "The type of check. A server's check may take it from its service's."),
        ("port", port(), "The port to probe; by default the server's."),
        ("connect_address", any_of([text(), map(text())]), "Other addresses, by server name."),
        ("interval", duration(), "The time between one checker's probes."),
        ("timeout", duration(), "The limit for the whole probe."),
        ("retry", duration(), "The time between probes that confirm a failure."),
        ("fall", integer(1..=255), "Consecutive failures that change a vote."),
        ("rise", integer(1..=255), "Consecutive successes that change a vote."),
        ("witnesses", integer(0..=20), "The minimum checkers besides the directors."),
        ("selects_role", switch(), "Servers that fail this check are healthy standbys."),
        ("bind", text(), "The source address or network."),
        ("interface", text(), "The source interface."),
        ("mark", integer(1..=U32_MAX), "The firewall mark of probes."),
        ("in_path", switch(), "Also check the VIP on the server."),
        ("pidfile", text(), "process: a PID file on the server."),
        ("script", name(), "script: the name of a script or command on each checker."),
        ("args", list(text_or_file()), "script: its arguments."),
        ("dynamic_weight", switch(), "script: exit codes 2 to 255 mean weights 0 to 253."),
    ];
    [vec![("check", table(&[], [check, probe_keys()].concat()))], probe_tables()].concat()
}

/// The keys of the checks that connect to a port, which tracks have too.
pub(super) fn probe_keys() -> Vec<Key> {
    let proxy = any_of([keyword(["v1", "v2"]), integer(1..=2)]);
    let keys = vec![
        ("proxy_protocol", proxy, "Send a PROXY protocol header on each connection."),
        ("steps", tables("step"), "tcp and udp: what to send and to expect."),
        ("version", text(), "http: \"1.0\", \"1.1\" or \"2\"."),
        ("url", tables("url"), "http: further requests."),
        ("name", text(), "The process, DNS name, SMTP client or gRPC service."),
        ("record", text(), "dns: the record type."),
        ("answer", text(), "dns: a record that the response must contain."),
        ("transport", keyword(["udp", "tcp"]), "dns and sip: the transport protocol."),
        ("user", text(), "The user that logs in."),
        ("password_file", text(), "A file on the checkers with that user's password."),
        ("secret_file", text(), "radius: a file on the checkers with the shared secret."),
        ("database", text(), "mysql and postgresql: the database."),
        ("query", text(), "mysql and postgresql: a query that must return a row."),
        ("tls", switch(), "Use TLS from the first byte."),
        ("starttls", switch(), "Upgrade the connection to TLS."),
        ("server_name", text(), "The SNI, and the name to verify."),
        ("ca", text(), "A PEM file of trusted CAs. Without it, any certificate is accepted."),
        ("verify_name", switch(), "With false, any name in the certificate is accepted."),
        ("certificate", text(), "A PEM file with the client certificate."),
        ("key", text(), "A PEM file with its key."),
        ("expiry", duration(), "Warn this long before the server's certificate expires."),
    ];
    [keys, request_keys()].concat()
}

/// The tables that [`probe_keys`] refers to.
pub(super) fn probe_tables() -> Vec<(&'static str, Value)> {
    let step = [
        ("send", text_or_file(), "Sends text."),
        ("send_hex", text(), "Sends bytes."),
        ("expect", text(), "Waits for a regular expression."),
        ("unless", text(), "With `expect`: fails at once on this expression."),
        ("expect_hex", text(), "Waits for bytes; `?` matches any nibble."),
        ("starttls", switch(), "Continues over TLS."),
    ];
    vec![("step", table(&[], step)), ("url", table(&[], request_keys()))]
}

fn request_keys() -> Vec<Key> {
    vec![
        ("path", text(), "http: the path to request. file: the file on each checker."),
        ("host", text(), "http: the Host header."),
        ("method", text(), "http: the method."),
        ("headers", map(text_or_file()), "http: further headers."),
        ("send", text_or_file(), "http: the request body."),
        ("status", list(text()), "http: accepted codes and ranges, such as \"200-299\"."),
        ("body", text(), "http: a regular expression that the body must match."),
        ("body_not", text(), "http: a regular expression that the body must not match."),
        ("md5", text(), "http: the MD5 checksum of the body."),
        ("sha256", text(), "http: the SHA-256 checksum of the body."),
        ("follow_redirects", switch(), "http: follow up to 10 redirects."),
    ]
}

fn text_or_file() -> Value {
    any_of([text(), table(&["file"], [("file", text(), "A secret file on each checker.")])])
}

fn setting_tables() -> Vec<(&'static str, Value)> {
    let values = || {
        vec![
            ("tcp_timeout", duration(), "The timeout of idle TCP connections."),
            ("tcp_fin_timeout", duration(), "The timeout of TCP connections after a FIN."),
            ("udp_timeout", duration(), "The timeout of idle UDP flows."),
            ("sysctl", map(any_of([text(), switch()])), "Values of net.ipv4.vs.NAME."),
        ]
    };
    let ipvs = vec![
        ("node", map(table_ref("ipvs_node")), "Overrides for single directors."),
        ("sync", table_ref("sync"), "Connection sync, so that connections survive a failover."),
    ];
    let sync = [
        ("interface", text(), "The sync interface."),
        ("id", integer(1..=255), "The sync ID."),
        ("group", text(), "The multicast group."),
        ("port", port(), "The UDP port."),
        ("ttl", integer(1..=255), "The multicast TTL."),
        ("maxlen", integer(1024..=65487), "The payload of a datagram, in bytes."),
    ];
    let rebalance =
        ("rebalance", duration(), "Move a group after placement has been stable so long.");
    let expiry = ("remove_servers_after", duration(), "Remove a real server unreachable so long.");
    vec![
        ("ipvs", table(&[], [ipvs, values()].concat())),
        ("ipvs_node", table(&[], values())),
        ("sync", table(&[], sync)),
        ("placement", table(&[], [rebalance])),
        ("nodes", table(&[], [expiry])),
    ]
}
