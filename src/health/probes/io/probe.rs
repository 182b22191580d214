//! Runs one probe of any check type.

use super::{
    connection,
    context::ProbeContext,
    deadline::{ProbeDeadline, ProbeError, passed},
    dns, file, http, ping, protocol, script, secret_files, tcp,
};
use crate::{
    result::{ProbeOutcome, ProbeResult},
    script_runner::io::client::ScriptRunner,
};
use lvs_base::io::deadline::PeerDeadline;
use lvs_model::{
    Check, CheckKind, Weight, check::server_file_path, state::Target, verdict::Reason,
};
use std::net::SocketAddr;
use tokio::time::Instant;

/// Probes `target` at `address`. Returns within the check's timeout, or later for a script that
/// times out, or if this process is late.
pub async fn probe(
    scripts: &ScriptRunner,
    target: &Target,
    address: SocketAddr,
    check: &Check,
) -> ProbeResult {
    let started = Instant::now();
    let deadline = &ProbeDeadline(PeerDeadline::starting_at(started, check.timeout));
    let context = ProbeContext { address, source: &check.source, deadline };
    let result = async {
        // Boxed, because few checks have secret files and every probe's future would grow.
        let resolved = if check.kind.has_secret_files() {
            Some(Box::new(Box::pin(secret_files::resolved(&check.kind, deadline)).await?))
        } else {
            None
        };
        let kind = resolved.as_deref().unwrap_or(&check.kind);
        dispatch(scripts, target, context, kind, check.selects_role).await
    };
    let (outcome, reason, weight) = match result.await {
        Ok((reason, weight)) => (ProbeOutcome::Passed, reason, weight),
        Err(ProbeError { outcome, reason }) => (outcome, reason, None),
    };
    let took = started.elapsed().saturating_sub(deadline.own_delay());
    let mut result = ProbeResult { outcome, reason, weight, took };
    if !check.selects_role {
        result.pass_if_full();
    }
    result
}

/// Dispatches on the check type. Returns the reason, and a weight if the check reports one.
async fn dispatch(
    scripts: &ScriptRunner,
    target: &Target,
    context: ProbeContext<'_>,
    kind: &CheckKind,
    selects_role: bool,
) -> Result<(Reason, Option<Weight>), ProbeError> {
    let plain = |reason_text: String| passed(reason_text, None);
    let weighted = |(reason_text, weight)| (plain(reason_text), weight);
    // A future is as large as its largest branch, so the large ones are boxed.
    let reason = match kind {
        CheckKind::Tcp => tcp::probe(context).await.map(plain),
        CheckKind::Ping => ping::probe(context).await.map(plain),
        // The server's own agent watches the process. Observers only ping the host.
        CheckKind::Process(_) => ping::probe(context).await.map(|_| passed("host responds", None)),
        CheckKind::Http(check) => Box::pin(http::probe(context, check, selects_role)).await,
        CheckKind::Steps(check) => Box::pin(connection::probe(context, check)).await,
        CheckKind::Protocol(check) => Box::pin(protocol::probe(context, check)).await,
        CheckKind::Dns(check) => Box::pin(dns::probe(context, check)).await.map(plain),
        CheckKind::Script { script, args, dynamic_weight, arg_files } => {
            let run =
                script::probe(scripts, target, context, script, (args, arg_files), *dynamic_weight);
            return Box::pin(run).await.map(weighted);
        }
        CheckKind::File { path } => {
            return Box::pin(file::probe(
                &server_file_path(path, &target.server),
                context.deadline,
            ))
            .await
            .map(weighted);
        }
    };
    Ok((reason?, None))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::local::io::test_support::wait_until;
    use lvs_base::io::test_clock;
    use lvs_model::check::http::HttpRequest;
    use std::{os::fd::AsRawFd, time::Duration};
    use tokio::{
        io::AsyncWriteExt,
        net::{TcpListener, TcpStream},
        task::yield_now,
        time::advance,
    };

    pub(crate) const TIMEOUT: Duration = Duration::from_millis(200);

    /// Runs a probe without a script runner. It times out only if the test advances the clock.
    pub(crate) async fn run_probe(address: SocketAddr, kind: CheckKind) -> ProbeResult {
        let _clock = test_clock::stop();
        // Panics if the test lacks `start_paused`.
        advance(Duration::ZERO).await;
        let target = Target { service: "web".parse().unwrap(), server: "r1".parse().unwrap() };
        let check = Check { timeout: TIMEOUT, ..Check::new(kind) };
        probe(&ScriptRunner::off(), &target, address, &check).await
    }

    /// Probes a server that sends `first`, and then `more` at intervals. Time passes only after
    /// the probe has received each part. The probe must end exactly at its timeout.
    pub(crate) async fn probe_slow_server(
        kind: CheckKind,
        first: &[u8],
        more: &[u8],
    ) -> ProbeResult {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            deliver(&mut stream, first).await;
            for _ in 0..4 {
                deliver(&mut stream, more).await;
                test_clock::pass(TIMEOUT / 4).await;
            }
            yield_now().await;
        };
        let result = tokio::select! {
            biased;
            result = run_probe(listener.local_addr().unwrap(), kind) => result,
            () = server => panic!("the probe has outlasted its timeout"),
        };
        assert_eq!(result.took, TIMEOUT, "{}", result.reason);
        result
    }

    /// Sends bytes, and gives the peer a turn once they have arrived.
    async fn deliver(stream: &mut TcpStream, bytes: &[u8]) {
        stream.write_all(bytes).await.unwrap();
        wait_until("an acknowledgement", || {
            let mut queued: libc::c_int = 0;
            // SAFETY: the descriptor is open, and SIOCOUTQ writes one int (tcp(7)).
            let status =
                unsafe { libc::ioctl(stream.as_raw_fd(), libc::TIOCOUTQ, &raw mut queued) };
            assert_eq!(status, 0);
            queued == 0
        })
        .await;
        yield_now().await;
    }

    #[tokio::test(start_paused = true)]
    async fn own_delay_fails_no_probe() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            advance(3 * TIMEOUT).await;
            deliver(&mut stream, b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n").await;
            std::future::pending().await
        };
        let kind = CheckKind::Http(HttpRequest::get("/").into());
        let result = tokio::select! {
            biased;
            result = run_probe(listener.local_addr().unwrap(), kind) => result,
            never = server => never,
        };
        assert_eq!(result.outcome, ProbeOutcome::Passed, "{}", result.reason);
        assert!(result.took < TIMEOUT / 2);
    }

    /// Hundreds of probes are in flight at startup.
    #[test]
    fn tcp_probe_future_is_small() {
        let target = Target { service: "web".parse().unwrap(), server: "r1".parse().unwrap() };
        let scripts = ScriptRunner::off();
        let check = Check::new(CheckKind::Tcp);
        let bytes = size_of_val(&probe(&scripts, &target, "10.0.0.1:80".parse().unwrap(), &check));
        assert!(bytes <= 2048, "{bytes} bytes");
    }
}
