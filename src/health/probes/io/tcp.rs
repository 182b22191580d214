//! The TCP connect check.

use super::{context::ProbeContext, deadline::ProbeError};

/// Passes when the connection is established, and closes it at once.
pub(super) async fn probe(context: ProbeContext<'_>) -> Result<String, ProbeError> {
    context.connect().await.map(|_| "connected".to_owned())
}

#[cfg(test)]
mod tests {
    use crate::{probes::io::probe::tests::run_probe, result::ProbeOutcome};
    use lvs_model::CheckKind;
    use tokio::net::{TcpListener, TcpSocket};

    #[tokio::test(start_paused = true)]
    async fn listener_passes_and_closed_port_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let result = run_probe(address, CheckKind::Tcp).await;
        assert_eq!(
            (result.outcome, result.reason.to_string().as_str()),
            (ProbeOutcome::Passed, "connected")
        );
        // Bound but not listening, so that no other test takes the port.
        let silent = TcpSocket::new_v4().unwrap();
        silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let result = run_probe(silent.local_addr().unwrap(), CheckKind::Tcp).await;
        assert_eq!(
            (result.outcome, result.timed_reason().to_string().as_str()),
            (ProbeOutcome::Failed, "connection refused")
        );
    }
}
