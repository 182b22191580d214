//! Errors that prevent a member from starting or continuing.

use lvs_base::tasks::TaskFault;
use lvs_cluster::{
    members::{CloneError, MemberStartError},
    raft::{RaftFault, StoreError},
};
use lvs_kernel::{DataPlaneError, io::address::AddressError};
use lvs_model::NodeName;
use lvs_transport::files;
use lvs_vip::guard::GuardGone;
use std::{io, net::SocketAddr};

/// A failure to start or run the member.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error(transparent)]
    Guard(#[from] GuardGone),
    /// The node's identity file cannot be updated.
    #[error(transparent)]
    Identity(#[from] lvs_cluster::members::IdentityError),
    /// Netlink is unavailable.
    #[error("cannot access the kernel")]
    Kernel(#[from] AddressError),
    /// The record of the cluster's VIPs on this machine is unreadable.
    #[error(transparent)]
    OwnedVips(#[from] DataPlaneError),
    /// Raft failed to start.
    #[error(transparent)]
    Start(#[from] MemberStartError),
    /// Another machine is running with this node's identity.
    #[error(transparent)]
    Clone(#[from] CloneError),
    /// The Raft log could not be replaced.
    #[error(transparent)]
    Replace(#[from] StoreError),
    #[error(transparent)]
    Raft(#[from] RaftFault),
    #[error(transparent)]
    Task(#[from] TaskFault),
    /// The key or certificate files are unreadable.
    #[error(transparent)]
    Files(#[from] files::FileError),
    /// The keys or certificates are unusable.
    #[error("{0}")]
    Credentials(String),
    #[error("cannot listen on {listen} (TCP) for the remote API")]
    Remote {
        listen: SocketAddr,
        #[source]
        source: io::Error,
    },
    #[error("cannot listen on {listen} (UDP) for gossip: check that no other agent is running")]
    Gossip {
        listen: SocketAddr,
        #[source]
        source: io::Error,
    },
    /// The configured node name differs from the one registered in the cluster.
    #[error(
        "this node is named {config} in agent.toml, but {identity} in its cluster: set `node = \
         \"{identity}\"`, or move the data directory away and join again"
    )]
    Renamed { config: NodeName, identity: NodeName },
}
