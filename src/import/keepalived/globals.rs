//! Translates `global_defs` and `SSL`, and holds what the other blocks need from them.

use super::{
    node::Node,
    script::{ScriptHost, Scripts},
    words,
};
use crate::{
    ledger::Found,
    plan::{Group, mail_receiver},
    table::{OutputTable, OutputValue},
};
use lvs_config::MIN_ARP_LIMIT;
use std::{cell::RefCell, collections::BTreeSet, net::IpAddr, path::Path, time::Duration};

/// The `router_id` of keepalived's sample file, which many users keep.
const SAMPLE_ROUTER_ID: &str = "LVS_DEVEL";
const MAIL_KEYWORDS: &str =
    "smtp_server notification_email notification_email_from smtp_helo_name smtp_connect_timeout";

/// The subject of an alert mail.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MailSubject {
    Instance,
    Server,
    Service,
}

pub(super) struct Globals<'a> {
    /// The position of the director whose file this is.
    pub director: usize,
    pub scripts: Scripts<'a>,
    pub vrrp_version: i64,
    pub is_strict: bool,
    pub has_v2_checksum: bool,
    pub default_interface: Option<&'a str>,
    /// The keys that `SSL` gives to each `SSL_GET`.
    pub tls: OutputTable,
    vrrp_alerts: Option<bool>,
    checker_alerts: Option<bool>,
    alerts: RefCell<BTreeSet<MailSubject>>,
}

impl<'a> Globals<'a> {
    /// `defs` has the statements of all `global_defs` blocks.
    pub fn read(root: Node<'a>, defs: Node<'a>, director: usize, machine: ScriptHost<'a>) -> Self {
        refuse_other_group(defs, "vrrp_mcast_group4 vrrp_mcast_group6");
        refuse_other_down_timer(defs, "vrrp_down_timer_adverts");
        let alerts = defs.switch("smtp_alert");
        Self {
            director,
            scripts: Scripts::read(defs, machine),
            vrrp_version: defs.number("vrrp_version", 2..=3).map_or(2, |version| version.value),
            is_strict: defs.has("vrrp_strict"),
            has_v2_checksum: defs.switch("v3_checksum_as_v2").unwrap_or(false),
            default_interface: defs.word("default_interface").map(|name| name.value),
            tls: root.value("SSL", |block| Some(tls(block))).map_or_default(|it| it.value),
            vrrp_alerts: defs.switch("smtp_alert_vrrp").or(alerts),
            checker_alerts: defs.switch("smtp_alert_checker").or(alerts),
            alerts: RefCell::default(),
        }
    }

    /// Reads a block's `smtp_alert`. Only real servers send mail by default.
    pub fn read_alert(&self, block: Node<'_>, alert: MailSubject) {
        let default = match alert {
            MailSubject::Instance => self.vrrp_alerts.unwrap_or(false),
            MailSubject::Service => self.checker_alerts.unwrap_or(false),
            MailSubject::Server => self.checker_alerts.unwrap_or(true),
        };
        if block.switch("smtp_alert").unwrap_or(default) {
            self.alerts.borrow_mut().insert(alert);
        }
    }

    /// Builds the `[[notify]]` tables. Call it after all blocks are read.
    pub fn receivers(&self, defs: Node<'_>) -> Vec<OutputTable> {
        let fifos = [
            ("notify_fifo", vec!["vrrp", "lvs"]),
            ("vrrp_notify_fifo", vec!["vrrp"]),
            ("lvs_notify_fifo", vec!["lvs"]),
        ];
        let fifo = |(keyword, lines): (&'static str, Vec<&str>)| {
            let path = defs.word(keyword)?;
            if is_hidden(path.value) {
                let note = "the systemd unit hides this directory: move the FIFO to /run/lvs-agent";
                defs.ledger.refuse(path.at, note);
            }
            let mut table = OutputTable::new(path.at);
            table.set("fifo", path.value).set("lines", lines);
            Some(table)
        };
        self.mail(defs).into_iter().chain(fifos.into_iter().filter_map(fifo)).collect()
    }

