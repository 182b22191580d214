//! Collects the faults that this node's tasks find on its own machine, for gossip and `status`.

use lvs_base::clock::{BootClock, Clock, unix_ms};
use lvs_model::{Condition, ConditionKey, Fault, NodeName};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// This node's conditions, by the task that reported them.
pub type LocalConditions = BTreeMap<&'static str, Vec<Condition>>;

/// A handle on which any task of a node posts its faults.
#[derive(Clone, Debug)]
pub struct ConditionBoard {
    node: NodeName,
    posted: watch::Sender<LocalConditions>,
}

impl ConditionBoard {
    pub fn new(node: NodeName) -> Self {
        Self { node, posted: watch::Sender::default() }
    }

    /// Replaces the faults of `source`. A fault that persists keeps its start time.
    ///
    /// Every changed message is gossiped, so round any figures that change constantly.
    pub fn set(&self, source: &'static str, faults: impl IntoIterator<Item = impl Into<Fault>>) {
        let now = unix_ms(BootClock.unix_now());
        let mut conditions: Vec<Condition> = faults
            .into_iter()
            .map(|fault| Condition::local(fault.into(), &self.node, now))
            .collect();
        self.posted.send_if_modified(|posted| {
            let previous = posted.entry(source).or_default();
            let starts: BTreeMap<ConditionKey, u64> =
                previous.iter().map(|old| (old.key(), old.since_unix_ms)).collect();
            for condition in &mut conditions {
                condition.since_unix_ms =
                    starts.get(&condition.key()).copied().unwrap_or(condition.since_unix_ms);
            }
            std::mem::replace(previous, conditions) != *previous
        });
    }

    /// Removes the faults of all but these sources.
    pub fn retain(&self, sources: &[&str]) {
        self.posted.send_modify(|posted| posted.retain(|source, _| sources.contains(source)));
    }

    pub fn subscribe(&self) -> watch::Receiver<LocalConditions> {
        self.posted.subscribe()
    }

    /// The current conditions of all sources.
    pub fn all(&self) -> Vec<Condition> {
        self.posted.borrow().values().flatten().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{Code, Subject};

    fn full(percent: u8, since_unix_ms: u64) -> Fault {
        let message = format!("the table is {percent}% full");
        Fault::warning(Code::ConntrackNearlyFull, Subject::ThisNode, message, "empty it")
            .since(since_unix_ms)
    }

    #[test]
    fn lasting_problem_keeps_its_start_time() {
        let board = ConditionBoard::new("d1".parse().unwrap());
        let start =
            || board.all().iter().map(|condition| condition.since_unix_ms).collect::<Vec<_>>();
        board.set("table", [full(90, 1)]);
        board.set("table", [full(95, 2)]);
        assert_eq!(
            (start(), board.all()[0].to_string()),
            (vec![1], "the table is 95% full: empty it".to_owned())
        );
        board.set("table", None::<Fault>);
        board.set("table", [full(90, 3)]);
        assert_eq!(start(), [3]);
    }

    #[test]
    fn unchanged_problems_do_not_notify() {
        let board = ConditionBoard::new("d1".parse().unwrap());
        board.set("table", [full(90, 1)]);
        let follower = board.subscribe();
        board.set("table", [full(90, 2)]);
        board.set("other", None::<Fault>);
        assert!(!follower.has_changed().unwrap());
        assert_eq!(
            (board.all()[0].subject.as_str(), &board.all()[0].node),
            ("d1", &Some("d1".parse().unwrap()))
        );
    }
}
