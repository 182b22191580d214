//! Translates `virtual_server` and `real_server` to services.

use super::{
    check::{CheckedServer, Inherited},
    globals::{Globals, MailSubject},
    listeners::Endpoints,
    node::Node,
    script,
    track::TrackDefinitions,
    words,
};
use crate::{
    ImportError,
    ledger::{At, ITEM_BYTES, SERVICE_BYTES},
    plan::{Hook, Listener, Server, Service, mask_length},
    table::{OutputTable, OutputValue},
};
use lvs_model::{ForwardMethod, Protocol, Tunnel, TunnelChecksum};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    time::Duration,
};

const NO_HOOKS_AT_STOP: &str = "`quorum_down` and `notify_down` would not run when the agent \
    stops: remove `omega`, and run them from ExecStopPost= in a drop-in of the agent's unit";

const SCHEDULERS: [&str; 14] =
    ["rr", "wrr", "lc", "wlc", "lblc", "lblcr", "sh", "mh", "dh", "fo", "ovf", "sed", "nq", "twos"];
const DEFAULT_PERSISTENCE_S: i64 = 360;
const MAX_PERSISTENCE_S: i64 = 31 * 86_400;
const MAX_WEIGHT: i64 = i32::MAX as i64;

pub(super) fn read<'a>(
    root: Node<'a>,
    globals: &Globals<'a>,
    definitions: &TrackDefinitions<'a>,
) -> Result<Vec<Service>, ImportError> {
    let groups = groups(root)?;
    let mut used = BTreeSet::new();
    let mut services = Vec::<Service>::new();
    let mut known = BTreeMap::<Listener, usize>::new();
    for block in root.all("virtual_server") {
        let single = Endpoints::of_server(block.args());
        let group = block.args().get(1).filter(|_| block.arg() == Some("group"));
        let group = group.and_then(|name| groups.get_key_value(name.as_str()));
        used.extend(group.map(|(name, _)| *name));
        let Some(endpoints) = group.map(|(_, (_, endpoints))| endpoints).or(single.as_ref()) else {
            block.ignore("its address, port, mark or group is invalid");
            continue;
        };
        let server = VirtualServerBlock { block, endpoints, globals, definitions };
        for service in server.services(group.map(|(name, _)| *name))? {
            match known.entry(service.listener.clone()) {
                Entry::Vacant(entry) => {
                    entry.insert(services.len());
                    services.push(service);
                }
                Entry::Occupied(entry) => {
                    block.change(
                        "an earlier block has the same service. As in IPVS, its settings count and \
                         it gets these servers too",
                    );
                    let earlier = &mut services[*entry.get()];
                    block.ledger.spend(block.at(), earlier.servers.len() * ITEM_BYTES)?;
                    earlier.add_servers(service.servers, block.ledger);
                    earlier.hooks.extend(service.hooks);
                }
            }
        }
    }
    for (_, (block, _)) in groups.iter().filter(|(name, _)| !used.contains(*name)) {
        block.ignore("no virtual server uses it");
    }
    Ok(services)
}

fn groups(root: Node<'_>) -> Result<BTreeMap<&str, (Node<'_>, Endpoints)>, ImportError> {
    let mut groups = BTreeMap::new();
    for block in root.all("virtual_server_group") {
        let mut endpoints = Endpoints::default();
        for line in block.lines() {
            block.ledger.spend(line.at(), endpoints.add_line(line) * ITEM_BYTES)?;
        }
        match block.arg().filter(|name| !endpoints.is_empty() && !groups.contains_key(name)) {
            Some(name) => {
                groups.insert(name, (block, endpoints));
            }
            None => block.ignore("it needs an entry, and a name that no earlier group has"),
        }
    }
    Ok(groups)
}

struct VirtualServerBlock<'a, 'c> {
    block: Node<'a>,
    endpoints: &'c Endpoints,
    globals: &'c Globals<'a>,
    definitions: &'c TrackDefinitions<'a>,
}

/// A real server with the settings that lvs-agent has only per service.
struct RealServer {
    server: Server,
    weight: i64,
    inhibit: Option<At>,
}

