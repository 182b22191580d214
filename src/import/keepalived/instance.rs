//! Translates `vrrp_instance` and `vrrp_sync_group` to VIP groups.

use super::{
    addresses::{self, VirtualAddress},
    globals::{self, Globals, MailSubject},
    node::Node,
    routing::{self, VirtualRoute},
    script,
    track::{self, TrackDefinitions, Weights},
    words,
};
use crate::{
    layout::OWNER,
    plan::{ElectionDraft, Group, Hook, Vrrp},
    table::{OutputTable, OutputValue},
};
use lvs_config::{cluster::MAX_VIPS, value, value::MAX_VRRP_ADDRESSES};
use lvs_model::Preemption;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};

const DEFAULT_PRIORITY: u8 = 100;
const PASSWORD_BYTES: usize = 8;
/// The most addresses in an advertisement. As in keepalived, further ones are excluded. The IPv6
/// limit includes the link-local address.
const MAX_ADVERTISED_IPV4: usize = 255;
const MAX_ADVERTISED_IPV6: usize = 89;
const HOOKS: [(&str, &str); 6] = [
    ("notify_master", "on_master"),
    ("notify_backup", "on_backup"),
    ("notify_fault", "on_fault"),
    ("notify_stop", "on_stop"),
    ("notify_master_rx_lower_pri", "on_master_rx_lower_pri"),
    ("notify", "on_change"),
];

/// Returns the groups, and the director's own address if an instance names it.
pub(super) fn read<'a>(
    root: Node<'a>,
    globals: &Globals<'a>,
    definitions: &TrackDefinitions<'a>,
) -> (Vec<Group>, Option<IpAddr>) {
    let instances = named_blocks(root, "vrrp_instance");
    let syncs = sync_groups(root, &instances.iter().map(|(name, _)| *name).collect());
    let mut groups = Vec::new();
    let mut own_address = None;
    let mut hooked = BTreeSet::new();
    let mut taken = BTreeSet::new();
    for (name, block) in instances {
        if groups.len() == MAX_VIPS {
            block.refuse(format!("a cluster has at most {MAX_VIPS} VIP groups: join instances"));
            continue;
        }
        let Some(instance) = Instance::read(block, globals) else { continue };
        own_address = own_address.or(instance.source.filter(|ip| addresses::is_routable(*ip)));
        let sync = syncs.get(name).copied();
        let mut group = instance.into_group(name, sync, definitions, &mut taken);
        if let Some((name, block)) = sync.filter(|(name, _)| hooked.insert(*name)) {
            group.hooks.extend(hooks(block, globals, true));
            globals.read_alert(block, MailSubject::Instance);
            if syncs.values().filter(|(other, _)| *other == name).count() == 1 {
                block.change("it has one instance, which takes over its tracks and commands");
            }
        }
        groups.push(group);
    }
    for (_, block) in syncs.values().filter(|(name, _)| !hooked.contains(name)) {
        block.refuse("none of its instances is imported");
    }
    for name in hooked {
        let is_member =
            |group: &&Group| syncs.get(group.name.as_str()).is_some_and(|(sync, _)| *sync == name);
        track::refuse_uneven_weights(
            &groups.iter().filter(is_member).collect::<Vec<_>>(),
            root.ledger,
        );
    }
    (groups, own_address)
}

/// Lists the blocks that have exactly one name, which no earlier block has.
fn named_blocks<'a>(root: Node<'a>, keyword: &'static str) -> Vec<(&'a str, Node<'a>)> {
    let mut names = BTreeSet::new();
    let named = |block: Node<'a>| match block.args() {
        [name] if names.insert(name) => Some((name.as_str(), block)),
        _ => {
            block.ignore("it needs exactly one name, which no earlier block has");
            None
        }
    };
    root.all(keyword).filter_map(named).collect()
}

/// Maps each instance to the name and block of its sync group.
fn sync_groups<'a>(
    root: Node<'a>,
    instances: &BTreeSet<&str>,
) -> BTreeMap<&'a str, (&'a str, Node<'a>)> {
    let mut syncs = BTreeMap::new();
    for (name, block) in named_blocks(root, "vrrp_sync_group") {
        let before = syncs.len();
        for line in block.first("group").into_iter().flat_map(Node::lines) {
            for member in line.words().iter().map(String::as_str) {
                if instances.contains(member) && !syncs.contains_key(member) {
                    syncs.insert(member, (name, block));
                } else {
                    line.ignore(format!("`{member}` is no instance, or already in a sync group"));
                }
            }
        }
        if syncs.len() == before {
            block.ignore("it has no instance in a `group` block");
        }
    }
    syncs
}

