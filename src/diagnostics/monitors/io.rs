//! Makes the readings that monitors ask for. Slow ones run on the blocking pool, so that one monitor
//! does not delay another.

use super::monitor::{Facts, FirewallVersion, IpvsLoad, Reading, Readings};
use lvs_base::{
    io::write_failures,
    tasks::{blocking, cpu_time_of},
};
use lvs_config::default_node_name;
use lvs_host::{certain_blocks, filter_drops, filtered_interfaces, read_table};
use lvs_kernel::{
    ListedService,
    io::{
        Firewall, Ipvs, NftError, Ruleset, ipvs_uses_conntrack, replaced_keepalived, table_size,
        tcp_sockets,
    },
};
use lvs_transport::files;
use lvs_vip::guard::TakeoverStage;
use std::{
    fs,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{sync::OnceCell, time::Instant};

/// Lists the application helpers of IPVS.
const HELPERS: &str = "/proc/net/ip_vs_app";
/// Monitors that ask within this time share one listing of the counters.
const SHARED_FOR: Duration = Duration::from_millis(500);

type SharedCounters = Arc<OnceCell<Arc<Vec<ListedService>>>>;

#[derive(Default)]
pub(super) struct KernelReader {
    counters: Mutex<Option<(Instant, SharedCounters)>>,
    /// Each further request would search for a module.
    lacks_nftables: AtomicBool,
}

impl KernelReader {
    /// Adds one reading. Returns the CPU time that it took on another thread.
    pub async fn read(&self, reading: &Reading, facts: &Facts, into: &mut Readings) -> Duration {
        let mut cost = Duration::ZERO;
        match reading {
            Reading::Counters => into.counters = self.counters().await,
            Reading::Servers(keys) => {
                let listed = Ipvs::default().list_only(|key| keys.contains(key)).await;
                into.servers = listed.ok().flatten();
            }
            Reading::Connections => {
                let (sample, took) = read_table().await;
                into.connections = Some(sample);
                cost += took;
            }
            &Reading::TcpConnections(port) => {
                let sample = slow(&mut cost, move || tcp_sockets::connections_to(port)).await;
                let sockets = sample.unwrap_or_default().entries;
                into.tcp_ends.extend(sockets.iter().map(|socket| socket.ends.local));
            }
            Reading::Firewall => into.firewall = slow(&mut cost, Firewall::read).await.ok(),
            Reading::FirewallVersion => into.firewall_version = self.firewall_version(),
            Reading::Blocks(packets) => {
                let packets = packets.clone();
                into.blocks = slow(&mut cost, move || certain_blocks(&packets)).await;
            }
            Reading::FilterDrops => into.filter_drops = filter_drops(),
            Reading::Filters(also) => {
                let also = also.clone();
                into.filters = slow(&mut cost, move || filtered_interfaces(&also)).await;
            }
            Reading::FtpHelper => {
                into.has_ftp_helper =
                    fs::read_to_string(HELPERS).ok().map(|all| all.contains("ftp"));
            }
            Reading::IpvsLoad => into.ipvs_load = ipvs_load().await,
            Reading::ConntrackLoad => into.conntrack_load = table_size::conntrack(),
            Reading::HostName => into.host_name = default_node_name(),
            Reading::Keepalived => {
                let directory = facts.config.data_dir.clone();
                // An undo starts keepalived on purpose.
                let read = move || {
                    replaced_keepalived::runs_again(&directory)
                        && TakeoverStage::read(&directory).is_none()
                };
                into.keepalived_runs_again = slow(&mut cost, read).await;
            }
            &Reading::DataDir { has_failed } => {
                let directory = facts.config.data_dir.clone();
                let read = move || {
                    let has_identity = directory.join(files::IDENTITY).try_exists().ok();
                    (has_identity, write_failures::check(&directory, has_failed))
                };
                (into.has_identity_file, into.write_error) = slow(&mut cost, read).await;
            }
        }
        cost
    }

    fn firewall_version(&self) -> Option<FirewallVersion> {
        if self.lacks_nftables.load(Ordering::Relaxed) {
            return None;
        }
        let read = Ruleset::generation();
        self.lacks_nftables.store(matches!(read, Err(NftError::Refused(..))), Ordering::Relaxed);
        Some(FirewallVersion {
            generation: read.ok()??,
            ipvs_uses_conntrack: ipvs_uses_conntrack(),
        })
    }

    async fn counters(&self) -> Arc<Vec<ListedService>> {
        let shared = {
            let mut last = self.counters.lock().unwrap_or_else(PoisonError::into_inner);
            last.take_if(|(at, _)| at.elapsed() >= SHARED_FOR);
            last.get_or_insert_with(|| (Instant::now(), Arc::default())).1.clone()
        };
        let list = || async {
            Arc::new(Ipvs::default().list_services().await.ok().flatten().unwrap_or_default())
        };
        shared.get_or_init(list).await.clone()
    }
}

async fn slow<T: Send + 'static>(
    cost: &mut Duration,
    read: impl FnOnce() -> T + Send + 'static,
) -> T {
    let (found, took) = blocking(|| cpu_time_of(read)).await;
    *cost += took;
    found
}

async fn ipvs_load() -> Option<IpvsLoad> {
    Some(IpvsLoad {
        table: table_size::loaded()?,
        connections: table_size::ipvs_connections().await?,
        machine_bits: table_size::machine_bits(),
    })
}