impl<'a> VirtualServerBlock<'a, '_> {
    /// Returns one service per listener.
    fn services(&self, group: Option<&str>) -> Result<Vec<Service>, ImportError> {
        let block = self.block;
        let forward = block.value("lb_kind lvs_method", forward_method).map(|it| it.value);
        let mut servers = self.real_servers(forward.unwrap_or(ForwardMethod::Nat));
        let is_ipv6 = self.family(&servers);
        servers.retain(|RealServer { server, .. }| self.is_reachable(server, is_ipv6));
        if servers.is_empty() {
            block.ignore("it has no valid real server");
            return Ok(Vec::new());
        }
        let protocol = self.protocol();
        if forward.is_none() && servers.iter().any(|it| it.server.forward == ForwardMethod::Nat) {
            block.change("without a valid lb_kind it uses NAT, as in keepalived");
        }
        self.globals.read_alert(block, MailSubject::Service);
        let name = block.word("snmp_name").map(|name| name.value).or(group);
        let mut keys = self.scheduling(protocol);
        let persistence = self.persistence(is_ipv6);
        self.quorum(&mut keys, servers.iter().map(|server| server.weight).sum());
        let inhibit = self.inhibit(&servers);
        let sorry = self.sorry_server(forward).filter(|server| self.is_reachable(server, is_ipv6));
        let hooks = hooks(block, "quorum_up", "quorum_down", self.globals);
        let mut all_hooks = hooks.iter().chain(servers.iter().flat_map(|it| &it.server.hooks));
        let has_down_hook = all_hooks.any(|hook| hook.event == "on_down");
        for node in block.all("omega") {
            if has_down_hook {
                node.refuse(NO_HOOKS_AT_STOP);
            } else {
                node.change("dropped: stopping the agent does not count as a server's failure");
            }
        }
        let items = servers.iter().map(|it| 1 + it.server.checks.len()).sum::<usize>();
        block.ledger.spend(block.at(), self.endpoints.address_count() * ITEM_BYTES)?;
        let mut services = Vec::new();
        for listener in self.endpoints.listeners(protocol, is_ipv6.unwrap_or(false)) {
            block.ledger.spend(block.at(), SERVICE_BYTES + items * 4 * ITEM_BYTES)?;
            let mut service = Service {
                name: name.unwrap_or_default().to_owned(),
                keys: keys.clone(),
                persistence: persistence.clone(),
                inhibit,
                // keepalived runs each command once, however many listeners there are.
                hooks: if services.is_empty() { hooks.clone() } else { Vec::new() },
                ..Service::new(block.at(), listener)
            };
            let copy = |RealServer { server, .. }: &RealServer| {
                let hooks = if services.is_empty() { server.hooks.clone() } else { Vec::new() };
                Server { hooks, ..server.clone() }
            };
            service.add_servers(servers.iter().map(copy), block.ledger);
            if let Some(sorry) = &sorry {
                service.set_sorry_server(sorry.clone(), block.ledger);
            }
            services.push(service);
        }
        Ok(services)
    }

    /// Returns whether the service is IPv6. `None` if its addresses are of both families.
    fn family(&self, servers: &[RealServer]) -> Option<bool> {
        let given = |node: Node<'a>| node.arg().filter(|it| ["inet", "inet6"].contains(it));
        let given = self.block.value("ip_family", given).map(|family| family.value == "inet6");
        if self.endpoints.address_count() > 0 {
            return self.endpoints.family();
        }
        let mut servers = servers.iter().map(|real| &real.server);
        let direct = servers.clone().find(|it| !matches!(it.forward, ForwardMethod::Tun(_)));
        let of_direct = direct.map(|server| server.address.is_ipv6());
        Some(given.or(of_direct).unwrap_or_else(|| servers.all(|it| it.address.is_ipv6())))
    }

    fn is_reachable(&self, server: &Server, is_ipv6: Option<bool>) -> bool {
        let is_reachable = matches!(server.forward, ForwardMethod::Tun(_))
            || is_ipv6.is_none_or(|is_ipv6| is_ipv6 == server.address.is_ipv6());
        if !is_reachable {
            self.block.ledger.ignore(server.at, "only a tunnel reaches another address family");
        }
        is_reachable
    }

    fn protocol(&self) -> Protocol {
        let parse = |node: Node<'_>| match node.arg()?.to_ascii_uppercase().as_str() {
            "TCP" => Some(Protocol::Tcp),
            "UDP" => Some(Protocol::Udp),
            "SCTP" => Some(Protocol::Sctp),
            _ => None,
        };
        let given = self.block.value("protocol", parse);
        match (given, self.endpoints.address_count()) {
            (Some(given), 0) => self.block.ledger.ignore(given.at, "a mark matches all protocols"),
            (None, 1..) => {
                self.block.change("without a valid protocol it is UDP, as in keepalived")
            }
            _ => {}
        }
        given.map_or(Protocol::Udp, |given| given.value)
    }

    fn scheduling(&self, protocol: Protocol) -> OutputTable {
        let block = self.block;
        let known = |node: Node<'a>| node.arg().filter(|name| SCHEDULERS.contains(name));
        let given = block.value("lb_algo lvs_sched", known);
        let scheduler = given.map_or("wlc", |given| given.value);
        let mut keys = OutputTable::new(block.at());
        keys.set("scheduler", scheduler).put("scheduler", given);
        let mut flags = BTreeSet::new();
        for node in block.all("flag-1 flag-2 flag-3 sh-port sh-fallback mh-port mh-fallback") {
            let is_generic = node.keyword().starts_with("flag-");
            let follows = block.all("lb_algo lvs_sched").any(|it| it.is_before(node));
            if is_generic || (follows && node.keyword().starts_with(&format!("{scheduler}-"))) {
                flags.insert(node.keyword());
            } else {
                node.ignore("it must follow the line that selects its scheduler");
            }
        }
        if !flags.is_empty() {
            keys.set("scheduler_flags", Vec::from_iter(flags));
        }
        match block.last("ops") {
            Some(node) if protocol != Protocol::Udp && self.endpoints.address_count() > 0 => {
                node.ignore("one-packet scheduling needs UDP");
            }
            node => {
                keys.put("one_packet", node.map(|node| node.found(true)));
            }
        }
        keys
    }

    fn persistence(&self, is_ipv6: Option<bool>) -> Option<OutputTable> {
        let block = self.block;
        let timeout = block.value("persistence_timeout", |node| match node.arg() {
            Some(word) => word.parse().ok().filter(|it| (0..=MAX_PERSISTENCE_S).contains(it)),
            None => Some(DEFAULT_PERSISTENCE_S),
        });
        let timeout = timeout.filter(|timeout| timeout.value > 0);
        let (key, host) =
            if is_ipv6 == Some(true) { ("ipv6_prefix", 128) } else { ("ipv4_prefix", 32) };
        let prefix = block.value("persistence_granularity", |node| match host {
            128 => node.arg()?.parse().ok().filter(|length| (1..=host).contains(length)),
            _ => mask_length(node.arg()?),
        });
        let engine = block.word("persistence_engine");
        if timeout.is_none() && prefix.is_none() && !self.endpoints.has_all_ports() {
            if let Some(engine) = engine {
                block.ledger.ignore(engine.at, "the service is not persistent");
            }
            return None;
        }
        let seconds = timeout.map_or(DEFAULT_PERSISTENCE_S, |timeout| timeout.value);
        let mut keys =
            OutputTable::new(timeout.map_or(block.at().first_line(), |timeout| timeout.at));
        keys.set("timeout", Duration::from_secs(seconds.unsigned_abs()));
        keys.put(key, prefix.filter(|prefix| prefix.value != host)).put("engine", engine);
        Some(keys)
    }

    /// keepalived lowers a quorum that the servers cannot reach. A quorum of 1 needs no key.
    fn quorum(&self, keys: &mut OutputTable, total_weight: i64) {
        let quorum = self.block.number("quorum", 1..=i64::from(u32::MAX));
        let hysteresis = self.block.number("hysteresis", 0..=i64::from(u32::MAX));
        let quorum = quorum.map(|quorum| quorum.map(|weight| weight.min(total_weight)));
        if let Some(quorum) = quorum.filter(|quorum| quorum.value > 1) {
            let hysteresis = hysteresis.map(|it| it.map(|margin| margin.min(quorum.value - 1)));
            keys.put("quorum", Some(quorum));
            keys.put("quorum_hysteresis", hysteresis.filter(|margin| margin.value > 0));
        }
    }

    fn inhibit(&self, servers: &[RealServer]) -> Option<At> {
        let at = servers.iter().find_map(|server| server.inhibit)?;
        if servers.iter().any(|it| it.inhibit.is_none() && !it.server.checks.is_empty()) {
            let note = "the service's other servers would keep their connections too when they \
                fail: set it for all or for none";
            self.block.ledger.refuse(at, note);
        }
        Some(at)
    }

    fn sorry_server(&self, forward: Option<ForwardMethod>) -> Option<Server> {
        let own = self.block.value("sorry_server_lvs_method", forward_method).map(|it| it.value);
        let found = self.block.value("sorry_server", |node| words::endpoint(node.args()))?;
        let (address, port) = found.value;
        let forward = own.or(forward);
        Some(Server::new(found.at, address, port, forward.unwrap_or(ForwardMethod::Nat)))
    }

    fn real_servers(&self, forward: ForwardMethod) -> Vec<RealServer> {
        let of_service = Inherited::DEFAULT.in_server(self.block);
        let weight = self.block.number("weight", 1..=MAX_WEIGHT).map_or(1, |weight| weight.value);
        let inhibit = self.block.last("inhibit_on_failure").map(Node::at);
        let mut seen = BTreeSet::new();
        let real_server = |block: Node<'a>| {
            let endpoint = words::endpoint(block.args()).filter(|endpoint| seen.insert(*endpoint));
            let Some((address, port)) = endpoint else {
                block.ignore("its address or port is invalid, or an earlier real server has both");
                return None;
            };
            let own = block.value("lvs_method", forward_method);
            let mut server =
                Server::new(block.at(), address, port, own.map_or(forward, |it| it.value));
            let weight = block.number("weight", 0..=MAX_WEIGHT).map_or(weight, |own| own.value);
            limits(block, weight, &mut server.keys);
            server.name = block.word("snmp_name").map_or_default(|name| name.value.to_owned());
            let globals = self.globals;
            let definitions = self.definitions;
            let inherited = of_service.in_server(block);
            let target = CheckedServer {
                address,
                port: server.port,
                inherited,
                of_service,
                globals,
                definitions,
            };
            server.checks = target.checks(block);
            server.hooks = hooks(block, "notify_up", "notify_down", globals);
            if server.checks.is_empty() {
                block.accept("smtp_alert");
            } else {
                globals.read_alert(block, MailSubject::Server);
            }
            let inhibit = match block.switch("inhibit_on_failure") {
                Some(true) => block.last("inhibit_on_failure").map(Node::at),
                Some(false) => None,
                None => inhibit,
            };
            Some(RealServer { server, weight, inhibit })
        };
        self.block.all("real_server").filter_map(real_server).collect()
    }
}

