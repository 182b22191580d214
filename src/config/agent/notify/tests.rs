//! Tests of the `[[notify]]` tables.

use super::*;
use crate::AgentConfig;
use lvs_model::{
    EventKind,
    notify::{SmtpTls, public_key},
};
use std::assert_matches;

const MAIL: &str = "from = \"lvs@example.org\"\nto = [\"Ops <ops@example.org>\"]";

fn read(targets: &str) -> Result<Vec<NotifyTarget>, Vec<String>> {
    let text =
        format!("roles = [\"director\"]\naddress = \"10.0.0.11\"\nscripts.user = 997\n{targets}");
    let brief = |problems: crate::Problems| {
        problems.list.iter().map(|p| format!("{}: {}", p.line, p.message)).collect()
    };
    AgentConfig::parse("a", &text, "d1").map(|config| config.notify).map_err(brief)
}

fn one(lines: &str) -> NotifyTarget {
    read(&format!("[[notify]]\n{lines}\n")).unwrap().remove(0)
}

fn key(target: &NotifyTarget, node: &str) -> String {
    target.key(&node.parse().unwrap())
}

#[test]
fn kinds_select_events() {
    let script = one("script = \"page\"\nkinds = [\"server\", \"vip-taken\"]");
    assert!(
        script.wants(EventKind::ServerDown)
            && script.wants(EventKind::VipTaken)
            && !script.wants(EventKind::VipReleased)
    );
    assert!(one("script = \"page\"").wants(EventKind::VipReleased));
}

#[test]
fn webhook_token_is_in_no_key_or_label() {
    let hook = one("url = \"https://hooks.example/TOKEN?b=TOKEN\"\nformat = \"Slack\"");
    assert_eq!(hook.receiver.to_string(), "slack https://hooks.example:443/…");
    assert!(!format!("{hook:?} {}", key(&hook, "d1")).contains("TOKEN"));
    assert_ne!(key(&hook, "d1"), key(&one("url = \"https://hooks.example/OTHER?b=TOKEN\""), "d1"));
}

#[test]
fn keys_of_earlier_releases_still_match() {
    assert_eq!(
        key(&one("url = \"http://[fd00::1]:8080\""), "d1"),
        public_key("url false fd00::1 8080 /".to_owned())
    );
    let own = one("url = \"https://h/a?b=c\"\nevery_node = true");
    assert_eq!(key(&own, "d2"), public_key("url true h 443 /a?b=c on d2".to_owned()));
    assert_eq!(key(&one("script = \"page\""), "d1"), "script page");
    assert_eq!(key(&one("script = \"page\"\nevery_node = true"), "d2"), "script page on d2");
}

#[test]
fn routing_keys_tell_pagerduty_receivers_apart() {
    let table = |file| {
        format!(
            "[[notify]]\nurl = \"http://pd.test\"\nformat = \"pagerduty\"\nrouting_key_file = \
             \"{file}\"\n"
        )
    };
    let targets = read(&(table("/a") + &table("/b"))).unwrap();
    assert_ne!(key(&targets[0], "d1"), key(&targets[1], "d1"));
    assert_matches!(&targets[1].receiver, EventReceiver::Webhook(hook) if hook.url.path == "/v2/enqueue");
    assert_eq!(targets[1].number, 2);
    assert!(read(&table("/a").repeat(2)).unwrap_err()[0].contains("appears twice"));
}

#[test]
fn smtp_port_and_tls_follow_each_other() {
    let login = "user = \"lvs\"\npassword_file = \"/p\"";
    for (server, more, port, tls) in [
        ("mail.test", "", 25, SmtpTls::None),
        ("mail.test", login, 587, SmtpTls::StartTls),
        ("mail.test:25", login, 25, SmtpTls::StartTls),
        ("[fd00::1]:465", "", 465, SmtpTls::Implicit),
        ("fd00::1", "tls = \"implicit\"", 465, SmtpTls::Implicit),
        ("10.0.0.1:2525", "", 2525, SmtpTls::StartTls),
        ("10.0.0.1:2525", "tls = \"none\"", 2525, SmtpTls::None),
    ] {
        let EventReceiver::Email(email) =
            one(&format!("smtp = \"{server}\"\n{MAIL}\n{more}")).receiver
        else {
            panic!()
        };
        assert_eq!((email.port, email.tls), (port, tls), "{server} {more}");
    }
}

