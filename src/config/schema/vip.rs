//! The keys of `[[vip]]` and its tables.

use super::{
    key::Key,
    kinds::{U32_MAX, any_of, duration, integer, keyword, list, map, name, or_false, switch, text},
};
use lvs_model::GroupMode;
use serde_json::Value;

pub(super) fn keys() -> Vec<Key> {
    vec![
        Key::new("name", name()).required().about("The group's name."),
        Key::new("mode", keyword(GroupMode::ALL)).default("failover").about(
            "How traffic reaches the directors. `\"failover\"`: one director answers ARP. \
             [`\"anycast\"`](anycast.md): all directors announce the addresses by BGP. \
             `\"routed\"`: one director does. \
             [`\"external\"`](failover.md#addresses-that-something-else-manages): the agent \
             leaves the addresses alone. The last three ignore `interface`.",
        ),
        Key::new("addresses", list(text())).required().about(
            "IPv4 and IPv6 addresses, or ranges such as `\"10.0.0.100-10.0.0.110\"`. Each may \
             have a [prefix length, interface and \
             label](failover.md#prefix-lengths-and-labels): `\"10.1.0.1/24 dev eth1 label \
             eth1:0\"`. A VRRP group may have [link-local](failover.md#link-local-addresses) \
             ones. With `[]` the group only elects an active director, for notify scripts.",
        ),
        Key::new("interface", text()).if_absent("required with addresses or VRRP").about(
            "The directors' interface for the addresses, such as `\"eth0\"` or \
             `\"eth0.100\"`.",
        ),
        Key::new("on_quorum_loss", keyword(["fallback", "release"])).default("fallback").about(
            "Behaviour without Raft quorum. `\"fallback\"`: directors that reach each other \
             elect one to hold the group. `\"release\"`: no director holds it.",
        ),
        Key::new("failover_wait", duration()).if_absent("by its services").about(
            "How long standbys [wait for a silent active \
             director](failover.md#wait-for-a-silent-director), up to 1 min. By default only a \
             group without services or with `source_nat` waits: 2.6 s with `lan` timing, 5 s with \
             `wan`, and not at all with `fast`. Not for VRRP.",
        ),
        Key::new("prefer", list(name()))
            .about("Preferred directors, best first: `[\"lb2\", \"lb1\"]`."),
        Key::new("only", list(name())).if_absent("all").about(
            "The only directors that may hold the group. Any other releases it immediately.",
        ),
        Key::new("preempt", switch())
            .default(false)
            .about("Switch the group back to the best available director in `prefer`."),
        Key::new("preempt_delay", duration()).default("1m").about(
            "How long the preferred director must be continuously eligible before `preempt` \
             moves the group, 5 s to 24 h.",
        ),
        Key::table("vrrp", vrrp()).about(
            "Elects the active director by VRRP instead of a lease, to [share the group with \
             keepalived](from-keepalived.md). All routers need the same ID, version and \
             addresses.",
        ),
        Key::tables("route", route())
            .about("A route in the main table that only the active director has."),
        Key::tables("rule", rule())
            .about("An `ip rule` on the active director for packets from the group's addresses."),
    ]
}

