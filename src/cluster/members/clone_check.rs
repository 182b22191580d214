//! Distinguishes a cloned machine from a moved one, and keeps clones out of the cluster.
//!
//! Both have a member's keys at a new address, but a clone's original still responds at the old
//! one. A detected clone writes a marker file, so it stays out while the original reboots.

use super::message::Locate;
use crate::{raft::RaftNode, rpc::Peers};
use lvs_base::io::durable::{self, FileIoError};
use lvs_config::AgentConfig;
use lvs_model::NodeName;
use lvs_transport::{certificate::CertificateSubject, files, tls::Credentials};
use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// Timeout for probing the original.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_FILE_BYTES: u64 = 128;

#[derive(Debug, thiserror::Error)]
pub enum CloneError {
    #[error(
        "this machine is a clone of {name}, which was found running at {original}. To make it a \
         separate node: stop the agent, empty {}, set another `node` in agent.toml, {last_step}. \
         To replace the original: shut the original down, then delete {}",
        data_dir.display(),
        data_dir.join(files::CLONE_MARKER).display()
    )]
    Cloned { name: NodeName, original: SocketAddr, data_dir: PathBuf, last_step: &'static str },
    #[error(transparent)]
    File(#[from] FileIoError),
}

/// Fails if this machine is a clone. Must run before Raft starts, because the clone of a sole voter
/// would elect itself.
pub async fn refuse_clone(
    config: &AgentConfig,
    credentials: &Credentials,
) -> Result<(), CloneError> {
    if let Some(original) = read_address(&config.data_dir.join(files::CLONE_MARKER))? {
        return Err(cloned(config, original));
    }
    let last = read_address(&config.data_dir.join(files::ADDRESS))?;
    let Some(former) = last.filter(|former| *former != config.address) else { return Ok(()) };
    match Peers::for_non_member(credentials.clone()).certificate_at(former, PROBE_TIMEOUT).await {
        Ok(found) if matches!(&found.subject, CertificateSubject::Node { name, .. } if *name == config.node) => {
            Err(mark_as_clone(config, former))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The same check for a running member, which may reach itself through its old address.
pub(super) async fn refuse_running_clone(
    config: &AgentConfig,
    raft: &RaftNode,
    former: SocketAddr,
) -> Result<(), CloneError> {
    match raft
        .peers()
        .call_at(Some(raft.id()), former, &Locate { addr: config.address }, PROBE_TIMEOUT)
        .await
    {
        Ok((response, _)) if response.addr != config.address => Err(mark_as_clone(config, former)),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Records that this node is registered at its configured address.
pub(super) fn remember_address(config: &AgentConfig) -> Result<(), FileIoError> {
    let path = config.data_dir.join(files::ADDRESS);
    if read_address(&path)? == Some(config.address) {
        Ok(())
    } else {
        write_address(&path, config.address)
    }
}

fn mark_as_clone(config: &AgentConfig, original: SocketAddr) -> CloneError {
    write_address(&config.data_dir.join(files::CLONE_MARKER), original)
        .map_or_else(Into::into, |()| cloned(config, original))
}

fn cloned(config: &AgentConfig, original: SocketAddr) -> CloneError {
    let last_step = if config.enrol.is_some() || config.token_file.is_some() {
        "and start the agent, which joins by itself"
    } else {
        "start the agent and run `lvs-agent join`"
    };
    CloneError::Cloned {
        name: config.node.clone(),
        original,
        data_dir: config.data_dir.clone(),
        last_step,
    }
}

fn read_address(path: &Path) -> Result<Option<SocketAddr>, FileIoError> {
    Ok(durable::read(path, MAX_FILE_BYTES)?
        .and_then(|bytes| String::from_utf8(bytes).ok()?.trim().parse().ok()))
}

fn write_address(path: &Path, addr: SocketAddr) -> Result<(), FileIoError> {
    durable::write(path, format!("{addr}\n").as_bytes())
}