/// Sets a server's weight and connection limits.
fn limits(block: Node<'_>, weight: i64, keys: &mut OutputTable) {
    if weight > i64::from(u16::MAX) {
        let note = "the weight is cut to 65535: scale all weights of the service down";
        block.ledger.refuse(block.at().first_line(), note);
    }
    if weight != 1 {
        keys.set("weight", OutputValue::Number(weight.min(u16::MAX.into())));
    }
    for (keyword, key) in [("uthreshold", "upper_threshold"), ("lthreshold", "lower_threshold")] {
        keys.put(key, block.number(keyword, 0..=i64::from(u32::MAX)).filter(|it| it.value != 0));
    }
}

fn hooks(
    block: Node<'_>,
    up: &'static str,
    down: &'static str,
    globals: &Globals<'_>,
) -> Vec<Hook> {
    let hook = |(keyword, event): (&'static str, &'static str)| {
        let node = block.first(keyword)?;
        let command = script::notification(node, globals.scripts, None)?;
        let director = Some(globals.director);
        Some(Hook { at: node.at(), director, event, command, is_for_sync: false })
    };
    [(up, "on_up"), (down, "on_down")].into_iter().filter_map(hook).collect()
}

/// Reads `NAT`, `DR` or `TUN [type TYPE] [port PORT] [CHECKSUM]`.
fn forward_method(node: Node<'_>) -> Option<ForwardMethod> {
    match node.arg()? {
        "NAT" => Some(ForwardMethod::Nat),
        "DR" => Some(ForwardMethod::Dr),
        "TUN" => {
            let tunnel = tunnel(&node.args()[1..]);
            if tunnel.is_none() {
                node.change("as in keepalived, invalid options leave an IPIP tunnel");
            }
            Some(ForwardMethod::Tun(tunnel.unwrap_or(Tunnel::Ipip)))
        }
        "FNAT" | "FULLNAT" => {
            node.refuse("FULLNAT needs a patched kernel, so this is plain NAT: see `source_nat`");
            Some(ForwardMethod::Nat)
        }
        _ => None,
    }
}

fn tunnel(options: &[String]) -> Option<Tunnel> {
    let mut kind = "ipip";
    let mut port = None;
    let mut checksum = TunnelChecksum::None;
    let mut options = options.iter().map(String::as_str);
    while let Some(option) = options.next() {
        match option {
            "type" => kind = options.next()?,
            "port" => port = Some(options.next()?.parse().ok().filter(|port: &u16| *port != 0)?),
            "nocsum" => checksum = TunnelChecksum::None,
            "csum" => checksum = TunnelChecksum::Full,
            "remcsum" => checksum = TunnelChecksum::Remote,
            _ => return None,
        }
    }
    match (kind, port, checksum) {
        ("ipip", None, TunnelChecksum::None) => Some(Tunnel::Ipip),
        ("gre", None, TunnelChecksum::None | TunnelChecksum::Full) => Some(Tunnel::Gre(checksum)),
        ("gue", Some(port), _) => Some(Tunnel::Gue { port, checksum }),
        _ => None,
    }
}
