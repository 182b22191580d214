//! Renders IPVS tables in the formats of ipvsadm(8).

use lvs_base::io::port_names::PortNames;
use lvs_kernel::{
    Connection, Counters, Dest, Family, Forward, ListedDest, ListedService, Listing, ServiceKey,
    ServiceOptions, SyncDaemon, Timeouts,
};
use lvs_model::{Protocol, Scheduler, Tunnel, TunnelChecksum};
use std::{
    fmt::{self, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

/// ipvsadm truncates IPv4 service and destination names to these widths.
const SERVICE_WIDTH: usize = 33;
const DEST_WIDTH: usize = 28;

/// The set of columns to show.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Columns {
    /// Method, weight, connections.
    #[default]
    Plain,
    /// Like `Plain`, plus the tunnel type.
    Tunnels,
    /// Totals.
    Stats,
    /// Per-second rates.
    Rate,
    /// Connection thresholds.
    Thresholds,
    /// Persistent connections.
    Persistent,
}

/// Options for rendering a listing.
#[derive(Clone, Debug)]
pub struct Style {
    pub columns: Columns,
    /// Print exact numbers, without unit suffixes.
    pub exact: bool,
    /// Service names for ports. If empty, ports are numeric.
    pub names: PortNames,
}

/// `ipvsadm -L`
pub fn listing(listing: &Listing, style: &Style) -> String {
    build_string(|out| {
        let [_, major, minor, patch] = listing.version.to_be_bytes();
        writeln!(
            out,
            "IP Virtual Server version {major}.{minor}.{patch} (size={})",
            listing.table_size
        )?;
        out.push_str(title(style.columns));
        listing.services.iter().try_for_each(|service| listed_service(out, service, style))
    })
}

/// `ipvsadm -L -t VIP:PORT`
pub fn one_service(service: &ListedService, style: &Style) -> String {
    build_string(|out| {
        out.push_str(title(style.columns));
        listed_service(out, service, style)
    })
}

/// `ipvsadm -S -n`, plus the thresholds that ipvsadm omits.
pub fn saved(listing: &Listing) -> String {
    let names = PortNames::default();
    build_string(|out| {
        for service in &listing.services {
            let name_text = rule_key(&service.key, &names);
            writeln!(
                out,
                "-A {name_text} -s {}",
                rule_options(&service.options, service.key.family())
            )?;
            for dest in &service.dests {
                let address_text = endpoint(dest.key.address, dest.key.port, None, &names);
                writeln!(out, "-a {name_text} -r {address_text} {}", rule_dest(&dest.dest))?;
            }
        }
        Ok(())
    })
}

/// `ipvsadm -L --timeout`
pub fn timeouts(timeouts: &Timeouts) -> String {
    format!("Timeout (tcp tcpfin udp): {} {} {}\n", timeouts.tcp, timeouts.tcp_fin, timeouts.udp)
}

/// `ipvsadm -L --daemon`
pub fn daemons(daemons: &[SyncDaemon]) -> String {
    let line = |daemon: &SyncDaemon| {
        let SyncDaemon { interface, id, max_bytes, group, ttl, .. } = daemon;
        let side = if daemon.is_master { "master" } else { "backup" };
        let ip = group.ip();
        let port = group.port();
        format!(
            "{side} sync daemon (mcast={interface}, syncid={id}, maxlen={max_bytes}, group={ip}, \
             port={port}, ttl={ttl})\n"
        )
    };
    daemons.iter().map(line).collect()
}

/// The header of `ipvsadm -L -c`. `with_engines` adds the columns of `--persistent-conn`.
pub fn connections_title(with_engines: bool) -> String {
    let last =
        if with_engines { "destination        pe name          pe_data" } else { "destination" };
    format!(
        "IPVS connection entries\npro expire {:<11} {:<18} {:<18} {last}\n",
        "state", "source", "virtual"
    )
}

/// One line of `ipvsadm -L -c`. `with_engines` adds the persistence engine's name and data.
pub fn connection(connection: &Connection, names: &PortNames, with_engines: bool) -> String {
    let Connection { protocol, expires_s, state, ends, engine } = connection;
    let known =
        Protocol::ALL.into_iter().find(|known| known.to_string().eq_ignore_ascii_case(protocol));
    let [client, service, server] = ends.map(|end| endpoint(end.ip(), end.port(), known, names));
    let server = match engine {
        Some((name, read)) if with_engines => format!("{server:<16} {name:<18} {read}"),
        Some(_) | None => server,
    };
    let expires = format!("{:02}:{:02}", expires_s / 60, expires_s % 60);
    format!("{protocol:<3} {expires:<6} {state:<11} {client:<18} {service:<18} {server}\n")
}

fn build_string(write: impl FnOnce(&mut String) -> fmt::Result) -> String {
    let mut out = String::new();
    write(&mut out).expect("writing to a string cannot fail");
    out
}

fn title(columns: Columns) -> &'static str {
    match columns {
        Columns::Plain => {
            "Prot LocalAddress:Port Scheduler Flags\n  -> RemoteAddress:Port           Forward \
             Weight ActiveConn InActConn\n"
        }
        Columns::Tunnels => {
            "Prot LocalAddress:Port Scheduler Flags\n  -> RemoteAddress:Port           Forward \
             TunnelInfo    Weight ActiveConn InActConn\n"
        }
        Columns::Stats => {
            "Prot LocalAddress:Port               Conns   InPkts  OutPkts  InBytes OutBytes\n  -> \
             RemoteAddress:Port\n"
        }
        Columns::Rate => {
            "Prot LocalAddress:Port                 CPS    InPPS   OutPPS    InBPS   OutBPS\n  -> \
             RemoteAddress:Port\n"
        }
        Columns::Thresholds => {
            "Prot LocalAddress:Port            Uthreshold Lthreshold ActiveConn InActConn \n  -> \
             RemoteAddress:Port\n"
        }
        Columns::Persistent => {
            "Prot LocalAddress:Port            Weight    PersistConn ActiveConn InActConn \n  -> \
             RemoteAddress:Port\n"
        }
    }
}