    fn mail(&self, defs: Node<'_>) -> Option<OutputTable> {
        let kinds = |alert: &MailSubject| match alert {
            MailSubject::Instance => vec!["vip"],
            MailSubject::Server => vec!["server-down", "server-up"],
            MailSubject::Service => vec!["service"],
        };
        let kinds: Vec<&str> = self.alerts.borrow().iter().flat_map(kinds).collect();
        let to = defs.entries("notification_email").flat_map(Node::words);
        let mut to: Vec<&str> = to.map(String::as_str).collect();
        to.dedup();
        let server = defs.value("smtp_server", mail_server);
        let list = defs.last("notification_email");
        let (Some(server), Some(list), false) = (server, list, to.is_empty() || kinds.is_empty())
        else {
            let note = "no mail is sent: that needs smtp_server, a recipient, and smtp_alert or a \
                checked real server";
            defs.all(MAIL_KEYWORDS).for_each(|node| node.ignore(note));
            return None;
        };
        let note = "mails are sent once for the cluster, in lvs-agent's words, for all VIPs or \
            servers of a kind";
        defs.ledger.change(server.at, note);
        let from = defs.word("notification_email_from");
        let mut table = mail_receiver(server, from, list.found(to), kinds);
        let timeout = defs.period("smtp_connect_timeout");
        let timeout = timeout.filter(|timeout| timeout.value != Duration::from_secs(30));
        table.put("timeout", timeout.map(|it| it.map(|time| time.min(Duration::from_secs(60)))));
        table.put("helo", defs.word("smtp_helo_name"));
        Some(table)
    }
}

/// True if `PrivateTmp` or `ProtectHome` in the unit hides a file from the agent.
pub(super) fn is_hidden(path: &str) -> bool {
    let hidden = ["/tmp", "/var/tmp", "/home", "/root", "/run/user"];
    hidden.iter().any(|directory| Path::new(path).starts_with(directory))
}

fn mail_server(node: Node<'_>) -> Option<String> {
    let host = node.arg()?;
    Some(match node.args().get(1).and_then(|port| port.parse::<u16>().ok()) {
        Some(25) | None => host.to_owned(),
        Some(port) if host.contains(':') => format!("[{host}]:{port}"),
        Some(port) => format!("{host}:{port}"),
    })
}

fn tls(block: Node<'_>) -> OutputTable {
    for ca in block.all("ca") {
        ca.ignore(
            "keepalived does not verify servers' certificates. To do so, set `ca` in a check",
        );
    }
    let mut keys = OutputTable::new(block.at());
    let certificate = block.word("certificate");
    let key = block.word("key");
    if let Some(certificate) = certificate {
        keys.put("certificate", Some(certificate)).put("key", key.or(Some(certificate)));
    }
    keys
}

pub(super) fn router_id(defs: Node<'_>) -> Option<String> {
    let id = defs.word("router_id")?;
    defs.ledger.change(id.at, "it only serves as the node's name, if it is unique: see --node");
    (id.value != SAMPLE_ROUTER_ID).then(|| id.value.to_owned())
}

pub(super) fn refuse_other_group(block: Node<'_>, names: &'static str) {
    let standard: [IpAddr; 2] = [[224, 0, 0, 18].into(), [0xff02, 0, 0, 0, 0, 0, 0, 0x12].into()];
    for node in block.all(names) {
        match node.arg().and_then(words::address).filter(IpAddr::is_multicast) {
            Some(group) if standard.contains(&group) => {}
            Some(_) => node.refuse(
                "lvs-agent uses the standard multicast group. To run beside keepalived, remove this \
                 line there first",
            ),
            None => node.ignore("this is not a multicast address"),
        }
    }
}

pub(super) fn refuse_other_down_timer(block: Node<'_>, name: &'static str) {
    if let Some(count) = block.number(name, 1..=100).filter(|count| count.value != 3) {
        let note = "a master counts as down after three advertisements: adjust `interval` instead";
        block.ledger.refuse(count.at, note);
    }
}

