//! Serves machine requests in separate lanes. Any member may send a query, so slow queries must not
//! hold up a VIP handover, a connection resync or a poll for events.

use super::query::MachineQuery;
use lvs_cluster::rpc::{InboundRequest, Method, RequestInbox, RpcRequest, RpcResponse};
use std::sync::Arc;
use tokio::{sync::Semaphore, task::JoinSet};
use tokio_util::sync::CancellationToken;

/// Maximum concurrent queries in a lane, since each may read a large IPVS table.
const QUERIES: usize = 2;
/// Maximum concurrent commands.
const COMMANDS: usize = 16;
/// Maximum requests in a lane, including those that wait. It exceeds the number of members.
const CAPACITY: usize = 512;

/// A request to this machine.
pub(super) enum Work {
    Query(MachineQuery),
    /// Any other method. The RPC handler accepts these only from directors.
    Command(RpcRequest),
}

struct Lane {
    running: Arc<Semaphore>,
    places: Arc<Semaphore>,
}

impl Lane {
    fn new(width: usize) -> Self {
        Self { running: Semaphore::new(width).into(), places: Semaphore::new(CAPACITY).into() }
    }
}

/// Serves requests with `handle` until `shutdown`.
pub(super) async fn serve<F: Future<Output = RpcResponse> + Send + 'static>(
    inbox: RequestInbox,
    handle: impl Fn(Work) -> F,
    shutdown: CancellationToken,
) {
    let (mut inbound, mut in_flight) = (inbox.open(), JoinSet::new());
    let [commands, events, connections, others] =
        [COMMANDS, QUERIES, QUERIES, QUERIES].map(Lane::new);
    loop {
        // Cancel-safe: an untaken request stays queued, and so does a task's result.
        let next = tokio::select! {
            () = shutdown.cancelled() => return,
            Some(_) = in_flight.join_next() => continue,
            next = inbound.recv() => next,
        };
        let Some(InboundRequest { request, respond }) = next else {
            return shutdown.cancelled().await;
        };
        let work = match request.method {
            Method::Machine => request.decode().map(Work::Query),
            _ => Ok(Work::Command(request)),
        };
        let admitted = work.and_then(|work| {
            let lane = match work {
                Work::Command(_) => &commands,
                Work::Query(MachineQuery::Events(_) | MachineQuery::EventsAsJson(_)) => &events,
                Work::Query(MachineQuery::Connections) => &connections,
                Work::Query(_) => &others,
            };
            let place = lane.places.clone().try_acquire_owned().map_err(|_| {
                RpcResponse::Failed("this node is busy with other such requests: try again".into())
            })?;
            Ok((place, lane.running.clone(), handle(work)))
        });
        in_flight.spawn(async move {
            let response = match admitted {
                Ok((_place, running, response)) => {
                    let _turn = running.acquire().await.expect("the semaphore is never closed");
                    if respond.is_closed() {
                        return;
                    }
                    response.await
                }
                Err(refusal) => refusal,
            };
            // The caller may have disconnected.
            let _ = respond.send(response);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_events::EventQuery;
    use std::time::Duration;
    use tokio::time::{sleep, timeout};

    #[tokio::test(start_paused = true)]
    async fn slow_queries_block_neither_handovers_nor_events() {
        let (inbox, tick) = (RequestInbox::default(), Duration::from_millis(1));
        let handle = |work| async move {
            if matches!(work, Work::Query(MachineQuery::Verify | MachineQuery::Connections)) {
                std::future::pending::<()>().await;
            }
            RpcResponse::Success(Vec::new().into())
        };
        tokio::spawn(serve(inbox.clone(), handle, CancellationToken::new()));
        for query in [MachineQuery::Verify, MachineQuery::Connections].repeat(2 * CAPACITY) {
            let (inbox, request) = (inbox.clone(), RpcRequest::encode(&query).unwrap());
            tokio::spawn(async move { inbox.submit(request).await });
            sleep(tick).await;
        }
        let handover = RpcRequest { method: Method::Handover, body: Vec::new() };
        let events = RpcRequest::encode(&MachineQuery::EventsAsJson(EventQuery::ALL)).unwrap();
        for request in [handover, events] {
            let response = timeout(tick, inbox.submit(request)).await;
            assert!(matches!(response, Ok(RpcResponse::Success(_))));
        }
    }
}
