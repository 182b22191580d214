//! Interprets one ipvsadm command.

use super::{options::CommandOptions, program};
use clap::Parser;
use lvs_base::{io::port_names::PortNames, text::characters::Suspect};
use lvs_kernel::{Dest, DestKey, Family, ServiceKey, ServiceOptions};
use lvs_model::{
    ConnectionSync, ForwardMethod, Persistence, PersistenceEngine, Protocol, Scheduler,
    SchedulerFlags, Thresholds, Tunnel, TunnelChecksum, Weight,
};
use std::{
    net::{IpAddr, SocketAddrV4},
    time::Duration,
};

/// Resolves port and host names.
#[derive(Clone, Copy)]
pub struct Resolver<'a> {
    pub ports: &'a PortNames,
    /// Returns a host's addresses, or none if it is unknown.
    pub host: &'a dyn Fn(&str) -> Vec<IpAddr>,
}

/// A rule that a command adds.
pub(super) enum AddedRule {
    /// `-A`
    Service(ServiceKey, ServiceOptions),
    /// `-a`
    Dest(ServiceKey, DestKey, Dest),
}

/// The rules that a command removes.
#[derive(Clone, Copy)]
pub(super) enum RemovedRules {
    /// `-C`
    All,
    /// `-D`
    Service(ServiceKey),
    /// `-d`
    Dest(ServiceKey, DestKey),
}

/// The meaning of one command.
pub(super) enum ParsedCommand {
    Add(AddedRule),
    Remove(RemovedRules),
    /// Idle timeouts in seconds, in the order of [`TIMEOUTS`](lvs_model::ipvs::TIMEOUTS). 0
    /// leaves a timeout unchanged.
    Timeouts(Vec<u32>),
    /// `--start-daemon`
    Synchronise(ConnectionSync),
    /// A command whose effect cannot be known, with a short description.
    Unknown(String),
    /// The same for a removal.
    UnknownRemoval(String),
    /// Any other command, with a short description.
    Other(String),
}

/// The default of `ipvsadm -p`, although its manual says 300.
const DEFAULT_TIMEOUT_S: u64 = 360;

/// The options of commands that change global IPVS settings.
#[derive(Parser, Debug)]
#[command(no_binary_name = true, disable_help_flag = true, disable_version_flag = true)]
struct GlobalOptions {
    /// TCP, TCP after FIN and UDP timeouts, at most 31 days each.
    #[arg(
        long,
        num_args = 3,
        value_parser = clap::value_parser!(u32).range(..=31 * 86_400),
        conflicts_with = "start_daemon"
    )]
    set: Option<Vec<u32>>,
    /// Either value is accepted, since every director runs both daemons.
    #[arg(long, value_parser = ["master", "backup"])]
    start_daemon: Option<String>,
    #[arg(long, value_parser = lvs_config::value::interface)]
    mcast_interface: Option<String>,
    /// 0, the default, matches any ID.
    #[arg(long, default_value_t = 0)]
    syncid: u8,
    #[arg(long)]
    sync_maxlen: Option<u16>,
    #[arg(long)]
    mcast_group: Option<IpAddr>,
    #[arg(long)]
    mcast_port: Option<u16>,
    #[arg(long)]
    mcast_ttl: Option<u8>,
}

/// Parses a command: `ipvsadm` with options, or only the options as in a file for `ipvsadm -R`.
pub(super) fn read(words: &[String], names: &Resolver<'_>) -> Result<ParsedCommand, String> {
    interpret(words, names).map_err(|reason| {
        match words.iter().find_map(|word| Suspect::find(word)) {
            Some((_, suspect)) => format!("this line contains {suspect}"),
            None => reason,
        }
    })
}

