//! What became of VIP groups that were moved, in words.

use crate::{
    api::{MovedConnections, MovedGroup},
    model::NodeName,
};

/// One line for each.
pub(in crate::cli) fn moves(moves: &[MovedGroup]) -> String {
    moves.iter().map(moved).collect()
}

fn moved(MovedGroup { group, from, to, router, outage_us, confirmed_by, connections }: &MovedGroup) -> String {
    if to.as_ref() == Some(from) {
        return format!("{group} is on {from} already\n");
    }
    let outage = outage_us.map_or_else(
        || format!("for how long nobody answered for it is not known: {from} has not heard it announced"),
        |micros| format!("nobody answered for it for {}.{} ms, by what {from} heard", micros / 1000, micros % 1000 / 100),
    );
    let confirmed = match to.as_ref().filter(|to| !confirmed_by.contains(to)) {
        Some(to) => format!("{to} has not said yet that it has it: see `lvs-agent status`"),
        None => format!("confirmed by {}", confirmed_by.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ")),
    };
    let carried = connections.zip(to.as_ref()).and_then(|(connections, to)| carried(connections, to));
    let carried = carried.map(|said| said + "; ").unwrap_or_default();
    let to = match (to, router) {
        (Some(to), _) => to.to_string(),
        (None, Some(router)) => format!("{router}, no member of the cluster"),
        (None, None) => "a VRRP router that is no member of the cluster".to_owned(),
    };
    format!("{group} went from {from} to {to}: {outage}; {carried}{confirmed}\n")
}

/// `818 of 820 open connections are known to d2, and 3 were just being opened`; `None`: there were none.
pub(super) fn carried(MovedConnections { open, known, opening }: MovedConnections, to: &NodeName) -> Option<String> {
    let opened = match known {
        _ if open == 0 => None,
        Some(known) => Some(format!("{known} of {open} open connections are known to {to}")),
        None => {
            Some(format!("{open} open connections: a planned move keeps them, a failover resets them unless [ipvs.sync] is set"))
        }
    };
    let opening = (opening > 0).then(|| format!("{opening} were just being opened"));
    let said = opened.into_iter().chain(opening).collect::<Vec<_>>().join(", and ");
    Some(said).filter(|said| !said.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_tells_what_was_measured_and_who_confirms_it() {
        let (d1, d2) = ("d1".parse().unwrap(), "d2".parse().unwrap());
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
        let there = MovedGroup { from: "d2".parse().unwrap(), ..unseen.clone() };
        let to_stranger =
            MovedGroup { to: None, router: Some([10, 0, 0, 9].into()), confirmed_by: vec![seen.from.clone()], ..seen.clone() };
        assert_eq!(
            moves(&[seen, unseen, there, to_stranger]),
            "web went from d1 to d2: nobody answered for it for 2.4 ms, by what d1 heard; confirmed by d1 and d2\n\
             web went from d1 to d2: for how long nobody answered for it is not known: d1 has not heard it announced; d2 has not said yet that it has it: see `lvs-agent status`\n\
             web is on d2 already\n\
             web went from d1 to 10.0.0.9, no member of the cluster: nobody answered for it for 2.4 ms, by what d1 heard; confirmed by d1\n"
        );
    }

    #[test]
    fn open_connections_live_on_where_the_new_holder_knows_them() {
        let said = |open, known, opening| carried(MovedConnections { open, known, opening }, &"d2".parse().unwrap());
        assert_eq!(
            said(820, Some(818), 3).as_deref(),
            Some("818 of 820 open connections are known to d2, and 3 were just being opened")
        );
        assert!(said(820, None, 0).unwrap().starts_with("820 open connections: a planned move keeps them, a failover"));
        assert_eq!([said(0, None, 0), said(0, Some(0), 2)], [None, Some("2 were just being opened".to_owned())]);
    }
}
