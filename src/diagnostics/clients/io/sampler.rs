//! Shares one tap of arriving connections, and samples IPVS's connection table.
//!
//! Each judge has its own pace, since some of their rules count samples. A sample is valid only for
//! the SYNs that arrived before it, so each reads the table itself.

use crate::clients::{
    attempts::{AttemptSample, Attempts},
    table::{ConnectionSample, Members, SAMPLE},
};
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::{blocking, cpu_time_of},
};
use lvs_dataplane::kernel::io::sample_connections;
use lvs_health::path_probe::{HandshakeTap, Handshakes, Opening, OpeningTap, TappedPort};
use lvs_model::Protocol;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// Openings that are kept for one sampler. Under load they are the earliest since its last sample.
const MAX_QUEUED: usize = 1024;

type SampledPorts = BTreeSet<TappedPort>;

/// Reads the start of the table. Call this on the blocking pool.
pub fn read_table() -> ConnectionSample {
    let sample = sample_connections(SAMPLE);
    ConnectionSample {
        is_partial: !sample.completeness.is_complete(),
        ..ConnectionSample::new(sample.entries)
    }
}

/// A handle to a tap.
#[derive(Clone, Debug, Default)]
pub struct ClientTap(Arc<Mutex<SharedTap>>);

#[derive(Debug, Default)]
struct SharedTap {
    /// Costs every packet of a director something, so it is closed while no port is watched.
    socket: Option<OpeningTap>,
    /// The ports of each sampler, and the openings that it has yet to take.
    queues: BTreeMap<u64, (SampledPorts, Vec<Opening>)>,
    next_id: u64,
}

impl ClientTap {
    pub fn sampler(&self) -> Sampler {
        let mut shared = self.lock();
        shared.next_id += 1;
        let (ports, attempts, local_services) = Default::default();
        Sampler {
            tap: self.clone(),
            id: shared.next_id,
            ports,
            attempts,
            local_services,
            local_tap: None,
        }
    }

    fn lock(&self) -> MutexGuard<'_, SharedTap> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SharedTap {
    /// Returns what has arrived for a sampler since it last asked.
    fn take(&mut self, id: u64) -> Vec<Opening> {
        for opening in self.socket.iter().flat_map(OpeningTap::take) {
            for (ports, queue) in self.queues.values_mut() {
                queue
                    .extend((opening.is_for(ports) && queue.len() < MAX_QUEUED).then_some(opening));
            }
        }
        self.queues.get_mut(&id).map_or_default(|(_, queue)| std::mem::take(queue))
    }

    fn set_ports(&mut self, id: u64, ports: SampledPorts) {
        self.queues.entry(id).or_default().0 = ports;
        self.queues.retain(|_, (ports, _)| !ports.is_empty());
        let all: SampledPorts =
            self.queues.values().flat_map(|(ports, _)| ports).copied().collect();
        self.socket.take_if(|_| all.is_empty());
        let set = match &self.socket {
            Some(socket) => socket.set_ports(&all),
            None if all.is_empty() => Ok(()),
            None => OpeningTap::open(&all).map(|socket| self.socket = Some(socket)),
        };
        if let Err(error) = set {
            tracing::warn!(%error, "cannot watch clients, so failing probes decide alone");
        }
    }
}

/// One judge's subscription to the attempts on some ports.
#[derive(Debug)]
pub struct Sampler {
    tap: ClientTap,
    id: u64,
    ports: SampledPorts,
    attempts: Attempts,
    /// The watched addresses of local programs, and their tap.
    local_services: BTreeSet<SocketAddr>,
    local_tap: Option<HandshakeTap>,
}

impl Sampler {
    /// Returns `None`, and spares the table, if nobody tries these ports and `is_forced` is false.
    pub async fn sample(
        &mut self,
        ports: BTreeSet<(Protocol, u16)>,
        is_forced: bool,
    ) -> Option<AttemptSample> {
        let openings = self.tap.lock().take(self.id);
        let tapped = |(protocol, port)| TappedPort { protocol, port, address: None };
        self.resolve(ports.into_iter().map(tapped).collect(), openings, is_forced).await
    }

    /// Like `sample`, but only for the attempts of clients, and to these addresses.
    pub async fn sample_clients(
        &mut self,
        services: &BTreeSet<(Protocol, SocketAddr)>,
        members: &Members,
    ) -> Option<AttemptSample> {
        let mut ports = SampledPorts::new();
        for &(protocol, service) in services {
            ports.insert(TappedPort {
                protocol,
                port: service.port(),
                address: Some(service.ip()),
            });
        }
        let mut openings = self.tap.lock().take(self.id);
        openings.retain(|opening| opening.is_for(&ports) && members.is_client(opening.client));
        self.resolve(ports, openings, false).await
    }

    /// The handshakes with programs on this machine since the last call, at these addresses.
    pub fn sample_local(&mut self, services: &BTreeSet<SocketAddr>) -> Handshakes {
        let seen = self.local_tap.as_ref().map_or_default(HandshakeTap::take);
        if *services != self.local_services {
            self.local_services.clone_from(services);
            self.local_tap.take_if(|_| services.is_empty());
            let set = match &mut self.local_tap {
                Some(tap) => tap.set_services(services),
                None if services.is_empty() => Ok(()),
                None => HandshakeTap::open(services).map(|tap| self.local_tap = Some(tap)),
            };
            if let Err(error) = set {
                tracing::warn!(%error, "cannot watch the clients of floating addresses");
            }
        }
        seen
    }

    async fn resolve(
        &mut self,
        ports: SampledPorts,
        openings: Vec<Opening>,
        is_forced: bool,
    ) -> Option<AttemptSample> {
        let now = BootClock.now();
        let is_new = self.set_ports(ports);
        self.attempts.add(openings.into_iter(), now);
        if !is_forced && !is_new && self.attempts.is_idle() {
            return None;
        }
        let (table, cost) = blocking(|| cpu_time_of(read_table)).await;
        Some(AttemptSample { attempts: self.attempts.resolve(&table, now), table, at: now, cost })
    }

    /// Watches no port until the next sample, and forgets the attempts.
    pub fn pause(&mut self) {
        self.set_ports(SampledPorts::new());
        self.attempts = Attempts::default();
        self.local_services.clear();
        self.local_tap = None;
    }

    /// Returns whether they have changed.
    fn set_ports(&mut self, ports: SampledPorts) -> bool {
        let is_new = ports != self.ports;
        if is_new {
            self.tap.lock().set_ports(self.id, ports.clone());
            self.ports = ports;
        }
        is_new
    }
}

impl Drop for Sampler {
    fn drop(&mut self) {
        self.pause();
    }
}
