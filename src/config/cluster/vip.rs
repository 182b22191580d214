//! Parses and writes `[[vip]]`.

use super::{
    hints::MISPLACED_TABLE_HINTS,
    preference,
    vip_address::{self, VipAddresses},
    vip_routing::{self, DraftRouting},
    vrrp::{self, DraftVrrp},
};
use crate::{
    document::{Decoded, Located, TableReader, clip, parsed, text, valid_or_absent},
    problem::ProblemCollector,
    value,
    value::quoted,
};
use lvs_model::{
    AddressOptions, DurationText, GroupMode, OnQuorumLoss, Preference, VipGroup, VipName,
    VrrpInstance, is_default, is_link_scoped,
};
use std::{
    collections::BTreeMap,
    fmt::{self, Write},
    net::IpAddr,
    time::Duration,
};

const MAX_FAILOVER_WAIT: Duration = Duration::from_secs(60);

/// A partly validated VIP group.
pub(super) struct DraftVip {
    pub(super) at: usize,
    pub(super) name: Option<Located<VipName>>,
    pub(super) addresses: Vec<Located<IpAddr>>,
    is_addressless: bool,
    elsewhere: BTreeMap<IpAddr, String>,
    address_options: BTreeMap<IpAddr, AddressOptions>,
    pub(super) interface: Option<String>,
    on_quorum_loss: OnQuorumLoss,
    failover_wait: Option<Duration>,
    pub(super) preference: Preference,
    pub(super) vrrp: Option<DraftVrrp>,
    pub(super) routing: DraftRouting,
    pub(super) mode: GroupMode,
}

pub(super) fn read(mut table: TableReader<'_>, problems: &mut ProblemCollector<'_>) -> DraftVip {
    let name = table.required("name", parsed, problems);
    // An invalid mode gets the rules of one that demands no further keys.
    let mode = table.with_default("mode", text(mode), GroupMode::default(), problems);
    let mode = mode.unwrap_or(GroupMode::Routed);
    if mode.uses_bgp() {
        return announced(table, name, mode, problems);
    }
    if mode == GroupMode::External {
        return external(table, name, problems);
    }
    let addresses = table.required_list("addresses", text(vip_address::parse), problems);
    let is_addressless = addresses.as_ref().is_some_and(|list| list.is_empty);
    if is_addressless && !table.has("vrrp") {
        return without_address(table, name, problems);
    }
    let interface = table.required("interface", text(value::interface), problems);
    let on_quorum_loss = table.with_default(
        "on_quorum_loss",
        text(on_quorum_loss),
        OnQuorumLoss::default(),
        problems,
    );
    let vrrp = table.table("vrrp", "[vip.vrrp]", problems).map(|table| vrrp::read(table, problems));
    let at = table.at;
    if vrrp.is_some() && table.has("on_quorum_loss") {
        problems
            .add(at, "`on_quorum_loss` is for leased groups: VRRP does not use the Raft quorum");
    }
    let failover_wait = failover_wait(&mut table, problems);
    if vrrp.is_some() && table.has("failover_wait") {
        problems.add(at, "`failover_wait` is for leased groups: with [vip.vrrp], use `interval`");
    }
    let preference = preference::read(&mut table, vrrp.is_some(), problems);
    let GroupAddressList { all, mut elsewhere, address_options } =
        expand(addresses.map_or_default(|list| list.items), problems);
    for address in all.iter().filter(|address| vrrp.is_none() && is_link_scoped(&address.value)) {
        let message = "is link-local, which needs [vip.vrrp]: add it, or use a routable address";
        problems.add(address.at, format!("{} {message}", address.value));
    }
    let routing = vip_routing::read(&mut table, &all, problems);
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    // Naming the group's own interface is redundant.
    elsewhere.retain(|_, on| interface.as_ref().is_none_or(|interface| interface.value != *on));
    DraftVip {
        at,
        name,
        addresses: all,
        is_addressless,
        elsewhere,
        address_options,
        interface: interface.map(|found| found.value),
        on_quorum_loss: on_quorum_loss.unwrap_or_default(),
        failover_wait,
        preference,
        vrrp,
        routing,
        mode,
    }
}

/// The `addresses` of a group, one by one.
#[derive(Default)]
struct GroupAddressList {
    all: Vec<Located<IpAddr>>,
    /// The interface of each address that names one.
    elsewhere: BTreeMap<IpAddr, String>,
    address_options: BTreeMap<IpAddr, AddressOptions>,
}

