//! Renders the result of a switchover.

use lvs_api::{MovedGroup, describe::connection_summary};

/// Renders one line per moved group.
pub(crate) fn moves(moves: &[MovedGroup]) -> String {
    moves.iter().map(moved).collect()
}

fn moved(
    MovedGroup { group, from, to, router, outage_us, confirmed_by, connections }: &MovedGroup,
) -> String {
    if to.as_ref() == Some(from) {
        return format!("{group} is already on {from}\n");
    }
    let outage = outage_us.map_or_else(
        || format!("ARP gap unknown ({from} saw no announcement)"),
        |micros| {
            format!("ARP gap {}.{} ms, measured on {from}", micros / 1000, micros % 1000 / 100)
        },
    );
    let confirmed = match to.as_ref().filter(|to| !confirmed_by.contains(to)) {
        Some(to) => format!("{to} has not confirmed yet: see `lvs-agent status`"),
        None => format!(
            "confirmed by {}",
            confirmed_by.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")
        ),
    };
    let connection_summary = connections
        .zip(to.as_ref())
        .and_then(|(connections, to)| connection_summary(connections, to));
    let connection_summary = connection_summary.map_or_default(|text| text + "; ");
    let to = match (to, router) {
        (Some(to), _) => to.to_string(),
        (None, Some(router)) => format!("{router} (not a cluster member)"),
        (None, None) => "a VRRP router outside the cluster".to_owned(),
    };
    format!("moved {group} from {from} to {to}: {outage}; {connection_summary}{confirmed}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn move_shows_gap_and_confirmations() {
        let d1 = "d1".parse().unwrap();
        let d2 = "d2".parse().unwrap();
        let seen = MovedGroup {
            group: "web".parse().unwrap(),
            from: d1,
            to: Some(d2),
            router: None,
            outage_us: Some(2_451),
            confirmed_by: vec!["d1".parse().unwrap(), "d2".parse().unwrap()],
            connections: None,
        };
        let unseen = MovedGroup { outage_us: None, confirmed_by: Vec::new(), ..seen.clone() };
        let unmoved = MovedGroup { from: "d2".parse().unwrap(), ..unseen.clone() };
        let to_non_member = MovedGroup {
            to: None,
            router: Some([10, 0, 0, 9].into()),
            confirmed_by: vec![seen.from.clone()],
            ..seen.clone()
        };
        assert_eq!(
            moves(&[seen, unseen, unmoved, to_non_member]),
            "moved web from d1 to d2: ARP gap 2.4 ms, measured on d1; confirmed by d1 and d2\n\
             moved web from d1 to d2: ARP gap unknown (d1 saw no announcement); d2 has not \
             confirmed yet: see `lvs-agent status`\n\
             web is already on d2\n\
             moved web from d1 to 10.0.0.9 (not a cluster member): ARP gap 2.4 ms, measured on d1; \
             confirmed by d1\n"
        );
    }
}
