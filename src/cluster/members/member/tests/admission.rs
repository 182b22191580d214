//! Tests of admission and its error messages.

use super::*;
use crate::io::BootClock;
use lvs_base::clock::Clock;
use lvs_model::{
    NodeRecord, PublicKey, TokenId,
    state::{SecurityChange, SecurityRefusal, security::Token},
};
use std::assert_matches;

fn refusal(error: JoinError) -> JoinRefusal {
    match error {
        JoinError::Refused { refusal, .. } => refusal,
        other => panic!("{other}"),
    }
}

fn security(error: JoinError) -> SecurityRefusal {
    match refusal(error) {
        JoinRefusal::Refused(CommandRefusal::Security(refusal)) => refusal,
        other => panic!("{other}"),
    }
}

impl Cluster {
    fn node(&self) -> &RaftNode {
        self.members[0].node()
    }

    fn authority(&self) -> lvs_model::Fingerprint {
        self.node().published().borrow().state.security.authorities.issuing.unwrap()
    }

    /// Creates a token for real servers.
    async fn token(&self, uses_left: u32, lives_s: u64) -> JoinToken {
        let token = JoinToken::generate(self.authority());
        self.make_token(token.id(), token.public(), uses_left, lives_s).await;
        token
    }

    async fn make_token(&self, id: TokenId, key: PublicKey, uses_left: u32, lives_s: u64) {
        let now = BootClock.unix_now().as_secs();
        let roles = real_server();
        let made_by = "n1".parse().unwrap();
        let authority = self.authority();
        let token = Token {
            key,
            roles,
            uses_left,
            expires_unix_s: now + lives_s,
            made_by,
            authority,
            labels: Default::default(),
        };
        let change = Command::Security(SecurityChange::TokenMade { id, token, at_unix_s: now });
        self.node().propose(change, TIMEOUT).await.unwrap();
    }

    fn record(&self, name: &str) -> Option<NodeRecord> {
        self.node()
            .published()
            .borrow()
            .state
            .nodes
            .get(&name.parse::<NodeName>().unwrap())
            .cloned()
    }
}

fn real_server() -> Roles {
    Roles::new([Role::RealServer]).unwrap()
}

/// Join settings for a real server.
fn server(member: &Member, token: Option<&JoinToken>) -> JoinSettings {
    JoinSettings { roles: real_server(), ..member.settings(token) }
}

