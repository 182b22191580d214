//! The IPVS netlink client: tables, counters, timeouts and sync daemons.

use super::{
    connections::first_connections,
    mixed_families,
    table_size::{self, PROC_FILE},
    tracked, tunnel_types,
};
use crate::{
    DataPlaneError, Dest, DestKey, IpvsService, IpvsStep, IpvsUse, ServiceKey, ServiceOptions,
    StepError, StepFailure, SyncDaemon,
    ipvs::{
        hash_order::depends_on_order,
        listing::{
            IpvsState, ListedDest, ListedService, Listing, Timeouts, WantedConnections, sort_key,
        },
        wire,
        wire::{
            DumpedService, attribute, command,
            daemons::{read_daemon, start_daemon, stop_daemon},
            listing::{one_timeout, read_counters, read_listed_dest, read_timeouts},
            nested,
        },
    },
    netlink::{
        frame::{Attributes, KernelRefusal, Request},
        io::socket::{DumpStatus, RequestResult, Socket},
    },
    release::KernelRelease,
};
use lvs_base::errors::with_sources;
use lvs_model::MODULE_PACKAGES;
use rustix::thread::{CapabilitySet, capabilities};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::Path,
    process::Stdio,
    time::Duration,
};
use tokio::{process::Command, time::timeout};

/// Attempts at dumping a table that keeps changing.
const DUMP_ATTEMPTS: u32 = 5;
const MODPROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Exists since Linux 5.16. Older kernels always run the estimator.
const ESTIMATION: &str = "/proc/sys/net/ipv4/vs/run_estimation";
const ZERO: &str = "zero counters";
/// Absolute paths instead of `PATH`, because the agent runs as root.
const MODPROBE_CANDIDATES: [&str; 2] = ["/sbin/modprobe", "/usr/sbin/modprobe"];
const IP_VS: &str = "ip_vs";
/// Contains a directory for each loaded module.
const SYS_MODULE: &str = "/sys/module";

/// A client for the IPVS of this network namespace.
#[derive(Default)]
pub struct Ipvs {
    /// An idle socket and the family ID. Taken while in use, so a cancelled or failed call discards
    /// it.
    idle: Option<(Socket, u16)>,
    modprobe: Option<String>,
    /// Hashed services whose destinations a read has found out of order.
    pub(super) unordered: BTreeSet<ServiceKey>,
}

/// The kernel's IPVS version and table size.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct IpvsInfo {
    /// `NVERSION`: major, minor, patch in a byte each.
    pub version: u32,
    /// Buckets of the connection table.
    pub table_size: u32,
}

/// All services with their destinations.
type Tables = BTreeMap<ServiceKey, IpvsService>;

