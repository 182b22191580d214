//! Translates a service's `checktype` and `service` to a health check.

use super::syntax::LdirectordSection;
use crate::{
    command::{self, ImportedCommand},
    ledger::{At, Found},
    names,
    pattern::{from_perl, from_perl_whole_text},
    plan::{Check, CheckTiming, Listener, url_path},
    table::{OutputTable, OutputValue},
};
use lvs_model::check::secret_file::SECRETS_DIRECTORY;
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// Each `service`, with its default port, and the `type` and `tls` of its check.
const SERVICES: [(&str, u16, &str, bool); 21] = [
    ("ftp", 21, "ftp", false),
    ("smtp", 25, "smtp", false),
    ("dns", 53, "dns", false),
    ("http", 80, "http", false),
    ("pop", 110, "pop3", false),
    ("nntp", 119, "nntp", false),
    ("imap", 143, "imap", false),
    ("ldap", 389, "ldap", false),
    ("https", 443, "http", true),
    ("submission", 587, "smtp", false),
    ("ldaps", 636, "ldap", true),
    ("imaps", 993, "imap", true),
    ("pops", 995, "pop3", true),
    ("oracle", 1521, "tcp", false),
    ("radius", 1812, "radius", false),
    ("http_proxy", 3128, "http", false),
    ("mysql", 3306, "mysql", false),
    ("sip", 5060, "sip", false),
    ("pgsql", 5432, "postgresql", false),
    ("simpletcp", 0, "tcp", false),
    ("none", 0, "", false),
];
const CHECK_TYPES: [&str; 7] =
    ["connect", "negotiate", "ping", "off", "on", "external", "external-perl"];

/// Returns the port of a well-known name, for machines without /etc/services.
pub(super) fn well_known_port(name: &str) -> Option<u16> {
    let name = match name {
        "www" => "http",
        "domain" => "dns",
        "pop3" => "pop",
        "pop3s" => "pops",
        "postgresql" => "pgsql",
        other => other,
    };
    SERVICES.iter().find(|(known, port, ..)| *known == name && *port != 0).map(|it| it.1)
}

/// The request and expected response of a check. A `real` line may have its own.
#[derive(Clone, Copy)]
pub(super) struct CheckExchange<'a> {
    pub request: Option<Found<&'a str>>,
    pub receive: Option<Found<&'a str>>,
}

/// The check settings of one service.
pub(super) struct Checker<'a> {
    at: At,
    section: &'a LdirectordSection<'a>,
    listener: &'a Listener,
    pub checktype: Found<&'a str>,
    service: Found<(&'static str, u16, &'static str, bool)>,
    port: Option<u16>,
    timing: CheckTiming,
    pub exchange: CheckExchange<'a>,
    login: Option<Found<&'a str>>,
    password: Option<Found<&'a str>>,
    secret: Option<Found<&'a str>>,
    database: Option<Found<&'a str>>,
    host: Option<Found<&'a str>>,
    method: Option<Found<String>>,
    command: Option<Found<&'a str>>,
}

impl<'a> Checker<'a> {
    pub fn read(
        at: At,
        listener: &'a Listener,
        section: &'a LdirectordSection<'a>,
        globals: &LdirectordSection<'_>,
    ) -> Self {
        let named = |name: &str| SERVICES.into_iter().find(|(known, ..)| *known == name);
        let by_port = SERVICES.into_iter().find(|(_, port, ..)| Some(*port) == listener.port());
        let by_port = Found { value: by_port.unwrap_or(SERVICES[SERVICES.len() - 1]), at };
        let service = section.value("service", |setting| named(setting.text())).unwrap_or(by_port);
        let checktype = section.value("checktype", |setting| {
            if setting.text().starts_with(|c: char| c.is_ascii_digit()) {
                // Only the probes between the negotiations test anything then.
                if service.value.0 == "none" {
                    return Some("connect");
                }
                section.ledger.change(setting.at, "every probe negotiates, instead of every nth");
                return Some("negotiate");
            }
            CHECK_TYPES.into_iter().find(|known| *known == setting.text())
        });
        let checktype = checktype.unwrap_or(Found { value: "negotiate", at });
        let port = section.number("checkport", 1).and_then(|port| u16::try_from(port.value).ok());
        Self {
            at,
            section,
            listener,
            checktype,
            service,
            port,
            timing: timing(checktype.value, section, globals),
            exchange: CheckExchange {
                request: section.text("request"),
                receive: section.text("receive"),
            },
            login: section.text("login"),
            password: section.text("passwd"),
            secret: section.text("secret"),
            database: section.text("database"),
            host: section.text("virtualhost"),
            method: section.text("httpmethod").map(|it| it.map(str::to_ascii_uppercase)),
            command: section.text("checkcommand"),
        }
    }

