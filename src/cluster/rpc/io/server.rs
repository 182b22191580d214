//! The RPC server. A connection consists of a TLS handshake, a hello, and then one request at a
//! time, each with a timeout.

use super::{
    directory::Directory,
    limits::{AddressClass, ClientKey, ConnectionLimits, RpcSlot},
    stream::{self, Stream},
};
use crate::{
    io::BootClock,
    rpc::{
        hello::{Accepted, Hello, HelloRefusal, MAX_HELLO_BYTES, PROTOCOL_VERSION},
        message::{
            MAX_FRAME_BYTES, MAX_NON_DIRECTOR_REQUEST_BYTES, MAX_NON_MEMBER_REQUEST_BYTES, Method,
            RpcRequest, RpcResponse,
        },
    },
};
use futures_util::future::BoxFuture;
use lvs_base::clock::Clock;
use lvs_model::{Level, NodeId, NodeName};
use lvs_transport::{
    certificate::{Certificate, CertificateSubject},
    frame::{read_frame, write_frame},
    tls::Credentials,
};
use std::{
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::{TcpListener, TcpStream},
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// Timeout for the TLS handshake and the hello together.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// Idle timeout for non-members.
const NON_MEMBER_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Limit on the total duration of a non-member's connection.
const NON_MEMBER_MAX_DURATION: Duration = Duration::from_secs(60);
/// Idle timeout for non-voting members. There may be hundreds, and reconnecting is cheap.
const MEMBER_IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for writing one response.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Older connections are closed, so that a certificate check does not hold forever. Clients
/// reconnect earlier.
const MAX_CONNECTION_AGE: Duration = Duration::from_mins(15);
/// The sustained interval between TLS handshakes from one address.
const HANDSHAKE_COST: Duration = Duration::from_millis(10);
/// Pause after a failed accept, for example when out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The identity of a client.
pub enum ClientIdentity {
    /// Not a member. With an external CA it may have presented a certificate.
    NonMember {
        /// Verified by TLS.
        certificate: Option<Certificate>,
    },
    /// A member at the time of its hello.
    Member {
        id: NodeId,
        /// Verified by TLS.
        certificate: Box<Certificate>,
    },
}

/// The context of the requests on one connection.
pub struct Caller {
    pub identity: ClientIdentity,
    pub from: SocketAddr,
    /// For recording this client's failures.
    pub limits: ConnectionLimits,
}

/// A voter in the newest membership of this node's log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VotingPeer {
    pub id: NodeId,
    pub name: NodeName,
    pub addr: SocketAddr,
}

impl VotingPeer {
    /// True if both `id` and the certificate's name match. The certificate may have no node ID.
    pub fn matches(&self, id: NodeId, certificate: &Certificate) -> bool {
        self.id == id
            && matches!(&certificate.subject, CertificateSubject::Node { name, .. } if *name == self.name)
    }
}

/// The application side of the RPC server.
pub trait RpcHandler: Send + Sync + 'static {
    /// The voters in the newest membership of this node's log, committed or not.
    fn voters(&self) -> Vec<VotingPeer>;

    /// Handles one request. The handler enforces its own timeout.
    fn handle<'a>(&'a self, caller: &'a Caller, request: RpcRequest) -> BoxFuture<'a, RpcResponse>;
}

/// Everything needed to serve RPCs. Clones share state.
#[derive(Clone)]
pub struct RpcServer {
    pub me: NodeId,
    pub directory: Directory,
    pub credentials: Credentials,
    pub handler: Arc<dyn RpcHandler>,
}

