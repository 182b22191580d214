//! Parses and writes `[vip.vrrp]`.

use super::{check::secret::unredacted, vrrp_hmac};
use crate::{
    document::{
        Decoded, Located, TableReader, boolean, clip, integer, parsed, text, valid_or_absent,
    },
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{
    DurationText, NodeName, VrrpChecksum, VrrpInstance, VrrpProtocol,
    vrrp_router::{RouterSettings, version},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write},
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    time::Duration,
};
use toml::de::DeValue;

/// The default in RFC 9568 §6.1.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
/// keepalived truncates passwords to this length.
const MAX_PASSWORD: usize = 8;

/// `None` if the table is invalid.
pub(super) type DraftVrrp = Located<Option<VrrpInstance>>;

pub(super) fn read(mut table: TableReader<'_>, problems: &mut ProblemCollector<'_>) -> DraftVrrp {
    let at = table.at;
    let vrid = table.required("vrid", integer(1..=255), problems);
    let protocol = protocol(&mut table, problems);
    // If the version is invalid, accept any interval that some version allows.
    let parse_interval = |text: &str| interval(text, protocol.as_ref());
    let interval = table.with_default("interval", text(parse_interval), DEFAULT_INTERVAL, problems);
    let priorities = table.table("priorities", "[vip.vrrp.priorities]", problems);
    let priorities =
        priorities.map_or_default(|table| table.each(value::node_name, integer(1..=255), problems));
    let (preempt, preempts) = by_director(&mut table, "preempt", boolean, true, problems);
    let (preempt_delay, mut preempt_delays) =
        by_director(&mut table, "preempt_delay", text(preempt_delay), Duration::ZERO, problems);
    preempt_delays.retain(|_, delay| !delay.is_zero());
    let sync = table.optional("sync", parsed, problems);
    let peers = table.list("peers", text(value::on_link_address), problems);
    let link_local = table.optional("link_local", text(link_local), problems);
    let excluded = table.list("excluded", text(value::on_link_addresses), problems);
    excluded
        .iter()
        .flat_map(|list| &list.items)
        .for_each(|range| value::spend_range(range.at, &range.value, problems));
    let accept = table.with_default("accept", boolean, true, problems);
    let virtual_mac = table.with_default("virtual_mac", boolean, false, problems);
    let virtual_mac_name = table.optional("virtual_mac_name", text(value::interface), problems);
    if let Some(name) = virtual_mac_name.as_ref().filter(|_| virtual_mac == Some(false)) {
        problems.add(name.at, "`virtual_mac_name` needs `virtual_mac = true`");
    }
    let track_primary = table.with_default("track_primary", boolean, true, problems);
    let hmac = table.table("auth_hmac", "[vip.vrrp.auth_hmac]", problems);
    if let (Some(table), Some(VrrpProtocol::V2 { password: Some(_) })) = (&hmac, &protocol) {
        problems.add(table.at, "[vip.vrrp.auth_hmac] replaces `password`: remove one of them");
    }
    let hmac =
        hmac.map(|table| vrrp_hmac::read(table, interval.unwrap_or(DEFAULT_INTERVAL), problems));
    table.finish(problems);
    let instance = || {
        Some(VrrpInstance {
            vrid: vrid?.value,
            protocol: protocol?,
            interval: interval?,
            priorities,
            preempt: preempt?,
            preempt_delay: preempt_delay?,
            sync: sync.map(|sync| sync.value),
            peers: peers.into_iter().flat_map(|list| list.items).map(|peer| peer.value).collect(),
            link_local: link_local.map(|address| address.value),
            excluded: excluded
                .map(|list| list.items.into_iter().flat_map(|addresses| addresses.value).collect()),
            accept: accept?,
            virtual_mac: virtual_mac?,
            hmac: valid_or_absent(hmac)?,
            dont_track_primary: !track_primary?,
            virtual_mac_name: virtual_mac_name.map(|name| name.value),
            without_preemption: preempts
                .into_iter()
                .filter_map(|(director, preempts)| (!preempts).then_some(director))
                .collect(),
            preempt_delays,
            // These depend on the group's addresses, so the group sets them.
            advertises_nothing: false,
            holds_link_local: false,
        })
    };
    Located { value: instance(), at }
}