    /// Returns the check of a real server whose line names `port`. Passwords go into `secrets`.
    pub fn check(
        &self,
        port: u16,
        exchange: CheckExchange<'_>,
        secrets: &mut BTreeMap<String, String>,
    ) -> Option<Check> {
        let ledger = self.section.ledger;
        let (_, default_port, ..) = self.service.value;
        let probed = self.port.or([port, default_port].into_iter().find(|port| *port != 0));
        let mut check = match self.checktype.value {
            "connect" if !self.listener.is_udp() => Check::new(self.at, "tcp", probed),
            "connect" | "ping" => Check::new(self.at, "ping", None),
            "external" => Check::running(self.at, self.external(port)?, probed),
            "negotiate" => self.negotiation(probed, exchange, secrets)?,
            "external-perl" => {
                let note = "Perl modules are not loaded, so the servers are not checked: make it a \
                    program, for a check of type \"script\"";
                ledger.refuse(self.checktype.at, note);
                return None;
            }
            _ => return None,
        };
        check.set_timing(self.timing, ledger);
        Some(check)
    }

    /// ldirectord passes the virtual address and port, and the server's.
    fn external(&self, port: u16) -> Option<ImportedCommand> {
        let program = command::quote(self.command?.value);
        let service = match self.listener {
            Listener::Mark { mark, .. } => format!("{mark} 0"),
            listener => format!("{} {}", listener.first_address()?, listener.port().unwrap_or(0)),
        };
        Some(ImportedCommand::as_root(format!("{program} {service} $LVS_ADDRESS {port}")))
    }

    fn negotiation(
        &self,
        port: Option<u16>,
        CheckExchange { request, receive }: CheckExchange<'_>,
        secrets: &mut BTreeMap<String, String>,
    ) -> Option<Check> {
        let ledger = self.section.ledger;
        let (name, _, kind, has_tls) = self.service.value;
        let is_udp = self.listener.is_udp();
        let kind = if name == "simpletcp" && is_udp { "udp" } else { kind };
        let mut check = Check::new(self.at, Some(kind).filter(|kind| !kind.is_empty())?, port);
        let keys = &mut check.keys;
        if has_tls {
            keys.set("tls", true);
        }
        let request = request.map(|it| it.map(|text| text.trim_prefix('/')));
        match (name, kind) {
            (_, "http") => self.http(keys, request, receive),
            (_, "dns") => self.dns(keys, request, receive),
            (_, "mysql" | "postgresql") => {
                self.log_in(keys, secrets);
                if self.login.is_some() {
                    keys.put("database", self.database).put("query", request);
                }
            }
            (_, "ftp" | "ldap") => {
                self.log_in(keys, secrets);
                if let Some(receive) = receive {
                    let note = "the check logs in, but fetches nothing to compare: use a script";
                    ledger.refuse(receive.at, note);
                } else if let Some(request) = request {
                    ledger
                        .refuse(request.at, "the check logs in, but fetches nothing: use a script");
                }
            }
            (_, "pop3" | "imap" | "radius") => self.log_in(keys, secrets),
            (_, "sip") => {
                keys.set("transport", if is_udp { "udp" } else { "tcp" });
                let note = "any response below 500 passes, not only 200: use `steps` or a script";
                ledger.refuse(self.service.at, note);
            }
            ("simpletcp", _) => {
                let step = |key: &str, text: String| {
                    OutputValue::Inline(vec![(key.to_owned(), text.into())])
                };
                let send = request.map(|text| step("send", text.value.replace("\\n", "\n")));
                let expect = step("expect", from_perl(receive.map_or(".", |it| it.value)));
                if !is_udp {
                    ledger.note(
                        "A simpletcp check does not close its side after the request. A server \
                         that waits for that needs a script check.",
                    );
                }
                keys.set("steps", send.into_iter().chain([expect]).collect::<Vec<_>>());
            }
            ("oracle", _) => {
                ledger
                    .refuse(self.service.at, "the check only connects: use a script with sqlplus");
            }
            _ => {}
        }
        Some(check)
    }

    fn http(
        &self,
        keys: &mut OutputTable,
        request: Option<Found<&str>>,
        receive: Option<Found<&str>>,
    ) {
        let (name, ..) = self.service.value;
        if let Some(url) = request.filter(|it| name != "http_proxy" && it.value.starts_with("http"))
            && url.value.contains("://")
        {
            let note = "a whole URL is not translated: set the check's `path`, `port` and \
                `connect_address`";
            self.section.ledger.refuse(url.at, note);
        }
        let slash = if name == "http_proxy" { "" } else { "/" };
        keys.put("path", request.map(|it| it.map(|path| url_path(&format!("{slash}{path}")))));
        let method = self.method.clone().filter(|method| method.value != "GET");
        let body = receive.map(|it| it.map(from_perl_whole_text));
        keys.put("host", self.host).put("method", method).put("body", body);
        keys.set("follow_redirects", true);
        self.section.ledger.note(
            "HTTP checks search only the first 64 KB, follow no redirect to another machine, and \
             add an unusual port to `Host`. Try them with `lvs-agent check cluster.toml`.",
        );
    }

