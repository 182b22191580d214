//! Translates a `virtual` section to a service.

use super::{
    check::{CheckExchange, Checker, well_known_port},
    syntax::{Directive, LdirectordSection, Virtual},
};
use crate::{
    ImportError,
    command::ImportedCommand,
    ledger::{At, Found, ITEM_BYTES, SERVICE_BYTES},
    lookup::Lookup,
    plan::{Hook, Listener, Server, Service, address_range, mask_length},
    table::OutputTable,
};
use lvs_model::{ForwardMethod, Protocol, Tunnel};
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// The most addresses in one `real` line.
const MAX_RANGE: usize = 4096;

pub(super) struct Translator<'a> {
    pub lookup: Lookup<'a>,
    pub globals: &'a LdirectordSection<'a>,
    /// The director whose file it is; `None` for all.
    pub director: Option<usize>,
    /// The contents of password files, by file name.
    pub secrets: &'a mut BTreeMap<String, String>,
}

/// A `real` line.
struct Real<'a> {
    addresses: Vec<IpAddr>,
    port: u16,
    forward: ForwardMethod,
    keys: OutputTable,
    exchange: Option<CheckExchange<'a>>,
}

impl Translator<'_> {
    pub fn service(&mut self, service: &Virtual<'_>) -> Result<Option<Service>, ImportError> {
        let Virtual { header, section } = service;
        let ledger = self.lookup.ledger;
        ledger.carry(header.at);
        let Some(listener) = self.listener(header, section) else { return Ok(None) };
        ledger.spend(header.at, SERVICE_BYTES)?;
        let mut service = Service::new(header.at, listener.clone());
        service.name = section.text("servicename").map_or_default(|it| it.value.to_owned());
        scheduling(section, &mut service);
        let quiescent = section.switch("quiescent").or(self.globals.switch("quiescent"));
        service.inhibit = quiescent.filter(|quiescent| quiescent.value).map(|it| it.at);
        service.hooks = self.fallback_command(section, &listener);
        let checker = Checker::read(header.at.first_line(), &listener, section, self.globals);
        let mut servers = BTreeMap::new();
        for setting in section.all("real real6") {
            if checker.checktype.value == "off" {
                ledger.ignore(setting.at, "with checktype=off no server is added");
                continue;
            }
            let Some(real) = self.real(setting, listener.is_ipv6()) else { continue };
            ledger.spend(setting.at, real.addresses.len() * 8 * ITEM_BYTES)?;
            let exchange = real.exchange.unwrap_or(checker.exchange);
            let check = checker.check(real.port, exchange, self.secrets);
            for address in real.addresses {
                let mut server = Server::new(setting.at, address, real.port, real.forward);
                server.keys.extend(&real.keys);
                server.checks.extend(check.clone());
                if let Some(earlier) = servers.insert((address, real.port), server) {
                    ledger.ignore(earlier.at, "a later line replaces this server");
                }
            }
        }
        let mut servers: Vec<Server> = servers.into_values().collect();
        servers.sort_by_key(|server| server.at);
        service.add_servers(servers, ledger);
        if let Some(sorry) = self.fallback(section, listener.is_ipv6()) {
            service.set_sorry_server(sorry, ledger);
        }
        Ok(Some(service))
    }

    fn listener(&self, header: &Directive, section: &LdirectordSection<'_>) -> Option<Listener> {
        let is_ipv6 = header.key == "virtual6";
        let word = first_word(&header.value);
        let protocol = section.value("protocol", |setting| match first_word(&setting.value) {
            "tcp" | "fwm" => Some(Protocol::Tcp),
            "udp" => Some(Protocol::Udp),
            _ => None,
        });
        if let Ok(mark) = word.parse() {
            return Some(Listener::Mark { mark, is_ipv6 });
        }
        let (host, Some(port)) = split_port(word) else {
            let note = "ldirectord refuses this too: write ADDRESS:PORT, or a firewall mark";
            self.lookup.ledger.refuse(header.at, note);
            return None;
        };
        let default = if matches!(port, "53" | "domain") { Protocol::Udp } else { Protocol::Tcp };
        let protocol = protocol.map_or(default, |protocol| protocol.value);
        let address = self.lookup.address(host, is_ipv6, header.at)?;
        let port = self.port(Some(port), header.at)?;
        Some(Listener::Ports { protocol, addresses: vec![address], ports: vec![port] })
    }

    /// Reads a port's number or name. It is 0 if absent.
    fn port(&self, text: Option<&str>, at: At) -> Option<u16> {
        let Some(text) = text else { return Some(0) };
        let by_name = || ["tcp", "udp"].into_iter().find_map(|it| self.lookup.files.port(it, text));
        let port = text.parse().ok().or_else(by_name).or_else(|| well_known_port(text));
        if port.is_none() {
            self.lookup.ledger.refuse(at, format!("`{text}` is not a port: write its number"));
        }
        port
    }

    /// Reads `ADDRESS[->LAST][:PORT] METHOD [WEIGHT] ["REQUEST", "RECEIVE"] [l:N] [u:N]`.
    fn real<'s>(&self, setting: &'s Directive, is_ipv6: bool) -> Option<Real<'s>> {
        let at = setting.at;
        let ledger = self.lookup.ledger;
        let (before, quoted) = setting.value.split_once('"').unwrap_or((&setting.value, ""));
        let (quoted, after) = quoted.rsplit_once('"').unwrap_or_default();
        let mut words = before.split_whitespace();
        let (hosts, port) = split_port(words.next().unwrap_or_default());
        let Some(forward) = words.next().and_then(forward_method) else {
            ledger.refuse(at, "ldirectord refuses this too: gate, masq or ipip must follow");
            return None;
        };
        let (first, last) = hosts.split_once("->").unwrap_or((hosts, ""));
        let first = self.lookup.address(first, is_ipv6, at)?;
        let last = if last.is_empty() { first } else { self.lookup.address(last, is_ipv6, at)? };
        let Some(addresses) = address_range(first, last, MAX_RANGE).filter(|all| !all.is_empty())
        else {
            ledger.refuse(at, format!("a range has 1 to {MAX_RANGE} addresses, lowest first"));
            return None;
        };
        let mut keys = OutputTable::new(at);
        for word in words.chain(after.split_whitespace()) {
            let (key, number, default) = match word.split_once(':') {
                Some(("u", number)) => ("upper_threshold", number, 0),
                Some(("l", number)) => ("lower_threshold", number, 0),
                _ => ("weight", word, 1),
            };
            let number = number.parse::<u32>().ok().filter(|number| *number != default);
            keys.put(key, number.map(|value| Found { value, at }));
        }
        let texts = quoted
            .split_once('"')
            .and_then(|(request, rest)| Some([request, rest.split_once('"')?.1]));
        let exchange = texts.map(|texts| {
            let [request, receive] =
                texts.map(|value| (!value.is_empty()).then_some(Found { value, at }));
            CheckExchange { request, receive }
        });
        Some(Real { addresses, port: self.port(port, at)?, forward, keys, exchange })
    }

    fn fallback(&self, section: &LdirectordSection<'_>, is_ipv6: bool) -> Option<Server> {
        let global = self.globals.text(if is_ipv6 { "fallback6" } else { "fallback" });
        let Found { value, at } = section.text("fallback fallback6").or(global)?;
        let mut words = value.split_whitespace();
        let (host, port) = split_port(words.next()?);
        let forward = words.next().and_then(forward_method).unwrap_or(ForwardMethod::Dr);
        let address = self.lookup.address(host, is_ipv6, at)?;
        section
            .ledger
            .note("A fallback server also answers while only servers of weight 0 are up.");
        Some(Server::new(at, address, self.port(port, at)?, forward))
    }

    /// ldirectord runs it with `start` when the last server fails, and `stop` when one returns.
    fn fallback_command(&self, section: &LdirectordSection<'_>, listener: &Listener) -> Vec<Hook> {
        let global = self.globals.text("fallbackcommand");
        let Some(Found { value, at }) = section.text("fallbackcommand").or(global) else {
            return Vec::new();
        };
        let service = match listener {
            Listener::Ports { protocol, addresses, ports } => {
                format!("{}:{} {protocol}", addresses[0], ports[0])
            }
            Listener::Mark { .. } => ":0 fwm".to_owned(),
        };
        let hook = |(event, action): (&'static str, &str)| Hook {
            at,
            director: self.director,
            event,
            command: ImportedCommand::as_root(format!("{value} {action} {service}")),
            is_for_sync: false,
        };
        [("on_down", "start"), ("on_up", "stop")].map(hook).into()
    }
}

