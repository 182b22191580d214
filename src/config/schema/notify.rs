//! The keys of `[[notify]]`.

use super::{
    key::Key,
    kinds::{duration, keyword, list, name, switch, text},
};
use serde_json::json;

pub(super) fn keys() -> Vec<Key> {
    let formats = ["json", "slack", "dingtalk", "wecom", "feishu", "alertmanager", "pagerduty"];
    vec![
        Key::new("script", name()).about(
            "A file in the script directory. It gets `LVS_EVENT_KIND`, `LVS_EVENT_SUBJECT`, \
             `LVS_EVENT_TEXT`, `LVS_EVENT_NODE`, `LVS_EVENT_UNIX_MS`, `LVS_EVENT_ID` and, for \
             lease changes, `LVS_EVENT_EPOCH`. Exit code 0 acknowledges the event.",
        ),
        Key::new("url", text()).about("An HTTP or HTTPS webhook."),
        Key::new("smtp", text()).about(
            "A mail server, as `HOST` or `HOST:PORT`. The port is 465 with implicit TLS, else \
             587 with `user`, else 25.",
        ),
        Key::new("move_script", name()).about(
            "A file in the script directory, run with keepalived's arguments: `INSTANCE web \
             MASTER 100`, or `GROUP gateway MASTER 0` for a sync group. It gets `LVS_VIP` and \
             `LVS_VIP_EPOCH`.",
        ),
        Key::new("fifo", text())
            .about("A named pipe that gets keepalived's lines: `INSTANCE \"web\" MASTER 100`."),
        Key::new("lines", list(keyword(["vrrp", "lvs"]))).default(json!(["vrrp"])).about(
            "`fifo`: `\"vrrp\"` for `INSTANCE` and `GROUP` lines, `\"lvs\"` for [`VS` and \
             `RS`](commands.md#services-and-servers), or both.",
        ),
        Key::new("vips", list(name()))
            .if_absent("all")
            .about("`move_script` and `fifo`: the groups to report, with their sync groups."),
        Key::new("kinds", list(text()))
            .if_absent("all but `\"warning\"`")
            .about("Event kinds such as `\"server-down\"`, or families such as `\"server\"`."),
        Key::new("every_node", switch())
            .default(false)
            .about("Send events from every node that has this table, instead of from one."),
        Key::new("timeout", duration())
            .default("10s")
            .if_absent("`\"30s\"` for `smtp`")
            .about("The limit per attempt, `\"100ms\"` to `\"60s\"`. Not for `fifo`."),
        Key::new("ca", text()).default("/etc/ssl/certs/ca-certificates.crt").about(
            "Trusted CAs for `url` and `smtp`; the default also finds the bundles of RHEL and \
             SUSE.",
        ),
        Key::new("format", keyword(formats)).default("json").about(
            "The webhook's format: `\"json\"`, `\"slack\"`, `\"dingtalk\"`, `\"wecom\"`, \
             `\"feishu\"`, `\"alertmanager\"` or `\"pagerduty\"`.",
        ),
        Key::new("proxy", text())
            .if_absent("from the environment")
            .about("`url`: an [HTTP proxy](notifications.md#proxies), or `\"none\"`."),
        Key::new("headers_file", text())
            .about("`url`: a file of `Name: value` lines and `#` comments."),
        Key::new("secret_file", text())
            .about("`dingtalk` and `feishu`: a file with the signing secret."),
        Key::new("routing_key_file", text())
            .if_absent("required for `pagerduty`")
            .about("A file with the integration key."),
        Key::new("from", text())
            .if_absent("required for `smtp`")
            .about("The sender, such as `\"Ops <ops@example.org>\"`."),
        Key::new("to", list(text()))
            .if_absent("required for `smtp`")
            .about("1 to 100 recipients, written like `from`."),
        Key::new("tls", keyword(["implicit", "starttls", "none"])).if_absent("by port").about(
            "The encryption of SMTP: `\"implicit\"` (default on 465), `\"none\"` (on 25 \
             without `user`) or `\"starttls\"`.",
        ),
        Key::new("user", text()).about("The SMTP account."),
        Key::new("password_file", text()).about("A file with the password of the SMTP account."),
        Key::new("helo", text()).if_absent("the node's address").about("The name sent in `EHLO`."),
    ]
}