    /// ldirectord matches a pattern with the A or PTR records. Only a literal one can be an answer.
    fn dns(
        &self,
        keys: &mut OutputTable,
        request: Option<Found<&str>>,
        receive: Option<Found<&str>>,
    ) {
        let reverse = request.and_then(|name| match name.value.parse().ok()? {
            IpAddr::V4(address) => {
                let [a, b, c, d] = address.octets();
                Some(name.map(|_| format!("{d}.{c}.{b}.{a}.in-addr.arpa")))
            }
            IpAddr::V6(_) => None,
        });
        keys.set("name", ".").put("name", request);
        let is_reverse = reverse.is_some();
        if is_reverse {
            keys.put("name", reverse).set("record", "PTR");
        }
        if matches!(self.listener, Listener::Ports { .. }) && !self.listener.is_udp() {
            keys.set("transport", "tcp");
        }
        let Some(receive) = receive else { return };
        let literal = receive.value.trim_matches(['^', '$']).replace("\\.", ".");
        // A single label is a pattern for the start of a name.
        let is_name = literal.contains('.')
            && literal.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
        if literal.parse::<IpAddr>().is_ok() || (is_reverse && is_name) {
            keys.set_at("answer", literal, receive.at);
            self.section.ledger.note(
                "A DNS check's `answer` must equal a whole record, where `receive` could match a \
                 part of one.",
            );
        } else {
            let note =
                "any successful response passes: `answer` takes a whole record, not a pattern";
            self.section.ledger.refuse(receive.at, note);
        }
    }

    fn log_in(&self, keys: &mut OutputTable, secrets: &mut BTreeMap<String, String>) {
        let (service, _, kind, _) = self.service.value;
        let mut file = |stem: &str, secret: Found<&str>| {
            self.section.ledger.change(secret.at, "it is in a file, which --output-dir writes");
            secret.map(|text| format!("{SECRETS_DIRECTORY}/{}", secret_file(stem, text, secrets)))
        };
        let needs_password = !matches!(kind, "mysql" | "postgresql");
        if let Some(login) = self.login.filter(|_| self.password.is_some() || !needs_password) {
            let stem = format!("{service}-{}.password", login.value);
            keys.put("user", Some(login));
            keys.put("password_file", self.password.map(|password| file(&stem, password)));
        } else if let Some(login) = self.login {
            let note = "without `passwd`, the check does not log in: set both or neither";
            self.section.ledger.refuse(login.at, note);
        }
        let secret = self.secret.filter(|_| kind == "radius");
        keys.put("secret_file", secret.map(|secret| file("radius.secret", secret)));
    }
}

/// Stores a secret, and returns the name of its file.
fn secret_file(stem: &str, secret: &str, secrets: &mut BTreeMap<String, String>) -> String {
    let stem = names::valid(stem).unwrap_or_default();
    let mut name = stem.clone();
    for number in 2_usize.. {
        if *secrets.entry(name.clone()).or_insert_with(|| secret.to_owned()) == secret {
            break;
        }
        name = format!("{stem}.{number}");
    }
    name
}

/// Each timeout falls back on the other, and a service's settings on the global ones.
fn timing(
    checktype: &str,
    section: &LdirectordSection<'_>,
    globals: &LdirectordSection<'_>,
) -> CheckTiming {
    let both = |key| [section.number(key, 1), globals.number(key, 1)];
    let [connect, global_connect] = both("checktimeout");
    let [talk, global_talk] = both("negotiatetimeout");
    let timeout_s = match checktype {
        "negotiate" => {
            talk.or(connect).or(global_talk).or(global_connect).map_or(30, |it| it.value)
        }
        _ => connect.or(talk).or(global_connect).or(global_talk).map_or(5, |it| it.value),
    };
    let [mut own_interval, interval] = both("checkinterval");
    if !globals.switch("fork").is_some_and(|forks| forks.value)
        && let Some(own) = own_interval.take()
    {
        section.ledger.ignore(own.at, "a service has its own interval only with fork=yes");
    }
    let interval = Duration::from_secs(own_interval.or(interval).map_or(10, |it| it.value).into());
    let count = |key| both(key).into_iter().flatten().next().map_or(1, |it| i64::from(it.value));
    // `checkcount` is the number of echo requests in one probe.
    let failures = count("failurecount");
    let attempts = count("checkcount");
    let fall = if checktype == "ping" { failures.saturating_mul(attempts) } else { failures };
    CheckTiming { interval, timeout: Duration::from_secs(timeout_s.into()), retry: interval, fall }
}
