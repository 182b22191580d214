//! One probe of a server, by whatever kind of check.

use super::{
    deadline::{ProbeDeadline, ProbeFault, passed},
    dialogue::{self, Author, DialogueTls},
    dns, files, grpc, http, number, ping,
    script::ScriptRunner,
    tcp,
    way::ProbeWay,
};
use crate::{
    health::{
        hysteresis::Grade,
        observer::ProbeResult,
        recipes::{self, Occasion},
    },
    model::{
        Check, CheckKind, Weight,
        check::{
            file_of,
            protocol::{AppProtocol, ProtocolCheck},
            steps::StepsCheck,
        },
    },
    rules::Target,
    verdict::Reason,
};
use std::net::SocketAddr;
use tokio::time::Instant;

/// Probes `target` at `address` as `check` says. Ends within the check's timeout; a script that runs into it ends a little later.
pub async fn probe(scripts: &ScriptRunner, target: &Target, address: SocketAddr, check: &Check) -> ProbeResult {
    let started = Instant::now();
    let deadline = ProbeDeadline { whole: check.timeout, until: started + check.timeout };
    let way = ProbeWay { address, source: &check.source, deadline };
    let mut weight = None;
    let mut told = |result: Result<(String, Option<Weight>), ProbeFault>| {
        result.map(|(what, told)| {
            weight = told;
            passed(what, None)
        })
    };
    let plain = |what: String| passed(what, None);
    // Every probe has room for the largest of what is awaited here. So the small kinds alone have their place in it.
    let result = match &check.kind {
        CheckKind::Tcp => tcp::probe(way).await.map(plain),
        CheckKind::Ping => ping::probe(way).await.map(plain),
        // The agent beside the server knows of the process.
        CheckKind::Process(_) => ping::probe(way).await.map(|_| passed("its machine answers", None)),
        CheckKind::Http(check) => Box::pin(http::probe(way, check)).await,
        CheckKind::Steps(check) => Box::pin(steps(way, check)).await,
        CheckKind::Protocol(check) => Box::pin(protocol(way, check)).await,
        CheckKind::Dns(check) => Box::pin(dns::probe(way, check)).await.map(plain),
        CheckKind::Script { script, args, dynamic_weight } => {
            told(Box::pin(scripts.probe(target, address, script, args, *dynamic_weight, check.timeout)).await)
        }
        CheckKind::File { path } => told(Box::pin(number::probe(&file_of(path, &target.server), deadline)).await),
    };
    match result {
        Ok(what) => ProbeResult { grade: Grade::Passed, what, weight, took: started.elapsed() },
        Err(ProbeFault { grade, what }) => ProbeResult { grade, what, weight: None, took: started.elapsed() },
    }
}

async fn steps(way: ProbeWay<'_>, check: &StepsCheck) -> Result<Reason, ProbeFault> {
    let tls = check.tls.as_ref().map(|settings| DialogueTls { settings, at_once: !check.upgrades() });
    dialogue::probe(way, Author::ClusterFile, check.transport, tls, &check.steps, None).await
}

async fn protocol(way: ProbeWay<'_>, check: &ProtocolCheck) -> Result<Reason, ProbeFault> {
    if check.protocol == AppProtocol::Grpc {
        return grpc::probe(way, check).await;
    }
    let password = files::secret(check.password_file.as_deref(), way.deadline).await?;
    let secret = files::secret(check.secret_file.as_deref(), way.deadline).await?;
    let occasion = Occasion {
        server: way.address,
        password: password.as_ref().map(|text| text.as_slice()),
        secret: secret.as_ref().map(|text| text.as_slice()),
        chance: rand::random(),
    };
    let tls = check.tls.as_ref().map(|settings| DialogueTls { settings, at_once: !check.starttls });
    if let Some(conversation) = recipes::conversation(check, &occasion) {
        return dialogue::converse(way, check.transport, tls, conversation).await;
    }
    let (steps, older) = (recipes::steps(check, &occasion), recipes::older(check));
    dialogue::probe(way, Author::Recipe, check.transport, tls, &steps, older.as_ref()).await
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use std::time::Duration;

    /// Makes a probe that needs no script.
    pub(in crate::health) async fn ask(address: SocketAddr, kind: CheckKind, timeout_ms: u64) -> ProbeResult {
        let target = Target { service: "web".parse().unwrap(), server: "r1".parse().unwrap() };
        let check = Check { timeout: Duration::from_millis(timeout_ms), ..Check::of(kind) };
        probe(&ScriptRunner::off(), &target, address, &check).await
    }

    /// Hundreds are under way at the start.
    #[test]
    fn a_probe_by_tcp_has_no_room_for_what_other_kinds_need() {
        let target = Target { service: "web".parse().unwrap(), server: "r1".parse().unwrap() };
        let (scripts, check) = (ScriptRunner::off(), Check::of(CheckKind::Tcp));
        let bytes = size_of_val(&probe(&scripts, &target, "10.0.0.1:80".parse().unwrap(), &check));
        assert!(bytes <= 2048, "{bytes} bytes");
    }
}
