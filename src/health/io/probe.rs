//! Runs one probe of any check type.

use super::{
    deadline::{ProbeDeadline, ProbeFault, passed},
    dialogue, dns, files, http, number, ping, protocol,
    script::ScriptRunner,
    tcp,
    way::ProbeWay,
};
use crate::{hysteresis::Grade, observer::ProbeResult};
use lvs_model::{Check, CheckKind, Weight, check::file_of, state::Target, verdict::Reason};
use std::net::SocketAddr;
use tokio::time::Instant;

/// Probes `target` at `address`. Returns within the check's timeout, or slightly later for a script
/// that times out.
pub async fn probe(scripts: &ScriptRunner, target: &Target, address: SocketAddr, check: &Check) -> ProbeResult {
    let started = Instant::now();
    let deadline = ProbeDeadline { whole: check.timeout, until: started + check.timeout };
    let way = ProbeWay { address, source: &check.source, deadline };
    let result = async {
        // Boxed, because few checks have secret files and every probe's future would grow.
        let resolved = match check.kind.has_secret_files() {
            true => Some(Box::new(Box::pin(files::resolved(&check.kind, deadline)).await?)),
            false => None,
        };
        by_kind(scripts, target, way, resolved.as_deref().unwrap_or(&check.kind)).await
    };
    match result.await {
        Ok((what, weight)) => ProbeResult { grade: Grade::Passed, what, weight, took: started.elapsed() },
        Err(ProbeFault { grade, what }) => ProbeResult { grade, what, weight: None, took: started.elapsed() },
    }
}

/// Dispatches on the check type. Returns the reason, and a weight if the check reports one.
async fn by_kind(
    scripts: &ScriptRunner,
    target: &Target,
    way: ProbeWay<'_>,
    kind: &CheckKind,
) -> Result<(Reason, Option<Weight>), ProbeFault> {
    let plain = |what: String| passed(what, None);
    let weighted = |(what, weight)| (plain(what), weight);
    // A future is as large as its largest branch, so the large ones are boxed.
    let reason = match kind {
        CheckKind::Tcp => tcp::probe(way).await.map(plain),
        CheckKind::Ping => ping::probe(way).await.map(plain),
        // The server's own agent watches the process. Observers only ping the host.
        CheckKind::Process(_) => ping::probe(way).await.map(|_| passed("host responds", None)),
        CheckKind::Http(check) => Box::pin(http::probe(way, check)).await,
        CheckKind::Steps(check) => Box::pin(dialogue::probe(way, check)).await,
        CheckKind::Protocol(check) => Box::pin(protocol::probe(way, check)).await,
        CheckKind::Dns(check) => Box::pin(dns::probe(way, check)).await.map(plain),
        CheckKind::Script { script, args, dynamic_weight, .. } => {
            let run = Box::pin(scripts.probe(target, way.address, script, args, *dynamic_weight, way.deadline.whole));
            return run.await.map(weighted);
        }
        CheckKind::File { path } => {
            return Box::pin(number::probe(&file_of(path, &target.server), way.deadline)).await.map(weighted);
        }
    };
    Ok((reason?, None))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::time::Duration;

    /// Runs a probe without a script runner.
    pub(in crate) async fn ask(address: SocketAddr, kind: CheckKind, timeout_ms: u64) -> ProbeResult {
        let target = Target { service: "web".parse().unwrap(), server: "r1".parse().unwrap() };
        let check = Check { timeout: Duration::from_millis(timeout_ms), ..Check::of(kind) };
        probe(&ScriptRunner::off(), &target, address, &check).await
    }

    /// Hundreds of probes are in flight at startup.
    #[test]
    fn tcp_probe_future_is_small() {
        let target = Target { service: "web".parse().unwrap(), server: "r1".parse().unwrap() };
        let (scripts, check) = (ScriptRunner::off(), Check::of(CheckKind::Tcp));
        let bytes = size_of_val(&probe(&scripts, &target, "10.0.0.1:80".parse().unwrap(), &check));
        assert!(bytes <= 2048, "{bytes} bytes");
    }
}
