//! Works out from which director this one took over a VIP group, and why.

use lvs_base::clock::BootInstant;
use lvs_cluster::gossip::ClusterView;
use lvs_model::{NodeName, Ownership, VipName};
use std::{collections::BTreeMap, time::Duration};

/// A lease moves faster than gossip, so the reason is known only once gossip shows the former
/// holder as unreachable or without the group. This limits the wait for that.
const REASON_TIMEOUT: Duration = Duration::from_secs(5);

/// This director has taken over a group from another one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Takeover {
    pub group: VipName,
    pub from: NodeName,
    pub reason: String,
}

/// Follows each group through these states:
///
/// ```text
/// held elsewhere ── taken here ──▶ pending ── reason known, or 5 s ──▶ reported
/// ```
#[derive(Debug, Default)]
pub struct Takeovers {
    /// The last known holder of each group that is not held here.
    holders: BTreeMap<VipName, NodeName>,
    /// The former holder of each group just taken, and the end of the wait for the reason.
    pending: BTreeMap<VipName, (NodeName, BootInstant)>,
}

impl Takeovers {
    /// Returns the takeovers whose reason has become known.
    pub fn step(
        &mut self,
        me: &NodeName,
        ownership: &Ownership,
        view: &ClusterView,
        now: BootInstant,
    ) -> Vec<Takeover> {
        for (group, holding) in ownership {
            if holding.is_held()
                && let Some(from) = self.holders.remove(group)
            {
                self.pending.insert(group.clone(), (from, now + REASON_TIMEOUT));
            }
        }
        self.holders.retain(|group, _| ownership.contains_key(group));
        for (name, node) in view.others(me) {
            for (group, _) in node.holding.iter().filter(|(_, holding)| holding.is_held()) {
                let is_standby = ownership.get(group).is_some_and(|own| !own.is_held());
                if is_standby && self.holders.get(group) != Some(name) {
                    self.holders.insert(group.clone(), name.clone());
                }
            }
        }
        let mut takeovers = Vec::new();
        self.pending.retain(|group, (from, until)| {
            let timed_out =
                || (now >= *until).then(|| format!("{from} stopped renewing its claim"));
            let Some(reason) = reason(view, from, group).or_else(timed_out) else { return true };
            takeovers.push(Takeover { group: group.clone(), from: from.clone(), reason });
            false
        });
        takeovers
    }

    /// The time at which [`Self::step`] must run even if nothing changes.
    pub fn deadline(&self) -> Option<BootInstant> {
        self.pending.values().map(|(_, until)| *until).min()
    }
}

/// The reason why `from` lost the group; `None` while gossip still shows it as the holder.
fn reason(view: &ClusterView, from: &NodeName, group: &VipName) -> Option<String> {
    let Some(node) = view.nodes.get(from).filter(|node| node.live) else {
        return Some(format!("{from} is unreachable"));
    };
    if view.holds(from, group) {
        return None;
    }
    Some(match (node.hold_blockers.get(group), node.degraded.get(group)) {
        (Some(blocker), _) => format!("{from} is unavailable: {blocker}"),
        (None, Some(degraded)) => format!("{from} is degraded: {}", degraded.reason),
        (None, None) => format!("{from} released it"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_cluster::gossip::NodeView;
    use lvs_model::{Degraded, Fitness, Holding, state::fixture::name};

    const HELD: Holding = Holding::Held { epoch: 1, since_unix_ms: 0 };

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn d1(holding: Holding) -> NodeView {
        NodeView { live: true, holding: [(name("web"), holding)].into(), ..NodeView::default() }
    }

    /// Steps d2, and returns its takeovers as `group from: reason`.
    fn step(takeovers: &mut Takeovers, own: Holding, d1: NodeView, seconds: u64) -> Vec<String> {
        let view = ClusterView { nodes: [(name("d1"), d1)].into() };
        let found = takeovers.step(&name("d2"), &[(name("web"), own)].into(), &view, at(seconds));
        let line = |Takeover { group, from, reason }| format!("{group} {from}: {reason}");
        found.into_iter().map(line).collect()
    }

    /// d2 has just taken the group, and gossip still shows d1 as its holder.
    fn just_taken() -> Takeovers {
        let mut takeovers = Takeovers::default();
        assert_eq!(step(&mut takeovers, Holding::NotHeld, d1(HELD), 0), [""; 0]);
        assert_eq!(step(&mut takeovers, HELD, d1(HELD), 1), [""; 0]);
        takeovers
    }

    #[test]
    fn takeover_names_the_former_holder_and_the_reason_once() {
        let released = d1(Holding::NotHeld);
        let hold_blockers = [(name("web"), "interface eth0 is missing".to_owned())].into();
        let degraded = Degraded { fitness: Fitness(1), reason: "track uplink fails".to_owned() };
        let degraded = [(name("web"), degraded)].into();
        for (former, reason) in [
            (NodeView { live: false, ..d1(HELD) }, "d1 is unreachable"),
            (
                NodeView { hold_blockers, ..released.clone() },
                "d1 is unavailable: interface eth0 is missing",
            ),
            (NodeView { degraded, ..released.clone() }, "d1 is degraded: track uplink fails"),
            (released, "d1 released it"),
        ] {
            let mut takeovers = just_taken();
            assert_eq!(
                step(&mut takeovers, HELD, former.clone(), 2),
                [format!("web d1: {reason}")]
            );
            assert_eq!(step(&mut takeovers, HELD, former, 3), [""; 0]);
            assert_eq!(takeovers.deadline(), None);
        }
    }

    #[test]
    fn takeover_without_news_is_reported_after_the_timeout() {
        let mut takeovers = just_taken();
        assert_eq!(takeovers.deadline(), Some(at(6)));
        assert_eq!(
            step(&mut takeovers, HELD, d1(HELD), 6),
            ["web d1: d1 stopped renewing its claim"]
        );
    }

    #[test]
    fn first_holder_and_restarted_worker_report_nothing() {
        let mut takeovers = Takeovers::default();
        assert_eq!(step(&mut takeovers, HELD, d1(Holding::NotHeld), 0), [""; 0]);
        assert_eq!(takeovers.deadline(), None);
    }
}
