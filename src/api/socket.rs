//! The admin unix socket. Root and the agent's user have full access, and one group may have
//! read-only access. An existing socket is replaced only if it is stale.

mod group;

pub use group::GroupError;

use crate::access::{RequestOrigin, refusal_is_due};
use std::{
    io,
    os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::net::{UnixListener, UnixSocket, UnixStream};

/// The length of the queue of connections that have not been accepted yet.
const BACKLOG: u32 = 1024;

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
    /// True if the file's ACL lets a group connect.
    has_readers: Arc<AtomicBool>,
}

/// Decides who may read through an [`AdminListener`], also while that is being served.
#[derive(Clone, Debug)]
pub struct SocketReaders {
    path: PathBuf,
    exist: Arc<AtomicBool>,
}

impl SocketReaders {
    /// Gives read-only access to the members of a group, by its name or ID, and to no others.
    ///
    /// # Errors
    /// See [`GroupError`]. The access then stays as it was.
    pub fn admit(&self, group: Option<&str>) -> Result<(), GroupError> {
        match group {
            Some(name) => group::admit(&self.path, name)?,
            // The mode's group bits are the mask of the ACL.
            None => set_mode(&self.path, 0o600).map_err(GroupError::Acl)?,
        }
        self.exist.store(group.is_some(), Ordering::Relaxed);
        Ok(())
    }
}

impl AdminListener {
    /// Listens on `path`. Creates its directory (0755) if needed and replaces a stale socket.
    ///
    /// # Errors
    /// See [`BindError`].
    pub fn bind(path: &Path) -> Result<Self, BindError> {
        let failed = |source| BindError::Io { path: path.to_owned(), source };
        if let Some(directory) = path.parent().filter(|parent| !parent.join(".").exists()) {
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o755)
                .create(directory)
                .map_err(failed)?;
            // The umask may have closed it to the group.
            set_mode(directory, 0o755).map_err(failed)?;
        }
        remove_stale(path)?;
        let socket = UnixSocket::new_stream().map_err(failed)?;
        socket.bind(path).map_err(failed)?;
        // Listen last, so that nobody can connect while the mode still depends on the umask.
        set_mode(path, 0o600).map_err(failed)?;
        let inner = socket.listen(BACKLOG).map_err(failed)?;
        Ok(Self { inner, path: path.to_owned(), has_readers: Arc::default() })
    }

    pub fn readers(&self) -> SocketReaders {
        SocketReaders { path: self.path.clone(), exist: self.has_readers.clone() }
    }

    /// Accepts the next connection from an allowed user. Cancel-safe.
    pub(super) async fn accept(&self) -> io::Result<(UnixStream, RequestOrigin)> {
        loop {
            let (stream, _) = self.inner.accept().await?;
            match stream.peer_cred() {
                Ok(peer) if is_admin(peer.uid()) => return Ok((stream, RequestOrigin::Local)),
                // The kernel has checked the group when the peer connected.
                Ok(peer) if self.has_readers.load(Ordering::Relaxed) => {
                    return Ok((stream, RequestOrigin::LocalReader { uid: peer.uid() }));
                }
                Ok(peer) => {
                    if let Some(unlogged) = refusal_is_due() {
                        let uid = peer.uid();
                        tracing::warn!(
                            uid,
                            unlogged,
                            "refused an admin connection from another user"
                        );
                    }
                }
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

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
}

fn is_admin(uid: u32) -> bool {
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