fn listed_service(out: &mut String, service: &ListedService, style: &Style) -> fmt::Result {
    let name_text = match service.key {
        ServiceKey::Address { protocol, address, port } => {
            let text = format!(
                "{:<4} {}",
                protocol.to_string().to_uppercase(),
                endpoint(address, port, Some(protocol), &style.names)
            );
            cut(text, address, SERVICE_WIDTH)
        }
        ServiceKey::Mark { mark, family: Family::V4 } => format!("FWM  {mark}"),
        ServiceKey::Mark { mark, family: Family::V6 } => format!("FWM  {mark} IPv6"),
    };
    match style.columns {
        Columns::Stats | Columns::Rate => {
            write!(out, "{name_text:<33}{}", counters(&service.counters, style))?
        }
        _ => write!(out, "{name_text} {}", list_options(&service.options, service.key.family()))?,
    }
    out.push('\n');
    service.dests.iter().try_for_each(|dest| listed_dest(out, &service.key, dest, style))
}

fn listed_dest(
    out: &mut String,
    service: &ServiceKey,
    dest: &ListedDest,
    style: &Style,
) -> fmt::Result {
    let ListedDest { active, inactive, persistent, dest: properties, .. } = dest;
    let protocol =
        if let ServiceKey::Address { protocol, .. } = service { Some(*protocol) } else { None };
    let address_text = endpoint(dest.key.address, dest.key.port, protocol, &style.names);
    write!(out, "  -> {:<28}", cut(address_text, dest.key.address, DEST_WIDTH))?;
    let weight = properties.weight;
    let method = method(properties.forward);
    match style.columns {
        Columns::Plain => writeln!(out, " {method:<7} {weight:<6} {active:<10} {inactive:<10}"),
        Columns::Tunnels => {
            writeln!(
                out,
                " {method:<7} {:<13} {weight:<6} {active:<10} {inactive:<10}",
                tunnel_info(properties.forward)
            )
        }
        Columns::Stats | Columns::Rate => writeln!(out, "{}", counters(&dest.counters, style)),
        Columns::Thresholds => {
            let Dest { upper_threshold, lower_threshold, .. } = properties;
            writeln!(
                out,
                " {upper_threshold:<10} {lower_threshold:<10} {active:<10} {inactive:<10}"
            )
        }
        Columns::Persistent => {
            writeln!(out, " {weight:<9} {persistent:<11} {active:<10} {inactive:<10}")
        }
    }
}

