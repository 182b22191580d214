//! The admin unix socket. Only root and the agent's user may connect. An existing socket is
//! replaced only if it is stale.

use std::{
    io,
    os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt},
    path::{Path, PathBuf},
};
use tokio::net::{UnixListener, UnixStream};

/// The agent cannot listen on its socket.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    #[error("another agent is already listening on {}", .0.display())]
    InUse(PathBuf),
    #[error(
        "{} exists and is not a socket: move it away, or change `socket` in agent.toml",
        .0.display()
    )]
    NotASocket(PathBuf),
    #[error("cannot listen on {}", path.display())]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// A listening admin socket. Its file is removed when it is dropped.
#[derive(Debug)]
pub struct AdminListener {
    inner: UnixListener,
    path: PathBuf,
}

impl AdminListener {
    /// Listens on `path`. Creates its directory (0755) if needed and replaces a stale socket.
    ///
    /// # Errors
    /// See [`BindError`].
    pub fn bind(path: &Path) -> Result<Self, BindError> {
        let failed = |source| BindError::Io { path: path.to_owned(), source };
        if let Some(directory) = path.parent() {
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o755)
                .create(directory)
                .map_err(failed)?;
        }
        remove_stale(path)?;
        let inner = UnixListener::bind(path).map_err(failed)?;
        // Between bind and chmod, the peer credential check in `accept` keeps other users out.
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600)).map_err(failed)?;
        Ok(Self { inner, path: path.to_owned() })
    }

    /// Accepts the next connection from an allowed user. Cancel-safe.
    pub(super) async fn accept(&self) -> io::Result<UnixStream> {
        loop {
            let (stream, _) = self.inner.accept().await?;
            match stream.peer_cred() {
                Ok(peer) if is_allowed(peer.uid()) => return Ok(stream),
                Ok(peer) => tracing::warn!(
                    uid = peer.uid(),
                    "refused an admin connection from another user"
                ),
                Err(error) => {
                    tracing::warn!(%error, "refused an admin connection without peer credentials")
                }
            }
        }
    }
}

impl Drop for AdminListener {
    fn drop(&mut self) {
        // Errors are harmless: the next agent removes a stale socket.
        let _ = std::fs::remove_file(&self.path);
    }
}

fn is_allowed(uid: u32) -> bool {
    uid == 0 || uid == rustix::process::geteuid().as_raw()
}

fn remove_stale(path: &Path) -> Result<(), BindError> {
    let failed = |source| BindError::Io { path: path.to_owned(), source };
    match std::fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed(error)),
        Ok(found) if !found.file_type().is_socket() => {
            return Err(BindError::NotASocket(path.to_owned()));
        }
        Ok(_) => {}
    }
    // A local connect does not block: it is queued, or refused if no process is listening.
    match std::os::unix::net::UnixStream::connect(path) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            std::fs::remove_file(path).map_err(failed)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        // Connected, or failed although a process is listening (for example, its backlog is full).
        Ok(_) | Err(_) => Err(BindError::InUse(path.to_owned())),
    }
}
