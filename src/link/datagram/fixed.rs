//! Seals with a fixed session key, whose datagrams can be compared with recorded ones.

use super::{Kind, Seal, session_key::SessionKey};
use crate::{link::node_key::NodeKey, model::NodeId};
use std::sync::Arc;

impl Seal {
    /// Like [`Seal::new`], with a session key that follows from the session's number.
    pub(crate) fn fixed(kind: Kind, cluster_id: &str, me: NodeId, session: u8, node_key: Arc<NodeKey>) -> Self {
        Self::with(SessionKey::from_bytes(&[session; 32]), kind, cluster_id, me, session.into(), node_key)
    }
}
