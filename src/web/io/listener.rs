//! Accepts connections on a thread of its own, so that handshakes, slow clients and floods take no
//! time from the worker's single thread.

use super::{
    backend::{Backend, WorkerHandle},
    credentials::{CredentialFiles, WebCredentials},
    routes::WebRoutes,
};
use crate::source::WebSource;
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use lvs_api::{ConnectionLimit, Pace};
use lvs_base::tasks::send_if_changed;
use lvs_config::agent::HttpConfig;
use lvs_model::NodeName;
use std::{convert::Infallible, io, net::IpAddr, sync::Arc, thread, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    runtime::{Builder, Handle},
    sync::{oneshot, watch},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

/// These limits leave the worker's descriptors to its health checks.
const MAX_CONNECTIONS: usize = 128;
const MAX_PER_SOURCE: usize = 32;
/// The time for the handshake, and again for the request.
const REQUEST_DEADLINE: Duration = Duration::from_secs(5);
/// The lifetime of a connection, which bounds how long a slow reader pins a large response.
const CONNECTION_DEADLINE: Duration = Duration::from_secs(30);
/// Leaves room for the cookies of other applications on the same host.
const MAX_HEAD_BYTES: usize = 32 << 10;
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Serves `[http]` until `shutdown`. Calls `source` on the caller's runtime.
///
/// No fault of the listener ends this future, since monitoring must not stop a load balancer. It is
/// published on `problem`, and the listener tries again.
pub async fn serve(
    config: HttpConfig,
    node: NodeName,
    source: Arc<dyn WebSource>,
    problem: watch::Sender<Option<String>>,
    shutdown: CancellationToken,
) {
    let worker = WorkerHandle { source, runtime: Handle::current() };
    let listener = Arc::new(WebListener { config, node, worker, problem });
    // The port is free on return, so that a reload can bind it again.
    while let Some(why) = listener.clone().run_on_thread(shutdown.clone()).await {
        listener.report(Some(why));
        if shutdown.run_until_cancelled(sleep(RETRY_INTERVAL)).await.is_none() {
            break;
        }
    }
    listener.report(None);
}

struct WebListener {
    config: HttpConfig,
    node: NodeName,
    worker: WorkerHandle,
    problem: watch::Sender<Option<String>>,
}

impl WebListener {
    fn report(&self, problem: Option<String>) {
        if let Some(why) = problem.as_ref().filter(|_| *self.problem.borrow() != problem) {
            tracing::error!(listen = %self.config.listen, why, "http listener failed");
        }
        send_if_changed(&self.problem, problem);
    }

    /// Returns the reason why the listener stopped, or `None` after `shutdown`.
    async fn run_on_thread(self: Arc<Self>, shutdown: CancellationToken) -> Option<String> {
        let (stopped, why) = oneshot::channel();
        let run = move || {
            let why = match Builder::new_current_thread().enable_all().build() {
                Ok(runtime) => runtime.block_on(shutdown.run_until_cancelled(self.run())),
                Err(error) => Some(format!("cannot start a runtime: {error}")),
            };
            // The worker may be exiting.
            let _ = stopped.send(why);
        };
        if let Err(error) = thread::Builder::new().name("http".to_owned()).spawn(run) {
            return Some(format!("cannot start a thread: {error}"));
        }
        why.await.unwrap_or_else(|_| Some("its thread panicked".to_owned()))
    }

    /// Serves until a fault, and describes it.
    async fn run(&self) -> String {
        let listen = self.config.listen;
        let mut files = match CredentialFiles::load(&self.config) {
            Ok(files) => files,
            Err(why) => return why,
        };
        let socket = match TcpListener::bind(listen).await {
            Ok(socket) => socket,
            Err(error) => return format!("cannot listen on {listen}: {error}"),
        };
        self.report(None);
        tracing::info!(%listen, tls = self.config.tls.is_some(), "serving metrics and the web page");
        let mut caches = JoinSet::new();
        let mut connections = JoinSet::new();
        let (expiry, expiry_rx) = watch::channel(None);
        let names = self.config.hosts.iter().cloned().chain([self.node.to_string()]).collect();
        let routes =
            Arc::new(WebRoutes::new(Backend::start(&mut caches, &self.worker, expiry_rx), names));
        let limit = ConnectionLimit::new(MAX_CONNECTIONS, MAX_PER_SOURCE);
        let pace = Arc::new(Pace::default());
        loop {
            let next = async { (limit.wait().await, socket.accept().await) };
            // Cancel-safe: dropping a permit or a pending accept loses nothing.
            let (permit, accepted) = tokio::select! {
                Some(ended) = caches.join_next() => return format!("a task ended: {ended:?}"),
                next = next => next,
            };
            while connections.try_join_next().is_some() {}
            let Ok((stream, source)) = accepted else {
                sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            let Some(slot) = limit.take(permit, source.ip()) else { continue };
            if let Some(reloaded) = files.reload(&self.config) {
                self.report(
                    reloaded.err().map(|why| format!("{why}; the previous files stay in use")),
                );
            }
            let routes = routes.clone();
            let credentials = files.current.clone();
            expiry.send_replace(credentials.certificate.as_ref().map(|of| of.not_after_unix_s));
            let pace = pace.clone();
            connections.spawn(async move {
                let served = serve_connection(stream, source.ip(), routes, credentials);
                if let Ok(Err(error)) =
                    pace.run(async { timeout(CONNECTION_DEADLINE, served).await }).await
                {
                    tracing::debug!(%source, %error, "http connection ended early");
                }
                drop(slot);
            });
        }
    }
}

async fn serve_connection(
    stream: TcpStream,
    source: IpAddr,
    routes: Arc<WebRoutes>,
    credentials: Arc<WebCredentials>,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let Some(tls) = credentials.certificate.as_ref().map(|of| of.config.clone()) else {
        return serve_request(stream, source, routes, credentials).await;
    };
    let stream = timeout(REQUEST_DEADLINE, TlsAcceptor::from(tls).accept(stream)).await??;
    serve_request(stream, source, routes, credentials).await
}

async fn serve_request(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    source: IpAddr,
    routes: Arc<WebRoutes>,
    credentials: Arc<WebCredentials>,
) -> io::Result<()> {
    let service = service_fn(move |request| {
        let routes = routes.clone();
        let credentials = credentials.clone();
        async move { Ok::<_, Infallible>(routes.respond(request, source, &credentials).await) }
    });
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_DEADLINE)
        .keep_alive(false)
        .half_close(true)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .await
        .map_err(io::Error::other)
}

/// Serves until a fault on the caller's runtime, whose clock a test controls.
#[cfg(test)]
pub(super) async fn serve_here(
    config: HttpConfig,
    node: NodeName,
    source: Arc<dyn WebSource>,
    problem: watch::Sender<Option<String>>,
) {
    let worker = WorkerHandle { source, runtime: Handle::current() };
    let listener = WebListener { config, node, worker, problem };
    listener.report(Some(listener.run().await));
}