fn interpret(words: &[String], names: &Resolver<'_>) -> Result<ParsedCommand, String> {
    let first = words.first().map_or("", String::as_str);
    let is_script = !first.starts_with('-');
    if is_script && program::restores(words) {
        return Err(
            "this command reads its rules from another file: pass that file to `lvs-agent ipvs \
             restore`"
                .to_owned(),
        );
    }
    if is_script && !program::runs(first, "ipvsadm") {
        if program::hides_rule(words.iter().map(String::as_str)) {
            return Err(format!(
                "cannot parse the rule after `{first:.80}`: write it as a plain ipvsadm command. \
                 {RUN_SCRIPT_HINT}"
            ));
        }
        return Ok(ParsedCommand::Other(format!("`{first:.80}` is not an ipvsadm rule")));
    }
    let words = &words[usize::from(is_script)..];
    let unknown = words.iter().find(|word| word.contains(['$', '`']));
    let options = CommandOptions::parse(words);
    let is_setting =
        |word: &&String| SETTINGS.contains(&word.split('=').next().unwrap_or_default());
    match (options.command(), unknown) {
        (None, _) if let Some(setting) = words.iter().find(is_setting) => match unknown {
            // The table is complete without this setting.
            Some(word) => Ok(ParsedCommand::Unknown(format!(
                "`ipvsadm {setting}`, because the value of `{word}` is unknown without running the \
                 script"
            ))),
            None => settings(words),
        },
        (Some("clear"), _) => Ok(ParsedCommand::Remove(RemovedRules::All)),
        // Scripts often delete rules before adding them, and in their `stop` action.
        (Some("delete-service" | "delete-server"), _) if is_script => {
            let unparsed = || {
                ParsedCommand::UnknownRemoval(
                    "a removal that cannot be parsed; only the script's additions are used"
                        .to_owned(),
                )
            };
            Ok(removal(&options, names).map_or_else(|_| unparsed(), ParsedCommand::Remove))
        }
        (
            Some("delete-service" | "delete-server" | "edit-service" | "edit-server" | "restore"),
            _,
        ) => Err(ONLY_ADDITIONS.to_owned()),
        (None | Some("add-service" | "add-server"), Some(word)) => Err(format!(
            "`{word:.80}`: the variable's value is unknown without running the script: set it to a \
             literal value on an earlier line. {RUN_SCRIPT_HINT}"
        )),
        (None | Some("add-service" | "add-server"), None) if let Some(fault) = &options.error => {
            Err(fault.clone())
        }
        (Some("add-service" | "add-server"), None) => {
            addition(&options, names).map(ParsedCommand::Add)
        }
        (None, None) if words.len() > 1 => Err(ONLY_ADDITIONS.to_owned()),
        (None | Some(_), _) => {
            let command = words.first().map_or("", String::as_str);
            Ok(ParsedCommand::Other(format!(
                "`{}` does not change the table",
                ["ipvsadm", command].join(" ").trim_end()
            )))
        }
    }
}

fn service_key(options: &CommandOptions<'_>, names: &Resolver<'_>) -> Result<ServiceKey, String> {
    let by_address = ["tcp-service", "udp-service", "sctp-service"].map(|name| options.text(name));
    let key =
        named_service(by_address, (options.number("fwmark-service")?, options.has("ipv6")), names)?;
    key.ok_or_else(|| "no service given: use -t, -u, --sctp-service or -f".to_owned())
}

fn addition(options: &CommandOptions<'_>, names: &Resolver<'_>) -> Result<AddedRule, String> {
    let key = service_key(options, names)?;
    if options.has("add-server") {
        return destination(options, &key, names).map(|(dest, to)| AddedRule::Dest(key, dest, to));
    }
    if options.has("real-server") {
        return Err("-A adds a service and takes no -r: use -a to add a server".to_owned());
    }
    Ok(AddedRule::Service(key, service_options(options, &key)?))
}

fn removal(options: &CommandOptions<'_>, names: &Resolver<'_>) -> Result<RemovedRules, String> {
    let key = service_key(options, names)?;
    if options.has("delete-service") {
        return Ok(RemovedRules::Service(key));
    }
    let (address, port) = real_server(options, &key, names)?;
    Ok(RemovedRules::Dest(key, DestKey { address, port: port.unwrap_or(key.port()) }))
}

