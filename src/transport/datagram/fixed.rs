//! Deterministic session keys, so that datagrams can be compared with recorded fixtures.

use super::{DatagramCipher, Kind, session_key::SessionKey};
use crate::node_key::NodeKey;
use lvs_model::NodeId;
use std::sync::Arc;

impl DatagramCipher {
    /// Like `new`, but derives the session key from the session number.
    pub fn fixed(
        kind: Kind,
        cluster_id: &str,
        me: NodeId,
        session: u8,
        node_key: Arc<NodeKey>,
    ) -> Self {
        Self::with_session_key(
            SessionKey::from_bytes(&[session; 32]),
            kind,
            cluster_id,
            me,
            session.into(),
            node_key,
        )
    }
}
