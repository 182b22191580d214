//! Establishes a connection: TLS, verification of the peer's identity, and the hello.

use super::{CallError, LocalSide, Peers, PoolKey, broken};
use lvs_transport::{certificate::{Certificate, Subject}, frame::{read_frame, write_frame}};
use lvs_model::{Level, NodeId};
use crate::rpc::{hello::{Hello, HelloRefusal, MAX_HELLO_BYTES, PROTOCOL_VERSION, Welcome}, io::stream::{self, NotConnected, OpenConnection, Stream}};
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
        match &self.inner.who {
            LocalSide::Stranger => required,
            LocalSide::Member { directory, .. } => required.max(directory.level()),
        }
    }

    /// Connects, and retries at a higher level if the peer requires one.
    pub(super) async fn connect(&self, place: PoolKey) -> Result<OpenConnection, CallError> {
        let level = self.level();
        let mut connected = self.connect_at(place, level).await;
        if let Err(CallError::Refused { refusal: HelloRefusal::WrongVersion { theirs }, .. }) = connected
            && let Some(higher) = Level::of_format(theirs, PROTOCOL_VERSION).filter(|theirs| *theirs > level)
        {
            connected = self.connect_at(place, higher).await;
        }
        connected.map_err(|error| match error {
            CallError::Refused { addr, refusal } => self.refused(addr, refusal),
            other => other,
        })
    }

    async fn connect_at(&self, (to, addr): PoolKey, level: Level) -> Result<OpenConnection, CallError> {
        let credentials = self.inner.credentials.as_ref().ok_or(CallError::Closed { addr })?;
        let own = match &self.inner.who {
            LocalSide::Stranger => None,
            LocalSide::Member { me, directory } => directory.address_of(*me).map(|own| own.ip()),
        };
        let connected = stream::connect(addr, own, credentials).await;
        let mut connected = connected.map_err(|error| match error {
            NotConnected::Tcp(source) => CallError::Connect { addr, source },
            NotConnected::Tls(source) => {
                self.note_refusal(addr, &source.to_string());
                CallError::Tls { addr, source }
            }
        })?;
        self.check_server(to, addr, &connected.certificate)?;
        self.say_hello((to, addr), level, &mut connected.stream).await?;
        Ok(connected)
    }

    /// Checks that the server is the intended node. A trusted certificate is not enough: a real
    /// server must not pass for the leader.
    fn check_server(&self, to: Option<NodeId>, addr: SocketAddr, certificate: &Certificate) -> Result<(), CallError> {
        let somebody_else = |found: String| {
            let error = CallError::SomebodyElse { addr, found };
            self.note_refusal(addr, &error.why());
            Err(error)
        };
        let Subject::Node { name, id, .. } = &certificate.subject else { return somebody_else("not a node".to_owned()) };
        let (expected_name, cluster_id) = match &self.inner.who {
            LocalSide::Stranger => (None, None),
            LocalSide::Member { directory, .. } => (to.and_then(|to| directory.name_of(to)), Some(directory.cluster_id())),
        };
        let is_meant = match (to, id) {
            (Some(to), Some(id)) => to == *id,
            // External certificates have no node ID, so compare names if the member's record is
            // known.
            (Some(_), None) => expected_name.is_none_or(|expected| expected == *name),
            (None, _) => true,
        };
        let is_ours = cluster_id.zip(certificate.cluster_id.as_deref()).is_none_or(|(ours, theirs)| ours == theirs);
        if is_meant && is_ours { Ok(()) } else { somebody_else(name.to_string()) }
    }

    async fn say_hello(&self, (to, addr): PoolKey, level: Level, stream: &mut Stream) -> Result<(), CallError> {
        let (cluster_id, from) = match &self.inner.who {
            LocalSide::Stranger => (None, None),
            LocalSide::Member { me, directory } => (Some(directory.cluster_id().to_owned()), Some(*me)),
        };
        let hello = Hello { version: level.format(PROTOCOL_VERSION), cluster_id, from, to };
        write_frame(stream, &hello, MAX_HELLO_BYTES).await.map_err(|error| broken(addr, error))?;
        // In TLS 1.3, only the first read shows whether the peer accepted this node's certificate.
        match read_frame(stream, MAX_HELLO_BYTES).await {
            Ok(Some(Welcome::Welcome)) => {
                self.refusals().remove(&addr);
                self.removal_reports().denied_by(addr);
                Ok(())
            }
            Ok(Some(Welcome::No(refusal))) => Err(CallError::Refused { addr, refusal }),
            Ok(None) => Err(CallError::Closed { addr }),
            Err(error) => {
                let error = broken(addr, error);
                self.note_refusal(addr, &error.why());
                Err(error)
            }
        }
    }
}
