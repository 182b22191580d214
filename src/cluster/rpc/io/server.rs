//! The RPC server. A connection consists of a TLS handshake, a hello, and then one request at a
//! time, each with a timeout.

use super::{
    directory::Directory,
    limits::{AddressClass, ConnectionLimits, ConnectionSlot},
    stream::{self, Stream},
};
use lvs_base::clock::{BootClock, Clock};
use lvs_transport::{certificate::{Certificate, Subject}, frame::{read_frame, write_frame}, tls::Credentials};
use lvs_model::{Level, NodeId, NodeName};
use crate::rpc::{hello::{Hello, HelloRefusal, MAX_HELLO_BYTES, PROTOCOL_VERSION, Welcome}, question::{AnswerFrame, MAX_FRAME_BYTES, MAX_STRANGERS_QUESTION_BYTES, QuestionFrame, Topic}};
use futures_util::future::BoxFuture;
use std::{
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
const HELLO_DEADLINE: Duration = Duration::from_secs(3);
/// Idle timeout for non-members.
const STRANGER_DEADLINE: Duration = Duration::from_secs(5);
/// Limit on the total duration of a non-member's connection.
const STRANGERS_TIME: Duration = Duration::from_secs(60);
/// Idle timeout for non-voting members. There may be hundreds, and reconnecting is cheap.
const MEMBER_DEADLINE: Duration = Duration::from_secs(10);
/// Timeout for writing one response.
const TRANSFER_DEADLINE: Duration = Duration::from_secs(10);
/// Older connections are closed, so that a certificate check does not hold forever. Clients
/// reconnect earlier.
const OLDEST: Duration = Duration::from_secs(15 * 60);
/// Pause after a failed accept, for example when out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The identity of a client.
pub enum Asker {
    /// Not a member. With an external CA it may have presented a certificate.
    Stranger {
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
    pub asker: Asker,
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
    pub fn is(&self, id: NodeId, certificate: &Certificate) -> bool {
        self.id == id && matches!(&certificate.subject, Subject::Node { name, .. } if *name == self.name)
    }
}

/// The application side of the RPC server.
pub trait Answers: Send + Sync + 'static {
    /// The voters in the newest membership of this node's log, committed or not.
    fn voters(&self) -> Vec<VotingPeer>;

    /// Handles one request. The handler enforces its own timeout.
    fn answer<'a>(&'a self, caller: &'a Caller, question: QuestionFrame) -> BoxFuture<'a, AnswerFrame>;
}

/// Everything needed to serve RPCs. Clones share state.
#[derive(Clone)]
pub struct Port {
    pub me: NodeId,
    pub directory: Directory,
    pub credentials: Credentials,
    pub answers: Arc<dyn Answers>,
}

/// Accepts connections until `shutdown`.
pub async fn serve(listener: TcpListener, port: Port, shutdown: CancellationToken) {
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
        let whose = whose(&port, from.ip());
        port.directory.note_caller(from.ip());
        if limits.wait(from.ip()).is_some() && whose == AddressClass::Strangers {
            continue;
        }
        let Some(slot) = limits.enter(from.ip(), whose) else { continue };
        let (port, limits, shutdown) = (port.clone(), limits.clone(), shutdown.clone());
        tokio::spawn(async move {
            tokio::select! {
                // Dropping the future closes the connection.
                () = shutdown.cancelled() => {}
                () = receive(stream, from, &port, limits, slot) => {}
            }
        });
    }
}

fn whose(port: &Port, address: IpAddr) -> AddressClass {
    let here = |at: SocketAddr| at.ip().to_canonical() == address.to_canonical();
    // A voter may have moved since the membership was written.
    let is_there = |voter: &VotingPeer| here(port.directory.address_of(voter.id).unwrap_or(voter.addr));
    if port.answers.voters().iter().any(is_there) {
        AddressClass::Voters
    } else if port.directory.is_members(address) {
        AddressClass::Members
    } else {
        AddressClass::Strangers
    }
}

