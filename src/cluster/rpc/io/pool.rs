//! The RPC client. Connections are pooled, carry one request at a time, and every request has a
//! timeout.

use super::{
    call_error::CallError,
    directory::Directory,
    removal_probe::ask_if_removed,
    stream::{self, ConnectError, OpenConnection},
};
use crate::{
    allowances::LogAllowances,
    io::BootClock,
    rpc::{
        hello::{Accepted, Hello, HelloRefusal, MAX_HELLO_BYTES, PROTOCOL_VERSION},
        message::{MAX_FRAME_BYTES, Rpc, RpcRequest, RpcResponse, transfer_time},
        removal_report::RemovalReports,
    },
};
use lvs_base::clock::Clock;
use lvs_model::{Fingerprint, Level, NodeId, Role, codec};
use lvs_transport::{
    certificate::{Certificate, CertificateSubject},
    frame::{FrameError, read_frame, write_frame},
    handshake,
    tls::Credentials,
};
use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{oneshot, watch},
    time::{Instant, error::Elapsed, timeout, timeout_at},
};

/// Idle connections per peer: enough for entries, heartbeats, a snapshot and a proposal at once.
/// Also limits concurrent connection attempts.
const PER_PEER: usize = 4;
/// Connecting continues after the request that started it has timed out. A heartbeat's timeout is
/// shorter than a handshake between busy machines, so no connection would complete otherwise.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Older connections are replaced, so that the peer's renewals and CA removals take effect.
const MAX_CONNECTION_AGE: Duration = Duration::from_mins(10);

/// Addresses whose last refusal is remembered. Members choose their addresses.
const MAX_REFUSALS: usize = 1024;

/// The expected peer and its address.
type PoolKey = (Option<NodeId>, SocketAddr);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum GreetingPurpose {
    /// Keeps one connection ready, so that a vote does not wait for a handshake.
    Warm,
    /// Replaces the pooled connection, because a new hello reveals whether this node was removed.
    Reconnect,
    /// Sends a hello and closes. Slots for non-voters are few, and in an outage all of them
    /// connect.
    HelloOnly,
}

struct PooledConnection {
    open: OpenConnection,
    since: Instant,
}

impl PooledConnection {
    fn new(open: OpenConnection) -> Self {
        Self { open, since: Instant::now() }
    }

    /// True if the connection is recent and open, and the peer knows this node by its `presented`
    /// certificate, which has its roles. An idle connection carries no data, so being readable
    /// means that it was closed.
    fn is_usable(&self, presented: Option<Fingerprint>) -> bool {
        let would_block = |error: io::Error| error.kind() == io::ErrorKind::WouldBlock;
        self.since.elapsed() < MAX_CONNECTION_AGE
            && self.open.presented == presented
            && self.open.stream.get_ref().0.try_read(&mut [0]).is_err_and(would_block)
    }
}

/// This node's role on its connections.
enum LocalSide {
    /// A node that only requests to join, or requests its certificate.
    NonMember,
    Member {
        me: NodeId,
        directory: Directory,
    },
}

/// A pool of connections to other nodes. Clones share state.
#[derive(Clone)]
pub struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    /// Connections are shared with Raft, so they must not depend on the thread of a slow caller.
    runtime: Option<tokio::runtime::Handle>,
    local: LocalSide,
    /// `None` disables all calls.
    credentials: Option<Credentials>,
    idle: Mutex<BTreeMap<PoolKey, Vec<PooledConnection>>>,
    connecting: Mutex<BTreeMap<PoolKey, usize>>,
    refusals: Mutex<BTreeMap<SocketAddr, String>>,
    refusal_lines: LogAllowances<SocketAddr>,
    removed: watch::Sender<Option<HelloRefusal>>,
    removal_reports: Mutex<RemovalReports>,
    leaving: AtomicBool,
    untrusted: watch::Sender<Option<String>>,
    /// See [`Peers::require_level`].
    required_level: Mutex<Level>,
}

