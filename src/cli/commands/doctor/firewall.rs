//! Finds the traffic that the firewall blocks, and the commands that admit it. No I/O.

use super::{
    facts::DoctorFacts,
    traffic::{examined_node, needed},
};
use lvs_host::traffic::{ACK, FIN, FirewallOpening, RequiredTraffic, TrafficKind};
use lvs_kernel::io::{Block, BlockReason, ConntrackState, Firewall, Packet, Ruleset};
use lvs_model::{PortRange, Protocol};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// A problem and its fix.
type FirewallProblem = (String, String);

/// A program that writes the firewall's rules, and would undo a change made with nft.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Manager {
    Firewalld { zone: String },
    Ufw,
}

impl Manager {
    /// Recognises it by the names of the chains that a packet has passed.
    fn recognise(block: &Block) -> Option<Self> {
        block.path.iter().rev().find_map(|chain| {
            let name = chain.rsplit(' ').next()?;
            let zone = name.trim_start_matches("filter_").strip_prefix("IN_");
            match zone.and_then(|zone| zone.strip_suffix("_allow")) {
                Some(zone) if !zone.starts_with("policy_") => {
                    Some(Self::Firewalld { zone: zone.to_owned() })
                }
                Some(_) | None => {
                    ["ufw-user-input", "ufw6-user-input"].contains(&name).then_some(Self::Ufw)
                }
            }
        })
    }
}

/// All that keeps the node's traffic out.
pub(super) fn faults(
    facts: &DoctorFacts,
    firewall: &Firewall,
    rules: &Ruleset,
) -> Vec<FirewallProblem> {
    let mut managed = BTreeMap::<Manager, Vec<FirewallOpening>>::new();
    let mut others = Vec::new();
    for traffic in needed(facts) {
        let opening = traffic.opening;
        let blocks = first_blocks(rules, traffic.packets());
        if blocks.is_empty() && traffic.flow == TrafficKind::OneWay {
            let blocks = first_blocks(rules, later_packets(&traffic, firewall));
            others.extend(blocks.iter().map(|block| stateful(block, opening)));
        }
        for block in blocks {
            match (block.reason, traffic.flow, Manager::recognise(&block)) {
                (BlockReason::ReversePath, ..) => others.push(reverse_path(&block)),
                (_, TrafficKind::Responses, _) => {
                    others.push(responses(facts, rules, &block, &traffic))
                }
                (BlockReason::Default, _, Some(manager)) => {
                    managed.entry(manager).or_default().push(opening)
                }
                (BlockReason::Default | BlockReason::Named, ..) => {
                    others.push(closed(&block, opening))
                }
            }
        }
    }
    let managed = managed.into_iter().map(|(manager, openings)| {
        let names = unique(openings.iter().map(ToString::to_string)).join(", ");
        let (name, commands) = match manager {
            Manager::Firewalld { zone } => {
                (format!("firewalld's zone {zone}"), firewalld_commands(&zone, &openings))
            }
            Manager::Ufw => ("ufw".to_owned(), ufw_commands(&openings)),
        };
        (format!("{name} blocks {names}"), format!("run `{}`", commands.join(" && ")))
    });
    managed.chain(unique(others)).collect()
}

/// Keeps the order.
fn unique<T: Ord + Clone>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(|item| seen.insert(item.clone())).collect()
}

/// The blocks of the first packet that has any.
fn first_blocks(rules: &Ruleset, packets: impl Iterator<Item = Packet>) -> Vec<Block> {
    packets
        .map(|packet| rules.blocks(&packet))
        .find(|blocks| !blocks.is_empty())
        .unwrap_or_default()
}

/// The rest of a TCP connection, as conntrack sees it without the responses.
fn later_packets(traffic: &RequiredTraffic, firewall: &Firewall) -> impl Iterator<Item = Packet> {
    let is_exempted = !firewall.invalid_drops.is_empty();
    let last = if is_exempted { ConntrackState::Untracked } else { ConntrackState::Invalid };
    traffic.packets().filter(|first| first.protocol == 6).flat_map(move |first| {
        [
            Packet { tcp_flags: ACK, ..first.clone() },
            Packet { tcp_flags: FIN | ACK, state: last, ..first },
        ]
    })
}

