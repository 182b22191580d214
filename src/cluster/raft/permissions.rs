//! Authorises the changes that members propose to the leader, before they are written.

use crate::rpc::is_plausible;
use lvs_model::{NodeRecord, state::Command};

/// True if `peer` may propose `change`.
///
/// Any member may propose changes about itself. Only directors may change the configuration, other
/// members or keys, because real servers run the applications and are the likeliest to be
/// compromised. Verdicts, founding and admission are never proposed: the leader decides them from
/// what it has verified.
pub fn may_propose(peer: &NodeRecord, director: bool, change: &Command) -> bool {
    match change {
        Command::Guarded(guarded) => {
            let mut claim = guarded.claim.iter();
            claim.all(|claim| claim.node == peer.name && claim.is_well_formed())
                && may_propose(peer, director, &change.plain())
        }
        Command::NodeLeft(_) | Command::NodeMaintenance { .. } => {
            director || change.is_own_change_of(peer)
        }
        Command::NodeJoined(joining) => change.is_own_change_of(peer) && is_plausible(joining.addr),
        Command::FileRecorded { name, .. } => director && *name == peer.name,
        Command::NodeRemoved(_)
        | Command::Apply { .. }
        | Command::Edit { .. }
        | Command::Revise(_)
        | Command::Confirm { .. }
        | Command::NodeRoles { .. }
        | Command::NodeLabels { .. }
        | Command::Maintenance { .. }
        | Command::MaintenanceOfSeveral { .. }
        | Command::RaiseLevel(_)
        | Command::SetTiming(_)
        | Command::DrainsCut(_)
        | Command::Security(_) => director,
        Command::Init { .. }
        | Command::Verdicts(_)
        | Command::ServerExpired(_)
        | Command::DrainsEnded { .. } => false,
    }
}

/// True for a change that a leader derives from its own observations, and accepts from no member.
pub fn is_leaders_decision(change: &Command) -> bool {
    matches!(change, Command::Verdicts(_) | Command::ServerExpired(_) | Command::DrainsEnded { .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        PublicKey, Role, Roles, Secret,
        state::{
            Joining, RuleSet, SecurityChange,
            fixture::{cluster, joining, name, revise},
        },
    };

    fn roles(roles: &[Role]) -> Roles {
        Roles::new(roles.iter().copied()).unwrap()
    }

    #[test]
    fn members_change_themselves_and_directors_anything() {
        let state = cluster();
        let d1 = &state.nodes[&name("d1")];
        let r1 = &state.nodes[&name("r1")];
        let rules = Command::Apply { base_revision: None, rules: RuleSet::default().into() };
        let left = |node: &str| Command::NodeLeft(name(node));
        let evacuated = |node: &str| Command::NodeMaintenance {
            name: name(node),
            on: true,
            force: false,
            at_unix_s: 1,
        };
        let drained = Command::Maintenance {
            of: "r1".parse().unwrap(),
            change: lvs_model::MaintenanceChange::Drain,
            at_unix_s: 1,
        };
        let roles_of = Command::NodeRoles { name: name("r1"), roles: roles(&[Role::Director]) };
        let key = Command::Security(SecurityChange::KeyAdded {
            key: Secret::new([1; 32]),
            departures: None,
        });
        for (change, by_director, by_server) in [
            (rules, true, false),
            (left("r1"), true, true),
            (evacuated("r1"), true, true),
            (evacuated("d1"), true, false),
            (left("d1"), true, false),
            (Command::NodeRemoved(name("r1")), true, false),
            (roles_of, true, false),
            (drained, true, false),
            (Command::Revise(revise(&state, &RuleSet::default()).into()), true, false),
            (Command::Confirm { revision: 1 }, true, false),
            (Command::DrainsEnded { until_unix_s: 1 }, false, false),
            (key, true, false),
            (Command::RaiseLevel(lvs_model::Level::MAX), true, false),
            (Command::ServerExpired(name("r1")), false, false),
            (Command::Verdicts(Vec::new()), false, false),
            (Command::NodeJoined(joining("new", 99, Role::RealServer)), false, false),
        ] {
            assert_eq!(may_propose(d1, true, &change), by_director, "a director: {change}");
            assert_eq!(may_propose(r1, false, &change), by_server, "a real server: {change}");
            let own = matches!(&change, Command::NodeLeft(name) | Command::NodeMaintenance { name, .. } if *name == d1.name);
            assert_eq!(
                may_propose(d1, false, &change),
                own,
                "a director whose certificate lacks the role: {change}"
            );
        }
        let moved = Joining { keeps_id: true, ..joining("r1", 77, Role::RealServer) };
        let moved = Joining { key: r1.key, ..moved };
        assert!(may_propose(r1, false, &Command::NodeJoined(moved.clone())), "its own address");
        for forged in [
            Joining { roles: roles(&[Role::Director]), ..moved.clone() },
            Joining { key: PublicKey([1; 32]), ..moved.clone() },
            Joining { keeps_id: false, ..moved.clone() },
            Joining { name: name("d1"), ..moved.clone() },
            Joining { addr: "0.0.0.0:7420".parse().unwrap(), ..moved.clone() },
            Joining { addr: "255.255.255.255:7420".parse().unwrap(), ..moved.clone() },
            Joining { addr: "[::ffff:224.0.0.1]:7420".parse().unwrap(), ..moved.clone() },
            Joining { addr: "192.0.2.77:0".parse().unwrap(), ..moved },
        ] {
            assert!(!may_propose(r1, false, &Command::NodeJoined(forged.clone())), "{forged:?}");
        }
    }
}
