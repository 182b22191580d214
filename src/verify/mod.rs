//! Implements `verify`: each node checks its own addresses and settings, who answers for the VIPs,
//! and whether each real server accepts packets for them.
//!
//! Also defines the queries that members send each other about their machines.

mod answers;
mod causes;
mod connections;
pub mod io;
mod machine;
mod open;
mod paths;
mod services;
mod stalls;
mod tables_task;
mod task;

pub use causes::Causes;
pub use connections::PackedConnections;
pub use open::{OpenConnections, OpenCount};
pub use services::judge_probes;
pub use stalls::{Stall, may_stall, stalls};
pub use tables_task::examine_tables;
pub use task::{Subject, examine};

use crate::{
    events::{EventQuery, HandedOver},
    kernel::listing::{IpvsState, Listing, WantedConnections},
    model::{Event, NodeName, ServiceName, VipName},
    peers::{Ask, Topic},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A problem that `verify` has found.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The affected machine: a node, or a server without an agent.
    pub on: String,
    /// The description of the problem.
    pub what: String,
    /// The suggested fix.
    pub fix: String,
}

impl Finding {
    fn new(on: impl ToString, what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { on: on.to_string(), what: what.into(), fix: fix.into() }
    }
}

/// The results of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Examined {
    /// The number of checks that it ran.
    pub checks: usize,
    /// The checks that failed.
    pub findings: Vec<Finding>,
    /// The number of real servers skipped because there are too many.
    pub left_out: usize,
}

/// The combined results of all nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Verification {
    /// The nodes that responded, with the number of checks that each ran.
    pub looked: BTreeMap<NodeName, usize>,
    pub problems: Vec<Problem>,
    /// The directors that skipped real servers, with the number skipped.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<NodeName, usize>,
    /// The first 100 services that were not probed through their VIPs, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unprobed: BTreeMap<ServiceName, String>,
}

/// A finding, with the nodes that reported it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    #[serde(flatten)]
    pub finding: Finding,
    pub seen_by: BTreeSet<NodeName>,
}

impl Verification {
    /// Combines the nodes' results. A node that did not respond is a problem itself.
    pub fn of(nodes: impl IntoIterator<Item = (NodeName, Result<Examined, String>)>, asker: &NodeName) -> Self {
        let (mut looked, mut not_asked) = (BTreeMap::new(), BTreeMap::new());
        let mut found = BTreeMap::<Finding, BTreeSet<NodeName>>::new();
        for (node, examined) in nodes {
            match examined {
                Ok(Examined { checks, findings, left_out }) => {
                    looked.insert(node.clone(), checks);
                    not_asked.extend((left_out > 0).then(|| (node.clone(), left_out)));
                    for finding in findings {
                        found.entry(finding).or_default().insert(node.clone());
                    }
                }
                Err(why) => {
                    let fix = format!(
                        "see `systemctl status lvs-agent` on {node}; if it is permanently gone, run `lvs-agent node remove {node}`"
                    );
                    found
                        .entry(Finding::new(&node, format!("the agent does not respond: {why}"), fix))
                        .or_default()
                        .insert(asker.clone());
                }
            }
        }
        let problems = found.into_iter().map(|(finding, seen_by)| Problem { finding, seen_by }).collect();
        Self { looked, problems, left_out: not_asked, unprobed: BTreeMap::new() }
    }
}

/// A query to a member about its machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Question {
    /// Runs the checks of `verify`.
    Verify,
    /// Lists the IPVS services and servers.
    Ipvs,
    /// Lists the recorded events.
    Events(EventQuery),
    /// Lists the IPVS connections to the VIPs that it holds.
    Connections,
    /// Counts the open IPVS connections per VIP group.
    OpenConnections,
    /// Lists the IPVS state other than services.
    IpvsState(WantedConnections),
    /// The same as `Events`, including the kinds that level 1 lacks. Needs level 3.
    EventsAsJson(EventQuery),
    /// Lists its settings that could make a service fail. Older releases do not understand it.
    Causes,
}

impl Question {
    /// Returns true if the query concerns only directors.
    pub const fn is_of_directors(self) -> bool {
        match self {
            Question::Ipvs | Question::IpvsState(_) | Question::OpenConnections => true,
            Question::Verify | Question::Causes | Question::Events(_) | Question::EventsAsJson(_) | Question::Connections => {
                false
            }
        }
    }
}

/// The response to a [`Question`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    Examined(Examined),
    /// `None` if IPVS is not loaded.
    Ipvs(Option<Listing>),
    /// The events in time order, and the node's notification progress.
    Events(Vec<Event>, HandedOver),
    /// The long-lived connections.
    Connections(PackedConnections),
    /// Counts with samples.
    OpenConnections(BTreeMap<VipName, OpenConnections>),
    IpvsState(IpvsState),
    /// The same as `Events`, with each event as JSON.
    EventsAsJson(Vec<String>, HandedOver),
    Causes(Causes),
}

const OTHER_ANSWER: &str = "unexpected response";

/// Accessors for each kind of response. They fail on any other kind.
impl Answer {
    pub fn examined(self) -> Result<Examined, String> {
        if let Self::Examined(examined) = self { Ok(examined) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    pub fn causes(self) -> Result<Causes, String> {
        if let Self::Causes(causes) = self { Ok(causes) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    pub fn ipvs(self) -> Result<Option<Listing>, String> {
        if let Self::Ipvs(table) = self { Ok(table) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    pub fn events(self) -> Result<(Vec<Event>, HandedOver), String> {
        match self {
            Self::Events(events, handed_over) => Ok((events, handed_over)),
            // Skips the kinds of later releases.
            Self::EventsAsJson(events, handed_over) => {
                Ok((events.iter().filter_map(|json| serde_json::from_str(json).ok()).collect(), handed_over))
            }
            _ => Err(OTHER_ANSWER.to_owned()),
        }
    }

    pub fn connections(self) -> Result<PackedConnections, String> {
        if let Self::Connections(packed) = self { Ok(packed) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    pub fn open_connections(self) -> Result<BTreeMap<VipName, OpenConnections>, String> {
        if let Self::OpenConnections(open) = self { Ok(open) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    pub fn ipvs_state(self) -> Result<IpvsState, String> {
        if let Self::IpvsState(state) = self { Ok(state) } else { Err(OTHER_ANSWER.to_owned()) }
    }
}

impl Ask for Question {
    const TOPIC: Topic = Topic::Machine;
    type Answer = Result<Answer, String>;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::fixture::name;

    #[test]
    fn merges_equal_findings_and_reports_silent_nodes() {
        let stranger = Finding::new("02:00:00:00:00:66", "answers for 192.0.2.100", "take it off");
        let saw = || Ok(Examined { checks: 3, findings: vec![stranger.clone()], left_out: 7 });
        let silent = Err("connection refused".to_owned());
        let found = Verification::of([(name("d1"), saw()), (name("d2"), saw()), (name("r1"), silent)], &name("d1"));
        assert_eq!(found.looked, [(name("d1"), 3), (name("d2"), 3)].into());
        assert_eq!(found.left_out, [(name("d1"), 7), (name("d2"), 7)].into());
        assert_eq!(found.problems[0].seen_by, [name("d1"), name("d2")].into());
        assert_eq!((found.problems[1].finding.on.as_str(), &found.problems[1].seen_by), ("r1", &[name("d1")].into()));
    }

    #[test]
    fn mismatched_response_is_an_error() {
        assert_eq!(Answer::Ipvs(None).ipvs(), Ok(None));
        assert_eq!(Answer::Ipvs(None).examined(), Err(OTHER_ANSWER.to_owned()));
    }
}