impl Peers {
    pub fn for_member(me: NodeId, directory: Directory, credentials: Credentials) -> Self {
        Self::new(LocalSide::Member { me, directory }, Some(credentials))
    }

    /// A client for requesting to join, or for requesting a certificate.
    pub fn for_non_member(credentials: Credentials) -> Self {
        Self::new(LocalSide::NonMember, Some(credentials))
    }

    /// A client for the founding node, which has no peers.
    pub fn disabled() -> Self {
        Self::new(LocalSide::NonMember, None)
    }

    fn new(local: LocalSide, credentials: Option<Credentials>) -> Self {
        let (idle, connecting, refusals, removal_reports) = Default::default();
        let removed = watch::channel(None).0;
        let untrusted = watch::channel(None).0;
        let inner = Inner {
            runtime: tokio::runtime::Handle::try_current().ok(),
            local,
            credentials,
            idle,
            connecting,
            refusals,
            refusal_lines: LogAllowances::default(),
            removed,
            removal_reports,
            leaving: AtomicBool::new(false),
            untrusted,
            required_level: Mutex::new(Level::MIN),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Set once a director has reported that this node was removed.
    pub fn removed(&self) -> watch::Receiver<Option<HelloRefusal>> {
        self.inner.removed.subscribe()
    }

    pub fn is_removed(&self) -> bool {
        self.inner.removed.borrow().is_some()
    }

    /// Sets the value of [`Peers::removed`].
    pub(crate) fn set_removed(&self, refusal: HelloRefusal) {
        self.inner.removed.send_if_modified(|removed| removed.replace(refusal).is_none());
    }

    /// One peer's TLS error, if certificates keep this node out of its cluster.
    pub fn untrusted(&self) -> Option<String> {
        self.inner.untrusted.borrow().clone()
    }

    /// Sets the value of [`Peers::untrusted`].
    pub fn set_untrusted(&self, why: Option<String>) {
        self.inner.untrusted.send_replace(why);
    }

    /// The member's current address, if known.
    pub fn address_of(&self, id: NodeId) -> Option<SocketAddr> {
        match &self.inner.local {
            LocalSide::NonMember => None,
            LocalSide::Member { directory, .. } => directory.address_of(id),
        }
    }

    /// Calls the node at `addr`, which must be `to` if that is given.
    ///
    /// If a pooled connection turns out to be dead, the request is repeated on a new one. Requests
    /// must therefore be idempotent.
    pub async fn call<Q: Rpc>(
        &self,
        to: Option<NodeId>,
        addr: SocketAddr,
        rpc: &Q,
        within: Duration,
    ) -> Result<Q::Response, CallError> {
        let request =
            RpcRequest::encode(rpc).map_err(|source| CallError::TooLong { addr, source })?;
        // Allow extra time for large requests, such as a whole configuration or a snapshot.
        let within = within + transfer_time(request.body.len());
        let reply = self.send((to, addr), &request, within).await.unwrap_or_else(|_| {
            // The other pooled connections to this address are probably dead too.
            self.idle().remove(&(to, addr));
            Err(CallError::Timeout { addr, within })
        });
        decode_response::<Q>(addr, reply?)
    }

    /// Calls whichever node is at `addr`, building the request from its certificate and CAs.
    pub async fn call_with_chain<Q: Rpc>(
        &self,
        addr: SocketAddr,
        rpc: impl FnOnce(&Certificate, &[Fingerprint]) -> Q,
        within: Duration,
    ) -> Result<Q::Response, CallError> {
        let exchanged = async {
            let mut connected = self.connect((None, addr)).await?;
            let request = RpcRequest::encode(&rpc(&connected.certificate, &connected.authorities))
                .map_err(|source| CallError::TooLong { addr, source })?;
            let reply = self.exchange((None, addr), &mut connected, &request).await?;
            self.check_reply((None, addr), &connected.certificate, reply)
        };
        let reply =
            timeout(within, exchanged).await.unwrap_or(Err(CallError::Timeout { addr, within }));
        decode_response::<Q>(addr, reply?)
    }

    /// A new connection has the whole time again for its exchange. Otherwise, on a slow network, the
    /// timeout would close every connection during its first request.
    async fn send(
        &self,
        key: PoolKey,
        request: &RpcRequest,
        within: Duration,
    ) -> Result<Result<RpcResponse, CallError>, Elapsed> {
        let deadline = Instant::now() + within;
        if let Some(mut pooled) = self.take_idle(key) {
            match timeout_at(deadline, self.exchange(key, &mut pooled.open, request)).await? {
                Ok(RpcResponse::Refused(HelloRefusal::Stale)) | Err(_) => {
                    drop(self.idle().remove(&key))
                }
                Ok(reply) => return Ok(self.finish_call(key, pooled, reply)),
            }
        }
        let mut pooled = match timeout_at(deadline, self.connect_detached(key)).await? {
            Ok(open) => PooledConnection::new(open),
            Err(error) => return Ok(Err(error)),
        };
        let reply = timeout(within, self.exchange(key, &mut pooled.open, request)).await?;
        Ok(reply.and_then(|reply| self.finish_call(key, pooled, reply)))
    }

    async fn exchange(
        &self,
        (to, addr): PoolKey,
        OpenConnection { stream, certificate, .. }: &mut OpenConnection,
        request: &RpcRequest,
    ) -> Result<RpcResponse, CallError> {
        let limit = if self.is_director(to, certificate) {
            request.method.response_limit()
        } else {
            request.method.non_director_response_limit()
        };
        write_frame(stream, request, MAX_FRAME_BYTES).await.map_err(|error| broken(addr, error))?;
        // Allow for the response frame's overhead.
        let reply = read_frame(stream, limit + 64).await.map_err(|error| broken(addr, error))?;
        reply.ok_or(CallError::Closed { addr })
    }

    /// True if the server that was called as `to` is a director.
    fn is_director(&self, to: Option<NodeId>, server: &Certificate) -> bool {
        let (LocalSide::Member { directory, .. }, CertificateSubject::Node { id, .. }) =
            (&self.inner.local, &server.subject)
        else {
            return false;
        };
        id.or(to).is_some_and(|id| directory.is_director(server, id))
    }

    fn finish_call(
        &self,
        key: PoolKey,
        pooled: PooledConnection,
        reply: RpcResponse,
    ) -> Result<RpcResponse, CallError> {
        let reply = self.check_reply(key, &pooled.open.certificate, reply)?;
        self.put_idle(key, pooled);
        Ok(reply)
    }

    fn check_reply(
        &self,
        key: PoolKey,
        server: &Certificate,
        reply: RpcResponse,
    ) -> Result<RpcResponse, CallError> {
        match reply {
            RpcResponse::Refused(refusal) => {
                self.note_removal(key, server, &refusal);
                Err(self.refused(key.1, refusal))
            }
            reply => Ok(reply),
        }
    }

    fn presented(&self) -> Option<Fingerprint> {
        self.inner.credentials.as_ref()?.presented()
    }

    fn take_idle(&self, key: PoolKey) -> Option<PooledConnection> {
        let mut idle = self.idle();
        let pooled = idle.get_mut(&key)?;
        let presented = self.presented();
        pooled.retain(|pooled| pooled.is_usable(presented));
        pooled.pop()
    }

    /// A peer that has left is never called again, so its connections would stay in the pool.
    fn close_unusable(&self) {
        let presented = self.presented();
        self.idle().retain(|_, connections| {
            connections.retain(|pooled| pooled.is_usable(presented));
            !connections.is_empty()
        });
    }

    fn put_idle(&self, key: PoolKey, pooled: PooledConnection) {
        let mut idle = self.idle();
        let connections = idle.entry(key).or_default();
        if connections.len() < PER_PEER {
            connections.push(pooled);
        }
    }

    /// Connects in a separate task. If the caller gives up, the connection goes into the pool.
    async fn connect_detached(&self, key: PoolKey) -> Result<OpenConnection, CallError> {
        let addr = key.1;
        self.check_removal_backoff(addr)?;
        let Some(permit) = ConnectPermit::acquire(self, key) else {
            return Err(CallError::Connecting { addr });
        };
        let (done, connected) = oneshot::channel();
        let peers = self.clone();
        self.inner.runtime.clone().unwrap_or_else(tokio::runtime::Handle::current).spawn(
            async move {
                let connected = timeout(CONNECT_TIMEOUT, peers.connect(key)).await;
                drop(permit);
                let connected =
                    connected.unwrap_or(Err(CallError::Timeout { addr, within: CONNECT_TIMEOUT }));
                if let Err(Ok(connected)) = done.send(connected) {
                    peers.put_idle(key, PooledConnection::new(connected));
                }
            },
        );
        connected.await.unwrap_or(Err(CallError::Closed { addr }))
    }

    fn refused(&self, addr: SocketAddr, refusal: HelloRefusal) -> CallError {
        self.idle().retain(|(_, pooled), _| *pooled != addr);
        self.log_refusal(addr, &refusal.to_string());
        CallError::Refused { addr, refusal }
    }

    /// Records a report of this node's removal. A node that believes it gives up its VIPs for good,
    /// so only a director's report counts.
    fn note_removal(&self, (to, addr): PoolKey, server: &Certificate, refusal: &HelloRefusal) {
        if !matches!(
            (refusal, &self.inner.local),
            (HelloRefusal::Removed { .. }, LocalSide::Member { .. })
        ) {
            return;
        }
        self.removal_reports().record(addr, refusal.clone(), BootClock.now());
        if self.is_director(to, server) {
            self.set_removed(refusal.clone());
        }
    }

    /// Asks a director whose certificate was not accepted whether this node was removed.
    async fn probe_removal(&self, key @ (to, addr): PoolKey) -> Option<HelloRefusal> {
        let LocalSide::Member { directory, .. } = &self.inner.local else { return None };
        let director =
            directory.certified_record(to?).filter(|record| record.roles.has(Role::Director))?;
        let hello = self.hello(to, Level::MAX);
        let (refusal, server) = ask_if_removed((addr, director.key), self.own_ip(), &hello).await?;
        self.note_removal(key, &server, &refusal);
        Some(refusal)
    }

    fn own_ip(&self) -> Option<IpAddr> {
        match &self.inner.local {
            LocalSide::NonMember => None,
            LocalSide::Member { me, directory } => directory.address_of(*me).map(|own| own.ip()),
        }
    }

    fn hello(&self, to: Option<NodeId>, level: Level) -> Hello {
        let (cluster_id, from) = match &self.inner.local {
            LocalSide::NonMember => (None, None),
            LocalSide::Member { me, directory } => {
                (Some(directory.cluster_id().to_owned()), Some(*me))
            }
        };
        Hello { version: level.format(PROTOCOL_VERSION), cluster_id, from, to }
    }

    fn check_removal_backoff(&self, addr: SocketAddr) -> Result<(), CallError> {
        // Do not keep reconnecting to a peer that reported this node's removal.
        match self.removal_reports().backoff(addr, BootClock.now()).cloned() {
            Some(refusal) => Err(CallError::Refused { addr, refusal }),
            None => Ok(()),
        }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.inner.leaving.load(Ordering::Relaxed)
    }

    /// Marks this node as leaving, so that it expects to be refused.
    pub(crate) fn set_leaving(&self, leaving: bool) {
        self.inner.leaving.store(leaving, Ordering::Relaxed);
    }

    /// Logs a peer's refusal once, although it is called many times a second.
    fn log_refusal(&self, addr: SocketAddr, why: &str) {
        if matches!(self.inner.local, LocalSide::NonMember) {
            // The caller reports the refusal.
            return;
        }
        let mut refusals = self.refusals();
        if refusals.len() > MAX_REFUSALS {
            refusals.clear();
        }
        let is_new = refusals.insert(addr, why.to_owned()).as_deref() != Some(why);
        if is_new && !self.is_leaving() && self.inner.refusal_lines.is_due(addr) {
            tracing::warn!(%addr, why, "a peer rejects connections from this node");
        }
    }

    fn idle(&self) -> MutexGuard<'_, BTreeMap<PoolKey, Vec<PooledConnection>>> {
        self.inner.idle.lock().expect("the lock is not poisoned")
    }

    fn removal_reports(&self) -> MutexGuard<'_, RemovalReports> {
        self.inner.removal_reports.lock().expect("the lock is not poisoned")
    }