impl Ipvs {
    /// Returns `None` if IPVS is not loaded.
    pub async fn info(&mut self) -> Result<Option<IpvsInfo>, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let response = socket.request(&wire::get_info(family), wire::read_info).await?;
        let (version, table_size) = response
            .map_err(refused("get the IPVS version"))?
            .ok_or(DataPlaneError::Malformed("no version"))?;
        self.idle = Some((socket, family));
        Ok(Some(IpvsInfo { version, table_size }))
    }

    /// Reads all services, with or without their destinations depending on `ipvs`.
    pub async fn read(&mut self, ipvs: IpvsUse) -> Result<Tables, DataPlaneError> {
        match self.read_all(ipvs).await {
            // The kernel refuses every request from a user namespace, so no service can be ours.
            Err(DataPlaneError::NotPermitted) if ipvs != IpvsUse::Required && is_net_admin() => {
                Ok(Tables::default())
            }
            read => read,
        }
    }

    async fn read_all(&mut self, ipvs: IpvsUse) -> Result<Tables, DataPlaneError> {
        let connected = match ipvs {
            IpvsUse::Required => Some(self.connect().await?),
            IpvsUse::IfLoaded | IpvsUse::ToRemove => self.connect_if_loaded().await?,
        };
        let Some((mut socket, family)) = connected else { return Ok(Tables::default()) };
        for _ in 0..DUMP_ATTEMPTS {
            if let Some(tables) =
                read_tables(&mut socket, family, ipvs, &mut self.unordered).await?
            {
                self.idle = Some((socket, family));
                return Ok(tables);
            }
        }
        Err(DataPlaneError::KeptChanging(DUMP_ATTEMPTS))
    }

    /// Reads one service with its destinations, or `None` if it does not exist.
    pub async fn read_one(
        &mut self,
        key: &ServiceKey,
    ) -> Result<Option<IpvsService>, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let service =
            match socket.request(&wire::get_service(family, key), wire::read_service).await? {
                Ok(Some(DumpedService::Service(_, options))) => {
                    let dests = read_dests(&mut socket, family, key)
                        .await?
                        .ok_or(DataPlaneError::KeptChanging(1))?;
                    self.unordered.extend(is_unordered(&options, &dests).then_some(*key));
                    Some(IpvsService { options, dests: dests.into_iter().collect() })
                }
                Ok(Some(DumpedService::Other) | None)
                | Err(KernelRefusal { errno: libc::ESRCH | libc::EAFNOSUPPORT, .. }) => None,
                Err(refusal) => return Err(refused("read a service")(refusal)),
            };
        self.idle = Some((socket, family));
        Ok(service)
    }

    /// The destinations of one service in the order of the kernel's list.
    pub(super) async fn dests_in_order(
        &mut self,
        key: &ServiceKey,
    ) -> Result<Vec<(DestKey, Dest)>, DataPlaneError> {
        let (mut socket, family) = self.connect().await?;
        let dests =
            read_dests(&mut socket, family, key).await?.ok_or(DataPlaneError::KeptChanging(1))?;
        self.idle = Some((socket, family));
        Ok(dests)
    }

    /// Executes the steps in order and continues after failures.
    pub async fn change(&mut self, steps: &[&IpvsStep]) -> Vec<StepFailure> {
        if steps.iter().any(|step| mixed_families::conflicts_with_daemon(step)) {
            // An import starts it again for what is missing. If it stays, the step reports that.
            self.stop_private_daemons().await.ok();
        }
        let (mut socket, family) = match self.connect().await {
            Ok(connected) => connected,
            Err(error) => {
                let fail = |step: &IpvsStep| StepFailure {
                    step: step.clone().into(),
                    error: StepError::Failed(with_sources(&error)),
                };
                return steps.iter().map(|step| fail(step)).collect();
            }
        };
        let release = KernelRelease::parse(&rustix::system::uname().release().to_string_lossy());
        let mut failures = Vec::new();
        let mut steps = steps.to_vec();
        steps.retain(|step| {
            tunnel_types::refusal(step, release).map(|refusal| failures.push(refusal)).is_none()
        });
        for run in
            steps.chunk_by(|one, next| !tracked::is_tracked(one) && !tracked::is_tracked(next))
        {
            if tracked::is_tracked(run[0]) {
                failures.extend(failure(run[0], vec![tracked::change(run[0])]));
                tokio::task::coop::consume_budget().await;
                continue;
            }
            let requests: Vec<Vec<_>> = run.iter().map(|step| wire::change(family, step)).collect();
            let counts: Vec<usize> = requests.iter().map(Vec::len).collect();
            let requests: Vec<_> = requests.into_iter().flatten().collect();
            let mut results = socket.pipeline(&requests).await.into_iter();
            let per_step = run
                .iter()
                .zip(counts)
                .map(|(step, count)| (step, results.by_ref().take(count).collect()));
            failures.extend(per_step.filter_map(|(step, results)| failure(step, results)));
        }
        if !failures.iter().any(|failure| matches!(failure.error, StepError::NoResponse(_))) {
            self.idle = Some((socket, family));
        }
        failures
    }

    /// Returns a socket from [`Ipvs::connect`] for reuse. No response may be outstanding.
    pub(super) fn put_back(&mut self, socket: Socket, family: u16) {
        self.idle = Some((socket, family));
    }

    /// Returns a socket and the family ID, loading IPVS if necessary.
    pub(crate) async fn connect(&mut self) -> Result<(Socket, u16), DataPlaneError> {
        if let Some(idle) = self.idle.take() {
            return Ok(idle);
        }
        let mut socket = Socket::open()?;
        if let Some(family) = resolve(&mut socket).await? {
            return Ok((socket, family));
        }
        if self.modprobe.is_none() {
            self.modprobe = Some(modprobe(IP_VS).await);
        }
        match resolve(&mut socket).await? {
            Some(family) => Ok((socket, family)),
            None => {
                Err(DataPlaneError::NoIpvs { modprobe: self.modprobe.clone().unwrap_or_default() })
            }
        }
    }

    /// Like `connect`, but returns `None` if IPVS is not loaded.
    pub(super) async fn connect_if_loaded(
        &mut self,
    ) -> Result<Option<(Socket, u16)>, DataPlaneError> {
        if let Some(idle) = self.idle.take() {
            return Ok(Some(idle));
        }
        // Resolving a missing family makes the kernel run modprobe every time.
        if !Path::new(PROC_FILE).exists() {
            return Ok(None);
        }
        let mut socket = Socket::open()?;
        let family = resolve(&mut socket).await?;
        Ok(family.map(|family| (socket, family)))
    }

    /// Lists all services with their counters, in ipvsadm's order. `None` if IPVS is not loaded.
    pub async fn list(&mut self) -> Result<Option<Listing>, DataPlaneError> {
        self.list_only(|_| true).await
    }

    /// Like [`Self::list`], but spares the kernel the servers of other services.
    pub async fn list_only(
        &mut self,
        is_wanted: impl Fn(&ServiceKey) -> bool,
    ) -> Result<Option<Listing>, DataPlaneError> {
        let Some(info) = self.info().await? else { return Ok(None) };
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let mut services = services_with_counters(&mut socket, family).await?;
        services.retain(|service| is_wanted(&service.key));
        for service in &mut services {
            service.dests = dests_with_counters(&mut socket, family, &service.key).await?;
            service.dests.sort_by_key(|dest| dest.key);
        }
        services.sort_by_key(|service| sort_key(&service.key));
        self.put_back(socket, family);
        let counters_frozen = fs::read_to_string(ESTIMATION).is_ok_and(|value| value.trim() == "0");
        Ok(Some(Listing {
            version: info.version,
            table_size: info.table_size,
            services,
            counters_frozen,
        }))
    }

    /// Lists the services with their counters but without servers. `None` if IPVS is not loaded.
    pub async fn list_services(&mut self) -> Result<Option<Vec<ListedService>>, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let services = services_with_counters(&mut socket, family).await?;
        self.put_back(socket, family);
        Ok(Some(services))
    }

    /// Lists the destinations of one service with their counters.
    pub(super) async fn list_dests(
        &mut self,
        key: &ServiceKey,
    ) -> Result<Vec<ListedDest>, DataPlaneError> {
        let (mut socket, family) = self.connect().await?;
        let dests = dests_with_counters(&mut socket, family, key).await?;
        self.put_back(socket, family);
        Ok(dests)
    }

    /// The idle connection timeouts. `None` if IPVS is not loaded.
    pub async fn timeouts(&mut self) -> Result<Option<Timeouts>, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(None) };
        let request = Request::new(family, command::GET_CONFIG, &Attributes::default());
        let response =
            socket.request(&request, read_timeouts).await?.map_err(refused("get timeouts"))?;
        self.put_back(socket, family);
        response.ok_or(DataPlaneError::Malformed("no timeouts")).map(Some)
    }

    /// Resets the counters of one service and its servers, or of all services. Returns false if
    /// IPVS is not loaded.
    pub async fn zero(&mut self, service: Option<&ServiceKey>) -> Result<bool, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else { return Ok(false) };
        let response = socket.request(&wire::zero(family, service), |_| Ok(())).await?;
        self.put_back(socket, family);
        match response {
            Ok(_) => Ok(true),
            Err(refusal) if refusal.errno == libc::ESRCH => {
                let source = io::Error::new(io::ErrorKind::NotFound, "IPVS has no such service");
                Err(DataPlaneError::Netlink { action: ZERO, source })
            }
            Err(refusal) => Err(refused(ZERO)(refusal)),
        }
    }

    /// Sets one timeout. `attribute` is one of `TIMEOUT_ATTRIBUTES`.
    pub async fn set_timeout(
        &mut self,
        attribute: u16,
        seconds: u32,
    ) -> Result<(), DataPlaneError> {
        let (mut socket, family) = self.connect().await?;
        let response = socket.request(&one_timeout(family, attribute, seconds), |_| Ok(())).await?;
        response.map_err(refused("set a timeout"))?;
        self.put_back(socket, family);
        Ok(())
    }

    /// Lists the running sync daemons.
    pub async fn daemons(&mut self) -> Result<Vec<SyncDaemon>, DataPlaneError> {
        let Some((mut socket, family)) = self.connect_if_loaded().await? else {
            return Ok(Vec::new());
        };
        let mut daemons = Vec::new();
        let request = Request::dump(family, command::GET_DAEMON, &Attributes::default());
        let listed = |payload: &[u8]| {
            daemons.push(read_daemon(nested(payload, attribute::DAEMON)?)?);
            Ok(())
        };
        socket.dump(&request, listed).await?;
        self.put_back(socket, family);
        Ok(daemons)
    }

    /// Makes `wanted` the master or backup daemon, or stops that daemon if `None`. The kernel
    /// cannot reconfigure a running daemon, so a different one is stopped first.
    pub async fn set_daemon(
        &mut self,
        is_master: bool,
        wanted: Option<&SyncDaemon>,
    ) -> Result<(), DataPlaneError> {
        let running =
            self.daemons().await?.into_iter().find(|daemon| daemon.is_master == is_master);
        if running.as_ref() == wanted {
            return Ok(());
        }
        let (mut socket, family) = self.connect().await?;
        if running.is_some() {
            let stopped = socket.request(&stop_daemon(family, is_master), |_| Ok(())).await?;
            stopped.map_err(refused("stop a sync daemon"))?;
        }
        if let Some(daemon) = wanted {
            socket
                .request(&start_daemon(family, daemon), |_| Ok(()))
                .await?
                .map_err(refused("start a sync daemon"))?;
        }
        self.put_back(socket, family);
        Ok(())
    }

    /// Stops the agent's daemons on `lo`, and no others.
    pub async fn stop_private_daemons(&mut self) -> Result<(), DataPlaneError> {
        for daemon in self.private_daemons().await? {
            self.set_daemon(daemon.is_master, None).await?;
        }
        Ok(())
    }

    /// Stops the daemon that `import_connections` may have started. The relay has a master too.
    pub async fn stop_import_daemon(&mut self) -> Result<(), DataPlaneError> {
        match self.private_daemons().await?[..] {
            [SyncDaemon { is_master: false, .. }] => self.set_daemon(false, None).await,
            _ => Ok(()),
        }
    }

    async fn private_daemons(&mut self) -> Result<Vec<SyncDaemon>, DataPlaneError> {
        match self.daemons().await.map_err(permission) {
            Ok(daemons) => Ok(daemons.into_iter().filter(SyncDaemon::is_private).collect()),
            // A process that may not list daemons has started none.
            Err(DataPlaneError::NotPermitted) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Returns timeouts, sync daemons and the first matching connections.
    pub async fn runtime_state(
        &mut self,
        wanted: WantedConnections,
    ) -> Result<IpvsState, DataPlaneError> {
        let timeouts = self.timeouts().await?;
        let daemons = self.daemons().await?;
        let (connections, has_more) = match wanted {
            WantedConnections::None => (Vec::new(), false),
            WantedConnections::All | WantedConnections::To { .. } => {
                let list = first_connections(wanted).await?;
                (list.entries, !list.completeness.is_complete())
            }
        };
        Ok(IpvsState { timeouts, daemons, connections, has_more })
    }
}

async fn services_with_counters(
    socket: &mut Socket,
    family: u16,
) -> Result<Vec<ListedService>, DataPlaneError> {
    let mut services = Vec::new();
    // The dump is not atomic: a service that changes meanwhile is listed in either state.
    let listed = |payload: &[u8]| {
        if let DumpedService::Service(key, options) = wire::read_service(payload)? {
            let counters = read_counters(nested(payload, attribute::SERVICE)?, [10, 12])?;
            services.push(ListedService { key, options, counters, dests: Vec::new() });
        }
        Ok(())
    };
    socket.dump(&wire::dump_services(family), listed).await?;
    Ok(services)
}

async fn dests_with_counters(
    socket: &mut Socket,
    family: u16,
    key: &ServiceKey,
) -> Result<Vec<ListedDest>, DataPlaneError> {
    let mut dests = Vec::new();
    let listed = |payload: &[u8]| {
        dests.push(read_listed_dest(payload, key)?);
        Ok(())
    };
    socket.dump(&wire::dump_dests(family, key), listed).await?;
    Ok(dests)
}

async fn resolve(socket: &mut Socket) -> Result<Option<u16>, DataPlaneError> {
    match socket.request(&wire::get_family(), wire::read_family).await? {
        Ok(Some(family)) => Ok(Some(family)),
        Ok(None) => Err(DataPlaneError::Malformed("empty response to a family lookup")),
        Err(KernelRefusal { errno: libc::ENOENT, .. }) => Ok(None),
        Err(refusal) => Err(refused("resolve the IPVS family")(refusal)),
    }
}

/// Returns `None` if a table changed during the dump.
async fn read_tables(
    socket: &mut Socket,
    family: u16,
    ipvs: IpvsUse,
    unordered: &mut BTreeSet<ServiceKey>,
) -> Result<Option<Tables>, DataPlaneError> {
    let mut services = Tables::new();
    let request = wire::dump_services(family);
    let dumped = socket.dump(&request, |payload| {
        match wire::read_service(payload)? {
            DumpedService::Service(key, options) => {
                drop(services.insert(key, IpvsService { options, dests: BTreeMap::new() }))
            }
            DumpedService::Other => {}
        }
        Ok(())
    });
    if dumped.await.map_err(permission)? == DumpStatus::Interrupted {
        return Ok(None);
    }
    if ipvs == IpvsUse::ToRemove {
        return Ok(Some(services));
    }
    for (key, service) in &mut services {
        let Some(dests) = read_dests(socket, family, key).await? else { return Ok(None) };
        unordered.extend(is_unordered(&service.options, &dests).then_some(*key));
        service.dests = dests.into_iter().collect();
    }
    Ok(Some(services))
}

fn is_unordered(options: &ServiceOptions, dests: &[(DestKey, Dest)]) -> bool {
    depends_on_order(&options.scheduler) && !dests.is_sorted_by(|(one, _), (next, _)| one > next)
}

/// Reads the destinations of a service: empty if it is gone, `None` if they changed during the
/// dump.
async fn read_dests(
    socket: &mut Socket,
    family: u16,
    service: &ServiceKey,
) -> Result<Option<Vec<(DestKey, Dest)>>, DataPlaneError> {
    let mut dests = Vec::new();
    // These requests cannot be pipelined: the kernel rejects a second dump on a socket with EBUSY
    // while the first is in progress.
    let request = wire::dump_dests(family, service);
    let dumped = socket.dump(&request, |payload| {
        dests.push(wire::read_dest(payload, service)?);
        Ok(())
    });
    let dumped = dumped.await?;
    tracked::read_flags(service, &mut dests);
    Ok((dumped == DumpStatus::Complete).then_some(dests))
}

/// Returns true if this thread has `CAP_NET_ADMIN` in its own user namespace.
fn is_net_admin() -> bool {
    capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::NET_ADMIN))
}

