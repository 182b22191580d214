//! Describes the routers and connections of a VIP group.

use crate::{
    MovedConnections,
    status::{BgpDirector, VipStatus, VrrpState, VrrpStatus},
};
use lvs_kernel::MAX_COPIED_CONNECTIONS;
use lvs_model::{
    NodeName,
    bgp::{Evidence, Route},
};

/// One line for each director of an anycast or routed group: its route, and its share of the
/// group's incoming packets. Open connections would mislead, because sync copies them.
pub fn bgp_routes(vip: &VipStatus) -> Vec<String> {
    let total: u64 = vip.traffic.values().map(|traffic| traffic.in_packets_per_s).sum();
    let line = |director: &BgpDirector| {
        let BgpDirector { node, route, session_up, evidence, draining, why, .. } = director;
        let mut line = match route {
            Some(Route::Announced) if !session_up || !evidence.counts() => {
                format!("{node} cannot announce it")
            }
            Some(Route::Announced) if *evidence == Evidence::Unreported => {
                format!("{node} announces it, unconfirmed")
            }
            Some(Route::Announced) => format!("{node} announces it"),
            Some(Route::LastResort) => format!("{node} announces it only as a last resort"),
            Some(Route::Withdrawn) if *draining => format!("{node} is withdrawing it"),
            Some(Route::Withdrawn) => format!("{node} does not announce it"),
            None => return format!("{node} is unreachable"),
        };
        if let Some(traffic) = vip.traffic.get(node).filter(|_| total > 0) {
            let percent = (traffic.in_packets_per_s * 100 + total / 2) / total;
            line += &format!(" and gets {percent}% of its packets");
        }
        why.as_ref().map_or_else(|| line.clone(), |why| format!("{line}: {why}"))
    };
    vip.bgp.iter().map(line).collect()
}

/// Describes a virtual router and the state of each participant.
pub fn virtual_router(vrrp: &VrrpStatus) -> String {
    let VrrpStatus { vrid, version, sync, routers, other_master } = vrrp;
    let state = |state| match state {
        VrrpState::Master => "MASTER",
        VrrpState::Backup => "BACKUP",
    };
    let routers = routers.iter().map(|router| {
        format!("{} {} with priority {}", router.node, state(router.state), router.priority)
    });
    let other = other_master.map(|address| format!("{address} MASTER (not a cluster member)"));
    let all: Vec<String> = other.into_iter().chain(routers).collect();
    let all = if all.is_empty() { "no participants".to_owned() } else { all.join(", ") };
    let together = sync.as_ref().map_or_else(String::new, |sync| format!(", sync group {sync}"));
    format!("VRRP version {version}, id {vrid}{together}: {all}")
}

/// Renders `818 of 820 open connections synced to d2, and 3 still in handshake`, or `None` if there
/// are no connections.
pub fn connection_summary(
    MovedConnections { open, known, estimated, opening }: MovedConnections,
    to: &NodeName,
) -> Option<String> {
    let opened = match known {
        _ if open == 0 => None,
        Some(known) if estimated => {
            Some(format!("about {known} of {open} open connections synced to {to}"))
        }
        Some(known) => Some(format!("{known} of {open} open connections synced to {to}")),
        None if usize::try_from(open).is_ok_and(|open| open > MAX_COPIED_CONNECTIONS) => {
            Some(format!(
                "{open} open connections: a planned move copies at most {MAX_COPIED_CONNECTIONS}, \
                 and a failover keeps only those that are synced"
            ))
        }
        None => Some(format!(
            "{open} open connections: a planned move keeps those without source NAT, and a \
             failover only those that are synced"
        )),
    };
    let opening = (opening > 0).then(|| format!("{opening} still in handshake"));
    let text = opened.into_iter().chain(opening).collect::<Vec<_>>().join(", and ");
    Some(text).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_counts_are_described() {
        let text = |open, known, opening| {
            connection_summary(
                MovedConnections { open, known, estimated: open > 8192, opening },
                &"d2".parse().unwrap(),
            )
        };
        assert_eq!(
            text(820, Some(818), 3).as_deref(),
            Some("818 of 820 open connections synced to d2, and 3 still in handshake")
        );
        assert!(
            text(820, None, 0)
                .unwrap()
                .starts_with("820 open connections: a planned move keeps those without source NAT")
        );
        assert!(text(9000, Some(9000), 0).unwrap().starts_with("about 9000 of 9000"));
        assert!(text(500_000, None, 0).unwrap().contains("copies at most 400000"));
        assert_eq!(
            [text(0, None, 0), text(0, Some(0), 2)],
            [None, Some("2 still in handshake".to_owned())]
        );
    }
}
