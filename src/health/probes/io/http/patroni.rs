//! Reads the status that Patroni sends with a 503. Pure.
//!
//! Patroni answers `/primary` with 503 on every node that lacks the leader lock. That includes a
//! database that is stopped or starting, and a primary whose Patroni has just restarted.

use crate::probes::io::deadline::ProbeError;
use serde::{Deserialize, de::IgnoredAny};

pub(super) const STATUS: u16 = 503;
/// Far above the size of a status.
pub(super) const MAX_BYTES: usize = 16 << 10;

#[derive(Deserialize)]
struct Status {
    state: String,
    #[serde(default)]
    role: String,
    #[serde(rename = "patroni")]
    _version_and_scope: IgnoredAny,
}

/// The failure, if `body` is from Patroni and shows no running standby.
pub(super) fn fault(body: &[u8]) -> Option<ProbeError> {
    let Status { state, role, .. } = serde_json::from_slice(body).ok()?;
    let what = match (state.as_str(), role.as_str()) {
        ("running", "replica" | "standby_leader") => return None,
        ("running", _) => {
            "Patroni lacks the leader lock, but its database is no standby".to_owned()
        }
        _ => format!("Patroni reports its database as {state:.40?}"),
    };
    Some(ProbeError::rejected(what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_replica_is_a_standby() {
        for (fields, is_fault) in [
            (r#""state": "running", "role": "replica""#, false),
            (r#""state": "running", "role": "standby_leader""#, false),
            (r#""state": "running", "role": "master""#, true),
            (r#""state": "running", "role": "primary""#, true),
            (r#""state": "starting", "role": "replica""#, true),
            (r#""state": "start failed""#, true),
        ] {
            let body = format!(r#"{{{fields}, "patroni": {{"scope": "db"}}}}"#);
            assert_eq!(fault(body.as_bytes()).is_some(), is_fault, "{body}");
        }
        assert!(fault(b"").is_none() && fault(br#"{"state": "standby"}"#).is_none());
    }
}
