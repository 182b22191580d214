//! Reports clock rate problems in the log and in `status`.

use super::{
    clock_rates::{ClockRates, OwnClock, Rate, percent},
    problem::GuardProblem,
};
use lvs_model::NodeId;
use std::collections::BTreeMap;

/// The clock rate estimates, and what has been reported about them.
pub struct Clocks {
    pub rates: ClockRates,
    said_of: BTreeMap<NodeId, Rate>,
    said: OwnClock,
}

impl Clocks {
    pub fn new(me: NodeId) -> Self {
        Self { rates: ClockRates::new(me), said_of: BTreeMap::new(), said: OwnClock::Good }
    }

    /// Current clock problems. If the local clock is wrong, peers that differ from it are not
    /// listed.
    pub fn problems(&self) -> Vec<GuardProblem> {
        match self.said.deviation() {
            Some(deviation) => vec![GuardProblem::OwnClock { deviation }],
            None => {
                let of_peer =
                    |(node, rate): (&NodeId, &Rate)| Some(GuardProblem::PeerClock { node: *node, deviation: runs(*rate)? });
                self.said_of.iter().filter_map(of_peer).collect()
            }
        }
    }

    /// Logs changes. Returns the local clock's state if it changed.
    pub fn say(&mut self) -> Option<OwnClock> {
        let own = self.rates.own();
        for (node, rate) in self.rates.rates() {
            let before = self.said_of.insert(node, rate).unwrap_or(Rate::Unknown);
            match runs(rate) {
                _ if rate.is_alike(before) => (),
                Some(rate) => tracing::warn!(%node, rate, "peer clock rate differs from the local clock"),
                None if rate == Rate::Within && runs(before).is_some() => {
                    tracing::info!(%node, "peer clock rate is back to normal");
                }
                None => (),
            }
        }
        let changed = !own.is_alike(std::mem::replace(&mut self.said, own));
        match own.trouble() {
            Some(why) if changed => tracing::error!(why, "local clock rate is wrong; releasing VIPs to other directors"),
            None if changed => tracing::info!("local clock rate is back to normal"),
            _ => (),
        }
        changed.then_some(own)
    }
}

fn runs(rate: Rate) -> Option<String> {
    match rate {
        Rate::Fast { ppm } => Some(format!("runs {} fast", percent(ppm))),
        Rate::Slow { ppm } => Some(format!("runs {} slow", percent(ppm))),
        Rate::Unknown | Rate::Within => None,
    }
}