fn hooks(block: Node<'_>, globals: &Globals<'_>, is_for_sync: bool) -> Vec<Hook> {
    let hook = |(keyword, event): (&'static str, &'static str)| {
        let node = block.first(keyword)?;
        let command =
            script::notification(node, globals.scripts, (keyword == "notify").then_some(block))?;
        Some(Hook { at: node.at(), director: Some(globals.director), event, command, is_for_sync })
    };
    HOOKS.into_iter().filter_map(hook).collect()
}

/// The settings of an instance on which its other settings depend.
struct Instance<'a, 'g> {
    block: Node<'a>,
    globals: &'g Globals<'a>,
    vrid: i64,
    priority: u8,
    starts_as_master: bool,
    is_strict: bool,
    is_ipv6: bool,
    source: Option<IpAddr>,
    advertised: Vec<VirtualAddress<'a>>,
}

impl<'a, 'g> Instance<'a, 'g> {
    fn read(block: Node<'a>, globals: &'g Globals<'a>) -> Option<Self> {
        let Some(vrid) = block.exact("virtual_router_id", 1..=255) else {
            block.refuse("keepalived does not start without a virtual_router_id from 1 to 255");
            return None;
        };
        let is_master = |node: Node<'a>| node.arg().filter(|it| ["MASTER", "BACKUP"].contains(it));
        let is_master = block.value("state", is_master).is_some_and(|it| it.value == "MASTER");
        let given = block.exact("priority", 1..=255).and_then(|it| u8::try_from(it.value).ok());
        let is_owner_by_default = is_master && !block.has("priority");
        let priority = given.unwrap_or(if is_owner_by_default { OWNER } else { DEFAULT_PRIORITY });
        let is_strict = block.switch("strict_mode").unwrap_or(globals.is_strict);
        let source = block.address("unicast_src_ip mcast_src_ip");
        if let Some(source) = source {
            let note =
                "lvs-agent chooses the source. The first such address is the node's `address`";
            block.ledger.change(source.at, note);
        }
        let mut advertised: Vec<_> =
            block.entries("virtual_ipaddress").filter_map(VirtualAddress::read).collect();
        let first = advertised.first().map(|address| address.ip).or(source.map(|it| it.value));
        let is_ipv6 =
            block.has("native_ipv6") && first.is_none() || first.is_some_and(|ip| ip.is_ipv6());
        advertised.retain(|address| {
            let is_of_family = address.ip.is_ipv6() == is_ipv6;
            if !is_of_family {
                address.node.ignore("its address family is not the instance's");
            }
            is_of_family
        });
        Some(Self {
            block,
            globals,
            vrid: vrid.value,
            priority,
            starts_as_master: priority == OWNER || (is_master && !is_strict),
            is_strict,
            is_ipv6,
            source: source.map(|source| source.value),
            advertised,
        })
    }