/// Builds `[vrrp]` of agent.toml.
pub(super) fn vrrp_delays(defs: Node<'_>) -> OutputTable {
    let mut table = OutputTable::default();
    table.put("startup_delay", defs.seconds("vrrp_startup_delay"));
    table.put("delay_after_boot", defs.seconds("vrrp_delay_after_boot"));
    table
}

/// Turns the longest interval between gratuitous ARP frames into `arp_limit`.
pub(super) fn arp_limit(root: Node<'_>, defs: Node<'_>) -> Option<Found<u16>> {
    let of_groups = root.all("garp_group").filter_map(|group| group.seconds("garp_interval"));
    let intervals = of_groups.chain(defs.seconds("vrrp_garp_interval"));
    let longest = intervals.max_by_key(|interval| interval.value)?;
    let rate = Duration::from_secs(1).as_micros().checked_div(longest.value.as_micros())?;
    let rate = u16::try_from(rate).unwrap_or(u16::MAX);
    let limit = rate.max(MIN_ARP_LIMIT);
    let note = format!("`arp_limit` allows {limit} ARP frames in any second, also in a burst");
    root.ledger.change(longest.at, note);
    Some(longest.map(|_| limit))
}

/// Reads `lvs_timeouts` as the keys of `[ipvs]`.
pub(super) fn timeouts(defs: Node<'_>) -> OutputTable {
    let mut table = OutputTable::default();
    for node in defs.all("lvs_timeouts") {
        for pair in node.args().chunks(2) {
            let key = match pair[0].as_str() {
                "tcp" => Some("tcp_timeout"),
                "tcpfin" => Some("tcp_fin_timeout"),
                "udp" => Some("udp_timeout"),
                _ => None,
            };
            match key.zip(pair.get(1).and_then(|seconds| seconds.parse::<u32>().ok())) {
                Some((_, 0)) => {}
                Some((key, seconds)) => {
                    table.set_at(key, Duration::from_secs(seconds.into()), node.at());
                }
                None => node.change(format!("as in keepalived, `{}` is skipped", pair[0])),
            }
        }
    }
    table
}

/// Reads `lvs_sync_daemon`, or else an instance's `lvs_sync_daemon_interface`.
pub(super) fn connection_sync(
    root: Node<'_>,
    defs: Node<'_>,
    groups: &[Group],
) -> Option<OutputTable> {
    let of_instances = root.all("vrrp_instance").flat_map(|instance| {
        instance.all("lvs_sync_daemon_interface").map(move |node| (node, instance.arg()))
    });
    let mut all = defs.all("lvs_sync_daemon").map(|node| (node, None)).chain(of_instances);
    let (node, mut instance) = all.next()?;
    all.for_each(|(later, _)| later.ignore("an earlier line already starts the sync daemon"));
    let Some((interface, options)) = node.args().split_first() else {
        node.ignore("the interface is missing");
        return None;
    };
    let mut table = OutputTable::new(node.at());
    table.set("interface", interface);
    let mut id = None;
    let mut options = options.iter().map(String::as_str);
    while let Some(option) = options.next() {
        let mut number = || options.next().and_then(|word| word.parse::<i64>().ok());
        match option {
            "id" => id = number(),
            "maxlen" | "port" | "ttl" => {
                table.put(option, number().map(|number| node.found(number)));
            }
            "group" => {
                table.put(option, options.next().map(|group| node.found(group)));
            }
            "inst" => instance = options.next(),
            name => instance = instance.or(Some(name)),
        }
    }
    let group = groups.iter().find(|group| Some(group.name.as_str()) == instance);
    let vrid = group.and_then(Group::vrrp).and_then(|vrrp| vrrp.keys.get("vrid")).cloned();
    match id.map(OutputValue::Number).or(vrid).filter(|id| *id != OutputValue::Number(0)) {
        Some(id) => {
            table.set("id", id);
        }
        None => node.change("the sync ID is 1 instead of 0, which stands for any"),
    }
    Some(table)
}