async fn receive(stream: TcpStream, from: SocketAddr, port: &Port, limits: ConnectionLimits, mut slot: ConnectionSlot) {
    let since = Instant::now();
    let met =
        timeout(HELLO_DEADLINE, meet(stream, port)).await.unwrap_or(Err(NoConversation::Reason("timed out waiting for the hello".to_owned())));
    let (mut stream, asker) = match met {
        Ok(met) => met,
        Err(NoConversation::Harmless) => return,
        Err(NoConversation::Reason(why)) => {
            if limits.failed(from.ip()) {
                tracing::warn!(%from, why, "raft connection refused");
            }
            return;
        }
    };
    // Voters need their connections for elections, so idle ones stay open.
    let votes = match &asker {
        Asker::Member { id, certificate } => Some(votes(port, *id, certificate)),
        Asker::Stranger { .. } => None,
    };
    if votes.is_some_and(|votes| !slot.prove(votes)) {
        return;
    }
    let caller = Caller { asker, from, limits };
    if let Some(votes) = votes {
        let idle = if votes { OLDEST } else { MEMBER_DEADLINE };
        converse(&mut stream, &caller, port, since, (MAX_FRAME_BYTES, idle)).await;
        return;
    }
    // A non-member may only request to join or request a certificate. Idle or endless connections
    // would waste slots.
    let conversation = converse(&mut stream, &caller, port, since, (MAX_STRANGERS_QUESTION_BYTES, STRANGER_DEADLINE));
    if timeout(STRANGERS_TIME, conversation).await.unwrap_or(0) == 0 && caller.limits.failed(from.ip()) {
        tracing::warn!(%from, "closed a non-member's connection that sent no request or lasted too long");
    }
}

/// Serves requests until the client disconnects or times out. Returns their number.
async fn converse(stream: &mut Stream, caller: &Caller, port: &Port, since: Instant, (limit, idle): (usize, Duration)) -> u64 {
    let mut asked = 0;
    while let Ok(Ok(Some(question))) = timeout(idle, read_frame::<QuestionFrame>(stream, limit)).await {
        asked += 1;
        let reply = if is_stale(since, caller) {
            AnswerFrame::Refused(HelloRefusal::Stale)
        } else if is_for_members(caller, question.topic) {
            AnswerFrame::Refused(HelloRefusal::NoCertificate)
        } else {
            port.answers.answer(caller, question).await
        };
        let written = timeout(TRANSFER_DEADLINE, write_frame(stream, &reply, MAX_FRAME_BYTES)).await;
        if !matches!(written, Ok(Ok(()))) || matches!(reply, AnswerFrame::Refused(_)) {
            break;
        }
    }
    asked
}

/// True if a non-member is calling a members-only method.
fn is_for_members(caller: &Caller, topic: Topic) -> bool {
    matches!(caller.asker, Asker::Stranger { .. }) && !topic.is_for_strangers()
}

fn is_stale(since: Instant, caller: &Caller) -> bool {
    let has_ended = match &caller.asker {
        Asker::Member { certificate, .. } => certificate.not_after_unix_s <= BootClock.unix_now().as_secs(),
        Asker::Stranger { .. } => false,
    };
    has_ended || since.elapsed() > OLDEST
}

/// The reason why a connection ended before its first request.
enum NoConversation {
    /// A failure that counts against the client.
    Reason(String),
    /// Not counted, for example after a disk replacement.
    Harmless,
}

async fn meet(stream: TcpStream, port: &Port) -> Result<(Stream, Asker), NoConversation> {
    let reason = |error: &dyn std::fmt::Display| NoConversation::Reason(error.to_string());
    let (mut stream, certificate) = stream::secure(stream, &port.credentials).await.map_err(|e| reason(&e))?;
    let hello = read_frame::<Hello>(&mut stream, MAX_HELLO_BYTES).await.map_err(|e| reason(&e))?;
    // Probably a port check.
    let hello = hello.ok_or(NoConversation::Harmless)?;
    let refusal =
        wrong_version(hello.version, port.directory.level()).or_else(|| refuse(&hello, port.directory.cluster_id(), port.me));
    let met = refusal.map_or_else(|| who(&hello, certificate, port), Err);
    let welcome = met.as_ref().map_or_else(|refusal| Welcome::No(refusal.clone()), |_| Welcome::Welcome);
    write_frame(&mut stream, &welcome, MAX_HELLO_BYTES).await.map_err(|_| NoConversation::Harmless)?;
    match met {
        Ok(asker) => Ok((stream, asker)),
        Err(HelloRefusal::SomebodyElse { .. }) => Err(NoConversation::Harmless),
        // A node that does not know the cluster's level yet retries at once.
        Err(HelloRefusal::WrongVersion { .. }) if Level::of_format(hello.version, PROTOCOL_VERSION).is_some() => {
            Err(NoConversation::Harmless)
        }
        Err(refusal) => Err(NoConversation::Reason(refusal.to_string())),
    }
}