fn settings(words: &[String]) -> Result<ParsedCommand, String> {
    let read = GlobalOptions::try_parse_from(words).map_err(|error| first_line(&error))?;
    if let Some(timeouts) = read.set {
        return Ok(ParsedCommand::Timeouts(timeouts));
    }
    let default = read.mcast_group.map_or_else(ConnectionSync::default, ConnectionSync::in_group);
    let sync = ConnectionSync {
        interface: read.mcast_interface,
        // A cluster needs a specific sync ID.
        id: if read.syncid == 0 { default.id } else { read.syncid },
        group: default.group,
        port: read.mcast_port.unwrap_or(default.port),
        ttl: read.mcast_ttl.unwrap_or(default.ttl),
        max_bytes: read.sync_maxlen.unwrap_or(default.max_bytes),
        ..default
    };
    Ok(ParsedCommand::Synchronise(sync.with_keys()))
}

const SETTINGS: [&str; 2] = ["--set", "--start-daemon"];
const ONLY_ADDITIONS: &str = "only commands that add a service (-A) or a server (-a) are supported";
const RUN_SCRIPT_HINT: &str =
    "Alternatively, run the script and restore the output of `ipvsadm -S -n`";

/// Returns the first line of clap's message, which names the option.
fn first_line(error: &clap::Error) -> String {
    let text = error.to_string();
    text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
}

/// Returns the service selected by `-t`, `-u`, `--sctp-service` (in that order) or `-f` with an
/// optional `-6`, or `None` if there is none.
///
/// # Errors
/// The address, port or mark is invalid.
pub fn named_service(
    by_address: [Option<&str>; 3],
    (mark, ipv6): (Option<u32>, bool),
    names: &Resolver<'_>,
) -> Result<Option<ServiceKey>, String> {
    let mut by_protocol =
        [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].into_iter().zip(by_address);
    if let Some((protocol, text)) = by_protocol.find_map(|(protocol, text)| Some((protocol, text?)))
    {
        let (address, port) = endpoint(text, protocol, names)?;
        return Ok(Some(ServiceKey::Address { protocol, address, port: port.unwrap_or(0) }));
    }
    match mark {
        Some(0) => Err("a firewall mark must be greater than 0".to_owned()),
        mark => Ok(mark.map(|mark| ServiceKey::Mark {
            mark,
            family: if ipv6 { Family::V6 } else { Family::V4 },
        })),
    }
}

/// Parses `ADDRESS`, `ADDRESS:PORT` or `[ADDRESS]:PORT`. Each part may be a name.
fn endpoint(
    text: &str,
    protocol: Protocol,
    names: &Resolver<'_>,
) -> Result<(IpAddr, Option<u16>), String> {
    if let Ok(both) = text.parse::<SocketAddrV4>() {
        return Ok(((*both.ip()).into(), Some(both.port())));
    }
    let whole = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>();
    let (host, port) = match whole(text) {
        Ok(address) => return Ok((address, None)),
        Err(_) => text.rsplit_once(':').unwrap_or((text, "0")),
    };
    let address = whole(host).ok().or_else(|| resolve_host(host, names)).ok_or_else(|| {
        format!(
            "`{host}` is not an address and cannot be resolved: use `ipvsadm -S -n`, which prints \
             addresses"
        )
    })?;
    let named = || names.ports.port(&protocol.to_string(), port);
    let port = port.parse::<u16>().ok().or_else(named);
    port.map(|port| (address, Some(port)))
        .ok_or_else(|| format!("`{text}`: no such {protocol} port in /etc/services"))
}

/// Resolves a host name, to IPv6 if it is in brackets. As in ipvsadm, the first address is used.
fn resolve_host(host: &str, names: &Resolver<'_>) -> Option<IpAddr> {
    let name = host.trim_matches(['[', ']']);
    (names.host)(name).into_iter().find(|address| address.is_ipv6() == host.starts_with('['))
}