/// Accepts connections until `shutdown`.
pub async fn serve(listener: TcpListener, server: RpcServer, shutdown: CancellationToken) {
    let own = listener.local_addr().map_or(Ipv4Addr::UNSPECIFIED.into(), |at| at.ip());
    let limits = ConnectionLimits::new(own);
    loop {
        let accepted = tokio::select! {
            // Both arms are cancel-safe.
            () = shutdown.cancelled() => return,
            accepted = stream::accept(&listener) => accepted,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a raft connection");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        // Never block a member's address for failures, or anyone who briefly spoofs it could lock
        // the member out.
        let classify_address = classify_address(&server, from.ip());
        server.directory.note_caller(from.ip());
        if limits.retry_after(from.ip()).is_some() && classify_address == AddressClass::NonMembers {
            continue;
        }
        let Some(slot) = limits.admit(from.ip(), classify_address) else { continue };
        let server = server.clone();
        let limits = limits.clone();
        let shutdown = shutdown.clone();
        tokio::spawn(async move {
            tokio::select! {
                // Dropping the future closes the connection.
                () = shutdown.cancelled() => {}
                () = serve_connection(stream, from, &server, limits, slot) => {}
            }
        });
    }
}

fn classify_address(server: &RpcServer, address: IpAddr) -> AddressClass {
    let here = |at: SocketAddr| at.ip().to_canonical() == address.to_canonical();
    // A voter may have moved since the membership was written.
    let is_there =
        |voter: &VotingPeer| here(server.directory.address_of(voter.id).unwrap_or(voter.addr));
    if server.handler.voters().iter().any(is_there) {
        AddressClass::Voters
    } else if server.directory.is_member_address(address) {
        AddressClass::Members
    } else {
        AddressClass::NonMembers
    }
}

async fn serve_connection(
    stream: TcpStream,
    from: SocketAddr,
    server: &RpcServer,
    limits: ConnectionLimits,
    mut slot: RpcSlot,
) {
    limits.pace(ClientKey::Address(from.ip()), HANDSHAKE_COST).await;
    let since = Instant::now();
    let accepted = timeout(HELLO_TIMEOUT, accept_hello(stream, server))
        .await
        .unwrap_or(Err(HelloError::Rejected("timed out waiting for the hello".to_owned())));
    let (mut stream, identity) = match accepted {
        Ok(accepted) => accepted,
        Err(HelloError::Harmless) => return,
        Err(HelloError::Abandoned) => {
            limits.record_failure(from.ip());
            tracing::debug!(%from, "a client closed its connection during the TLS handshake");
            return;
        }
        Err(HelloError::Rejected(why)) => {
            // A wiped node expects calls from its former cluster.
            let is_blank = server.directory.cluster_id().is_empty();
            if limits.record_failure(from.ip()) && !is_blank {
                tracing::warn!(%from, why, "raft connection refused");
            }
            return;
        }
    };
    let caller = Caller { identity, from, limits };
    if let ClientIdentity::Member { id, certificate } = &caller.identity {
        let votes = votes(server, *id, certificate);
        let is_director = is_director(server, &caller);
        let counted = caller.limits.admit_non_director(*id).filter(|_| !is_director);
        if (is_director || counted.is_some()) && slot.promote(votes || is_director) {
            // Voters need their connections for elections, so idle ones stay open.
            let idle = if votes { MAX_CONNECTION_AGE } else { MEMBER_IDLE_TIMEOUT };
            serve_requests(&mut stream, &caller, server, since, idle).await;
        }
        return;
    }
    // A non-member may only request to join or request a certificate. Idle or endless connections
    // would waste slots.
    let serving = serve_requests(&mut stream, &caller, server, since, NON_MEMBER_IDLE_TIMEOUT);
    if timeout(NON_MEMBER_MAX_DURATION, serving).await.unwrap_or(0) == 0
        && caller.limits.record_failure(from.ip())
    {
        tracing::warn!(
            %from,
            "closed a non-member's connection that sent no request or lasted too long"
        );
    }
}

/// Serves requests until the client disconnects or times out. Returns their number.
async fn serve_requests(
    stream: &mut Stream,
    caller: &Caller,
    server: &RpcServer,
    since: Instant,
    idle: Duration,
) -> u64 {
    let mut count = 0;
    while let Ok(Ok(Some(request))) =
        timeout(idle, read_frame::<RpcRequest>(stream, request_limit(server, caller))).await
    {
        count += 1;
        let method = request.method;
        let client = paced_client(server, caller, request.method);
        if let Some(client) = client {
            caller.limits.pace(client, method.cost()).await;
        }
        let started = Instant::now();
        let reply = if is_stale(since, caller) {
            RpcResponse::Refused(HelloRefusal::Stale)
        } else if lacks_membership(caller, request.method) {
            RpcResponse::Refused(HelloRefusal::NoCertificate)
        } else {
            server.handler.handle(caller, request).await
        };
        if let Some((client, cost)) = client.zip(method.further_cost(started.elapsed())) {
            caller.limits.pace(client, cost).await;
        }
        let written = timeout(WRITE_TIMEOUT, write_frame(stream, &reply, MAX_FRAME_BYTES)).await;
        if !matches!(written, Ok(Ok(()))) || matches!(reply, RpcResponse::Refused(_)) {
            break;
        }
    }
    count
}

fn is_director(server: &RpcServer, caller: &Caller) -> bool {
    matches!(&caller.identity, ClientIdentity::Member { id, certificate }
        if server.directory.is_director(certificate, *id))
}

/// Only a leader sends large requests.
fn request_limit(server: &RpcServer, caller: &Caller) -> usize {
    match caller.identity {
        ClientIdentity::NonMember { .. } => MAX_NON_MEMBER_REQUEST_BYTES,
        _ if is_director(server, caller) || !server.directory.only_directors_lead() => {
            MAX_FRAME_BYTES
        }
        ClientIdentity::Member { .. } => MAX_NON_DIRECTOR_REQUEST_BYTES,
    }
}

/// The client that is charged for a request. Directors are not, nor is any leader's replication.
fn paced_client(server: &RpcServer, caller: &Caller, method: Method) -> Option<ClientKey> {
    let may_lead = method == Method::Raft && !server.directory.only_directors_lead();
    match caller.identity {
        ClientIdentity::NonMember { .. } => Some(ClientKey::Address(caller.from.ip())),
        _ if may_lead || is_director(server, caller) => None,
        ClientIdentity::Member { id, .. } => Some(ClientKey::Member(id)),
    }
}

/// True if a non-member is calling a members-only method.
fn lacks_membership(caller: &Caller, method: Method) -> bool {
    matches!(caller.identity, ClientIdentity::NonMember { .. }) && !method.allows_non_members()
}

fn is_stale(since: Instant, caller: &Caller) -> bool {
    let has_expired = match &caller.identity {
        ClientIdentity::Member { certificate, .. } => {
            certificate.not_after_unix_s <= BootClock.unix_now().as_secs()
        }
        ClientIdentity::NonMember { .. } => false,
    };
    has_expired || since.elapsed() > MAX_CONNECTION_AGE
}

/// The reason why a connection ended before its first request.
enum HelloError {
    /// A failure that counts against the client.
    Rejected(String),
    /// Counted, but no reason to warn: a member that cancels a call ends like this.
    Abandoned,
    /// Not counted, for example after a disk replacement.
    Harmless,
}

async fn accept_hello(
    stream: TcpStream,
    server: &RpcServer,
) -> Result<(Stream, ClientIdentity), HelloError> {
    let reason = |error: &dyn std::fmt::Display| HelloError::Rejected(error.to_string());
    let (mut stream, certificate) =
        stream::accept_tls(stream, &server.credentials).await.map_err(|error| {
            match error.kind() {
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                    HelloError::Abandoned
                }
                _ => reason(&error),
            }
        })?;
    let hello = read_frame::<Hello>(&mut stream, MAX_HELLO_BYTES).await.map_err(|e| reason(&e))?;
    // Probably a port check.
    let hello = hello.ok_or(HelloError::Harmless)?;
    let refusal = wrong_version(hello.version, server.directory.level())
        .or_else(|| check_destination(&hello, server.directory.cluster_id(), server.me));
    let name = certificate.as_ref().and_then(|certificate| match &certificate.subject {
        CertificateSubject::Node { name, .. } => Some(name.clone()),
        CertificateSubject::Identity { .. } => None,
    });
    let accepted = refusal.map_or_else(|| identify_client(&hello, certificate, server), Err);
    let response = accepted
        .as_ref()
        .map_or_else(|refusal| Accepted::Refused(refusal.clone()), |_| Accepted::Accepted);
    write_frame(&mut stream, &response, MAX_HELLO_BYTES).await.map_err(|_| HelloError::Harmless)?;
    match accepted {
        Ok(identity) => Ok((stream, identity)),
        Err(HelloRefusal::WrongNode { .. }) => Err(HelloError::Harmless),
        // A node that does not know the cluster's level yet retries at once. The previous release
        // begins with the first version.
        Err(HelloRefusal::WrongVersion { .. })
            if hello.version == PROTOCOL_VERSION
                || wrong_version(hello.version, Level::MIN).is_none() =>
        {
            Err(HelloError::Harmless)
        }
        // The refusal that was sent has this node's version.
        Err(HelloRefusal::WrongVersion { .. }) => Err(HelloError::Rejected(
            HelloRefusal::WrongVersion { theirs: hello.version }.to_string(),
        )),
        Err(refusal) => Err(HelloError::Rejected(
            name.map_or_else(|| refusal.to_string(), |name| refusal.naming(&name)),
        )),
    }
}

