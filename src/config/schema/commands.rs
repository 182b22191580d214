//! The keys of `[[command]]`, `[[hook]]` and `[[resource]]`.

use super::{
    key::Key,
    kinds::{duration, list, name, switch, text},
};

pub(super) fn command() -> Vec<Key> {
    let own = vec![
        Key::new("name", name()).required().about("The name that a check gives as `script`."),
        Key::new("command", text()).required().about("A line for `/bin/sh`, at most 4096 bytes."),
    ];
    [own, run_as()].concat()
}

pub(super) fn hook() -> Vec<Key> {
    let own = vec![
        Key::new("vip", name())
            .if_absent("required, or `sync` or `service`")
            .about("The VIP group to follow."),
        Key::new("sync", name()).about("The sync group to follow."),
        Key::new("service", name()).about("The service to follow."),
        Key::new("server", name())
            .about("With `service`: follow this server instead of the service's quorum."),
        Key::new("on_master", text()).about(
            "With `vip` or `sync`: the command for the \
             [state](commands.md#hooks) MASTER.",
        ),
        Key::new("on_backup", text())
            .about("With `vip` or `sync`: the command for the state BACKUP."),
        Key::new("on_fault", text())
            .about("With `vip` or `sync`: the command for the state FAULT."),
        Key::new("on_stop", text())
            .about("With `vip` or `sync`: the command for when the agent stops."),
        Key::new("on_change", text()).about(
            "Runs for each of the four states, after the state's own command, with \
             keepalived's arguments.",
        ),
        Key::new("on_master_rx_lower_pri", text())
            .about("Runs when this VRRP MASTER has met another with a lower priority."),
        Key::new("on_up", text())
            .about("With `service`: runs when the service or server comes up."),
        Key::new("on_down", text())
            .about("With `service`: runs when the service or server goes down."),
        Key::new("timeout", duration())
            .default("5m")
            .if_absent("none with `like_keepalived`")
            .about("A command is killed after this time, `\"100ms\"` to `\"1h\"`."),
    ];
    [own, run_as()].concat()
}

pub(super) fn resource() -> Vec<Key> {
    vec![
        Key::new("vip", name()).required().about("The VIP group."),
        Key::new("units", list(text()))
            .required()
            .about("Up to 32 units, in start order. They are stopped in reverse."),
        Key::new("timeout", duration())
            .default("90s")
            .about("The limit for starting or stopping one unit, `\"100ms\"` to `\"1h\"`."),
    ]
}

/// The keys of every table that has a command line.
pub(super) fn run_as() -> Vec<Key> {
    vec![
        Key::new("user", text())
            .if_absent("as in `[scripts]`")
            .about("The user or UID that runs a command line. It may be `\"root\"`."),
        Key::new("like_keepalived", switch()).default(false).about(
            "Run the command line [as keepalived \
             does](commands.md#scripts-from-keepalived), without a sandbox.",
        ),
        Key::new("group", text())
            .if_absent("the user's own")
            .about("With `like_keepalived`: the group that runs the command line."),
    ]
}