    /// `taken` has the addresses of earlier instances.
    fn into_group(
        mut self,
        name: &str,
        sync: Option<(&str, Node<'a>)>,
        definitions: &TrackDefinitions<'a>,
        taken: &mut BTreeSet<IpAddr>,
    ) -> Group {
        let block = self.block;
        let globals = self.globals;
        let mut vrrp = self.virtual_router();
        vrrp.sync = sync.map(|(name, _)| name.to_owned());
        let mut group = Group { at: block.at(), name: name.to_owned(), ..Group::default() };
        group.interface = self.interface().map(str::to_owned);
        self.place_addresses(&mut group, &mut vrrp.keys, taken);
        let routes = block.entries("virtual_routes");
        let routes: Vec<_> =
            routes.filter_map(|it| VirtualRoute::read(it, &group, &vrrp)).collect();
        group.rules = routing::rules(block.entries("virtual_rules"), &group.addresses);

        let shares_weights =
            sync.map(|(_, it)| it.has("sync_group_tracking_weight global_tracking"));
        let of_sync = if self.priority == OWNER { Weights::Owner } else { Weights::Allowed };
        let weights = if shares_weights == Some(false) { Weights::InSyncGroup } else { of_sync };
        let implied =
            group.interface.as_deref().filter(|_| vrrp.keys.get("track_primary").is_none());
        group.tracks = definitions.tracks(block, weights, implied, globals);
        if let Some((_, sync)) = sync {
            let shared = definitions.tracks(sync, of_sync, implied, globals);
            track::add_shared(&mut group.tracks, shared, sync.ledger);
        }
        for route in routes {
            route.add_to(&mut group, globals.director);
        }
        group.hooks = hooks(block, globals, false);
        for node in block.all("notify_deleted") {
            node.refuse("no hook runs for a group's removal in particular: use `on_stop`");
        }
        globals.read_alert(block, MailSubject::Instance);
        group.election = ElectionDraft::Vrrp(vrrp);
        group
    }

    fn virtual_router(&self) -> Vrrp {
        let block = self.block;
        let mut keys = OutputTable::new(block.at().first_line());
        let version = self.version();
        keys.set("vrid", self.vrid).set("version", version);
        if let Some(interval) = block.period("advert_int") {
            let rounded = interval.map(|interval| advertisement_interval(interval, version));
            keys.put("interval", Some(rounded).filter(|it| it.value != Duration::from_secs(1)));
        }
        self.authenticate(&mut keys, version);
        let has_v2_checksum =
            block.switch("v3_checksum_as_v2").unwrap_or(self.globals.has_v2_checksum);
        if has_v2_checksum && version == 3 && !self.is_ipv6 {
            keys.set("checksum", "message-only");
        }
        let accepts = block.last("accept no_accept").map(|node| node.keyword() == "accept");
        if !accepts.unwrap_or(!self.is_strict) || (self.is_strict && version == 2) {
            keys.set("accept", false);
        }
        if block.has("dont_track_primary") {
            keys.set("track_primary", false);
        }
        virtual_mac(block, &mut keys);
        globals::refuse_other_group(block, "mcast_dst_ip");
        globals::refuse_other_down_timer(block, "down_timer_adverts");
        for node in block.all("old_unicast_checksum").filter(|node| node.arg() != Some("never")) {
            node.refuse("lvs-agent does not send this checksum: use version 2 beside such routers");
        }
        let preemptions = [(self.globals.director, self.preemption())].into();
        let mut peers = self.peers();
        let lacks_own_peer = !peers.is_empty() && self.source.is_none();
        if !peers.is_empty() {
            peers.extend(self.source);
        }
        let priorities = [(self.globals.director, self.priority)].into();
        Vrrp { keys, priorities, preemptions, sync: None, peers, lacks_own_peer }
    }

    fn version(&self) -> i64 {
        let given = self.block.number("version", 2..=3);
        if !self.is_ipv6 {
            return given.map_or(self.globals.vrrp_version, |version| version.value);
        }
        if let Some(version) = given.filter(|version| version.value == 2) {
            self.block.ledger.change(version.at, "IPv6 needs version 3");
        }
        3
    }

    fn authenticate(&self, keys: &mut OutputTable, version: i64) {
        for block in self.block.all("authentication") {
            let kind = |node: Node<'a>| node.arg().filter(|it| ["PASS", "AH"].contains(it));
            let kind = block.value("auth_type", kind);
            let password = block.word("auth_pass");
            match kind.zip(password) {
                _ if version == 3 => block.ignore("VRRP version 3 has no passwords"),
                _ if self.is_strict => block.ignore("strict mode has no passwords"),
                None => block.ignore("it needs both auth_type and auth_pass"),
                Some((kind, _)) if kind.value == "AH" => block.refuse(
                    "AH is not supported, so advertisements are not authenticated: use \
                     [vip.vrrp.auth_hmac] or the lease. Beside keepalived, change it to PASS first",
                ),
                Some((_, password)) => {
                    let end = password.value.floor_char_boundary(PASSWORD_BYTES);
                    keys.put("password", Some(password.map(|text| &text[..end])));
                }
            }
        }
        if let Some(block) = self.block.last("auth_hmac") {
            keys.add("[vip.vrrp.auth_hmac]", signing(block));
        }
    }

    fn preemption(&self) -> Preemption {
        let off = self.block.last("preempt nopreempt").filter(|node| node.keyword() == "nopreempt");
        if let Some(node) = off.filter(|_| self.starts_as_master) {
            node.ignore("`state MASTER` or priority 255 cancels it");
        }
        let preempt = off.is_none() || self.starts_as_master;
        let delay = self.block.seconds("preempt_delay").filter(|delay| {
            let counts = preempt && !self.starts_as_master && !self.is_strict;
            let is_valid = delay.value <= Duration::from_secs(1000);
            if !(counts && is_valid) {
                let note = "it needs `state BACKUP`, preemption, no strict mode and at most 1000 s";
                self.block.ledger.ignore(delay.at, note);
            }
            counts && is_valid
        });
        preempt.then(|| delay.map_or_default(|delay| delay.value))
    }

    fn peers(&self) -> BTreeSet<IpAddr> {
        let peer = |line: Node<'_>| {
            let peer = words::address(line.keyword()).filter(|peer| peer.is_ipv6() == self.is_ipv6);
            if peer.is_none() {
                line.ignore("this is no address of the instance's family");
            } else if !line.args().is_empty() {
                line.change("a peer's advertisements are accepted with any TTL");
            }
            peer
        };
        self.block.entries("unicast_peer").filter_map(peer).collect()
    }

