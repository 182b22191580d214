//! Serves the admin API remotely, over mutual TLS.

use super::member_error::MemberError;
use lvs_base::{errors::with_sources, io::follow::restart_on_change, tasks::Tasks};
use lvs_config::AgentConfig;
use lvs_transport::tls::Credentials;
use std::sync::Arc;
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

/// The remote API's backend and authoriser.
#[derive(Clone)]
pub struct RemoteApi {
    /// The same backend as on the unix socket.
    pub admin: Arc<dyn lvs_api::Admin>,
    pub authoriser: Arc<dyn lvs_api::Authoriser>,
}

impl RemoteApi {
    /// Serves the remote API until `shutdown`. It needs this node's certificate, so it runs only
    /// while the node is a member. `bound` is the result of [`listen`] at the start.
    pub fn serve(
        &self,
        mut bound: Option<TcpListener>,
        config: watch::Receiver<Arc<AgentConfig>>,
        credentials: Credentials,
        tasks: &Tasks,
        shutdown: &CancellationToken,
    ) {
        let api = self.clone();
        let serve = move |config, stop| {
            api.clone().serve_at(bound.take(), config, credentials.clone(), stop)
        };
        let serving =
            restart_on_change(config, |config| config.api_listen, shutdown.clone(), serve);
        tasks.spawn("remote api", shutdown, serving);
    }

    async fn serve_at(
        self,
        bound: Option<TcpListener>,
        config: Arc<AgentConfig>,
        credentials: Credentials,
        stop: CancellationToken,
    ) {
        let listener = match bound.filter(|bound| bound.local_addr().ok() == config.api_listen) {
            Some(bound) => Some(bound),
            None => listen(&config).await.unwrap_or_else(|error| {
                tracing::error!(error = with_sources(&error), "the remote API is off");
                None
            }),
        };
        let Some(listener) = listener else { return stop.cancelled().await };
        lvs_api::serve_remote(listener, credentials, self.admin, self.authoriser, stop).await;
    }
}

/// Binds the remote API's address, if agent.toml configures one.
pub async fn listen(config: &AgentConfig) -> Result<Option<TcpListener>, MemberError> {
    let Some(listen) = config.api_listen else { return Ok(None) };
    let listener =
        TcpListener::bind(listen).await.map_err(|source| MemberError::Remote { listen, source })?;
    tracing::info!(%listen, "serving the remote API");
    Ok(Some(listener))
}