fn counters(counters: &Counters, style: &Style) -> String {
    let c = counters;
    let numbers = match style.columns {
        Columns::Rate => [
            c.connections_per_s,
            c.in_packets_per_s,
            c.out_packets_per_s,
            c.in_bytes_per_s,
            c.out_bytes_per_s,
        ],
        _ => [c.connections, c.in_packets, c.out_packets, c.in_bytes, c.out_bytes],
    };
    numbers.map(|number| if style.exact { format!(" {number:>8}") } else { short(number) }).concat()
}

/// Formats a number in nine columns, with a unit suffix if it is too large.
fn short(number: u64) -> String {
    match number {
        0..100_000_000 => format!("{number:>9}"),
        100_000_000..1_000_000_000 => format!("{:>8}K", number / 1_000),
        1_000_000_000..100_000_000_000 => format!("{:>8}M", number / 1_000_000),
        100_000_000_000..100_000_000_000_000 => format!("{:>8}G", number / 1_000_000_000),
        _ => format!("{:>8}T", number / 1_000_000_000_000),
    }
}

fn method(forward: Forward) -> &'static str {
    match forward {
        Forward::Masquerade => "Masq",
        Forward::Local => "Local",
        Forward::Tunnel(_) => "Tunnel",
        Forward::Direct => "Route",
        Forward::Bypass | Forward::Other(_) => "?",
    }
}

fn tunnel_info(forward: Forward) -> String {
    let Forward::Tunnel(tunnel) = forward else { return "n/a".to_owned() };
    let sum = match tunnel.checksum() {
        TunnelChecksum::None => "-c",
        TunnelChecksum::Full => "+c",
        TunnelChecksum::Remote => "r+c",
    };
    match tunnel {
        Tunnel::Ipip => "ipip".to_owned(),
        Tunnel::Gre(_) => format!("gre:{sum}"),
        Tunnel::Gue { port, .. } => format!("gue:{port}:{sum}"),
    }
}

fn endpoint(address: IpAddr, port: u16, protocol: Option<Protocol>, names: &PortNames) -> String {
    let name = protocol.and_then(|protocol| names.name(&protocol.to_string(), port));
    match (name, address) {
        (None, _) => SocketAddr::new(address, port).to_string(),
        (Some(name), IpAddr::V4(address)) => format!("{address}:{name}"),
        (Some(name), IpAddr::V6(address)) => format!("[{address}]:{name}"),
    }
}

fn cut(text: String, address: IpAddr, width: usize) -> String {
    if address.is_ipv4() { text.chars().take(width).collect() } else { text }
}

pub(super) fn flags_of(options: &ServiceOptions) -> String {
    let scheduler = Scheduler::from_kernel_name(&options.scheduler).unwrap_or(Scheduler::Wlc);
    options.scheduler_flags().to_names(&scheduler).join(",")
}

/// Returns a persistent service's netmask, unless it is a host mask.
pub(super) fn mask_of(options: &ServiceOptions, family: Family) -> Option<String> {
    match family {
        Family::V4 if options.netmask == u32::MAX => None,
        Family::V4 => Some(Ipv4Addr::from_bits(u32::from_be(options.netmask)).to_string()),
        Family::V6 => (options.netmask != 128).then(|| options.netmask.to_string()),
    }
}