fn permission(error: DataPlaneError) -> DataPlaneError {
    match error {
        DataPlaneError::Netlink { source, .. } if source.raw_os_error() == Some(libc::EPERM) => {
            DataPlaneError::NotPermitted
        }
        other => other,
    }
}

pub(super) fn refused(action: &'static str) -> impl FnOnce(KernelRefusal) -> DataPlaneError {
    move |refusal| {
        permission(DataPlaneError::Netlink {
            action,
            source: io::Error::from_raw_os_error(refusal.errno),
        })
    }
}

/// Converts a step's results to a failure. The last failed request wins.
fn failure(step: &IpvsStep, results: Vec<RequestResult>) -> Option<StepFailure> {
    let error =
        match results.into_iter().rfind(|response| !matches!(response, RequestResult::Done))? {
            RequestResult::Done => return None,
            RequestResult::Refused(refusal) => {
                StepError::Refused { errno: refusal.errno, explanation: explain(step, &refusal) }
            }
            RequestResult::Unknown(reason) => StepError::NoResponse(reason),
        };
    Some(StepFailure { step: step.clone().into(), error })
}

/// Explains an error number for this step (`net/netfilter/ipvs/ip_vs_ctl.c`).
fn explain(step: &IpvsStep, refusal: &KernelRefusal) -> String {
    let meaning = match (step, refusal.errno) {
        (IpvsStep::AddService(_, options) | IpvsStep::EditService(_, options), libc::ENOENT) => {
            describe_missing_module(options, |module| Path::new(SYS_MODULE).join(module).exists())
        }
        (IpvsStep::AddService(..), libc::EEXIST) => "the service already exists".to_owned(),
        (_, libc::ESRCH) => "no such service".to_owned(),
        (IpvsStep::AddDest(..), libc::EEXIST) => "the destination already exists".to_owned(),
        (IpvsStep::EditDest(..) | IpvsStep::RemoveDest(..), libc::ENOENT) => {
            "no such destination".to_owned()
        }
        (IpvsStep::AddDest(..), libc::EINVAL) => {
            "invalid destination: it must be a unicast address".to_owned()
        }
        (_, errno) => io::Error::from_raw_os_error(errno).to_string(),
    };
    match &refusal.text {
        Some(text) => format!("{meaning} ({text})"),
        None => meaning,
    }
}