fn first_word(text: &str) -> &str {
    text.split_whitespace().next().unwrap_or_default()
}

fn split_port(word: &str) -> (&str, Option<&str>) {
    match word.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (word, None),
    }
}

fn forward_method(word: &str) -> Option<ForwardMethod> {
    match word {
        "gate" => Some(ForwardMethod::Dr),
        "masq" => Some(ForwardMethod::Nat),
        "ipip" => Some(ForwardMethod::Tun(Tunnel::Ipip)),
        _ => None,
    }
}

fn scheduling(section: &LdirectordSection<'_>, service: &mut Service) {
    let keys = &mut service.keys;
    keys.set("scheduler", "wrr")
        .put("scheduler", section.text("scheduler").map(|it| it.map(first_word)));
    let flags = section.text("schedflags");
    keys.put("scheduler_flags", flags.map(|it| it.map(|all| all.split(',').collect::<Vec<_>>())));
    match section.switch("ops").filter(|ops| ops.value) {
        Some(ops) if !service.listener.is_udp() => section.ledger.ignore(ops.at, "it needs UDP"),
        ops => {
            keys.put("one_packet", ops);
        }
    }
    let (key, host) =
        if service.listener.is_ipv6() { ("ipv6_prefix", 128) } else { ("ipv4_prefix", 32) };
    let prefix = section.value("netmask", |it| mask_length(it.text()).or(it.text().parse().ok()));
    match (section.number("persistent", 0).filter(|timeout| timeout.value > 0), prefix) {
        (Some(timeout), prefix) => {
            let mut keys = OutputTable::new(timeout.at);
            keys.set("timeout", Duration::from_secs(timeout.value.into()));
            keys.put(key, prefix.filter(|prefix| prefix.value != host));
            service.persistence = Some(keys);
        }
        (None, Some(prefix)) => section.ledger.ignore(prefix.at, "the service is not persistent"),
        (None, None) => {}
    }
}