fn vrrp() -> Vec<Key> {
    let by_director = |kind: Value| any_of([kind.clone(), map(kind)]);
    vec![
        Key::new("vrid", integer(1..=255))
            .required()
            .about("Virtual router ID, 1 to 255, unique on the LAN."),
        Key::new("version", integer(2..=3))
            .default(3)
            .about("The VRRP version: `2` (RFC 3768, IPv4 only) or `3` (RFC 9568)."),
        Key::new("interval", duration()).default("1s").about(
            "Advertisement interval, 10 ms to 40.95 s; whole seconds in version 2. Failover \
             follows three missed advertisements.",
        ),
        Key::new("priorities", map(integer(1..=255))).if_absent("150, 140, …").about(
            "Per director, 1 to 254: `{ lb1 = 200, lb2 = 100 }`. 255 marks the address owner, \
             which is always MASTER. Without this key, equally healthy directors do not preempt \
             each other.",
        ),
        Key::new("preempt", by_director(switch())).default(true).about(
            "Take over from a router of lower priority. May differ by director: `{ lb1 = \
             false }`, with names from `priorities`.",
        ),
        Key::new("preempt_delay", by_director(duration())).about(
            "Wait before preempting, at most `\"1000s\"`. May differ by director: `{ lb2 = \
             \"30s\" }`.",
        ),
        Key::new("sync", name()).about(
            "A sync group name. Its groups, at least two with equal `priorities`, stay on one \
             director.",
        ),
        Key::new("password", text()).about(
            "Version 2 only: 1 to 8 characters, sent in clear text. Give the file mode 600.",
        ),
        Key::new("peers", list(text()))
            .if_absent("multicast")
            .about("Unicast addresses of all routers, including the directors."),
        Key::new("link_local", text()).about(
            "IPv6: an address such as `\"fe80::51\"` that is advertised first but not \
             configured, for routers that require one. A gateway belongs in `addresses` \
             instead.",
        ),
        Key::new("excluded", list(text())).if_absent("those on other interfaces").about(
            "Addresses or ranges that are not advertised. The rest must be of one family. A \
             router that advertises none uses IPv4, or IPv6 with `link_local`.",
        ),
        Key::new("accept", switch())
            .default(true)
            .about("With `false`, the MASTER accepts only packets for IPVS services."),
        Key::new("virtual_mac", switch())
            .default(false)
            .about("Give the VIP a MAC address derived from `vrid`."),
        Key::new("virtual_mac_name", text())
            .if_absent("`vip4-VRID-INDEX`")
            .about("The name of the macvlan link that has the virtual MAC address."),
        Key::new("track_primary", switch()).default(true).about(
            "With `false`, losing the carrier of `interface` is no fault \
             (`dont_track_primary`): a director that is cut off becomes MASTER.",
        ),
        Key::new("checksum", keyword(["pseudo-header", "message-only"]))
            .default("pseudo-header")
            .about(
                "Version 3 over IPv4: the form to send. The default matches keepalived; some \
                 routers need `\"message-only\"`. Both are accepted.",
            ),
        Key::table("auth_hmac", auth_hmac())
            .about("Signs advertisements, as keepalived 2.4.2 does. Give the file mode 600."),
    ]
}

fn auth_hmac() -> Vec<Key> {
    vec![
        Key::new("keys", map(text())).required().about(
            "Shared secrets by ID (1 to 255): `{ 1 = \"hex:…\" }`. Each is 32 to 64 bytes, in \
             hex or as a plain string.",
        ),
        Key::new("active_key", integer(1..=255))
            .if_absent("the only key")
            .about("The ID of the signing key. All keys are accepted."),
        Key::new("mode", keyword(["enforce", "permissive", "receive-only"]))
            .default("enforce")
            .about(
                "`\"enforce\"` rejects unsigned advertisements, `\"permissive\"` accepts them, \
                 and `\"receive-only\"` also stops signing.",
            ),
        Key::new("anti_replay", keyword(["time", "monotonic"]))
            .default("time")
            .about("Detect replays by timestamp, or with `\"monotonic\"` by order alone."),
        Key::new("time_window", duration())
            .if_absent("three intervals, at least 5 s")
            .about("Tolerated clock skew, `\"1s\"` to `\"300s\"`."),
    ]
}

fn route() -> Vec<Key> {
    vec![
        Key::new("to", text()).required().about(
            "The destination, such as `\"10.2.0.0/16\"`, `\"default\"` (IPv4) or `\"::/0\"`.",
        ),
        Key::new("via", text())
            .if_absent("on-link")
            .about("The next hop. It may be link-local, or outside the director's networks."),
        Key::new("interface", or_false(text())).if_absent("the group's").about(
            "The outgoing interface. With `false`, the kernel chooses the one that reaches \
             `via`.",
        ),
        Key::new("source", or_false(text())).if_absent("the group's first address").about(
            "The source address, one of the group's. The route is removed with it. With \
             `false`, the kernel chooses, usually the director's address on that interface.",
        ),
        Key::new("metric", integer(1..=U32_MAX)).if_absent("ahead of other routes").about(
            "Lowest wins. Otherwise identical IPv6 routes of two groups need different \
             metrics.",
        ),
    ]
}

fn rule() -> Vec<Key> {
    vec![
        Key::new("table", integer(1..=U32_MAX))
            .required()
            .about("The number of a routing table that you maintain on the directors."),
        Key::new("to", text()).if_absent("any").about("Restricts the rule to this destination."),
        Key::new("priority", integer(1..=32765))
            .default(7401)
            .about("The rule's priority, 1 to 32765, lowest first."),
    ]
}