/// Names the module behind an ENOENT. The kernel uses that error for both a missing scheduler and a
/// missing persistence engine. Built-in modules fail `is_loaded` too, so both may be named.
fn describe_missing_module(options: &ServiceOptions, is_loaded: impl Fn(&str) -> bool) -> String {
    let engine = options.persistence_engine.as_ref().map(|engine| format!("ip_vs_pe_{engine}"));
    let wanted = [Some(format!("ip_vs_{}", options.scheduler)), engine];
    let missing: Vec<String> =
        wanted.into_iter().flatten().filter(|module| !is_loaded(module)).collect();
    if missing.is_empty() {
        return "the required kernel module has only just been loaded".to_owned();
    }
    format!(
        "kernel module `{}` could not be loaded: install the kernel modules \
         ({MODULE_PACKAGES}), or change the service so that it is not needed",
        missing.join("` or `")
    )
}

/// Loads `ip_vs` and `fou` if they are missing. The kernel never autoloads `fou`, which real
/// servers need for GUE. Call this before dropping the capability to load modules.
pub async fn load_modules() {
    for (module, loaded_marker) in [(IP_VS, PROC_FILE), ("fou", "/sys/module/fou")] {
        if !Path::new(loaded_marker).exists() {
            // Not inside the macro, which evaluates its fields only at that log level.
            let said = modprobe(module).await;
            tracing::debug!(module, said, "ran modprobe");
        }
    }
}

