//! Sends one HTTP/2 request and evaluates its response within the probe's deadline.

use super::super::{deadline::ProbeFault, way::ProbeWay};
use hyper::{
    Request, Response,
    body::{Body, Incoming},
    client::conn::http2,
    rt::Executor,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::{
    error::Error,
    future::Future,
    sync::{Arc, Mutex, PoisonError, Weak},
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    task::JoinSet,
};

/// The flow-control window, and the maximum size of a header list.
const MAX_WINDOW_BYTES: u32 = 64 << 10;

/// The reason for a truncated response.
pub(super) const CUT_SHORT: &str = "connection closed before the end of the response";

/// Sends a request over HTTP/2 with prior knowledge.
pub(in crate::io) async fn version_2<S, B, T, J>(
    way: ProbeWay<'_>,
    stream: S,
    request: Request<B>,
    judge: impl FnOnce(Response<Incoming>) -> J,
) -> Result<T, ProbeFault>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + Unpin + 'static,
    J: Future<Output = Result<T, ProbeFault>>,
{
    // Dropped when the probe ends, which aborts any task that still waits for the server.
    let tasks = Arc::new(Mutex::new(JoinSet::new()));
    let mut builder = http2::Builder::new(OfProbe(Arc::downgrade(&tasks)));
    builder.timer(TokioTimer::new()).max_header_list_size(MAX_WINDOW_BYTES);
    builder.initial_stream_window_size(MAX_WINDOW_BYTES).initial_connection_window_size(MAX_WINDOW_BYTES);
    let handshake = async { builder.handshake(TokioIo::new(stream)).await.map_err(|error| broken(&error)) };
    let (mut sender, connection) = way.deadline.with("HTTP/2 handshake", handshake).await?;
    let response = async { sender.send_request(request).await };
    driven(connection, exchange(way, response, judge)).await
}

/// Runs hyper's background tasks for the duration of the probe.
#[derive(Clone)]
struct OfProbe(Weak<Mutex<JoinSet<()>>>);

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for OfProbe {
    fn execute(&self, task: F) {
        if let Some(tasks) = self.0.upgrade() {
            tasks.lock().unwrap_or_else(PoisonError::into_inner).spawn(task);
        }
    }
}

async fn exchange<T, J: Future<Output = Result<T, ProbeFault>>>(
    way: ProbeWay<'_>,
    response: impl Future<Output = hyper::Result<Response<Incoming>>>,
    judge: impl FnOnce(Response<Incoming>) -> J,
) -> Result<T, ProbeFault> {
    let response = way.deadline.with("request", async { response.await.map_err(|error| broken(&error)) }).await?;
    way.deadline.with("response", judge(response)).await
}

/// Polls the connection alongside the exchange. If the connection fails, its error is the more
/// informative one.
async fn driven<T>(
    connection: impl Future<Output = hyper::Result<()>>,
    exchange: impl Future<Output = Result<T, ProbeFault>>,
) -> Result<T, ProbeFault> {
    let failing = async {
        match connection.await {
            Ok(()) => std::future::pending().await,
            Err(error) => broken(&error),
        }
    };
    tokio::select! {
        biased;
        fault = failing => Err(fault),
        result = exchange => result,
    }
}

/// Converts a hyper error into a probe error.
pub(in crate::io) fn broken(error: &hyper::Error) -> ProbeFault {
    let system = error.source().and_then(|source| source.downcast_ref::<std::io::Error>());
    let cut = error.is_incomplete_message() || system.is_some_and(|error| error.kind() == std::io::ErrorKind::UnexpectedEof);
    match (system, error.source()) {
        _ if cut => ProbeFault::failed(CUT_SHORT),
        (Some(error), _) => ProbeFault::of_system(error),
        (None, Some(source)) if !error.is_parse() => ProbeFault::failed(format!("no HTTP response: {source}")),
        (None, _) => ProbeFault::failed(format!("no HTTP response: {error}")),
    }
}