fn service_options(
    options: &CommandOptions<'_>,
    key: &ServiceKey,
) -> Result<ServiceOptions, String> {
    let name = options.text("scheduler").unwrap_or("wlc");
    let scheduler = Scheduler::from_kernel_name(&name.to_ascii_lowercase())
        .ok_or_else(|| format!("`{name}` is not a valid scheduler name"))?;
    let mut flags = SchedulerFlags::default();
    for flag in options.text("sched-flags").into_iter().flat_map(|flags| flags.split(',')) {
        flags = flags | SchedulerFlags::parse_flag(flag, &scheduler)?;
    }
    let read =
        ServiceOptions::plain(&scheduler, key.family()).with_flags(flags, options.has("ops"));
    let engine = match options.text("pe") {
        Some(name) => Some(
            PersistenceEngine::from_kernel_name(name)
                .ok_or_else(|| format!("`{name}` is not a persistence engine"))?,
        ),
        None => None,
    };
    if !options.has("persistent") {
        return if engine.is_none() { Ok(read) } else { Err("--pe requires -p".to_owned()) };
    }
    let (ipv4_prefix, ipv6_prefix) = match (options.text("netmask"), key.family()) {
        (None, _) => (32, 128),
        (Some(mask), Family::V4) => (prefix_of(mask)?, 128),
        (Some(mask), Family::V6) => {
            let prefix = mask.parse().ok().filter(|prefix| (1..=128).contains(prefix));
            (32, prefix.ok_or_else(|| format!("`{mask}` is not a prefix length from 1 to 128"))?)
        }
    };
    let timeout = Duration::from_secs(options.number("persistent")?.unwrap_or(DEFAULT_TIMEOUT_S));
    Ok(read.persistent(&Persistence { timeout, ipv4_prefix, ipv6_prefix, engine }, key.family()))
}

fn prefix_of(mask: &str) -> Result<u8, String> {
    let bits = mask
        .parse::<std::net::Ipv4Addr>()
        .map_err(|_| format!("`{mask}` is not a netmask such as 255.255.255.0"))?
        .to_bits();
    let prefix = bits.leading_ones();
    if prefix == 0 || bits.count_ones() != prefix {
        return Err(format!("`{mask}` is not a contiguous netmask"));
    }
    u8::try_from(prefix).map_err(|error| error.to_string())
}

fn real_server(
    options: &CommandOptions<'_>,
    key: &ServiceKey,
    names: &Resolver<'_>,
) -> Result<(IpAddr, Option<u16>), String> {
    let text = options.text("real-server").ok_or("-a requires a real server: -r ADDRESS:PORT")?;
    let protocol =
        if let ServiceKey::Address { protocol, .. } = key { *protocol } else { Protocol::Tcp };
    endpoint(text, protocol, names)
}

fn destination(
    options: &CommandOptions<'_>,
    key: &ServiceKey,
    names: &Resolver<'_>,
) -> Result<(DestKey, Dest), String> {
    let (address, port) = real_server(options, key, names)?;
    let forward = match (options.has("masquerading"), options.has("ipip")) {
        (true, _) => ForwardMethod::Nat,
        (_, true) => ForwardMethod::Tun(tunnel(options)?),
        _ => ForwardMethod::Dr,
    };
    // Only NAT can change the port. For other methods, ipvsadm substitutes the service's port.
    let port = port.filter(|_| forward == ForwardMethod::Nat).unwrap_or(key.port());
    let thresholds = Thresholds {
        upper: options.number("u-threshold")?.unwrap_or(0),
        lower: options.number("l-threshold")?.unwrap_or(0),
    };
    let weight = Weight(options.number("weight")?.unwrap_or(1));
    Ok((DestKey { address, port }, Dest::plain(weight, forward).with_thresholds(thresholds)))
}

fn tunnel(options: &CommandOptions<'_>) -> Result<Tunnel, String> {
    let checksum = match (options.has("tun-csum"), options.has("tun-remcsum")) {
        (true, _) => TunnelChecksum::Full,
        (_, true) => TunnelChecksum::Remote,
        _ => TunnelChecksum::None,
    };
    match options.text("tun-type").unwrap_or("ipip") {
        "ipip" => Ok(Tunnel::Ipip),
        "gre" => Ok(Tunnel::Gre(checksum)),
        "gue" => Ok(Tunnel::Gue {
            port: options
                .number("tun-port")?
                .filter(|port| *port > 0)
                .ok_or("--tun-type gue requires --tun-port")?,
            checksum,
        }),
        other => Err(format!("`{other}` is not a tunnel type: use ipip, gre or gue")),
    }
}