/// Accepts any version from the cluster's level up to this build's, since this node may be lagging.
fn wrong_version(version: u16, cluster: Level) -> Option<HelloRefusal> {
    let is_accepted =
        Level::from_format(version, PROTOCOL_VERSION).is_some_and(|level| level >= cluster);
    (!is_accepted).then(|| HelloRefusal::WrongVersion { theirs: cluster.format(PROTOCOL_VERSION) })
}

fn check_destination(hello: &Hello, cluster_id: &str, me: NodeId) -> Option<HelloRefusal> {
    if hello.cluster_id.as_deref().is_some_and(|theirs| theirs != cluster_id) {
        return Some(HelloRefusal::WrongCluster { theirs: cluster_id.to_owned() });
    }
    hello.to.filter(|to| *to != me).map(|_| HelloRefusal::WrongNode { theirs: me })
}

/// Identifies the client. If its hello names a cluster, it must be a member or still a voter. Each
/// request is authorised again later.
fn identify_client(
    hello: &Hello,
    certificate: Option<Certificate>,
    server: &RpcServer,
) -> Result<ClientIdentity, HelloRefusal> {
    if hello.cluster_id.is_none() {
        return Ok(ClientIdentity::NonMember { certificate });
    }
    let id = hello.from.ok_or(HelloRefusal::NoCertificate)?;
    let Some(certificate) = certificate else {
        // A removed node may have no certificate that is still trusted; see `removal_probe`.
        let is_removed = server.directory.was_removed(id) && !still_votes(server, id);
        return Err(if is_removed {
            HelloRefusal::Removed { id, barred: None }
        } else {
            HelloRefusal::NoCertificate
        });
    };
    match server.directory.status(&certificate, id) {
        Err(refusal @ HelloRefusal::Removed { .. }) if !still_votes(server, id) => Err(refusal),
        Ok(_) | Err(HelloRefusal::Removed { .. }) => {
            Ok(ClientIdentity::Member { id, certificate: Box::new(certificate) })
        }
        Err(refusal) => Err(refusal),
    }
}

