//! Probes all of this node's services once, for `verify`.

use crate::vip_probe::{
    diagnosis::{Conclusion, TICK},
    io::{host::ProbeOrigin, probe},
    plan::{ProbeMode, endpoints},
    probers::{duties, may_probe},
    roster::shape,
    tracker::{EndpointKey, Job},
};
use futures_util::{StreamExt, stream};
use lvs_cluster::gossip::ClusterView;
use lvs_model::{NodeName, ServiceName, state::ClusterState};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::{
    sync::{Semaphore, mpsc, oneshot},
    time::sleep,
};

/// Members must answer `verify` within 10 s.
const DEADLINE: Duration = Duration::from_secs(7);
/// Maximum concurrent probes.
const MAX_CONCURRENT: usize = 64;
/// Maximum concurrent diagnoses.
const DIAGNOSES: usize = 16;
/// A node serves two `verify` requests at a time.
const QUEUED: usize = 2;

/// The result for one address and port of a service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProbedEndpoint {
    pub service: ServiceName,
    /// The VIP and port.
    pub address: SocketAddr,
    /// The director that the probe went through.
    pub holder: NodeName,
    /// `None`: time ran out.
    pub conclusion: Option<Conclusion>,
}

pub(super) type OnDemandRequest = oneshot::Sender<Vec<ProbedEndpoint>>;

/// Asks the prober task for a round of probes.
#[derive(Clone, Debug)]
pub struct VipProber {
    sender: mpsc::Sender<OnDemandRequest>,
    /// The prober task takes it at its start.
    requests: Arc<Mutex<Option<mpsc::Receiver<OnDemandRequest>>>>,
}

impl Default for VipProber {
    fn default() -> Self {
        let (sender, requests) = mpsc::channel(QUEUED);
        Self { sender, requests: Arc::new(Mutex::new(Some(requests))) }
    }
}

impl VipProber {
    pub(super) fn take_requests(&self) -> mpsc::Receiver<OnDemandRequest> {
        self.requests
            .lock()
            .ok()
            .and_then(|mut requests| requests.take())
            .expect("a member has one prober task")
    }

    /// Probes every service that this node is a prober of. Takes 7 s at most.
    pub async fn probe_all(&self) -> Vec<ProbedEndpoint> {
        let (request, results) = oneshot::channel();
        // Either fails only while the member stops.
        self.sender.send(request).await.ok();
        results.await.unwrap_or_default()
    }
}

/// The jobs, each with the group's holder.
pub(super) fn jobs(
    me: &NodeName,
    state: &ClusterState,
    view: &ClusterView,
) -> Vec<(NodeName, Job)> {
    let duties = duties(me, state, view);
    let mut jobs = Vec::new();
    for service in state.rules.services.values() {
        let may_probe = || state.nodes.get(me).is_some_and(|node| may_probe(state, node, service));
        let Some(duty) = duties.get(&service.vip).filter(|_| may_probe()) else { continue };
        for endpoint in endpoints(state, view, service, ProbeMode::OnDemand).unwrap_or_default() {
            let key = EndpointKey::new(&endpoint, shape(&state.rules, service));
            let endpoint = Arc::new(endpoint);
            // As if it had been failing for long: there is no time to wait for health checks.
            let job = Job {
                key,
                serial: 0,
                endpoint,
                tick: TICK,
                was_cut_off: false,
                diagnoses: true,
                is_confirmed: false,
                age: Duration::MAX,
                passed_before: false,
            };
            jobs.push((duty.holder.clone(), job));
        }
    }
    jobs
}

pub(super) async fn run(jobs: Vec<(NodeName, Job)>, origin: ProbeOrigin) -> Vec<ProbedEndpoint> {
    let unfinished = |(holder, job): &(NodeName, Job)| ProbedEndpoint {
        service: job.key.service.clone(),
        address: job.endpoint.address,
        holder: holder.clone(),
        conclusion: None,
    };
    let mut results: Vec<ProbedEndpoint> = jobs.iter().map(unfinished).collect();
    let origin = &origin;
    let slots = &Semaphore::new(DIAGNOSES);
    let probes = stream::iter(jobs.into_iter().enumerate()).map(|(index, (_, job))| async move {
        (index, probe::run(&job, origin, slots, drop).await)
    });
    let finished: Vec<_> =
        probes.buffer_unordered(MAX_CONCURRENT).take_until(sleep(DEADLINE)).collect().await;
    for (index, conclusion) in finished {
        results[index].conclusion = conclusion;
    }
    results
}
