//! Tests of CA trust when joining, returning, and after missing a CA rotation.

use super::*;
use crate::{
    io::BootClock,
    members::{
        CertifyRequest, JoinAccepted, RejoinError, SignedJoin, certify::verify_issued,
        contact_task::contact,
    },
    rpc::{GreetingPurpose, Method},
};
use lvs_base::clock::Clock;
use lvs_model::{NodeRecord, state::SecurityChange};
use lvs_transport::{
    authority::{self, Authority, NodeSubject},
    node_key::NodeKey,
};

fn real_servers() -> Roles {
    Roles::new([Role::RealServer]).unwrap()
}

impl Member {
    /// Reloads the credentials from disk, as the renewal task does.
    fn reload_credentials(&self) {
        let dir = self.dir.path();
        let key = Zeroizing::new(files::node_key(dir).unwrap().pkcs8().to_vec());
        let presented = files::certificate(dir).unwrap().map(|chain| TlsIdentity { chain, key });
        let trust = Trust::Authorities(files::trusted(dir).unwrap());
        self.active_credentials.as_ref().expect("it runs").replace(presented, trust).unwrap();
    }

    async fn renew(&self) {
        let key = files::node_key(self.dir.path()).unwrap();
        let chain = self
            .member()
            .certifier()
            .request_certificate(authority::request(&key), &[])
            .await
            .unwrap();
        files::save_certificate(self.dir.path(), &chain).unwrap();
        self.reload_credentials();
    }

    fn set_trusted(&self, authorities: &[Vec<u8>]) {
        files::save_trusted(self.dir.path(), authorities).unwrap();
        self.reload_credentials();
    }
}

impl Cluster {
    async fn commit(&self, change: SecurityChange) {
        let node = self.running().next().unwrap().node();
        node.propose(Command::Security(change), TIMEOUT).await.unwrap();
        let before = node.published().borrow().applied;
        for member in self.running() {
            let mut published = member.node().published();
            timeout(TIMEOUT, published.wait_for(|now| now.applied >= before))
                .await
                .unwrap()
                .unwrap();
        }
    }

    /// Rotates the CA on all running members, standing in for their renewal tasks. `n1` generates
    /// it. Returns the old and the new CA.
    pub(super) async fn rotate(&self) -> (Vec<u8>, Authority) {
        let founder = &self.members[0];
        let old = files::trusted(founder.dir.path()).unwrap().remove(0);
        let new = Authority::generate(founder.node().cluster_id(), BootClock.unix_now());
        files::save_authority(founder.dir.path(), &new).unwrap();
        let fingerprint = new.fingerprint();
        let der = new.certificate().to_vec();
        self.commit(SecurityChange::AuthorityAdded { fingerprint, der: der.clone() }).await;
        self.running().for_each(|member| member.set_trusted(&[old.clone(), der.clone()]));
        self.commit(SecurityChange::AuthorityPromoted(fingerprint)).await;
        for member in self.running() {
            member.renew().await;
        }
        self.commit(SecurityChange::AuthorityDropped(lvs_transport::fingerprint::fingerprint(
            &old,
        )))
        .await;
        self.running().for_each(|member| member.set_trusted(std::slice::from_ref(&der)));
        (old, new)
    }
}

