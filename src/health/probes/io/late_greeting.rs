//! Lets a probe continue the connection of the last one, if the server has not greeted it yet.
//!
//! A server that greets late has given the connection a process, which stays busy even if the probe
//! hangs up. So a checker has at most one such connection to each server.

use super::{context::ProbeContext, deadline::ProbeError};
use futures_util::FutureExt;
use lvs_model::ProbeSource;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{net::TcpStream, sync::Mutex as Turn, time::Instant};

/// A connection that is not greeted within this time may have been lost with its machine.
const LONGEST_WAIT: Duration = Duration::from_secs(20);

/// A connection without a greeting, with the time until which it may be continued.
type Unanswered = Option<(TcpStream, Instant)>;
type Server = (SocketAddr, ProbeSource);

/// Only servers for which a probe is waiting, or which have left one unanswered.
static SERVERS: Mutex<BTreeMap<Server, Arc<Turn<Unanswered>>>> = Mutex::new(BTreeMap::new());

/// Returns a connection on which the server has spoken, or which it has closed.
pub(super) async fn connect(context: ProbeContext<'_>) -> Result<TcpStream, ProbeError> {
    let deadline = context.deadline;
    let silent = || deadline.timeout("; received so far: nothing".to_owned());
    let server = entry((context.address, context.source.clone()));
    let mut unanswered = deadline.wait(server.lock()).await.ok_or_else(silent)?;
    // A greeting that arrived between two probes says nothing about the present.
    unanswered.take_if(|(stream, until)| {
        Instant::now() >= *until || stream.peek(&mut [0]).now_or_never().is_some()
    });
    let (stream, until) = match unanswered.take() {
        Some(continued) => continued,
        None => (context.connect().await?, Instant::now() + LONGEST_WAIT),
    };
    if deadline.wait(stream.readable()).await.is_none() {
        *unanswered = Some((stream, until));
        return Err(silent());
    }
    Ok(stream)
}

fn entry(server: Server) -> Arc<Turn<Unanswered>> {
    let mut servers = SERVERS.lock().unwrap_or_else(PoisonError::into_inner);
    if !servers.contains_key(&server) {
        let is_waiting =
            |last: &Unanswered| last.as_ref().is_some_and(|(_, end)| Instant::now() < *end);
        servers.retain(|_, turn| {
            Arc::strong_count(turn) > 1 || turn.try_lock().is_ok_and(|last| is_waiting(&last))
        });
    }
    servers.entry(server).or_default().clone()
}

#[cfg(test)]
mod tests {
    use crate::{
        probes::io::probe::tests::{TIMEOUT, run_probe},
        result::ProbeOutcome,
    };
    use futures_util::FutureExt;
    use lvs_base::io::test_clock;
    use lvs_model::{
        CheckKind,
        check::protocol::{AppProtocol, ProtocolCheck},
    };
    use tokio::net::TcpListener;

    #[tokio::test(start_paused = true)]
    async fn probes_of_a_silent_server_share_one_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut accepted = Vec::new();
        for _ in 0..3 {
            let kind = CheckKind::Protocol(ProtocolCheck::new(AppProtocol::Smtp));
            let server = async {
                if accepted.is_empty() {
                    accepted.push(listener.accept().await.unwrap());
                }
                // The probe starts a step later.
                test_clock::pass(TIMEOUT * 2).await;
            };
            let (result, ()) = tokio::join!(run_probe(address, kind), server);
            assert_eq!(result.outcome, ProbeOutcome::Failed, "{}", result.reason);
        }
        assert!(listener.accept().now_or_never().is_none());
    }
}
