//! The schema of agent.toml.

use super::{
    cluster::{probe_keys, probe_tables},
    kinds::{
        Key, U32_MAX, any_of, document, duration, integer, keyword, list, map, matching, name,
        port, switch, table, table_ref, tables, text,
    },
};
use crate::{Role, config::cluster::check::network_check_types};
use serde_json::Value;

/// The JSON Schema of agent.toml.
pub fn agent_schema() -> Value {
    let role =
        any_of([keyword(Role::ALL), matching("[rR][eE][aA][lL][-_ ]*[sS][eE][rR][vV][eE][rR]")]);
    let root = [
        ("roles", list(role), "The node's roles."),
        ("address", text(), "The node's cluster address, optionally with a port."),
        ("node", name(), "The node's unique name; by default the short host name."),
        ("seeds", list(text()), "Members that `lvs-agent join` contacts by default."),
        ("interface", text(), "This director's VIP interface."),
        ("interfaces", map(text()), "The local names of interfaces in the cluster file."),
        ("zone", text(), "The failure domain, such as a rack."),
        ("timing", keyword(["fast", "lan", "wan"]), "The lease duration. Only `init` uses it."),
        ("data_dir", text(), "Holds the Raft log and keys."),
        ("socket", text(), "The admin socket."),
        ("socket_group", text(), "A group whose members may read through the socket."),
        ("secret_dirs", list(text()), "The only directories with passwords and keys for checks."),
        ("log", text(), "The log level, or a list with `module=level`."),
        ("api", table_ref("api"), "The remote API, over mutual TLS."),
        ("http", table_ref("http"), "Metrics and the status page."),
        ("tls", table_ref("tls"), "Certificates from your own CA."),
        ("scripts", table_ref("scripts"), "Allows scripts on this node."),
        ("bgp", table_ref("bgp"), "The BGP session of anycast and routed groups."),
        ("vrrp", table_ref("vrrp"), "Start-up delays of this director's virtual routers."),
        ("track", tables("track"), "Local resources that a director monitors."),
        ("notify", tables("notify"), "Receivers of events and of VIP state."),
        ("command", tables("command"), "Command lines that script checks can name."),
        ("hook", tables("hook"), "Command lines that run on state changes."),
        ("resource", tables("resource"), "systemd units that move with a VIP group."),
    ];
    let tables = [
        setting_tables(),
        command_tables(),
        probe_tables(),
        vec![("track", track()), ("notify", notify())],
    ];
    document("lvs-agent agent.toml", table(&["roles", "address"], root), tables.concat())
}

fn setting_tables() -> Vec<(&'static str, Value)> {
    let listen = || ("listen", text(), "An address with a port.");
    let as_number = || integer(1..=U32_MAX - 1);
    let tls = [
        ("certificate", text(), "A PEM file with the node's certificate."),
        ("key", text(), "A PEM file with its key."),
        ("ca", text(), "A PEM file with the trusted CAs."),
    ];
    let http = [
        listen(),
        ("certificate", text(), "A PEM file with the server certificate."),
        ("key", text(), "A PEM file with its key."),
        ("user", text(), "The user name for the password."),
        ("password_file", text(), "A file with the password in its first line."),
        ("hosts", list(text()), "Further host names by which clients reach the listener."),
        ("allow_insecure", switch(), "Allow a public address without both TLS and a password."),
    ];
    let scripts = [
        ("user", text(), "The user or UID that runs scripts, never root."),
        ("directory", text(), "The script directory."),
    ];
    let bgp = [
        ("local_as", as_number(), "This director's AS number."),
        ("router_id", text(), "Its router ID, an IPv4 address."),
        ("neighbor", tables("neighbor"), "Its routers."),
    ];
    let neighbor = [
        ("address", text(), "The router's address."),
        ("remote_as", as_number(), "The router's AS number."),
    ];
    let vrrp = [
        ("startup_delay", duration(), "No router becomes MASTER this soon after the agent starts."),
        ("delay_after_boot", duration(), "No router becomes MASTER this soon after the boot."),
    ];
    vec![
        ("vrrp", table(&[], vrrp)),
        ("api", table(&["listen"], [listen()])),
        ("http", table(&["listen"], http)),
        ("tls", table(&["certificate", "key", "ca"], tls)),
        ("scripts", table(&["user"], scripts)),
        ("bgp", table(&["local_as"], bgp)),
        ("neighbor", table(&["address", "remote_as"], neighbor)),
    ]
}

fn user() -> Key {
    ("user", text(), "The user that runs the command; by default that of [scripts].")
}

fn like_keepalived() -> Key {
    ("like_keepalived", switch(), "Run the command as keepalived would, without a sandbox.")
}

fn group() -> Key {
    ("group", text(), "With `like_keepalived`: the group, instead of the user's own.")
}

