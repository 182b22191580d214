//! Serves the admin API on the local unix socket.

use super::{
    Admin, AdminListener,
    access::RequestOrigin,
    endpoints::{for_peer, router},
    limits::{
        MAX_REQUEST_BYTES, READ_DEADLINE, READER_CONNECTION_DEADLINE, switchover_deadline,
        time_for_bytes,
    },
    pace::Pace,
};
use axum::Router;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use lvs_config::cluster::MAX_VIPS;
use std::{sync::Arc, time::Duration};
use tokio::{
    net::UnixStream,
    sync::Semaphore,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Maximum concurrent connections. Only operators and scripts use this socket, and each connection
/// may carry a body of several megabytes.
const MAX_CONNECTIONS: usize = 32;
/// Read-only users have their own limit, so that stuck monitoring cannot lock root out.
const MAX_READERS: usize = 32;
/// A connection carries one request. The slowest waits for another change, transfers its body and
/// then moves every VIP group.
pub(super) const CONNECTION_DEADLINE: Duration = switchover_deadline(MAX_VIPS)
    .saturating_add(Duration::from_secs(30))
    .saturating_add(time_for_bytes(MAX_REQUEST_BYTES));
/// Grace period for open connections at shutdown.
pub(super) const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);
/// Pause after a failed accept. The process is probably out of file descriptors, so an immediate
/// retry would fail too.
pub(super) const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Serves until `shutdown`, then gives running requests half a second to finish and removes the
/// socket. Changes in progress continue in their own tasks.
pub async fn serve(listener: AdminListener, admin: Arc<dyn Admin>, shutdown: CancellationToken) {
    let routes = router(&admin);
    let reader_limit = Arc::new(Semaphore::new(MAX_READERS));
    let reader_pace = Arc::new(Pace::default());
    let connection_limit = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        let next = async {
            let permit = connection_limit
                .clone()
                .acquire_owned()
                .await
                .expect("the semaphore is never closed");
            (permit, listener.accept().await)
        };
        // Cancel-safe: dropping a permit or a pending accept loses nothing.
        let (permit, accepted) = tokio::select! {
            () = shutdown.cancelled() => break,
            next = next => next,
        };
        while connections.try_join_next().is_some() {}
        match accepted {
            Ok((stream, origin)) => {
                let permit = match origin {
                    RequestOrigin::LocalReader { .. } => {
                        reader_limit.clone().try_acquire_owned().ok()
                    }
                    RequestOrigin::Local | RequestOrigin::Remote { .. } => Some(permit),
                };
                let Some(permit) = permit else {
                    tracing::debug!("closed a read-only admin connection: there are too many");
                    continue;
                };
                let pace = (!origin.is_admin()).then(|| reader_pace.clone());
                let routes = for_peer(routes.clone(), origin);
                connections.spawn(async move {
                    match pace {
                        Some(pace) => {
                            pace.run(serve_connection(stream, routes, READER_CONNECTION_DEADLINE))
                                .await
                        }
                        None => serve_connection(stream, routes, CONNECTION_DEADLINE).await,
                    }
                    drop(permit);
                });
            }
            Err(error) => {
                tracing::warn!(%error, "cannot accept an admin connection");
                sleep(ACCEPT_BACKOFF).await;
            }
        }
    }
    drop(listener);
    drain(connections).await;
}

/// Gives open connections a grace period, then aborts them.
pub(super) async fn drain(mut connections: JoinSet<()>) {
    if timeout(SHUTDOWN_GRACE, async { while connections.join_next().await.is_some() {} })
        .await
        .is_err()
    {
        connections.shutdown().await;
    }
}

async fn serve_connection(stream: UnixStream, routes: Router, deadline: Duration) {
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(READ_DEADLINE)
        .keep_alive(false)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
    match timeout(deadline, connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!(%error, "admin connection failed"),
        Err(_) => tracing::warn!("admin connection timed out"),
    }
}

#[cfg(test)]
mod tests;
