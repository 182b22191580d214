//! Parses and writes a service's `protocol`, `port` and `mark`.

use super::hints::PORTS;
use crate::{
    document::{Decoded, Located, TableReader, clip, integer, parsed, with_suspect},
    problem::ProblemCollector,
    value::quoted,
};
use lvs_model::{Listener, PortRange, Ports, Protocol};
use std::fmt::{self, Write};
use toml::de::DeValue;

/// Maximum entries in a port list.
const MAX_ENTRIES: usize = 256;

pub(super) fn read(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Located<Listener>> {
    let protocol = table.optional("protocol", parsed::<Protocol>, problems);
    if !table.has("mark") {
        let is_invalid = protocol.is_none() && table.has("protocol");
        let port = table.required("port", ports, problems)?;
        let protocol = protocol.map_or(Protocol::Tcp, |protocol| protocol.value);
        return (!is_invalid)
            .then_some(Located { at: port.at, value: Listener::Ports(protocol, port.value) });
    }
    let mark = table.optional("mark", integer::<u32>(1..=i64::from(u32::MAX)), problems);
    let port = table.optional("port", ports, problems).map(|port| ("port", port.at));
    for (key, at) in protocol.map(|protocol| ("protocol", protocol.at)).into_iter().chain(port) {
        problems.add(
            at,
            format!(
                "`{key}` cannot be combined with `mark`: a service matches \
             either by port or by mark"
            ),
        );
    }
    mark.map(|mark| Located { at: mark.at, value: Listener::Mark(mark.value) })
}

fn ports(value: &DeValue<'_>) -> Decoded<Ports> {
    let ranges = match value {
        DeValue::String(text) if text.trim().eq_ignore_ascii_case("all") => return Ok(Ports::all()),
        DeValue::Array(items) if items.is_empty() => return Err("the list is empty".to_owned()),
        DeValue::Array(items) if items.len() > MAX_ENTRIES => {
            return Err(format!("the list has {} entries: {MAX_ENTRIES} at most", items.len()));
        }
        DeValue::Array(items) => {
            items.iter().map(|item| range(item.get_ref())).collect::<Decoded<Vec<_>>>()?
        }
        one => vec![range(one)?],
    };
    Ok(Ports::new(ranges))
}

fn range(value: &DeValue<'_>) -> Decoded<PortRange> {
    let DeValue::String(text) = value else {
        let port = integer(PORTS)(value)?;
        return Ok(PortRange { first: port, last: port });
    };
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let port = |text: &str| text.trim().parse::<u16>().ok().filter(|port| *port > 0);
    match (port(first), port(last)) {
        (Some(first), Some(last)) if first <= last => Ok(PortRange { first, last }),
        _ => Err(with_suspect(
            format!(
                "`{}` is not a port: write 80, \"8000-8010\", a list of these, or \"all\"",
                clip(text)
            ),
            text,
        )),
    }
}

pub(super) fn write(out: &mut String, listener: &Listener) -> fmt::Result {
    let (protocol, ports) = match listener {
        Listener::Mark(mark) => return writeln!(out, "mark = {mark}"),
        Listener::Ports(protocol, ports) => (protocol, ports),
    };
    if *protocol != Protocol::Tcp {
        writeln!(out, "protocol = {}", quoted(&protocol.to_string()))?;
    }
    let text = |range: &PortRange| {
        if range.first == range.last { range.to_string() } else { quoted(&range.to_string()) }
    };
    match ports.ranges() {
        _ if ports.is_all() => writeln!(out, "port = \"all\""),
        [one] => writeln!(out, "port = {}", text(one)),
        several => {
            writeln!(out, "port = [{}]", several.iter().map(text).collect::<Vec<_>>().join(", "))
        }
    }
}