/// Accepts any version from the cluster's level up to this build's, since this node may be lagging.
fn wrong_version(version: u16, cluster: Level) -> Option<HelloRefusal> {
    let is_accepted = Level::of_format(version, PROTOCOL_VERSION).is_some_and(|level| level >= cluster);
    (!is_accepted).then(|| HelloRefusal::WrongVersion { theirs: cluster.format(PROTOCOL_VERSION) })
}

fn refuse(hello: &Hello, cluster_id: &str, me: NodeId) -> Option<HelloRefusal> {
    if hello.cluster_id.as_deref().is_some_and(|theirs| theirs != cluster_id) {
        return Some(HelloRefusal::WrongCluster { theirs: cluster_id.to_owned() });
    }
    hello.to.filter(|to| *to != me).map(|_| HelloRefusal::SomebodyElse { theirs: me })
}

/// Identifies the client. If its hello names a cluster, it must be a member or still a voter. Each
/// request is authorised again later.
fn who(hello: &Hello, certificate: Option<Certificate>, port: &Port) -> Result<Asker, HelloRefusal> {
    if hello.cluster_id.is_none() {
        return Ok(Asker::Stranger { certificate });
    }
    let certificate = certificate.ok_or(HelloRefusal::NoCertificate)?;
    let id = hello.from.ok_or(HelloRefusal::NoCertificate)?;
    match port.directory.status(&certificate, id) {
        Err(refusal @ HelloRefusal::Removed { .. }) if !still_votes(port, id) => Err(refusal),
        Ok(_) | Err(HelloRefusal::Removed { .. }) => Ok(Asker::Member { id, certificate: Box::new(certificate) }),
        Err(refusal) => Err(refusal),
    }
}

/// True if `id` is a voter and has presented its own certificate.
fn votes(port: &Port, id: NodeId, certificate: &Certificate) -> bool {
    port.answers.voters().iter().any(|voter| voter.is(id, certificate))
}

/// True if a removed node's vote may still be needed.
fn still_votes(port: &Port, id: NodeId) -> bool {
    port.answers.voters().iter().any(|voter| voter.id == id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> Hello {
        Hello { version: PROTOCOL_VERSION, cluster_id: Some("a".to_owned()), from: Some(NodeId(2)), to: Some(NodeId(1)) }
    }

    #[test]
    fn own_members_and_non_members_are_accepted() {
        assert_eq!(refuse(&hello(), "a", NodeId(1)), None);
        assert_eq!(refuse(&Hello { cluster_id: None, from: None, to: None, ..hello() }, "a", NodeId(1)), None);
    }

    #[test]
    fn wrong_version_cluster_or_node_is_rejected() {
        let newer = Hello { version: PROTOCOL_VERSION + 1, ..hello() };
        assert_eq!(wrong_version(newer.version, Level::FIRST), None, "the caller may apply `upgrade finish` first");
        let wanted = |theirs| Some(HelloRefusal::WrongVersion { theirs });
        assert_eq!(wrong_version(PROTOCOL_VERSION, Level(2)), wanted(PROTOCOL_VERSION + 1));
        assert_eq!(wrong_version(PROTOCOL_VERSION - 1, Level::FIRST), wanted(PROTOCOL_VERSION));
        assert_eq!(wrong_version(Level::MAX.format(PROTOCOL_VERSION) + 1, Level::FIRST), wanted(PROTOCOL_VERSION));
        assert_eq!(refuse(&hello(), "b", NodeId(1)), Some(HelloRefusal::WrongCluster { theirs: "b".to_owned() }));
        assert_eq!(refuse(&hello(), "a", NodeId(7)), Some(HelloRefusal::SomebodyElse { theirs: NodeId(7) }));
    }
}