fn command_tables() -> Vec<(&'static str, Value)> {
    let command = [
        ("name", name(), "The name that a check's `script` refers to."),
        ("command", text(), "A command line for /bin/sh."),
        user(),
        like_keepalived(),
        group(),
    ];
    let hook = [
        ("vip", name(), "The VIP group to follow."),
        ("sync", name(), "The sync group to follow."),
        ("service", name(), "The service to follow."),
        ("server", name(), "One server of that service."),
        ("on_master", text(), "Runs when this director becomes MASTER."),
        ("on_backup", text(), "Runs when it becomes BACKUP."),
        ("on_fault", text(), "Runs when it enters FAULT."),
        ("on_stop", text(), "Runs when the agent stops."),
        ("on_master_rx_lower_pri", text(), "Runs when the MASTER hears a lower priority."),
        ("on_change", text(), "Runs on every state change, with keepalived's arguments."),
        ("on_up", text(), "Runs when the service or server comes up."),
        ("on_down", text(), "Runs when it goes down."),
        ("timeout", duration(), "The limit for each command."),
        user(),
        like_keepalived(),
        group(),
    ];
    let resource = [
        ("vip", name(), "The VIP group that the units move with."),
        ("units", list(text()), "Started in order, and stopped in reverse."),
        ("timeout", duration(), "The limit for each unit."),
    ];
    vec![
        ("command", table(&["name", "command"], command)),
        ("hook", table(&[], hook)),
        ("resource", table(&["vip", "units"], resource)),
    ]
}

fn track() -> Value {
    let basic = ["script", "command", "file", "interface", "process", "ping"];
    let types = keyword(basic.into_iter().chain(network_check_types()));
    let own = vec![
        ("name", name(), "Unique on this node."),
        ("type", types, "What is monitored."),
        ("script", name(), "A file in the script directory."),
        ("args", list(text()), "Its arguments."),
        ("command", text(), "A command line for /bin/sh."),
        user(),
        like_keepalived(),
        group(),
        ("path", text(), "file: the file to read. http: the path to request."),
        ("port", port(), "The port to probe."),
        ("connect_address", text(), "The address to probe; by default 127.0.0.1."),
        ("check_name", text(), "The DNS name, SMTP client or gRPC service."),
        ("selects_role", switch(), "Directors on which it fails are healthy standbys."),
        ("expects", keyword(["number", "present", "absent"]), "The healthy state of the file."),
        ("interface", text(), "An interface that must have a carrier."),
        ("process", text(), "A process name, as `ps -e` shows it."),
        ("pidfile", text(), "A PID file."),
        ("addresses", list(text()), "Addresses of which one must answer a ping."),
        ("interval", duration(), "The time between tests."),
        ("timeout", duration(), "The limit for one test."),
        ("fall", integer(1..=255), "Consecutive failures that change the state."),
        ("rise", integer(1..=255), "Consecutive successes that change the state."),
        ("weight", integer(-999..=999), "The fitness lost while it fails."),
        ("reverse", switch(), "Inverts the result."),
        ("vips", list(name()), "The affected VIP groups; by default all."),
    ];
    let of_checks =
        probe_keys().into_iter().filter(|(key, ..)| own.iter().all(|own| own.0 != *key));
    table(&["name", "type"], of_checks.collect::<Vec<_>>().into_iter().chain(own))
}

fn notify() -> Value {
    let formats = ["json", "slack", "dingtalk", "wecom", "feishu", "alertmanager", "pagerduty"];
    let keys = [
        ("script", name(), "A file in the script directory that receives events."),
        ("url", text(), "An HTTP or HTTPS webhook."),
        ("smtp", text(), "A mail server, as HOST or HOST:PORT."),
        ("move_script", name(), "A script that is run with keepalived's notify arguments."),
        ("fifo", text(), "A named pipe that gets keepalived's lines."),
        ("lines", list(keyword(["vrrp", "lvs"])), "The kinds of lines for `fifo`."),
        ("vips", list(name()), "The groups to report; by default all."),
        ("kinds", list(text()), "Event kinds or families; by default all."),
        ("every_node", switch(), "Send events from every node that has this table."),
        ("timeout", duration(), "The limit for one attempt."),
        ("ca", text(), "A PEM file of trusted CAs."),
        ("format", keyword(formats), "The webhook's format."),
        ("proxy", text(), "An HTTP proxy's URL, or `none`; by default from the environment."),
        ("headers_file", text(), "A file of `Name: value` lines."),
        ("secret_file", text(), "A file with the signing secret."),
        ("routing_key_file", text(), "A file with PagerDuty's integration key."),
        ("from", text(), "The sender."),
        ("to", list(text()), "The recipients."),
        ("tls", keyword(["implicit", "starttls", "none"]), "The encryption of SMTP."),
        ("user", text(), "The SMTP account."),
        ("password_file", text(), "A file with its password."),
        ("helo", text(), "The name sent in EHLO."),
    ];
    table(&[], keys)
}
