//! Turns the start and the end of critical conditions into events. Pure.

use lvs_model::{Condition, ConditionKey, Event, EventKind, NodeName, Severity};
use std::collections::BTreeMap;

/// The critical conditions that have been announced.
#[derive(Debug, Default)]
pub struct Alarms(BTreeMap<ConditionKey, Condition>);

/// A critical condition that has started or ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlarmChange {
    /// [`EventKind::ConditionRaised`] or [`EventKind::ConditionCleared`].
    pub kind: EventKind,
    /// The condition, as it was last seen.
    pub condition: Condition,
}

impl Alarms {
    /// Replaces the current conditions and returns the changes among the critical ones.
    pub fn update(&mut self, conditions: Vec<Condition>) -> Vec<AlarmChange> {
        let critical =
            conditions.into_iter().filter(|condition| condition.severity == Severity::Critical);
        let previous = std::mem::replace(
            &mut self.0,
            critical.map(|condition| (condition.key(), condition)).collect(),
        );
        let only_in = |these: &BTreeMap<ConditionKey, Condition>,
                       others: &BTreeMap<ConditionKey, Condition>,
                       kind| {
            let only = these.iter().filter(|(key, _)| !others.contains_key(key));
            only.map(|(_, condition)| AlarmChange { kind, condition: condition.clone() })
                .collect::<Vec<_>>()
        };
        [
            only_in(&previous, &self.0, EventKind::ConditionCleared),
            only_in(&self.0, &previous, EventKind::ConditionRaised),
        ]
        .concat()
    }
}

impl AlarmChange {
    /// The event as `node` records it. Records of several nodes merge by kind and subject, so the
    /// subject starts with the code.
    pub fn event(&self, node: &NodeName, unix_ms: u64) -> Event {
        let Self { kind, condition } = self;
        let subject = format!("{} {}", condition.code, condition.subject);
        let text = match kind {
            EventKind::ConditionRaised => format!("critical: {condition}"),
            _ => format!("resolved: {}", condition.message),
        };
        let node_name = condition.node.as_ref().map_or("", NodeName::as_str);
        let id =
            format!("{node}-{unix_ms}-{kind}-{}-{}-{node_name}", condition.code, condition.subject);
        Event::new(id, unix_ms, node, *kind, &subject, &text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Scope;

    fn down(service: &str, severity: Severity, message: &str) -> Condition {
        Condition {
            code: "service_down".to_owned(),
            severity,
            scope: Scope::Service,
            subject: service.to_owned(),
            node: None,
            since_unix_ms: 1,
            message: message.to_owned(),
            fix: "repair it".to_owned(),
            advice: false,
        }
    }

    #[test]
    fn critical_condition_is_announced_once_and_cleared_once() {
        let (mut alarms, node) = (Alarms::default(), "d1".parse().unwrap());
        let mut texts = |conditions| {
            alarms
                .update(conditions)
                .iter()
                .map(|change| change.event(&node, 5).text)
                .collect::<Vec<_>>()
        };
        assert_eq!(texts(vec![down("http", Severity::Warning, "a")]), [""; 0]);
        assert_eq!(texts(vec![down("http", Severity::Critical, "b")]), ["critical: b: repair it"]);
        assert_eq!(texts(vec![down("http", Severity::Critical, "c")]), [""; 0]);
        assert_eq!(
            texts(vec![down("dns", Severity::Critical, "d")]),
            ["resolved: c", "critical: d: repair it"]
        );
    }
}
