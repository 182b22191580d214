//! The keys of `[[track]]`.

use super::{
    check,
    commands::run_as,
    key::{Key, shared},
    kinds::{duration, integer, keyword, list, name, port, switch, text},
};
use lvs_model::check::protocol::AppProtocol;
use serde_json::json;

pub(super) fn keys() -> Vec<Key> {
    let mut of_checks = check::network_keys();
    // `name` is the track's own, so `check_name` stands for it.
    of_checks.retain(|key| key.name != "name");
    let of_checks = shared(of_checks, "as for a [check](check-keys.md) that connects to a port");
    [common(), by_type(), run_as(), of_checks].concat()
}

fn common() -> Vec<Key> {
    let basic = ["script", "command", "file", "interface", "process", "ping"];
    let checks =
        ["tcp", "http", "udp", "dns"].into_iter().chain(AppProtocol::ALL.map(AppProtocol::name));
    let types = keyword(basic.into_iter().chain(checks));
    vec![
        Key::new("name", name()).required().about("Unique on this node."),
        Key::new("type", types).required().about(
            "What is monitored: `\"tcp\"`, `\"http\"` or another [check](check-keys.md) that \
             connects to a port, with its keys; `\"script\"` or `\"command\"` (exits with 0), \
             `\"file\"`, `\"interface\"` (has a carrier), `\"ping\"` or `\"process\"` (is \
             running).",
        ),
        Key::new("interval", duration())
            .default("1s")
            .about("The time between tests, `\"100ms\"` to `\"1h\"`."),
        Key::new("timeout", duration())
            .if_absent("the interval for a script or command, else at most 500 ms")
            .about(
                "The limit for one test, `\"10ms\"` to `\"1h\"`. One that is longer than \
             `interval` delays the next run.",
            ),
        Key::new("fall", integer(1..=255))
            .default(2)
            .about("Consecutive failures that change the state, 1 to 255."),
        Key::new("rise", integer(1..=255))
            .default(2)
            .if_absent("1 for a port with a `weight`")
            .about("Consecutive successes that change the state, 1 to 255."),
        Key::new("weight", integer(-999..=999)).if_absent("last resort").about(
            "Fitness lost while failing, -999 to 999 except 0; the sign is ignored. A file's \
             number is multiplied by it, and a negative product is subtracted. VRRP groups \
             treat it as keepalived does: without a weight, failure means FAULT.",
        ),
        Key::new("reverse", switch())
            .default(false)
            .about("Inverts the result, and for VRRP the sign of `weight`."),
        Key::new("selects_role", switch()).default(false).about(
            "The track tells which director has a role, such as a database's primary. The \
             others are healthy standbys that never get the VIP. `health` is critical if none \
             passes, or several. Excludes `weight`.",
        ),
        Key::new("vips", list(name())).if_absent("all").about("The affected VIP groups."),
    ]
}

fn by_type() -> Vec<Key> {
    vec![
        Key::new("port", port()).if_absent("required for a check").about("The port to connect to."),
        Key::new("connect_address", text())
            .default("127.0.0.1")
            .about("The address that a check connects to."),
        Key::new("check_name", text())
            .if_absent("required for `dns`")
            .about("Stands for the `name` key of a `dns`, `smtp` or `grpc` check."),
        Key::new("addresses", list(text()))
            .if_absent("required for `ping`")
            .about("Up to 16 hosts, such as the gateway. One reply is enough."),
        Key::new("path", text()).if_absent("required for `file`").about("The file to read."),
        Key::new("expects", keyword(["number", "present", "absent"])).default("number").about(
            "The healthy state of a file: `\"present\"`, `\"absent\"`, or `\"number\"`: an \
             integer where 0, or no file, is healthy.",
        ),
        Key::new("interface", text())
            .if_absent("required for `interface`")
            .about("The local interface name."),
        Key::new("process", text()).if_absent("required for `process`, or `pidfile`").about(
            "The name of [a service](security.md#local-users) as `ps -e` shows it (15 bytes \
             at most). With `user`, a process of that account counts too.",
        ),
        Key::new("pidfile", text()).about("A PID file, instead of `process`."),
        Key::new("script", name()).if_absent("required for `script`").about(
            "A file in the script directory. It gets `LVS_TRACK`; its first output line \
             appears in `status`.",
        ),
        Key::new("args", list(text())).default(json!([])).about("The script's arguments."),
        Key::new("command", text())
            .if_absent("required for `command`")
            .about("A [command line](commands.md) for `/bin/sh`."),
    ]
}