#[test]
fn move_receivers_are_read() {
    let text = "roles = [\"director\"]\naddress = \"10.0.0.11\"\nscripts.user = 997\n[[notify]]\n\
         fifo = \"/run/moves\"\n[[notify]]\nmove_script = \"claim\"\nvips = [\"web\"]\ntimeout = \
         \"30s\"\n";
    let config = AgentConfig::parse("a", text, "d1").unwrap();
    let fifo = MoveTarget {
        receiver: MoveReceiver::Fifo("/run/moves".into(), FifoLines::default()),
        vips: [].into(),
    };
    let receiver = MoveReceiver::Script("claim".parse().unwrap(), Duration::from_secs(30));
    assert_eq!(
        config.moves,
        [fifo, MoveTarget { receiver, vips: ["web".parse().unwrap()].into() }]
    );
    assert_eq!(config.notify, []);
    let twice = read(&"[[notify]]\nfifo = \"/run/a\"\n".repeat(2)).unwrap_err();
    assert_eq!(twice, ["6: [[notify]] with /run/a appears twice: merge the `vips` into one table"]);
    assert_eq!(read("[[notify]]\nfifo = \"/run/a\"\nkinds = [\"vip\"]\n").unwrap_err().len(), 1);
}

#[test]
fn mistakes_are_named_without_secrets() {
    let mail = |more: &str| format!("smtp = \"m\"\n{MAIL}\n{more}");
    for (lines, expected) in [
        ("", "4: [[notify]] needs `script`, `url`, `smtp`, `move_script` or `fifo`"),
        ("script = \"a\"\nurl = \"http://x/\"", "4: [[notify]] needs `script`"),
        ("script = \"a\"\nca = \"/x\"", "6: [[notify]] has no key `ca`"),
        ("script = \"a\"\nkinds = [\"sever\"]", "6: `kinds`: unknown event kind `sever`"),
        ("script = \"a\"\n[[notify]]\nscript = \"a\"", "6: [[notify]] with script a appears twice"),
        ("url = \"htps://x/TOKEN\"", "5: `url`: invalid URL"),
        ("url = \"http://x:99999/TOKEN\"", "5: `url`: the port must be"),
        ("url = \"http://me:TOKEN@x/\"", "5: `url`: a URL with a user is not supported"),
        ("url = \"http://x/\"\nformat = \"teams\"", "6: `format`: use one of json, slack"),
        (
            "url = \"http://x/\"\nformat = \"pagerduty\"",
            "4: the format pagerduty needs `routing_key_file`",
        ),
        (
            "url = \"http://x/\"\nformat = \"feishu\"\nsecret_file = \"TOKEN\"",
            "7: `secret_file`: write the absolute path",
        ),
        (
            "url = \"http://x/\"\nsecret_file = \"/s\"",
            "6: `secret_file` is for the formats dingtalk and feishu",
        ),
        (
            "url = \"http://x/\"\nrouting_key_file = \"/s\"",
            "6: `routing_key_file` is for the format pagerduty",
        ),
        (&format!("smtp = \"smtp://me:TOKEN@m\"\n{MAIL}"), "5: `smtp`: write HOST or HOST:PORT"),
        ("smtp = \"m\"\nfrom = \"a@b\"\nto = []", "7: `to`: name 1 to 100 recipients"),
        (
            "smtp = \"m\"\nfrom = \"a@b\"\nto = [\"a@b, c@d\"]",
            "7: `to`: `a@b, c@d` is not one mail address",
        ),
        ("smtp = \"m\"\nfrom = \"a\\r\\nBcc: x <a@b>\"\nto = [\"a@b\"]", "6: `from`: "),
        (&mail("helo = \"a\\r\\nRSET\""), "8: `helo`: "),
        (&mail("user = \"u\""), "4: [[notify]] needs both `user` and `password_file`"),
        (
            &mail("tls = \"none\"\nuser = \"u\"\npassword_file = \"/p\""),
            "8: `tls`: the password would be sent in plain text",
        ),
    ] {
        let found = read(&format!("[[notify]]\n{lines}\n")).unwrap_err();
        assert!(
            found.len() == 1 && found[0].starts_with(expected) && !found[0].contains("TOKEN"),
            "{lines}: {found:?}"
        );
    }
    let text = "roles = [\"director\"]\naddress = \"10.0.0.11\"\n[[notify]]\nscript = \"b\"\n";
    assert!(
        AgentConfig::parse("a", text, "d1")
            .unwrap_err()
            .to_string()
            .contains("with a script needs [scripts]")
    );
}

#[test]
fn proxy_password_is_in_no_label_or_error() {
    let table = |proxy: &str| format!("url = \"https://hooks.example/\"\nproxy = \"{proxy}\"");
    let hook = one(&table("http://lvs:SECRET@[::1]:3128/"));
    assert!(format!("{hook:?}").contains("Through([::1]:3128)"), "{hook:?}");
    assert_eq!(key(&hook, "d1"), key(&one(&table("none")), "d2"), "it is the same receiver");
    for wrong in ["", "socks5://a:SECRET@p", "a:SECRET", "a:SECRET@p:70000", "p/SECRET", "p q"] {
        let errors = read(&format!("[[notify]]\n{}", table(wrong))).unwrap_err().concat();
        assert!(errors.contains("http://") && !errors.contains("SECRET"), "{errors}");
    }
}
