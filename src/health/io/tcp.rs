//! The TCP connect check.

use super::{deadline::ProbeFault, way::ProbeWay};

/// Passes when the connection is established, and closes it at once.
pub(super) async fn probe(way: ProbeWay<'_>) -> Result<String, ProbeFault> {
    way.connect().await.map(|_| "connected".to_owned())
}

#[cfg(test)]
mod tests {
    use crate::{hysteresis::Grade, io::probe::tests::ask};
    use lvs_model::CheckKind;
    use tokio::net::{TcpListener, TcpSocket};

    #[tokio::test]
    async fn listener_passes_and_closed_port_fails() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let answer = ask(address, CheckKind::Tcp, 10_000).await;
        assert_eq!((answer.grade, answer.what.to_string().as_str()), (Grade::Passed, "connected"));
        // Bound but not listening, so that no other test takes the port.
        let silent = TcpSocket::new_v4().unwrap();
        silent.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let answer = ask(silent.local_addr().unwrap(), CheckKind::Tcp, 10_000).await;
        assert_eq!((answer.grade, answer.reason().to_string().as_str()), (Grade::Failed, "connection refused"));
    }
}
