//! Serves the admin API remotely, over mutual TLS.

use super::member_error::MemberError;
use lvs_base::tasks::Tasks;
use lvs_model::config::AgentConfig;
use lvs_transport::tls::Credentials;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The remote API's backend and authoriser.
pub struct RemoteApi {
    /// The same backend as on the unix socket.
    pub admin: Arc<dyn lvs_api::Admin>,
    pub authoriser: Arc<dyn lvs_api::Authoriser>,
}

impl RemoteApi {
    /// Serves the remote API until `shutdown`. It needs this node's certificate, so it runs only
    /// while the node is a member.
    pub fn serve(
        &self,
        listener: TcpListener,
        credentials: Credentials,
        tasks: &Tasks,
        shutdown: &CancellationToken,
    ) {
        let serving = lvs_api::serve_remote(
            listener,
            credentials,
            self.admin.clone(),
            self.authoriser.clone(),
            shutdown.child_token(),
        );
        tasks.spawn("remote api", shutdown, serving);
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
