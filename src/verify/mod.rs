//! Looks whether all is as it should be, from every node: at its own addresses and settings, at who answers for the VIPs, and at whether each real server would
//! answer for them.
//!
//! `machine`, `answers` and `paths` judge what was seen, `io` asks real servers, `task` does all of it on one node. `tables_task` compares IPVS with the
//! rules. `connections` are for a director that missed them, `open` for people who want to know how many live on when a VIP moves.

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

/// Something that is not as it should be.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The machine that it is about: a node, or a server without an agent.
    pub on: String,
    /// What is wrong.
    pub what: String,
    /// What to do about it.
    pub fix: String,
}

impl Finding {
    fn new(on: impl ToString, what: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { on: on.to_string(), what: what.into(), fix: fix.into() }
    }
}

/// What one node has found.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Examined {
    /// How many questions it had.
    pub checks: usize,
    /// Those whose answers were wrong.
    pub findings: Vec<Finding>,
    /// How many real servers it has not asked, since there are too many.
    pub left_out: usize,
}

/// What all nodes have found.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Verification {
    /// The nodes that have looked, with the number of their questions.
    pub looked: BTreeMap<NodeName, usize>,
    /// What is wrong, and who has seen it.
    pub problems: Vec<Problem>,
    /// The directors that have not asked all real servers, with the number of those that are left out.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<NodeName, usize>,
    /// The services that were not probed through their VIPs, each with the reason; the first 100.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unprobed: BTreeMap<ServiceName, String>,
}

/// Something that is not as it should be, as one or more nodes see it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    /// It.
    #[serde(flatten)]
    pub finding: Finding,
    /// Who has seen it.
    pub seen_by: BTreeSet<NodeName>,
}

impl Verification {
    /// Puts together what nodes have found, or why they have not answered.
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
                        "see `systemctl status lvs-agent` on {node}; if it is gone for good: `lvs-agent node remove {node}`"
                    );
                    found
                        .entry(Finding::new(&node, format!("its agent does not answer: {why}"), fix))
                        .or_default()
                        .insert(asker.clone());
                }
            }
        }
        let problems = found.into_iter().map(|(finding, seen_by)| Problem { finding, seen_by }).collect();
        Self { looked, problems, left_out: not_asked, unprobed: BTreeMap::new() }
    }
}

/// Asks a member about its machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Question {
    /// Is all as it should be?
    Verify,
    /// What does IPVS have?
    Ipvs,
    /// What has happened, as far as it has written that down?
    Events(EventQuery),
    /// Which connections to the VIPs that it holds does IPVS have?
    Connections,
    /// How many open connections to each VIP group does IPVS have?
    OpenConnections,
    /// What does IPVS have beside its services?
    IpvsState(WantedConnections),
    /// [`Question::Events`], with the kinds that level 1 lacks. For nodes that support level 3.
    EventsAsJson(EventQuery),
    /// Lists its settings that could make a service fail. Older releases do not understand it.
    Causes,
}

impl Question {
    /// Whether directors alone have something to say to it.
    pub const fn is_of_directors(self) -> bool {
        match self {
            Question::Ipvs | Question::IpvsState(_) | Question::OpenConnections => true,
            Question::Verify | Question::Causes | Question::Events(_) | Question::EventsAsJson(_) | Question::Connections => {
                false
            }
        }
    }
}

/// The answer to a [`Question`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Answer {
    /// What it has found.
    Examined(Examined),
    /// Its tables; `None`: IPVS is not loaded.
    Ipvs(Option<Listing>),
    /// What has happened, in the order of time, and how far it has come in telling others of it.
    Events(Vec<Event>, HandedOver),
    /// Those that last.
    Connections(PackedConnections),
    /// So many, with samples.
    OpenConnections(BTreeMap<VipName, OpenConnections>),
    /// What it has beside its services.
    IpvsState(IpvsState),
    /// [`Answer::Events`], with each event as JSON.
    EventsAsJson(Vec<String>, HandedOver),
    /// The settings that could make a service fail.
    Causes(Causes),
}

/// What is said of a member that has answered another question.
const OTHER_ANSWER: &str = "it has answered something else";

/// Each gives what the answer to one kind of question has, or says that this one is to another question.
impl Answer {
    /// To [`Question::Verify`].
    pub fn examined(self) -> Result<Examined, String> {
        if let Self::Examined(examined) = self { Ok(examined) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    /// To [`Question::Causes`].
    pub fn causes(self) -> Result<Causes, String> {
        if let Self::Causes(causes) = self { Ok(causes) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    /// To [`Question::Ipvs`].
    pub fn ipvs(self) -> Result<Option<Listing>, String> {
        if let Self::Ipvs(table) = self { Ok(table) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    /// To [`Question::Events`] and [`Question::EventsAsJson`].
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

    /// To [`Question::Connections`].
    pub fn connections(self) -> Result<PackedConnections, String> {
        if let Self::Connections(packed) = self { Ok(packed) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    /// To [`Question::OpenConnections`].
    pub fn open_connections(self) -> Result<BTreeMap<VipName, OpenConnections>, String> {
        if let Self::OpenConnections(open) = self { Ok(open) } else { Err(OTHER_ANSWER.to_owned()) }
    }

    /// To [`Question::IpvsState`].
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
    fn what_several_have_seen_is_one_problem_and_who_is_silent_is_another() {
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
    fn an_answer_to_another_question_is_an_error() {
        assert_eq!(Answer::Ipvs(None).ipvs(), Ok(None));
        assert_eq!(Answer::Ipvs(None).examined(), Err(OTHER_ANSWER.to_owned()));
    }
}
