//! Raises the open file limit, for probes and servers with thousands of connections.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit to `count`, or as far as permitted. If that is too low, a later `socket` call
/// fails.
pub fn allow(count: u64) {
    let limit = getrlimit(Resource::Nofile);
    let enough = |limit: Option<u64>| limit.map(|limit| limit.max(count));
    let wanted = Rlimit { current: enough(limit.current), maximum: enough(limit.maximum) };
    if setrlimit(Resource::Nofile, wanted).is_err() {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    }
}
