//! Cluster events, as shown by `lvs-agent events` and sent to notification receivers.

use super::name::NodeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, fmt, str::FromStr};

/// Maximum length of an event's text and of its subject.
const MAX_TEXT_CHARS: usize = 1000;

macro_rules! kinds {
    ($($(#[$doc:meta])* $kind:ident = $text:literal,)*) => {
        /// The kind of an event. The part of its name before `-` is its family.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
        #[derive(JsonSchema)]
        #[serde(rename_all = "kebab-case")]
        pub enum EventKind {
            $($(#[$doc])* $kind,)*
        }

        impl EventKind {
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// The name on the command line and in JSON.
            pub const fn text(self) -> &'static str {
                match self {
                    $(Self::$kind => $text,)*
                }
            }
        }
    };
}

kinds! {
    /// The observers marked a real server down.
    ServerDown = "server-down",
    /// A real server recovered.
    ServerUp = "server-up",
    /// A director took a server out of rotation on its own: only this director cannot reach it, or
    /// there is no leader and the reachable observers find it down.
    ServerLeftOut = "server-left-out",
    /// A director put such a server back, or one that the reachable observers find up while there
    /// is no leader.
    ServerTakenIn = "server-taken-in",
    /// A server was drained, disabled, enabled or reweighted, by an administrator or by a local
    /// override on the server.
    ServerMaintained = "server-maintained",
    /// The total weight of a service's servers in rotation fell below its `quorum`.
    ServiceShort = "service-short",
    /// Such a service regained its quorum.
    ServiceRestored = "service-restored",
    /// A director acquired a VIP group.
    VipTaken = "vip-taken",
    /// A director released a VIP group.
    VipReleased = "vip-released",
    /// A VIP group moved because of a switchover or a configured preference.
    VipMoved = "vip-moved",
    /// The agent reverted an outside change to kernel state that it manages.
    DriftPutBack = "drift-put-back",
    /// The cluster configuration changed.
    RulesApplied = "rules-applied",
    /// A node joined or rejoined.
    NodeJoined = "node-joined",
    /// A member's roles, address or zone changed.
    NodeChanged = "node-changed",
    /// An administrator evacuated a node or returned it to service.
    NodeMaintained = "node-maintained",
    /// A node left the cluster.
    NodeLeft = "node-left",
    /// An administrator removed a node.
    NodeRemoved = "node-removed",
    /// A member became unreachable.
    NodeSilent = "node-silent",
    /// A member became reachable again.
    NodeHeard = "node-heard",
    /// The Raft leader changed.
    LeaderElected = "leader-elected",
    /// A critical condition has started.
    ConditionRaised = "condition-raised",
    /// A critical condition has ended.
    ConditionCleared = "condition-cleared",
    /// The message of `lvs-agent notify test`. It is never recorded.
    NotifyTest = "notify-test",
    /// An administrator confirmed a change that would otherwise have been rolled back.
    RulesConfirmed = "rules-confirmed",
    /// A director entered the state FAULT, in which it cannot take a VIP group.
    VipFault = "vip-fault",
    /// A director left that state.
    VipFaultEnded = "vip-fault-ended",
    /// A warning has started, and has no other kind of event.
    WarningRaised = "warning-raised",
    /// Such a warning has ended.
    WarningCleared = "warning-cleared",
}

impl EventKind {
    /// True if several nodes observe the event independently.
    pub const fn is_observed_independently(self) -> bool {
        matches!(self, Self::NodeSilent | Self::NodeHeard) || self.is_about_condition()
    }

    /// True if the event's subject is the `CODE SUBJECT` of a condition.
    pub const fn is_about_condition(self) -> bool {
        matches!(self, Self::ConditionRaised | Self::ConditionCleared) || self.is_about_warning()
    }

    pub const fn is_about_warning(self) -> bool {
        matches!(self, Self::WarningRaised | Self::WarningCleared)
    }

    pub fn is_server_event(self) -> bool {
        self.family() == "server"
    }

    /// The part of its name before `-`.
    pub fn family(self) -> &'static str {
        self.text().split('-').next().unwrap_or_default()
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.text())
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct Event {
    /// Unique, and identical on every node that reports the event.
    pub id: String,
    /// Unix milliseconds on the clock of `node`.
    pub unix_ms: u64,
    /// The node where the event happened, was requested or was noticed.
    pub node: NodeName,
    pub kind: EventKind,
    /// A server, VIP group, node or revision.
    pub subject: String,
    /// A one-line description, with the cause if known.
    pub text: String,
    /// The nodes that observed the event, for kinds that are observed independently.
    #[serde(default)]
    pub seen_by: BTreeSet<NodeName>,
    /// The lease epoch, if `node` acquired or released a VIP group under a lease.
    #[serde(default)]
    pub epoch: Option<u64>,
}

impl Event {
    /// The subject and the text as one line, such as `http/web1 is down (connection refused)`.
    pub fn headline(&self) -> String {
        use EventKind::*;
        let separator = match self.kind {
            // These texts continue their subject.
            ServerDown | ServerUp | RulesApplied | RulesConfirmed | NodeJoined | NodeChanged
            | NodeMaintained | NodeLeft | NodeRemoved | NodeSilent | NodeHeard | LeaderElected => {
                " "
            }
            ServerLeftOut | ServerTakenIn | ServerMaintained | ServiceShort | ServiceRestored
            | VipTaken | VipReleased | VipMoved | DriftPutBack | ConditionRaised
            | ConditionCleared | NotifyTest | VipFault | VipFaultEnded | WarningRaised
            | WarningCleared => ": ",
        };
        format!("{}{separator}{}", self.subject, self.text)
    }

    /// Creates an event, replacing control characters and truncating long text.
    pub fn new(
        id: String,
        unix_ms: u64,
        node: &NodeName,
        kind: EventKind,
        subject: &str,
        text: &str,
    ) -> Self {
        let line = |text: &str| {
            text.chars()
                .map(|c| if c.is_control() { ' ' } else { c })
                .take(MAX_TEXT_CHARS)
                .collect()
        };
        let seen_by =
            if kind.is_observed_independently() { [node.clone()].into() } else { BTreeSet::new() };
        Self {
            id,
            unix_ms,
            node: node.clone(),
            kind,
            subject: line(subject),
            text: line(text),
            seen_by,
            epoch: None,
        }
    }
}

/// An event filter: one kind, such as `server-down`, or a family, such as `server`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KindSelector(BTreeSet<EventKind>);

impl KindSelector {
    pub fn matches(&self, kind: EventKind) -> bool {
        self.0.contains(&kind)
    }
}

impl FromStr for KindSelector {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let selected = EventKind::ALL.iter().copied().filter(|kind| {
            [kind.text(), kind.family()].iter().any(|name| name.eq_ignore_ascii_case(text))
        });
        let selected: BTreeSet<EventKind> = selected.collect();
        if selected.is_empty() {
            let all: Vec<&str> = EventKind::ALL.iter().map(|kind| kind.text()).collect();
            return Err(format!(
                "unknown event kind `{}`: use one of {}, or a family such as `server`",
                text.chars().take(80).collect::<String>(),
                all.join(", ")
            ));
        }
        Ok(Self(selected))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kind_names_match_json() {
        for kind in EventKind::ALL {
            assert_eq!(serde_json::to_string(kind).unwrap(), format!("\"{kind}\""));
        }
    }

    #[test]
    fn selector_accepts_kinds_and_families() {
        let server: KindSelector = "server".parse().unwrap();
        assert!(
            server.matches(EventKind::ServerDown) && server.matches(EventKind::ServerMaintained)
        );
        assert!(!server.matches(EventKind::VipTaken));
        let down: KindSelector = "server-down".parse().unwrap();
        assert!(down.matches(EventKind::ServerDown) && !down.matches(EventKind::ServerUp));
        assert!("serv".parse::<KindSelector>().unwrap_err().contains("server-down, server-up"));
    }

    #[test]
    fn text_is_one_bounded_line() {
        let node = "d1".parse().unwrap();
        let event = Event::new(
            "1".to_owned(),
            1,
            &node,
            EventKind::ServerDown,
            "http/r1",
            &"a\n\x1b".repeat(1000),
        );
        assert!(
            event.text.chars().count() == MAX_TEXT_CHARS && event.text.starts_with("a  a"),
            "{}",
            event.text
        );
        assert!(event.seen_by.is_empty());
    }
}
