//! Parses and writes `forward`, `source_nat` and the tunnel keys of a service or server.

use super::hints::PORTS;
use crate::{
    document::{Decoded, Located, TableReader, boolean, clip, integer, text},
    problem::ProblemCollector,
    value::quoted,
};
use lvs_model::{ForwardMethod, Tunnel, TunnelChecksum};
use std::fmt::{self, Write};

const TUNNEL_KEYS: [&str; 3] = ["tunnel", "tunnel_port", "tunnel_checksum"];
/// The IANA port for GUE.
const DEFAULT_GUE_PORT: u16 = 6080;

/// True if the table has any of the keys.
pub(super) fn is_set(table: &TableReader<'_>) -> bool {
    ["forward", "source_nat"].iter().chain(&TUNNEL_KEYS).any(|key| table.has(key))
}

/// `inherited` applies if none of the keys is given. It is `None` if the inherited value was
/// invalid.
pub(super) fn read(
    table: &mut TableReader<'_>,
    inherited: Option<ForwardMethod>,
    problems: &mut ProblemCollector<'_>,
) -> Option<ForwardMethod> {
    let source_nat = table.optional("source_nat", boolean, problems);
    let is_set = table.has("forward")
        || source_nat.is_some()
        || TUNNEL_KEYS.iter().any(|key| table.has(key));
    let method = table.with_default(
        "forward",
        text(method),
        inherited.map_or("dr", ForwardMethod::name),
        problems,
    );
    let tunnel = table.optional("tunnel", text(tunnel), problems);
    let port = table.optional("tunnel_port", integer::<u16>(PORTS), problems);
    let checksum = table.optional("tunnel_checksum", text(checksum), problems);
    if !is_set {
        return inherited;
    }
    let method = method?;
    if let Some(source_nat) = source_nat.as_ref().filter(|_| method != "nat") {
        problems.add(
            source_nat.at,
            format!("`source_nat` is for forward = \"nat\"; this is \"{method}\""),
        );
    }
    if method == "tun" {
        let kind = tunnel.map_or("ipip", |tunnel| tunnel.value);
        return Some(ForwardMethod::Tun(checked_tunnel(kind, port, checksum, problems)));
    }
    let given = [tunnel.map(|key| key.at), port.map(|key| key.at), checksum.map(|key| key.at)];
    for (key, at) in TUNNEL_KEYS.iter().zip(given) {
        if let Some(at) = at {
            problems.add(at, format!("`{key}` is for forward = \"tun\"; this is \"{method}\""));
        }
    }
    Some(match method {
        "nat" if source_nat.is_some_and(|key| key.value) => ForwardMethod::SourceNat,
        "nat" => ForwardMethod::Nat,
        _ => ForwardMethod::Dr,
    })
}

/// Reports the keys that a tunnel of this kind does not have.
fn checked_tunnel(
    kind: &str,
    port: Option<Located<u16>>,
    checksum: Option<Located<TunnelChecksum>>,
    problems: &mut ProblemCollector<'_>,
) -> Tunnel {
    if let Some(port) = port.as_ref().filter(|_| kind != "gue") {
        problems
            .add(port.at, format!("`tunnel_port` is for tunnel = \"gue\"; {kind} has no ports"));
    }
    let sum = checksum.as_ref().map_or(TunnelChecksum::None, |checksum| checksum.value);
    let is_supported = match kind {
        "ipip" => sum == TunnelChecksum::None,
        "gre" => sum != TunnelChecksum::Remote,
        _ => true,
    };
    if let Some(checksum) = checksum.filter(|_| !is_supported) {
        problems.add(
            checksum.at,
            format!("`tunnel_checksum`: a tunnel of type \"{kind}\" has no such checksum"),
        );
    }
    match kind {
        "gre" => Tunnel::Gre(sum),
        "gue" => {
            Tunnel::Gue { port: port.map_or(DEFAULT_GUE_PORT, |port| port.value), checksum: sum }
        }
        _ => Tunnel::Ipip,
    }
}

fn method(text: &str) -> Decoded<&'static str> {
    // Also accepts the names used by `ipvsadm -L` and ldirectord.
    match text {
        "dr" | "route" | "gate" => Ok("dr"),
        "nat" | "masq" => Ok("nat"),
        "tun" | "tunnel" | "ipip" => Ok("tun"),
        _ => Err(format!("`{}` is not a forwarding method: use dr, nat or tun", clip(text))),
    }
}

fn tunnel(text: &str) -> Decoded<&'static str> {
    ["ipip", "gre", "gue"]
        .into_iter()
        .find(|name| *name == text)
        .ok_or_else(|| format!("`{}` is not a tunnel type: use ipip, gre or gue", clip(text)))
}

const CHECKSUMS: [(&str, TunnelChecksum); 3] = [
    ("none", TunnelChecksum::None),
    ("full", TunnelChecksum::Full),
    ("remote", TunnelChecksum::Remote),
];

fn checksum(text: &str) -> Decoded<TunnelChecksum> {
    let found = CHECKSUMS.into_iter().find(|(name, _)| *name == text).map(|(_, checksum)| checksum);
    found.ok_or_else(|| {
        format!("`{}` is not a tunnel checksum: use none, full or remote", clip(text))
    })
}

pub(super) fn write(out: &mut String, indent: &str, method: ForwardMethod) -> fmt::Result {
    writeln!(out, "{indent}forward = {}", quoted(method.name()))?;
    if method == ForwardMethod::SourceNat {
        writeln!(out, "{indent}source_nat = true")?;
    }
    let ForwardMethod::Tun(tunnel) = method else { return Ok(()) };
    if tunnel != Tunnel::Ipip {
        writeln!(out, "{indent}tunnel = {}", quoted(tunnel.name()))?;
    }
    if let Tunnel::Gue { port, .. } = tunnel
        && port != DEFAULT_GUE_PORT
    {
        writeln!(out, "{indent}tunnel_port = {port}")?;
    }
    match CHECKSUMS.iter().find(|(_, checksum)| *checksum == tunnel.checksum()) {
        Some((name, checksum)) if *checksum != TunnelChecksum::None => {
            writeln!(out, "{indent}tunnel_checksum = {}", quoted(name))
        }
        _ => Ok(()),
    }
}