/// Runs modprobe and returns a description of the result.
async fn modprobe(module: &str) -> String {
    let Some(path) = MODPROBE_CANDIDATES.into_iter().find(|path| Path::new(path).exists()) else {
        return format!("none of {} exists", MODPROBE_CANDIDATES.join(", "));
    };
    let size = if module == IP_VS { table_size::modprobe_argument() } else { None };
    let run =
        Command::new(path).arg(module).args(size).stdin(Stdio::null()).kill_on_drop(true).output();
    match timeout(MODPROBE_TIMEOUT, run).await {
        Err(_) => format!("{path} timed out after {MODPROBE_TIMEOUT:?}"),
        Ok(Err(error)) => format!("{path}: {error}"),
        Ok(Ok(output)) if output.status.success() => format!("{path} succeeded without output"),
        Ok(Ok(output)) => {
            String::from_utf8_lossy(&output.stderr).trim().chars().take(200).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Family;
    use lvs_model::Scheduler;

    #[test]
    fn missing_engine_is_not_reported_as_scheduler() {
        let plain = ServiceOptions::plain(&Scheduler::Rr, Family::V4);
        let with_engine =
            ServiceOptions { persistence_engine: Some("sip".to_owned()), ..plain.clone() };
        let message = describe_missing_module(&with_engine, |module| module == "ip_vs_rr");
        assert!(message.starts_with("kernel module `ip_vs_pe_sip` could not"), "{message}");
        assert!(
            message.contains("Debian: linux-image-$(uname -r)") && message.contains("RHEL: "),
            "{message}"
        );
        assert!(
            describe_missing_module(&plain, |_| false)
                .starts_with("kernel module `ip_vs_rr` could not")
        );
        assert!(
            describe_missing_module(&with_engine, |_| false)
                .contains("`ip_vs_rr` or `ip_vs_pe_sip`")
        );
    }
}