#[tokio::test(start_paused = true)]
async fn tokens_are_limited_by_role_uses_and_time() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let node = Member::new("r1");

    let error = cluster.join_with(server(&node, None)).await.unwrap_err();
    assert!(matches!(error, JoinError::NoToken), "{error}");

    let token = cluster.token(1, 3600).await;
    let refused = security(cluster.join_with(node.settings(Some(&token))).await.unwrap_err());
    assert!(matches!(refused, SecurityRefusal::TokenRoles { .. }), "{refused}");
    let expired = cluster.token(1, 0).await;
    let refused = security(cluster.join_with(server(&node, Some(&expired))).await.unwrap_err());
    assert_eq!(refused, SecurityRefusal::TokenExpired(expired.id()));
    let unknown = JoinToken::generate(cluster.authority());
    let refused = security(cluster.join_with(server(&node, Some(&unknown))).await.unwrap_err());
    assert_eq!(refused, SecurityRefusal::NoSuchToken(unknown.id()));
    // An attacker who knows a token's ID but not its secret.
    let forged = JoinToken::generate(cluster.authority());
    cluster.make_token(forged.id(), PublicKey([7; 32]), 1, 3600).await;
    let refused = refusal(cluster.join_with(server(&node, Some(&forged))).await.unwrap_err());
    assert_eq!(refused, JoinRefusal::ForgedToken(forged.id()));
    assert_eq!(cluster.record("r1"), None);
    assert!(!node.dir.path().join(RAFT_LOG).exists(), "a refused node has no log");

    let joined = cluster.join_with(server(&node, Some(&token))).await.unwrap();
    assert_eq!(
        cluster.record("r1").map(|record| (record.id, record.roles)),
        Some((joined.node_id, real_server()))
    );
    let second = Member::new("r2");
    let refused = security(cluster.join_with(server(&second, Some(&token))).await.unwrap_err());
    assert_eq!(refused, SecurityRefusal::NoSuchToken(token.id()), "it is used up");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn token_expiry_uses_the_leaders_clock() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(2).await;
    let now = BootClock.unix_now().as_secs();
    let old = cluster.token(1, 3600).await;
    for maker in [now + 30 * 86_400, now - 30 * 86_400] {
        let secret = JoinToken::generate(cluster.authority());
        let roles = real_server();
        let made_by = "n2".parse().unwrap();
        let authority = cluster.authority();
        let token = Token {
            key: secret.public(),
            roles,
            uses_left: 1,
            expires_unix_s: maker + 3600,
            made_by,
            authority,
            labels: Default::default(),
        };
        let made = Command::Security(SecurityChange::TokenMade {
            id: secret.id(),
            token,
            at_unix_s: maker,
        });
        cluster.members[1].node().propose(made, TIMEOUT).await.unwrap();
        let tokens = cluster.node().published().borrow().state.security.tokens.clone();
        let lasts = tokens[&secret.id()].expires_unix_s;
        let later = BootClock.unix_now().as_secs();
        assert!(
            (now + 3600..=later + 3600).contains(&lasts),
            "{lasts} is not in an hour from {now}"
        );
        assert!(tokens.contains_key(&old.id()), "other tokens are kept");
    }
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn other_clusters_token_fails_the_handshake() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let other = Cluster::with_nodes(1).await;
    let node = Member::new("r1");
    let error = cluster.join_with(server(&node, Some(&other.token))).await.unwrap_err();
    assert!(matches!(error, JoinError::Untrusted { with_token: true, .. }), "{error}");
    assert!(
        error.to_string().contains("is not in the cluster that issued the join token"),
        "{error}"
    );
    let theirs = &other.members[0];
    let refused =
        refusal(cluster.join_with(theirs.settings(Some(&cluster.token))).await.unwrap_err());
    assert!(matches!(refused, JoinRefusal::OtherCluster { .. }), "{refused}");
    let error = cluster.join_with(theirs.settings(None)).await.unwrap_err();
    assert!(matches!(error, JoinError::Untrusted { with_token: false, .. }), "{error}");
    assert!(error.to_string().contains("--token T"), "{error}");
    cluster.stop().await;
    other.stop().await;
}