fn expand(
    entries: Vec<Located<VipAddresses>>,
    problems: &mut ProblemCollector<'_>,
) -> GroupAddressList {
    let mut list = GroupAddressList::default();
    for Located { value: VipAddresses { addresses, interface, options }, at } in entries {
        value::spend_range(at, &addresses, problems);
        for address in addresses {
            if !is_default(&options) {
                list.address_options.insert(address, options.clone());
            }
            if let Some(interface) = &interface {
                list.elsewhere.insert(address, interface.clone());
            }
            list.all.push(Located { value: address, at });
        }
    }
    list
}

/// A group that is announced by BGP.
fn announced(
    mut table: TableReader<'_>,
    name: Option<Located<VipName>>,
    mode: GroupMode,
    problems: &mut ProblemCollector<'_>,
) -> DraftVip {
    let of_lease: &[&'static str] = match mode {
        GroupMode::Anycast => {
            &["on_quorum_loss", "failover_wait", "prefer", "preempt", "preempt_delay"]
        }
        _ => &[],
    };
    for key in ["vrrp", "route", "rule"].iter().chain(of_lease) {
        if let Some(at) = table.unread(key) {
            problems.add(at, format!("`{key}` has no effect with mode = \"{mode}\": remove it"));
        }
    }
    let list = table.required_list("addresses", text(value::host_addresses), problems);
    if let Some(empty) = list.as_ref().filter(|list| list.is_empty) {
        problems.add(empty.at, format!("`addresses`: mode = \"{mode}\" needs at least one"));
    }
    let ranges = list.map_or_default(|list| list.items);
    ranges.iter().for_each(|range| value::spend_range(range.at, &range.value, problems));
    // Ignored, so that changing a group's mode is a change of one line.
    table.optional("interface", text(value::interface), problems);
    let (on_quorum_loss, failover_wait, preference) = if mode == GroupMode::Anycast {
        (None, None, preference::read_only(&mut table, problems))
    } else {
        let policy = table.optional("on_quorum_loss", text(on_quorum_loss), problems);
        let wait = failover_wait(&mut table, problems);
        (policy, wait, preference::read(&mut table, false, problems))
    };
    let at = table.at;
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    DraftVip {
        at,
        name,
        addresses: ranges.into_iter().flat_map(Located::each).collect(),
        is_addressless: false,
        address_options: BTreeMap::new(),
        elsewhere: BTreeMap::new(),
        interface: Some(String::new()),
        on_quorum_loss: on_quorum_loss.map_or_default(|policy| policy.value),
        failover_wait,
        preference,
        vrrp: None,
        routing: DraftRouting::default(),
        mode,
    }
}

/// A group whose addresses something else manages.
fn external(
    mut table: TableReader<'_>,
    name: Option<Located<VipName>>,
    problems: &mut ProblemCollector<'_>,
) -> DraftVip {
    let of_failover = [
        "on_quorum_loss",
        "failover_wait",
        "prefer",
        "only",
        "preempt",
        "preempt_delay",
        "vrrp",
        "route",
        "rule",
    ];
    for key in of_failover {
        if let Some(at) = table.unread(key) {
            problems.add(at, format!("`{key}` has no effect with mode = \"external\": remove it"));
        }
    }
    let list = table.required_list("addresses", text(value::host_addresses), problems);
    let is_addressless = list.as_ref().is_some_and(|list| list.is_empty);
    let ranges = list.map_or_default(|list| list.items);
    ranges.iter().for_each(|range| value::spend_range(range.at, &range.value, problems));
    // Ignored, as for a BGP group.
    table.optional("interface", text(value::interface), problems);
    let at = table.at;
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    DraftVip {
        at,
        name,
        addresses: ranges.into_iter().flat_map(Located::each).collect(),
        is_addressless,
        elsewhere: BTreeMap::new(),
        address_options: BTreeMap::new(),
        interface: Some(String::new()),
        on_quorum_loss: OnQuorumLoss::default(),
        failover_wait: None,
        preference: Preference::default(),
        vrrp: None,
        routing: DraftRouting::default(),
        mode: GroupMode::External,
    }
}