fn list_options(options: &ServiceOptions, family: Family) -> String {
    let flags =
        Some(flags_of(options)).filter(|flags| !flags.is_empty()).map(|flags| format!("({flags})"));
    let is_persistent = options.persistence(family).is_some();
    let persistent = is_persistent.then(|| format!("persistent {}", options.timeout_s));
    let mask =
        mask_of(options, family).filter(|_| is_persistent).map(|mask| format!("mask {mask}"));
    let engine = options.persistence_engine.as_ref().map(|engine| format!("pe {engine}"));
    let one_packet = options.is_one_packet().then(|| "ops".to_owned());
    let parts = [Some(options.scheduler.clone()), flags, persistent, mask, engine, one_packet];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn rule_key(key: &ServiceKey, names: &PortNames) -> String {
    match key {
        ServiceKey::Address { protocol, address, port } => {
            let option = match protocol {
                Protocol::Tcp => "-t",
                Protocol::Udp => "-u",
                Protocol::Sctp => "--sctp-service",
            };
            format!("{option} {}", endpoint(*address, *port, Some(*protocol), names))
        }
        ServiceKey::Mark { mark, family: Family::V4 } => format!("-f {mark}"),
        ServiceKey::Mark { mark, family: Family::V6 } => format!("-f {mark} -6"),
    }
}

fn rule_options(options: &ServiceOptions, family: Family) -> String {
    let is_persistent = options.persistence(family).is_some();
    let persistent = is_persistent.then(|| format!("-p {}", options.timeout_s));
    let mask = mask_of(options, family).filter(|_| is_persistent).map(|mask| format!("-M {mask}"));
    let engine = options.persistence_engine.as_ref().map(|engine| format!("--pe {engine}"));
    let one_packet = options.is_one_packet().then(|| "-o".to_owned());
    let flags = Some(flags_of(options))
        .filter(|flags| !flags.is_empty())
        .map(|flags| format!("-b {flags}"));
    let parts = [Some(options.scheduler.clone()), persistent, mask, engine, one_packet, flags];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn rule_dest(dest: &Dest) -> String {
    let method = match dest.forward {
        Forward::Masquerade => "-m",
        Forward::Tunnel(_) => "-i",
        Forward::Direct | Forward::Local | Forward::Bypass | Forward::Other(_) => "-g",
    };
    let mut text = format!("{method} -w {}", dest.weight);
    if let Forward::Tunnel(tunnel) = dest.forward {
        text += &format!(" --tun-type {}", tunnel.name());
        if let Tunnel::Gue { port, .. } = tunnel {
            text += &format!(" --tun-port {port}");
        }
        text += match (tunnel, tunnel.checksum()) {
            (Tunnel::Ipip, _) => "",
            (_, TunnelChecksum::None) => " --tun-nocsum",
            (_, TunnelChecksum::Full) => " --tun-csum",
            (_, TunnelChecksum::Remote) => " --tun-remcsum",
        };
    }
    if dest.upper_threshold != 0 {
        text += &format!(" -x {}", dest.upper_threshold);
    }
    if dest.lower_threshold != 0 { text + &format!(" -y {}", dest.lower_threshold) } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persistence_engine_data_is_shown_on_request() {
        let read: Connection =
            "UDP 0A00000A 13C4 0A000064 13C4 0A000015 13C4 UDP             299 sip a@b"
                .parse()
                .unwrap();
        let shown = |with_engines| connection(&read, &PortNames::default(), with_engines);
        let plain = "UDP 04:59  UDP         10.0.0.10:5060     10.0.0.100:5060    10.0.0.21:5060";
        assert_eq!(shown(false), format!("{plain}\n"));
        assert_eq!(shown(true), format!("{plain}   sip                a@b\n"));
    }
}