/// True if `id` is a voter and has presented its own certificate.
fn votes(server: &RpcServer, id: NodeId, certificate: &Certificate) -> bool {
    server.handler.voters().iter().any(|voter| voter.matches(id, certificate))
}

/// True if a removed node's vote may still be needed.
fn still_votes(server: &RpcServer, id: NodeId) -> bool {
    server.handler.voters().iter().any(|voter| voter.id == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> Hello {
        Hello {
            version: PROTOCOL_VERSION,
            cluster_id: Some("a".to_owned()),
            from: Some(NodeId(2)),
            to: Some(NodeId(1)),
        }
    }

    #[test]
    fn own_members_and_non_members_are_accepted() {
        assert_eq!(check_destination(&hello(), "a", NodeId(1)), None);
        assert_eq!(
            check_destination(
                &Hello { cluster_id: None, from: None, to: None, ..hello() },
                "a",
                NodeId(1)
            ),
            None
        );
    }

    #[test]
    fn wrong_version_cluster_or_node_is_rejected() {
        let newer = Hello { version: PROTOCOL_VERSION + 1, ..hello() };
        assert_eq!(
            wrong_version(newer.version, Level::FIRST),
            None,
            "the caller may apply `upgrade finish` first"
        );
        let wanted = |theirs| Some(HelloRefusal::WrongVersion { theirs });
        assert_eq!(wrong_version(PROTOCOL_VERSION, Level(2)), wanted(PROTOCOL_VERSION + 1));
        assert_eq!(wrong_version(PROTOCOL_VERSION - 1, Level::FIRST), wanted(PROTOCOL_VERSION));
        assert_eq!(
            wrong_version(Level::MAX.format(PROTOCOL_VERSION) + 1, Level::FIRST),
            wanted(PROTOCOL_VERSION)
        );
        assert_eq!(
            check_destination(&hello(), "b", NodeId(1)),
            Some(HelloRefusal::WrongCluster { theirs: "b".to_owned() })
        );
        assert_eq!(
            check_destination(&hello(), "a", NodeId(7)),
            Some(HelloRefusal::WrongNode { theirs: NodeId(7) })
        );
    }
}