/// A group without addresses has a holder but no kernel state.
fn without_address(
    mut table: TableReader<'_>,
    name: Option<Located<VipName>>,
    problems: &mut ProblemCollector<'_>,
) -> DraftVip {
    for key in ["interface", "on_quorum_loss", "route", "rule"] {
        if let Some(at) = table.unread(key) {
            problems.add(
                at,
                format!(
                    "`{key}` has no effect on a group without addresses: remove \
                 it, or add an address"
                ),
            );
        }
    }
    let at = table.at;
    let failover_wait = failover_wait(&mut table, problems);
    let preference = preference::read(&mut table, false, problems);
    table.finish_with_hints(&MISPLACED_TABLE_HINTS, problems);
    DraftVip {
        at,
        name,
        addresses: Vec::new(),
        is_addressless: true,
        elsewhere: BTreeMap::new(),
        address_options: BTreeMap::new(),
        interface: Some(String::new()),
        // Without an address, fallback mode could not detect another holder.
        on_quorum_loss: OnQuorumLoss::Release,
        failover_wait,
        preference,
        vrrp: None,
        routing: DraftRouting::default(),
        mode: GroupMode::default(),
    }
}

impl DraftVip {
    /// True if the list of addresses was written empty.
    pub(super) fn has_no_address(&self) -> bool {
        self.is_addressless
    }

    pub(super) fn uses_interface(&self, name: &str) -> bool {
        self.interface.iter().chain(self.elsewhere.values()).any(|interface| interface == name)
    }

    /// The addresses that `instance` advertises, apart from `link_local`.
    pub(super) fn advertised(&self, instance: &VrrpInstance) -> Vec<IpAddr> {
        let all = self.addresses.iter().map(|address| address.value);
        all.filter(|address| instance.advertises(address, self.elsewhere.contains_key(address)))
            .collect()
    }

    pub(super) fn into_group(self) -> Option<VipGroup> {
        let mut vrrp = valid_or_absent(self.vrrp.clone().map(|vrrp| vrrp.value))?;
        if let Some(instance) = &mut vrrp {
            instance.advertises_nothing = self.advertised(instance).is_empty();
            instance.holds_link_local =
                self.addresses.iter().any(|address| is_link_scoped(&address.value));
        }
        let addresses = self.addresses.into_iter().map(|address| address.value).collect();
        Some(VipGroup {
            name: self.name?.value,
            addresses,
            interface: self.interface?,
            elsewhere: self.elsewhere,
            on_quorum_loss: self.on_quorum_loss,
            vrrp,
            routing: self.routing.into_routing(),
            preference: self.preference,
            mode: self.mode,
            address_options: self.address_options,
            failover_wait: self.failover_wait,
        })
    }
}

fn mode(text: &str) -> Decoded<GroupMode> {
    GroupMode::ALL.iter().copied().find(|mode| mode.to_string() == text).ok_or_else(|| {
        let known: Vec<String> = GroupMode::ALL.iter().map(ToString::to_string).collect();
        format!("`{}` is not a mode: use one of {}", clip(text), known.join(", "))
    })
}

fn on_quorum_loss(text: &str) -> Decoded<OnQuorumLoss> {
    match text {
        "fallback" => Ok(OnQuorumLoss::Fallback),
        "release" => Ok(OnQuorumLoss::Release),
        other => {
            Err(format!("`{}` is not a quorum loss policy: use fallback or release", clip(other)))
        }
    }
}

fn failover_wait(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<Duration> {
    let duration = text(value::duration(Duration::ZERO..=MAX_FAILOVER_WAIT));
    table.optional("failover_wait", duration, problems).map(|wait| wait.value)
}

pub(super) fn write(out: &mut String, vip: &VipGroup) -> fmt::Result {
    let place = |address: &IpAddr| {
        let options = vip.address_options.get(address).cloned().unwrap_or_default();
        let on = vip.elsewhere.get(address).map_or_default(|on| format!(" dev {on}"));
        quoted(&format!("{address}{options}{on}"))
    };
    let addresses: Vec<String> = vip.addresses.iter().map(place).collect();
    writeln!(out, "[[vip]]")?;
    writeln!(out, "name = {}", quoted(vip.name.as_str()))?;
    if vip.mode != GroupMode::default() {
        writeln!(out, "mode = {}", quoted(&vip.mode.to_string()))?;
    }
    writeln!(out, "addresses = [{}]", addresses.join(", "))?;
    if !vip.interface.is_empty() {
        writeln!(out, "interface = {}", quoted(&vip.interface))?;
    }
    if vip.on_quorum_loss != OnQuorumLoss::default() && !vip.addresses.is_empty() {
        writeln!(out, "on_quorum_loss = {}", quoted(&vip.on_quorum_loss.to_string()))?;
    }
    if let Some(wait) = vip.failover_wait {
        writeln!(out, "failover_wait = {}", quoted(&DurationText(wait).to_string()))?;
    }
    preference::write(out, &vip.preference)?;
    vip.vrrp.iter().try_for_each(|instance| vrrp::write(out, instance))?;
    vip_routing::write(out, &vip.routing)
}