/// Reads a key that has one value for all directors, or a table of values by director. The first
/// result is for directors that are not named, and `None` if it is invalid.
fn by_director<T>(
    table: &mut TableReader<'_>,
    key: &'static str,
    decode: impl Fn(&DeValue<'_>) -> Decoded<T>,
    default: T,
    problems: &mut ProblemCollector<'_>,
) -> (Option<T>, BTreeMap<NodeName, T>) {
    if !matches!(table.peek(key), Some(DeValue::Table(_))) {
        return (table.with_default(key, decode, default, problems), BTreeMap::new());
    }
    let named = table.table(key, key, problems);
    let named = named.map(|table| table.each(value::node_name, decode, problems));
    (Some(default), named.unwrap_or_default())
}

fn protocol(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<VrrpProtocol> {
    let version: Option<u8> = table.with_default("version", integer(2..=3), 3, problems);
    let password = table.optional("password", text(password), problems);
    let checksum = table.optional("checksum", text(checksum), problems);
    match (version?, password, checksum) {
        (2, _, Some(checksum)) => {
            problems.add(checksum.at, "`checksum` is only for version 3");
            None
        }
        (2, password, None) => {
            Some(VrrpProtocol::V2 { password: password.map(|password| password.value) })
        }
        (_, Some(password), _) => {
            problems.add(
                password.at,
                "`password`: VRRP version 3 has no passwords: remove it, or set `version = 2`",
            );
            None
        }
        (_, None, checksum) => {
            Some(VrrpProtocol::V3 { checksum: checksum.map_or_default(|checksum| checksum.value) })
        }
    }
}

/// Placeholder settings for this version, used to validate a single value.
fn placeholder_router(protocol: Option<&VrrpProtocol>) -> RouterSettings {
    let protocol =
        protocol.map_or(version(&VrrpProtocol::V3 { checksum: VrrpChecksum::default() }), version);
    RouterSettings::new(protocol, 1, vec![Ipv4Addr::LOCALHOST.into()])
        .expect("an ID and an IPv4 address suffice")
}

fn interval(text: &str, protocol: Option<&VrrpProtocol>) -> Decoded<Duration> {
    let DurationText(interval) = clip(text).parse()?;
    let checked = placeholder_router(protocol).with_interval(interval);
    checked.map(|_| interval).map_err(|why| why.to_string())
}

fn preempt_delay(text: &str) -> Decoded<Duration> {
    let DurationText(delay) = clip(text).parse()?;
    placeholder_router(None).with_preempt_delay(delay).map(|_| delay).map_err(|why| why.to_string())
}

fn password(text: &str) -> Decoded<String> {
    let text = unredacted(text)?;
    let is_valid = !text.is_empty()
        && text.len() <= MAX_PASSWORD
        && text.chars().all(|letter| letter.is_ascii_graphic());
    is_valid.then(|| text.to_owned()).ok_or_else(|| {
        format!(
            "invalid VRRP password: use 1 to {MAX_PASSWORD} printable ASCII characters \
             (keepalived truncates longer ones)"
        )
    })
}

fn checksum(text: &str) -> Decoded<VrrpChecksum> {
    match text {
        "pseudo-header" => Ok(VrrpChecksum::PseudoHeader),
        "message-only" => Ok(VrrpChecksum::MessageOnly),
        other => Err(format!(
            "`{}` is not a checksum type: use pseudo-header or message-only",
            clip(other)
        )),
    }
}

fn link_local(text: &str) -> Decoded<Ipv6Addr> {
    let address = text.parse().ok().filter(Ipv6Addr::is_unicast_link_local);
    address.ok_or_else(|| format!("`{}` is not a link-local address like fe80::51", clip(text)))
}

pub(super) fn write(out: &mut String, instance: &VrrpInstance) -> fmt::Result {
    let VrrpInstance {
        vrid,
        protocol,
        interval,
        priorities,
        preempt,
        preempt_delay,
        sync,
        peers,
        link_local,
        excluded,
        accept,
        virtual_mac,
        hmac,
        dont_track_primary,
        virtual_mac_name,
        advertises_nothing: _,
        without_preemption,
        preempt_delays,
        holds_link_local: _,
    } = instance;
    writeln!(out, "\n  [vip.vrrp]\n  vrid = {vrid}")?;
    match protocol {
        VrrpProtocol::V2 { password } => {
            writeln!(out, "  version = 2")?;
            password
                .iter()
                .try_for_each(|password| writeln!(out, "  password = {}", quoted(password)))?;
        }
        VrrpProtocol::V3 { checksum: VrrpChecksum::PseudoHeader } => {}
        VrrpProtocol::V3 { checksum: VrrpChecksum::MessageOnly } => {
            writeln!(out, "  checksum = \"message-only\"")?
        }
    }
    if *interval != DEFAULT_INTERVAL {
        writeln!(out, "  interval = {}", quoted(&DurationText(*interval).to_string()))?;
    }
    write_by_director(out, "priorities", priorities.iter())?;
    write_by_director(out, "preempt", without_preemption.iter().map(|node| (node, false)))?;
    let delay_text = |delay: &Duration| quoted(&DurationText(*delay).to_string());
    let delays = preempt_delays.iter().map(|(node, delay)| (node, delay_text(delay)));
    write_by_director(out, "preempt_delay", delays)?;
    if !preempt {
        writeln!(out, "  preempt = false")?;
    }
    if !preempt_delay.is_zero() {
        writeln!(out, "  preempt_delay = {}", delay_text(preempt_delay))?;
    }
    sync.iter().try_for_each(|sync| writeln!(out, "  sync = {}", quoted(sync.as_str())))?;
    let list = |addresses: &BTreeSet<IpAddr>| {
        addresses.iter().map(|address| quoted(&address.to_string())).collect::<Vec<_>>().join(", ")
    };
    if !peers.is_empty() {
        writeln!(out, "  peers = [{}]", list(peers))?;
    }
    link_local
        .iter()
        .try_for_each(|address| writeln!(out, "  link_local = {}", quoted(&address.to_string())))?;
    excluded.iter().try_for_each(|excluded| writeln!(out, "  excluded = [{}]", list(excluded)))?;
    if !accept {
        writeln!(out, "  accept = false")?;
    }
    if *virtual_mac {
        writeln!(out, "  virtual_mac = true")?;
    }
    virtual_mac_name
        .iter()
        .try_for_each(|name| writeln!(out, "  virtual_mac_name = {}", quoted(name)))?;
    if *dont_track_primary {
        writeln!(out, "  track_primary = false")?;
    }
    hmac.iter().try_for_each(|hmac| vrrp_hmac::write(out, hmac, *interval))
}

/// Writes nothing without values.
fn write_by_director<'a>(
    out: &mut String,
    key: &str,
    values: impl Iterator<Item = (&'a NodeName, impl fmt::Display)>,
) -> fmt::Result {
    let each: Vec<String> =
        values.map(|(node, value)| format!("{} = {value}", quoted(node.as_str()))).collect();
    if each.is_empty() { Ok(()) } else { writeln!(out, "  {key} = {{ {} }}", each.join(", ")) }
}