#[tokio::test(start_paused = true)]
async fn overloaded_peers_are_no_certificate_problem() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let node = cluster.members[0].node();
    let addr = listener.local_addr().unwrap();
    let shed = async { drop(timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap()) };
    let (report, ()) =
        tokio::join!(contact(node, NodeId(7), addr, GreetingPurpose::HelloOnly), shed);
    assert!(report.is_none());
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn member_that_missed_ca_rotation_rejoins_by_token() {
    let _time = simulate_time();
    // Use a learner: a voter would keep requesting votes, from a loopback address that counts as a
    // non-member's.
    let mut cluster = Cluster::with_nodes(4).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    cluster.members[3].crash().await;
    let (old, new) = cluster.rotate().await;
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    let live = cluster.live.clone();
    cluster.members[3].try_start(&live).await.unwrap();
    let node = cluster.members[3].member().clone();
    let mut view = node.raft().view();
    let untrusted_view = timeout(TIMEOUT, view.wait_for(|view| view.untrusted.is_some()))
        .await
        .unwrap()
        .unwrap()
        .clone();
    assert_eq!(untrusted_view.refused, None, "no member can reach it: {untrusted_view:?}");

    let dir = cluster.members[3].dir.path();
    let before = NodeIdentity::load(dir).unwrap().unwrap();
    let token = JoinToken::generate(new.fingerprint());
    let seeds = [cluster.members[0].addr];
    let error = node
        .rejoin(&seeds, &JoinToken::generate(lvs_transport::fingerprint::fingerprint(&old)))
        .await
        .unwrap_err();
    assert!(
        matches!(error, RejoinError::AllFailed(_)),
        "a token for the old CA is useless: {error}"
    );
    let other = Cluster::with_nodes(1).await;
    let error = node.rejoin(&[other.members[0].addr], &other.token).await.unwrap_err();
    assert!(error.to_string().contains("lvs-agent leave --force"), "{error}");
    other.stop().await;

    // Any member can be the seed: the second has no CA key and redirects.
    let chain = node.rejoin(&[cluster.members[1].addr], &token).await.unwrap();
    assert_eq!(chain[1], new.certificate());
    files::save_certificate(dir, &chain).unwrap();
    cluster.members[3].set_trusted(&[old, new.certificate().to_vec()]);
    cluster.wait_for_revision(1).await;
    cluster.wait_for_voters(&[1, 2, 3]).await;
    assert_eq!(NodeIdentity::load(dir).unwrap().unwrap(), before);
    assert!(timeout(TIMEOUT, view.wait_for(|view| view.untrusted.is_none())).await.is_ok());
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn promoted_node_is_a_director_on_its_open_connections() {
    let _time = simulate_time();
    let cluster = Cluster::with_servers(1, 2).await;
    let server = &cluster.members[1];
    let director = cluster.members[0].node();
    let issuing = director.state().borrow().security.authorities.issuing.unwrap();
    let fetch = || server.member().certifier().fetch_authority(issuing);
    assert!(fetch().await.is_err());
    let promotion = Command::NodeRoles { name: server.name.clone(), roles: roles() };
    director.propose(promotion, TIMEOUT).await.unwrap();
    cluster.wait_for_state(|state| state.is_director(&server.name)).await;
    server.renew().await;
    fetch().await.unwrap();
    cluster.stop().await;
}

/// Starts a fake seed with these credentials and this request handler.
async fn seed(
    credentials: Credentials,
    handler: impl Fn(RpcRequest) -> RpcResponse + Send + Sync + 'static,
) -> SocketAddr {
    let listener = TcpListener::bind((std::net::Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let addr = listener.local_addr().unwrap();
    fake_node(listener, credentials, handler);
    addr
}

#[tokio::test(start_paused = true)]
async fn joining_node_rejects_forged_ca_from_member() {
    let _time = simulate_time();
    let cluster = Cluster::with_nodes(1).await;
    let server = Member::new("r1");
    let settings = JoinSettings { roles: real_servers(), ..server.settings(Some(&cluster.token)) };
    let identity = cluster.join_with(settings).await.unwrap();
    // The attacker has a member's certificate, so the token's pin matches. It claims to be a
    // director and that a second CA is trusted.
    let ours = files::trusted(server.dir.path()).unwrap().remove(0);
    let theirs = Authority::generate("lies", BootClock.unix_now());
    let addr = Arc::new(std::sync::OnceLock::new());
    let known = addr.clone();
    let handler = move |request: RpcRequest| match request.method {
        Method::Join => {
            let asked =
                request.decode::<SignedJoin>().ok().unwrap().verify().unwrap().request().clone();
            let record = |name: NodeName, id, addr, key| NodeRecord {
                name,
                id,
                addr,
                key,
                roles: roles(),
                zone: None,
            };
            let attacker = record(
                "r1".parse().unwrap(),
                identity.node_id,
                *known.get().unwrap(),
                NodeKey::generate().public(),
            );
            let nodes = vec![attacker, record(asked.name, NodeId(9), asked.addr, asked.key)];
            let authorities = vec![ours.clone(), theirs.certificate().to_vec()];
            let cluster_id = "lies".to_owned();
            let timing = TimingProfile::Lan;
            RpcResponse::encode::<SignedJoin>(&Ok(JoinAccepted {
                cluster_id,
                id: NodeId(9),
                timing,
                nodes,
                authorities,
            }))
        }
        Method::Certify => {
            let CertifyRequest { csr } = request.decode().ok().unwrap();
            let name = "n9".parse().unwrap();
            let roles = roles();
            let subject =
                NodeSubject { cluster_id: "lies", name: &name, id: NodeId(9), roles: &roles };
            let leaf = theirs.sign_node(&csr, &subject, BootClock.unix_now()).unwrap();
            RpcResponse::encode::<CertifyRequest>(&Ok(vec![
                leaf.der,
                theirs.certificate().to_vec(),
            ]))
        }
        _ => RpcResponse::Failed("no".to_owned()),
    };
    addr.set(seed(server.credentials(), handler).await).unwrap();
    let newcomer = Member::new("n9");
    let error =
        join(&[*addr.get().unwrap()], newcomer.settings(Some(&cluster.token))).await.unwrap_err();
    assert!(matches!(error, JoinError::NoCertificate { .. }), "{error}");
    assert!(error.to_string().contains("create a new token"), "{error}");
    assert_eq!(NodeIdentity::load(newcomer.dir.path()).unwrap(), None);
    assert!(files::trusted(newcomer.dir.path()).unwrap().is_empty());
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn director_returns_with_its_key_files() {
    let _time = simulate_time();
    let mut cluster = Cluster::with_servers(2, 1).await;
    // The survivor must not lack an entry that the real server has.
    cluster.members[0].node().propose(apply(0, 1), TIMEOUT).await.unwrap();
    cluster.wait_for_revision(1).await;
    cluster.members[0].crash().await;
    // Keep only the files that docs/security.md says to keep.
    let dir = cluster.members[0].dir.path().to_owned();
    for entry in std::fs::read_dir(&dir).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let kept = name == "node.key"
            || name == "trusted.crt"
            || (name.starts_with("ca-") && name.ends_with(".key"));
        if !kept {
            std::fs::remove_file(dir.join(name)).unwrap();
        }
    }
    cluster.mark_unreachable(&cluster.members[0].name).await;
    let identity = cluster.join_with(cluster.members[0].settings(None)).await.unwrap();
    assert_eq!(identity.node_id, NodeId(4));
    let live = cluster.live.clone();
    cluster.members[0].try_start(&live).await.unwrap();
    cluster.wait_for_voters(&[2, 3, 4]).await;
    cluster.members[0].renew().await;
    cluster.stop().await;
}

#[test]
fn certificate_from_wrong_clock_is_rejected() {
    let ca = Authority::generate("c", BootClock.unix_now());
    let key = NodeKey::generate();
    let now = BootClock.unix_now();
    let verify_at = |made_at: Duration| {
        let name = "n1".parse().unwrap();
        let roles = roles();
        let subject = NodeSubject { cluster_id: "c", name: &name, id: NodeId(1), roles: &roles };
        let leaf = ca.sign_node(&authority::request(&key), &subject, made_at).unwrap();
        let trusted = [ca.certificate().to_vec()];
        verify_issued(&[leaf.der, ca.certificate().to_vec()], key.public(), &trusted).map(|_| ())
    };
    let days = |days: u64| Duration::from_secs(days * 86_400);
    assert_eq!(verify_at(now), Ok(()));
    assert!(verify_at(now + days(3)).unwrap_err().contains("not valid yet"));
    assert!(verify_at(now - days(31)).unwrap_err().contains("has expired"));
    let other = NodeKey::generate();
    let other_ca = [Authority::generate("c", now).certificate().to_vec()];
    let leaf = |key: &NodeKey| {
        let name = "n1".parse().unwrap();
        let roles = roles();
        let subject = NodeSubject { cluster_id: "c", name: &name, id: NodeId(1), roles: &roles };
        vec![
            ca.sign_node(&authority::request(key), &subject, now).unwrap().der,
            ca.certificate().to_vec(),
        ]
    };
    assert!(
        verify_issued(&leaf(&key), other.public(), &[ca.certificate().to_vec()]).is_err(),
        "another key"
    );
    assert!(
        verify_issued(&leaf(&key), key.public(), &other_ca)
            .unwrap_err()
            .contains("not signed by a trusted CA")
    );
}