#[tokio::test(start_paused = true)]
async fn failed_join_reports_the_reason() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(2).await;
    let token = Some(&cluster.token);
    let newcomer = Member::new("n3");

    let unused_addr = address();
    let error = join(&[unused_addr], newcomer.settings(token)).await.unwrap_err();
    assert!(error.to_string().contains(&format!("{unused_addr}: cannot connect")), "{error}");
    assert_matches!(join(&[], newcomer.settings(token)).await, Err(JoinError::NoSeed));

    let seeds = [cluster.members[1].addr];
    let wan = JoinSettings { timing: Some(TimingProfile::Wan), ..newcomer.settings(token) };
    let refused = refusal(join(&seeds, wan).await.unwrap_err());
    assert_eq!(
        refused,
        JoinRefusal::Timing { cluster: TimingProfile::Lan, asked: TimingProfile::Wan }
    );
    let namesake = JoinSettings { name: "n1".parse().unwrap(), ..newcomer.settings(token) };
    let refused = refusal(join(&seeds, namesake).await.unwrap_err());
    assert_eq!(
        refused,
        JoinRefusal::NameTaken { name: "n1".parse().unwrap(), addr: cluster.members[0].addr }
    );
    let neighbour = JoinSettings { addr: cluster.members[0].addr, ..newcomer.settings(token) };
    let refused = refusal(join(&seeds, neighbour).await.unwrap_err());
    assert!(
        matches!(refused, JoinRefusal::Refused(CommandRefusal::AddressTaken { .. })),
        "{refused}"
    );

    let twice = init(cluster.members[0].init_settings()).await;
    assert!(twice.unwrap_err().to_string().contains("this node is n1 of cluster"));
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_joins_with_one_name_admit_one() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let one = Member::new("r1");
    let two = Member::new("r1");
    let (first, second) = tokio::join!(cluster.join(&one), cluster.join(&two));
    let (won, lost) = match (first, second) {
        (Ok(won), Err(lost)) | (Err(lost), Ok(won)) => (won, refusal(lost)),
        other => panic!("{other:?}"),
    };
    assert_eq!(cluster.record("r1").unwrap().id, won.node_id);
    assert!(matches!(lost, JoinRefusal::NameTaken { .. }), "{lost}");
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn returning_node_keeps_its_id_without_token() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(3).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    let before = NodeIdentity::load(cluster.members[2].dir.path()).unwrap().unwrap();
    cluster.members[2].crash().await;
    let name = cluster.members[2].name.clone();

    // While it counts as live at its old address, a request from another address is a duplicate.
    cluster.members[2].addr = address();
    let refused = refusal(cluster.join_with(cluster.members[2].settings(None)).await.unwrap_err());
    assert!(matches!(refused, JoinRefusal::NameTaken { .. }), "{refused}");
    cluster.mark_unreachable(&name).await;

    let more =
        JoinSettings { roles: Roles::new(Role::ALL).unwrap(), ..cluster.members[2].settings(None) };
    let refused = refusal(cluster.join_with(more).await.unwrap_err());
    assert!(
        refused
            .to_string()
            .contains("lvs-agent node set-roles n3 --roles director,real-server,witness"),
        "{refused}"
    );
    let identity = cluster.join_with(cluster.members[2].settings(None)).await.unwrap();
    assert_eq!(identity.node_id, before.node_id);
    let live = cluster.live.clone();
    cluster.members[2].try_start(&live).await.unwrap();
    cluster.wait_for_voters(&[1, 2, 3]).await;
    assert_eq!(cluster.record("n3").unwrap().addr, cluster.members[2].addr);

    // A log without its key is a copy.
    cluster.members[2].crash().await;
    std::fs::remove_file(cluster.members[2].dir.path().join("node.key")).unwrap();
    let refused = refusal(cluster.join(&cluster.members[2]).await.unwrap_err());
    assert_eq!(refused, JoinRefusal::OtherKey { id: before.node_id });
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn join_resumes_after_certificate_failure() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_nodes(1).await;
    let live = cluster.live.clone();
    let key = std::fs::read_dir(cluster.members[0].dir.path()).unwrap();
    let key = key
        .map(|entry| entry.unwrap().path())
        .find(|path| path.to_string_lossy().contains("/ca-"))
        .unwrap();
    let hidden = cluster.members[0].dir.path().join("hidden");
    std::fs::rename(&key, &hidden).unwrap();
    let mut node = Member::new("r1");
    let token = cluster.token(1, 3600).await;
    let error = cluster.join_with(server(&node, Some(&token))).await.unwrap_err();
    assert!(matches!(error, JoinError::NoCertificate { .. }), "{error}");
    assert!(error.to_string().contains("run the same `lvs-agent join` again"), "{error}");
    std::fs::rename(&hidden, &key).unwrap();
    let identity = cluster.join_with(server(&node, Some(&token))).await.unwrap();
    assert_eq!(cluster.record("r1").unwrap().id, identity.node_id);
    node.try_start(&live).await.unwrap();
    cluster.members.push(node);
    cluster.node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.wait_for_revision(1).await;
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn join_is_retried_while_the_seed_sheds_connections() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let seed = cluster.members[0].addr;
    let relay = address();
    let listener = TcpListener::bind(relay).await.unwrap();
    let relaying = tokio::spawn(async move {
        for _ in 0..2 {
            drop(listener.accept().await.unwrap());
        }
        loop {
            let (mut inbound, _) = listener.accept().await.unwrap();
            let mut outbound = tokio::net::TcpStream::connect(seed).await.unwrap();
            tokio::spawn(async move {
                let _ = tokio::io::copy_bidirectional(&mut inbound, &mut outbound).await;
            });
        }
    });
    let newcomer = Member::new("n2");
    let settings = || newcomer.settings(Some(&cluster.token));

    let error = join(&[relay], settings()).await.unwrap_err();
    assert!(matches!(error, JoinError::Unreachable { is_transient: true, .. }), "{error}");
    let identity = crate::members::join_with_retries(&[relay], settings(), TIMEOUT).await.unwrap();
    assert_eq!(identity.node_id, NodeId(2));

    relaying.abort();
    cluster.stop().await;
}