    /// A unicast instance need not name its interface.
    fn interface(&self) -> Option<&'a str> {
        let given = self.block.word("interface").filter(|name| {
            let checked = value::interface(name.value);
            checked.map_err(|reason| self.block.ledger.refuse(name.at, reason)).is_ok()
        });
        let of_address = self.advertised.iter().find_map(|address| address.device);
        given.map(|name| name.value).or(of_address).or(self.globals.default_interface)
    }

    /// Sets the group's addresses, and the keys that say which are advertised.
    fn place_addresses(
        &mut self,
        group: &mut Group,
        keys: &mut OutputTable,
        taken: &mut BTreeSet<IpAddr>,
    ) {
        self.block.accept("no_virtual_ipaddress");
        let advertised = std::mem::take(&mut self.advertised);
        let capacity = if !self.is_ipv6 {
            MAX_ADVERTISED_IPV4
        } else if advertised.iter().any(VirtualAddress::is_link_local) {
            MAX_ADVERTISED_IPV6
        } else {
            MAX_ADVERTISED_IPV6 - 1
        };
        let others =
            self.block.entries("virtual_ipaddress_excluded").filter_map(VirtualAddress::read);
        let listed = advertised.len();
        let all = advertised.into_iter().chain(others);
        let own_links = [group.interface.as_deref(), keys.text("virtual_mac_name")];
        let mut excluded = Vec::new();
        let mut devices = BTreeMap::new();
        for (index, mut address) in all.enumerate() {
            let node = address.node;
            address.device.take_if(|device| own_links.contains(&Some(*device)));
            match address.device {
                _ if !address.is_untracked => {}
                Some(device) => node.refuse(format!(
                    "the whole group would leave a director whose {device} is down: give this \
                     address its own instance, or add it from a hook"
                )),
                None => node.change("lvs-agent restores a VIP that disappears"),
            }
            if devices.get(&address.ip) == Some(&address.device) {
                node.change("the instance already has this address, which is added once");
            } else if group.addresses.len() == MAX_VRRP_ADDRESSES {
                node.refuse(format!(
                    "a group has at most {MAX_VRRP_ADDRESSES} addresses: split it"
                ));
            } else if !taken.insert(address.ip) {
                node.refuse(
                    "an address belongs to one group and one interface, and an earlier line has \
                     this one: give each interface its own",
                );
            } else {
                devices.insert(address.ip, address.device);
                if index >= listed || group.addresses.len() >= capacity {
                    excluded.push(address.ip);
                }
                group.addresses.push(address.into_address());
            }
        }
        // By default, lvs-agent does not advertise addresses on other interfaces.
        if !excluded.is_empty() || devices.values().any(Option::is_some) {
            keys.set("excluded", excluded);
        }
    }
}

/// Rounds as keepalived does: to seconds for version 2, and to centiseconds for version 3.
fn advertisement_interval(interval: Duration, version: i64) -> Duration {
    let (unit_ms, most): (u32, u32) = if version == 2 { (1000, 255) } else { (10, 4095) };
    let units = (interval.as_millis() + u128::from(unit_ms / 2)) / u128::from(unit_ms);
    let units = u32::try_from(units).unwrap_or(most).clamp(1, most);
    Duration::from_millis((units * unit_ms).into())
}

fn virtual_mac(block: Node<'_>, keys: &mut OutputTable) {
    let Some(node) = block.last("use_vmac") else { return };
    keys.set_at("virtual_mac", true, node.at());
    let mut words = node.args().iter().take(2);
    if let Some(name) = words.clone().find(|word| !word.contains(':')) {
        keys.set_at("virtual_mac_name", name, node.at());
    } else {
        node.change("the link is named vip4-VRID-N or vip6-VRID-N: adjust firewall rules");
    }
    if words.any(|word| word.contains(':')) {
        node.refuse("the MAC address is always the standard one for the VRID");
    }
}

fn signing(block: Node<'_>) -> OutputTable {
    let key = |node: Node<'_>| match node.args() {
        [id, secret] if !secret.starts_with("file:") => {
            Some((id.clone(), OutputValue::from(secret)))
        }
        _ => {
            node.refuse("key files are not read: put the key into [vip.vrrp.auth_hmac]");
            None
        }
    };
    let mut table = OutputTable::new(block.at());
    table.set("keys", OutputValue::Inline(block.all("key").filter_map(key).collect()));
    table.put("active_key", block.number("active_key", 1..=255));
    table.put("mode", block.word("mode")).put("anti_replay", block.word("anti_replay"));
    table.put("time_window", block.period("time_window"));
    table
}