fn closed(block: &Block, opening: FirewallOpening) -> FirewallProblem {
    let problem = match block.reason {
        BlockReason::Named | BlockReason::ReversePath => "has a rule that drops",
        BlockReason::Default => "drops by default, and no rule names",
    };
    (
        format!("chain `{}` {problem} {opening}", block.chain),
        by_nft("allow it", block, &selector(opening, 'd')),
    )
}

fn stateful(block: &Block, opening: FirewallOpening) -> FirewallProblem {
    let what = format!(
        "connections to {opening} stall or never end: chain `{}` admits them by conntrack state, \
         but a director sees only one direction",
        block.chain
    );
    (what, by_nft("accept them in any state", block, &selector(opening, 'd')))
}

fn responses(
    facts: &DoctorFacts,
    rules: &Ruleset,
    block: &Block,
    traffic: &RequiredTraffic,
) -> FirewallProblem {
    let tracked =
        traffic.packets().map(|packet| Packet { state: ConntrackState::Established, ..packet });
    let fix = if first_blocks(rules, tracked).is_empty() {
        "set `conntrack = 1` under `[ipvs.sysctl]` in the cluster file; until the next boot: \
         `sysctl -w net.ipv4.vs.conntrack=1`"
            .to_owned()
    } else {
        // A source port alone would let anybody past the rules for forwarded packets.
        let servers = traffic.packet.source.map_or_else(String::new, |server| {
            format!("{} saddr {} ", family(server), examined_node(facts).network_of(server))
        });
        by_nft("accept them", block, &(servers + &selector(traffic.opening, 's')))
    };
    (format!("chain `{}` drops the responses of NAT servers", block.chain), fix)
}

fn reverse_path(Block { chain, .. }: &Block) -> FirewallProblem {
    let what = format!(
        "chain `{chain}` drops clients' packets that arrive by a tunnel or a virtual MAC link, \
         because responses leave another way"
    );
    let fix = if chain.starts_with("inet firewalld ") {
        "run `sed -i -e '/^IPv6_rpfilter=/d' -e '$a IPv6_rpfilter=no' \
         /etc/firewalld/firewalld.conf && firewall-cmd --reload`"
    } else {
        "exempt those interfaces from its `fib` rule"
    };
    (what, fix.to_owned())
}

fn family(address: IpAddr) -> &'static str {
    if address.is_ipv4() { "ip" } else { "ip6" }
}

/// `side` is `d` to match the destination, or `s` for the source.
fn selector(opening: FirewallOpening, side: char) -> String {
    match opening {
        FirewallOpening::Ports(protocol, ports) => format!("{protocol} {side}port {ports}"),
        FirewallOpening::AllPorts(protocol, _) if side == 's' => format!("meta l4proto {protocol}"),
        FirewallOpening::AllPorts(protocol, address) => {
            format!("{} daddr {address} meta l4proto {protocol}", family(address))
        }
        FirewallOpening::Protocol { number, .. } => format!("meta l4proto {number}"),
    }
}

fn by_nft(action: &str, Block { chain, .. }: &Block, selector: &str) -> String {
    format!(
        "{action} in your firewall's configuration; until its next reload: `nft insert rule \
         {chain} {selector} accept`"
    )
}

/// Names ports instead of the package's service, so that the zone does not depend on our files.
fn firewalld_commands(zone: &str, openings: &[FirewallOpening]) -> Vec<String> {
    // One call takes options of one kind only.
    let mut options = BTreeMap::<&str, Vec<String>>::new();
    for opening in openings {
        let (kind, value) = match opening {
            FirewallOpening::Ports(protocol, ports) => ("port", format!("{ports}/{protocol}")),
            FirewallOpening::AllPorts(protocol, address) => {
                let family = if address.is_ipv4() { "ipv4" } else { "ipv6" };
                let rule = format!(
                    "'rule family={family} destination address={address} \
                     protocol value={protocol} accept'"
                );
                ("rich-rule", rule)
            }
            FirewallOpening::Protocol { number, .. } => ("protocol", number.to_string()),
        };
        options.entry(kind).or_default().push(format!("--add-{kind}={value}"));
    }
    let add =
        |options| format!("firewall-cmd --permanent --zone={zone} {}", unique(options).join(" "));
    options.into_values().map(add).chain(["firewall-cmd --reload".to_owned()]).collect()
}

