//! Arguments and help of `events`.

use clap::Args as ClapArgs;
use lvs_base::clock::unix_ms;
use lvs_model::{DurationText, KindSelector};
use std::time::Duration;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// Arguments of `events`.
#[derive(Clone, PartialEq, Eq, Debug, ClapArgs)]
pub struct EventsArgs {
    /// Keep running and print new events.
    #[arg(long, short)]
    pub follow: bool,
    /// Start time: a duration such as 10m, 12h or 7d, or a UTC date such as 2026-12-20 or
    /// 2026-12-20T14:30.
    #[arg(long, value_name = "TIME", default_value = "1d", value_parser = since)]
    pub since: Since,
    /// Print one JSON object per event.
    #[arg(long)]
    pub json: bool,
    /// Show only these comma-separated kinds (server-down) or kind prefixes (server).
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    pub kind: Vec<KindSelector>,
}

/// The start time for `events`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Since {
    Ago(Duration),
    /// A time in Unix milliseconds.
    At(u64),
}

impl Since {
    /// Resolves to Unix milliseconds, given the current Unix time.
    pub fn unix_ms(self, now: Duration) -> u64 {
        match self {
            Self::Ago(ago) => unix_ms(now.saturating_sub(ago)),
            Self::At(unix_ms) => unix_ms,
        }
    }
}

fn since(text: &str) -> Result<Since, String> {
    if let Ok(DurationText(ago)) = text.parse() {
        return Ok(Since::Ago(ago));
    }
    // Missing date parts default to zero, and a missing offset to UTC.
    let suffixes = ["", "Z", ":00Z", "T00:00:00Z"];
    let text = text.trim().replacen(' ', "T", 1);
    let at = suffixes
        .iter()
        .find_map(|suffix| OffsetDateTime::parse(&format!("{text}{suffix}"), &Rfc3339).ok());
    let unix_ms = at.and_then(|at| u64::try_from(at.unix_timestamp_nanos() / 1_000_000).ok());
    unix_ms.map(Since::At).ok_or_else(|| {
        "use a duration such as 10m, 12h or 7d, or a date such as 2026-12-20 or \
         2026-12-20T14:30"
            .to_owned()
    })
}

pub(super) const EVENTS_HELP: &str = "\
Shows the cluster's events in time order: health changes with their votes, VIP moves, applied \
configurations, drains, membership changes, unreachable nodes and reverted drift. Works on any \
node.

Examples:
  lvs-agent events
  lvs-agent events --since 10m --follow
  lvs-agent events --since '2026-12-20 14:30' --kind server,vip
  lvs-agent events --json --kind server-down | jq -r '.subject + \" \" + .text'

Each line has the time (UTC), the node, the kind, the subject and a description. Every member \
keeps its latest 1 MB of events. This command merges those of all reachable members and names the \
unreachable ones on stderr.

Kinds: server-down, server-up, server-left-out, server-taken-in, server-maintained, service-short, \
service-restored, vip-taken, vip-released, vip-moved, drift-put-back, rules-applied, \
rules-confirmed, node-joined, \
node-changed, node-maintained, node-left, node-removed, node-silent, node-heard, leader-elected, \
condition-raised, condition-cleared.

JSON fields may be added but are never renamed. For notifications, add [[notify]] to agent.toml.";

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    #[test]
    fn since_accepts_durations_and_dates() {
        assert_eq!(since("10m"), Ok(Since::Ago(Duration::from_secs(600))));
        assert_eq!(since("7d"), Ok(Since::Ago(DAY * 7)));
        let at = |text: &str| since(text).map(|since| since.unix_ms(Duration::ZERO));
        for text in [
            "2026-12-20",
            "2026-12-20 00:00",
            "2026-12-20T00:00:00",
            "2026-12-20T00:00:00Z",
            "2026-12-20T01:00:00.000+01:00",
        ] {
            assert_eq!(at(text), Ok(1_797_724_800_000), "{text}");
        }
        for invalid in ["", "soon", "10", "2026-13-20", "2026-12-20T25:00", "1969-12-20"] {
            assert!(since(invalid).is_err(), "{invalid}");
        }
        assert_eq!(Since::Ago(DAY).unix_ms(DAY + Duration::from_millis(7)), 7);
    }
}