    fn refusals(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, String>> {
        self.inner.refusals.lock().expect("the lock is not poisoned")
    }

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
    async fn connect(&self, key: PoolKey) -> Result<OpenConnection, CallError> {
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
        let mut connected = match stream::connect(addr, self.own_ip(), credentials).await {
            Ok(connected) => connected,
            Err(ConnectError::Tcp(source)) => return Err(CallError::Connect { addr, source }),
            Err(ConnectError::Tls(source)) => {
                let reason = source.to_string();
                let error = CallError::Tls { addr, source };
                if error.is_tls_rejection()
                    && let Some(refusal) = self.probe_removal((to, addr)).await
                {
                    return Err(CallError::Refused { addr, refusal });
                }
                self.log_refusal(addr, &reason);
                return Err(error);
            }
        };
        self.check_server(to, addr, &connected.certificate)?;
        self.send_hello((to, addr), level, &mut connected).await?;
        self.close_unusable();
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
        let CertificateSubject::Node { name, id, .. } = &certificate.subject else {
            return wrong_node("not a node".to_owned());
        };
        let (expected_name, record, cluster_id) = match &self.inner.local {
            LocalSide::NonMember => (None, None, None),
            LocalSide::Member { directory, .. } => (
                to.and_then(|to| directory.name_of(to)),
                to.and_then(|to| directory.certified_record(to)),
                Some(directory.cluster_id()),
            ),
        };
        let is_intended = match (to, id) {
            // A former director can sign any ID until its CA is replaced, but lacks the node's key.
            (Some(to), Some(id)) => {
                to == *id && record.is_none_or(|record| certificate.key == Some(record.key))
            }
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
        OpenConnection { stream, certificate, .. }: &mut OpenConnection,
    ) -> Result<(), CallError> {
        let hello = self.hello(to, level);
        write_frame(stream, &hello, MAX_HELLO_BYTES).await.map_err(|error| broken(addr, error))?;
        // In TLS 1.3, only the first read shows whether the peer accepted this node's certificate.
        match read_frame(stream, MAX_HELLO_BYTES).await {
            Ok(Some(Accepted::Accepted)) => {
                self.refusals().remove(&addr);
                self.removal_reports().withdraw(addr);
                Ok(())
            }
            Ok(Some(Accepted::Refused(refusal))) => {
                self.note_removal((to, addr), certificate, &refusal);
                Err(CallError::Refused { addr, refusal })
            }
            Ok(None) => Err(CallError::Closed { addr }),
            Err(error) => {
                let error = broken(addr, error);
                self.log_refusal(addr, &error.reason());
                Err(error)
            }
        }
    }

    /// Connects to the node at `addr` and exchanges hellos.
    pub async fn greet(
        &self,
        to: NodeId,
        addr: SocketAddr,
        greeting: GreetingPurpose,
    ) -> Result<(), CallError> {
        let key = (Some(to), addr);
        let has_good = |kept: &Vec<PooledConnection>| {
            kept.iter().any(|pooled| pooled.is_usable(self.presented()))
        };
        if greeting == GreetingPurpose::Warm && self.idle().get(&key).is_some_and(has_good) {
            return Ok(());
        }
        let connected = self.connect_detached(key).await?;
        // Replace the older connections, because the peer has few slots.
        let kept = PooledConnection::new(connected);
        match greeting {
            GreetingPurpose::Warm | GreetingPurpose::Reconnect => {
                drop(self.idle().insert(key, vec![kept]))
            }
            GreetingPurpose::HelloOnly => {}
        }
        Ok(())
    }

    /// Number of idle connections to `to`.
    #[cfg(test)]
    pub fn idle_count(&self, to: NodeId, addr: SocketAddr) -> usize {
        self.idle().get(&(Some(to), addr)).map_or(0, Vec::len)
    }

    /// Returns the verified certificate of the node at `addr`.
    pub async fn certificate_at(
        &self,
        addr: SocketAddr,
        within: Duration,
    ) -> Result<Certificate, CallError> {
        let connected = timeout(within, self.connect((None, addr)))
            .await
            .unwrap_or(Err(CallError::Timeout { addr, within }));
        Ok(connected?.certificate)
    }

    /// The CA (DER) that the node at `addr` presents, if it claims to belong to this cluster. The
    /// claim is not verified.
    pub async fn claimed_issuer(&self, addr: SocketAddr) -> Option<Vec<u8>> {
        let LocalSide::Member { directory, .. } = &self.inner.local else { return None };
        let (certificate, issuer) =
            timeout(CONNECT_TIMEOUT, stream::peek(addr, self.own_ip())).await.ok()??;
        (certificate.cluster_id.as_deref() == Some(directory.cluster_id())).then_some(issuer)
    }

    /// Calls node `id` over a new connection, and also returns the certificate that it presented.
    /// Without `id`, any node of the cluster may respond.
    pub async fn call_at<Q: Rpc>(
        &self,
        id: Option<NodeId>,
        addr: SocketAddr,
        rpc: &Q,
        within: Duration,
    ) -> Result<(Q::Response, Certificate), CallError> {
        let request =
            RpcRequest::encode(rpc).map_err(|source| CallError::TooLong { addr, source })?;
        let exchanged = async {
            let mut connected = self.connect((id, addr)).await?;
            let reply = self.exchange((id, addr), &mut connected, &request).await?;
            let reply = self.check_reply((id, addr), &connected.certificate, reply)?;
            Ok((reply, connected.certificate))
        };
        let (reply, certificate) =
            timeout(within, exchanged).await.unwrap_or(Err(CallError::Timeout { addr, within }))?;
        Ok((decode_response::<Q>(addr, reply)?, certificate))
    }
}

/// A permit for one concurrent connection attempt to a peer.
struct ConnectPermit {
    peers: Peers,
    key: PoolKey,
}

impl ConnectPermit {
    fn acquire(peers: &Peers, key: PoolKey) -> Option<Self> {
        let mut connecting = peers.inner.connecting.lock().expect("the lock is not poisoned");
        let count = connecting.entry(key).or_default();
        if *count >= PER_PEER {
            return None;
        }
        *count += 1;
        Some(Self { peers: peers.clone(), key })
    }
}

impl Drop for ConnectPermit {
    fn drop(&mut self) {
        let mut connecting = self.peers.inner.connecting.lock().expect("the lock is not poisoned");
        if let Some(count) = connecting.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                connecting.remove(&self.key);
            }
        }
    }
}

fn decode_response<Q: Rpc>(addr: SocketAddr, reply: RpcResponse) -> Result<Q::Response, CallError> {
    match reply {
        RpcResponse::Success(bytes) => codec::decode(&bytes, Q::METHOD.response_limit())
            .map_err(|source| CallError::BadResponse { addr, source }),
        RpcResponse::Refused(refusal) => Err(CallError::Refused { addr, refusal }),
        RpcResponse::Failed(why) => Err(CallError::Failed { addr, reason: why }),
    }
}

fn broken(addr: SocketAddr, error: FrameError) -> CallError {
    let source = match error {
        FrameError::Stream(error) => FrameError::Stream(handshake::explain(error)),
        other => other,
    };
    CallError::Broken { addr, source }
}