/// ufw's commands know only a few protocols, depending on the version. Others go into its files.
fn ufw_commands(openings: &[FirewallOpening]) -> Vec<String> {
    let range = |ports: PortRange| ports.to_string().replace('-', ":");
    let in_file = |is_ipv4: bool, rule: &str| {
        let six = if is_ipv4 { "" } else { "6" };
        format!(
            "sed -i '/^# End required lines/a -A ufw{six}-before-input {rule} -j ACCEPT' \
             /etc/ufw/before{six}.rules"
        )
    };
    let mut commands = unique(openings.iter().flat_map(|opening| match *opening {
        FirewallOpening::Ports(Protocol::Sctp, ports) => {
            let rule = format!("-p sctp --dport {}", range(ports));
            vec![in_file(true, &rule), in_file(false, &rule)]
        }
        FirewallOpening::AllPorts(Protocol::Sctp, address) => {
            vec![in_file(address.is_ipv4(), &format!("-p sctp -d {address}"))]
        }
        FirewallOpening::Ports(protocol, ports) => {
            vec![format!("ufw allow {}/{protocol}", range(ports))]
        }
        FirewallOpening::AllPorts(protocol, address) => {
            vec![format!("ufw allow proto {protocol} to {address}")]
        }
        FirewallOpening::Protocol { number, is_ipv4 } => {
            vec![in_file(is_ipv4, &format!("-p {number}"))]
        }
    }));
    let edits_files = commands.iter().any(|command| command.starts_with("sed "));
    commands.extend(edits_files.then(|| "ufw reload".to_owned()));
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    fn openings() -> [FirewallOpening; 4] {
        [
            FirewallOpening::Ports(Protocol::Udp, PortRange { first: 7401, last: 7401 }),
            FirewallOpening::Ports(Protocol::Tcp, PortRange { first: 80, last: 89 }),
            FirewallOpening::AllPorts(Protocol::Udp, [192, 0, 2, 100].into()),
            FirewallOpening::Protocol { number: 41, is_ipv4: false },
        ]
    }

    #[test]
    fn firewalld_gets_one_command_for_each_kind_of_option() {
        assert_eq!(
            firewalld_commands("dmz", &openings())
                .join("\n")
                .replace("firewall-cmd --permanent --zone=dmz ", ""),
            "--add-port=7401/udp --add-port=80-89/tcp\n--add-protocol=41\n\
             --add-rich-rule='rule family=ipv4 \
             destination address=192.0.2.100 protocol value=udp accept'\n\
             firewall-cmd --reload"
        );
    }

    #[test]
    fn ufw_reloads_only_after_a_change_to_its_files() {
        let ports =
            ["ufw allow 7401/udp", "ufw allow 80:89/tcp", "ufw allow proto udp to 192.0.2.100"];
        assert_eq!(ufw_commands(&openings()[..3]), ports);
        let all = ufw_commands(&openings());
        assert!(all[3].contains("ufw6-before-input -p 41") && all[4] == "ufw reload", "{all:?}");
    }

    #[test]
    fn zone_is_the_last_one_on_the_path() {
        let manager = |path: &str| {
            let path = path.split(',').map(|name| format!("inet table {name}")).collect();
            Manager::recognise(&Block { chain: String::new(), reason: BlockReason::Default, path })
        };
        assert_eq!(
            manager("filter_INPUT,filter_IN_my_zone_allow,filter_IN_policy_late_allow"),
            Some(Manager::Firewalld { zone: "my_zone".to_owned() })
        );
        assert_eq!(manager("INPUT,ufw6-user-input,ufw6-after-input"), Some(Manager::Ufw));
        assert_eq!(manager("input"), None);
    }
}
