//! Establishes a connection: TLS, verification of the peer's identity, and the hello.

use super::{CallError, LocalSide, Peers, PoolKey, broken};
use crate::rpc::{
    hello::{Accepted, Hello, HelloRefusal, MAX_HELLO_BYTES, PROTOCOL_VERSION},
    io::stream::{self, ConnectError, OpenConnection, Stream},
};
use lvs_model::{Level, NodeId};
use lvs_transport::{
    certificate::{Certificate, Subject},
    frame::{read_frame, write_frame},
};
use std::net::SocketAddr;

impl Peers {
    /// From now on, connects only to nodes that support `level`. Call this before sending anything
    /// of that level, which may be before this node has applied it.
    pub fn require_level(&self, level: Level) {
        let mut required = self.inner.required_level.lock().expect("the lock is not poisoned");
        if level > *required {
            *required = level;
            self.idle().clear();
        }
    }

    fn level(&self) -> Level {
        let required = *self.inner.required_level.lock().expect("the lock is not poisoned");
        match &self.inner.local {
            LocalSide::NonMember => required,
            LocalSide::Member { directory, .. } => required.max(directory.level()),
        }
    }

    /// Connects, and retries at a higher level if the peer requires one.
    pub(super) async fn connect(&self, key: PoolKey) -> Result<OpenConnection, CallError> {
        let level = self.level();
        let mut connected = self.connect_at(key, level).await;
        if let Err(CallError::Refused { refusal: HelloRefusal::WrongVersion { theirs }, .. }) =
            connected
            && let Some(higher) =
                Level::from_format(theirs, PROTOCOL_VERSION).filter(|theirs| *theirs > level)
        {
            connected = self.connect_at(key, higher).await;
        }
        connected.map_err(|error| match error {
            CallError::Refused { addr, refusal } => self.refused(addr, refusal),
            other => other,
        })
    }

    async fn connect_at(
        &self,
        (to, addr): PoolKey,
        level: Level,
    ) -> Result<OpenConnection, CallError> {
        let credentials = self.inner.credentials.as_ref().ok_or(CallError::Closed { addr })?;
        let own = match &self.inner.local {
            LocalSide::NonMember => None,
            LocalSide::Member { me, directory } => directory.address_of(*me).map(|own| own.ip()),
        };
        let connected = stream::connect(addr, own, credentials).await;
        let mut connected = connected.map_err(|error| match error {
            ConnectError::Tcp(source) => CallError::Connect { addr, source },
            ConnectError::Tls(source) => {
                self.log_refusal(addr, &source.to_string());
                CallError::Tls { addr, source }
            }
        })?;
        self.check_server(to, addr, &connected.certificate)?;
        self.send_hello((to, addr), level, &mut connected.stream).await?;
        Ok(connected)
    }

    /// Checks that the server is the intended node. A trusted certificate is not enough: a real
    /// server must not pass for the leader.
    fn check_server(
        &self,
        to: Option<NodeId>,
        addr: SocketAddr,
        certificate: &Certificate,
    ) -> Result<(), CallError> {
        let wrong_node = |found: String| {
            let error = CallError::WrongNode { addr, found };
            self.log_refusal(addr, &error.reason());
            Err(error)
        };
        let Subject::Node { name, id, .. } = &certificate.subject else {
            return wrong_node("not a node".to_owned());
        };
        let (expected_name, cluster_id) = match &self.inner.local {
            LocalSide::NonMember => (None, None),
            LocalSide::Member { directory, .. } => {
                (to.and_then(|to| directory.name_of(to)), Some(directory.cluster_id()))
            }
        };
        let is_intended = match (to, id) {
            (Some(to), Some(id)) => to == *id,
            // External certificates have no node ID, so compare names if the member's record is
            // known.
            (Some(_), None) => expected_name.is_none_or(|expected| expected == *name),
            (None, _) => true,
        };
        let is_ours = cluster_id
            .zip(certificate.cluster_id.as_deref())
            .is_none_or(|(ours, theirs)| ours == theirs);
        if is_intended && is_ours { Ok(()) } else { wrong_node(name.to_string()) }
    }

    async fn send_hello(
        &self,
        (to, addr): PoolKey,
        level: Level,
        stream: &mut Stream,
    ) -> Result<(), CallError> {
        let (cluster_id, from) = match &self.inner.local {
            LocalSide::NonMember => (None, None),
            LocalSide::Member { me, directory } => {
                (Some(directory.cluster_id().to_owned()), Some(*me))
            }
        };
        let hello = Hello { version: level.format(PROTOCOL_VERSION), cluster_id, from, to };
        write_frame(stream, &hello, MAX_HELLO_BYTES).await.map_err(|error| broken(addr, error))?;
        // In TLS 1.3, only the first read shows whether the peer accepted this node's certificate.
        match read_frame(stream, MAX_HELLO_BYTES).await {
            Ok(Some(Accepted::Accepted)) => {
                self.refusals().remove(&addr);
                self.removal_reports().withdraw(addr);
                Ok(())
            }
            Ok(Some(Accepted::Refused(refusal))) => Err(CallError::Refused { addr, refusal }),
            Ok(None) => Err(CallError::Closed { addr }),
            Err(error) => {
                let error = broken(addr, error);
                self.log_refusal(addr, &error.reason());
                Err(error)
            }
        }
    }
}
