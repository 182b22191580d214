//! Examines the machine and imports keepalived's configuration. Changes nothing until
//! `Survey::install`.

use super::{
    agent::LocalAgent,
    agent_file,
    compare::{Kernel, Mismatch, differences, is_copy, is_own_server, master_of},
    failure::failed,
    keepalived::Keepalived,
    options::TakeoverOptions,
    pair::{self, NameMapping, Unshared},
    record::{TakeoverPaths, TakeoverRecord},
    running::{RouterDifference, RunningRouters},
    summary::{KernelDifference, TakeoverReport},
};
use crate::kernel::SavedAddress;
use lvs_api::{CommandFailure, Exit, input_file};
use lvs_base::text::{Format, decode};
use lvs_cluster::members::NodeIdentity;
use lvs_config::{
    AgentConfig, LoadError, cluster, decode_file, load_agent, parse_agent, read_agent,
    value::DEFAULT_PORT,
};
use lvs_health::{IgnoredProcess, ignored_process};
use lvs_import::{Import, Report};
use lvs_kernel::{
    Family,
    io::host_network,
    own_address::{WantedAddress, choose},
};
use lvs_model::{
    MoveReceiver, NodeName, Role, TrackName, check::process::ProcessCheck, state::RuleSet,
};
use std::net::{IpAddr, SocketAddr};

pub(super) const CLUSTER_FILE: &str = "cluster.toml";

/// Everything that a takeover decides from.
pub struct Survey {
    pub(super) keepalived: Keepalived,
    /// keepalived's configuration.
    pub(super) imported: RuleSet,
    imported_file: String,
    report: Report,
    /// The file to apply: the imported one, unless `--cluster-file` is given.
    pub(super) cluster_file: String,
    /// Its content, with this machine's interface names.
    pub rules: RuleSet,
    pub config: AgentConfig,
    agent_file: String,
    imported_agent_file: String,
    existing_agent_file: Option<String>,
    kernel: Kernel,
    pub(super) running: RunningRouters,
    mismatches: Vec<Mismatch>,
    router_differences: Vec<RouterDifference>,
    unshared: Vec<Unshared>,
    pub(super) files: TakeoverPaths,
}

impl Survey {
    pub async fn take(
        files: &TakeoverPaths,
        opts: &TakeoverOptions,
    ) -> Result<Self, CommandFailure> {
        let keepalived = Keepalived::find(opts.pid).await?;
        let existing = match load_agent(&files.config) {
            Ok(config) => Some(config),
            Err(LoadError::Missing { .. } | LoadError::Unconfigured { .. }) => None,
            Err(error) => return Err(error.into()),
        };
        let (node, address) = identity(files, opts, existing.as_ref(), &keepalived)?;
        let Import { cluster_file: imported_file, rules: imported, directors, report, .. } =
            keepalived.launch.import(&node, Some(address.ip()))?;
        let (cluster_file, rules) = match &opts.cluster_file {
            Some(path) => {
                let (name, bytes) = input_file(path)?;
                let text = decode_file(&name, bytes, Format::ClusterFile)?;
                let rules = cluster::parse(&name, &text)?;
                (text, rules)
            }
            None => (imported_file.clone(), imported.clone()),
        };
        let names = NameMapping::between(&rules, &imported);
        let rules = names.localised(&rules);
        let renamed = names.renamed(&imported);
        let running = RunningRouters::observe(&keepalived, &imported).await?;
        let kernel = Kernel::read().await?;
        let is_server =
            is_own_server(&rules, address.ip()) && !kernel.vips_on_lo(&rules).is_empty();
        let own = directors.first().map_or("", |director| director.agent_file.as_str());
        let own = agent_file::with_process_users(own, ordinary_user_of);
        let imported_agent_file = agent_file::with_identity(
            &agent_file::with_role_tracks(&own, &opts.role_track),
            address,
            is_server,
        );
        let existing_agent_file = existing.map(|_| read_agent(&files.config)).transpose()?;
        let existing_agent_file = existing_agent_file.map(|bytes| decode(&bytes).content);
        files.check()?;
        let agent_file =
            agent_file::build(existing_agent_file.as_deref(), &imported_agent_file, &names);
        let config = parse_agent(&files.config, &agent_file)?;
        check_node(files, &config, is_server)?;
        check_role_tracks(&config, &opts.role_track)?;
        let mut unshared = Vec::new();
        if opts.cluster_file.is_some() {
            unshared.extend(pair::election_objections(&rules, &renamed, &node, None));
            unshared.extend(pair::omitted_peers(&rules, &running.heard, &kernel.addresses));
            unshared.extend(renamed_in_fifo(&config, &names));
        }
        if opts.join.is_empty() {
            unshared.extend(pair::own_addresses(&rules, &running.heard, &kernel.addresses));
        }
        let mut mismatches = differences(&rules, &renamed, &kernel, address.ip());
        if config.roles.has(Role::RealServer) && !is_own_server(&rules, address.ip()) {
            for group in rules.vips.values().filter(|group| group.is_external()) {
                mismatches.extend(kernel.answering_copies(group).map(Mismatch::copy_removed));
            }
        }
        Ok(Self {
            mismatches,
            router_differences: running.differences(
                &rules,
                (&node, &config.tracks),
                &kernel.addresses,
            ),
            unshared,
            running,
            imported_agent_file,
            existing_agent_file,
            files: files.clone(),
            keepalived,
            imported,
            imported_file,
            report,
            cluster_file,
            rules,
            config,
            agent_file,
            kernel,
        })
    }

    /// The text of agent.toml for a cluster that has other names.
    pub(super) fn agent_file_for(&self, names: &NameMapping) -> String {
        agent_file::build(self.existing_agent_file.as_deref(), &self.imported_agent_file, names)
    }

    pub fn summary(&self) -> TakeoverReport {
        let of_routers = self.router_differences.iter().map(|difference| KernelDifference {
            what: difference.to_string(),
            changes_traffic: true,
        });
        let unanswered = "keepalived did not report its state on SIGUSR1, so its file stood in \
            for its priorities, routes and tracks";
        let repeated = "a takeover runs the scripts for the present state once more, such as \
            notify_master on a MASTER: if that would do harm, as to a database's primary, make \
            the script do nothing while the state is unchanged";
        let difference = |mismatch: &Mismatch| KernelDifference {
            what: mismatch.to_string(),
            changes_traffic: mismatch.changes_traffic(),
        };
        TakeoverReport {
            node: self.config.node.clone(),
            address: self.config.address,
            keepalived_pid: self.keepalived.pid,
            keepalived_config: self.keepalived.config.clone(),
            keepalived_unit: self.keepalived.launch.unit.as_ref().map(|unit| unit.name.clone()),
            cluster_file: self.cluster_file.clone(),
            agent_file: self.agent_file.clone(),
            // The notes and suggestions are about applying an import by hand.
            report: Report { notes: Vec::new(), suggestions: Vec::new(), ..self.report.clone() },
            differences: self.mismatches.iter().map(difference).chain(of_routers).collect(),
            master_of: master_of(&self.rules, &self.kernel.addresses),
            directory: self.files.directory.clone(),
            saved_cluster_file: None,
            only_voter: None,
            next_join: None,
            warnings: [
                (!self.running.has_answered(), unanswered),
                (!self.config.hooks.is_empty(), repeated),
            ]
            .into_iter()
            .filter(|(applies, _)| *applies)
            .map(|(_, line)| line.to_owned())
            .collect(),
        }
    }

    /// The reasons not to start, one line each.
    pub fn obstacles(&self, force: bool) -> Vec<String> {
        let has_routers = self.rules.vips.values().any(|group| group.vrrp.is_some());
        let obstacles = [
            (
                !self.report.is_complete(),
                "keepalived's configuration has unsupported settings: change them, or pass \
                 --force to do without them",
            ),
            (
                self.mismatches.iter().any(Mismatch::changes_traffic),
                "the kernel's state differs from the configuration: reload keepalived if its file \
                 was edited, or pass --force to accept the changes",
            ),
            (
                self.keepalived.is_without_vrrp && has_routers,
                "keepalived runs with --check, but the agent would run its VRRP instances: remove \
                 them from its file, or pass --force",
            ),
        ];
        let found = obstacles.into_iter().filter(|(applies, _)| *applies && !force);
        let mut lines: Vec<String> = found.map(|(_, line)| line.to_owned()).collect();
        lines.extend(objections(&self.router_differences, &self.unshared, force));
        lines
    }

    /// Collects the state that `--undo` restores.
    pub(super) async fn record(
        &self,
        agent: &LocalAgent,
    ) -> Result<TakeoverRecord, CommandFailure> {
        let read_error = |error| failed("cannot read this machine's addresses", &error);
        let copies =
            SavedAddress::read(|found| self.rules.vips.values().any(|group| is_copy(group, found)));
        Ok(TakeoverRecord {
            vip_copies: copies.map_err(read_error)?,
            version: TakeoverRecord::VERSION,
            keepalived: self.keepalived.launch.clone(),
            imported: self.imported_file.clone(),
            lo_vips: &self.kernel.vips_on_lo(&self.rules)
                | &self.kernel.external_vips_on_lo(&self.rules),
            had_agent_file: self.files.config.exists(),
            agent_was_running: agent.guard().is_some(),
            agent_was_enabled: agent.starts_at_boot().await,
        })
    }

    /// Writes agent.toml and the report, and removes the cluster file of an earlier takeover.
    pub(super) fn install(&self) -> Result<(), CommandFailure> {
        self.files.remove(CLUSTER_FILE)?;
        self.files.write("report.txt", &self.report.to_string())?;
        self.files.replace_config(&self.agent_file)
    }
}

/// The findings that stop a takeover, one line each, with the next step.
pub(super) fn objections(
    routers: &[RouterDifference],
    unshared: &[Unshared],
    force: bool,
) -> Vec<String> {
    let (fatal, other): (Vec<_>, Vec<_>) = routers.iter().partition(|one| one.risks_two_masters());
    let (forceable, broken): (Vec<_>, Vec<_>) = unshared.iter().partition(|one| one.is_forceable());
    let mut lines = Vec::new();
    let mut add = |found: Vec<String>, applies: bool, advice: &str| {
        if applies && !found.is_empty() {
            lines.extend(found.into_iter().chain([advice.to_owned()]));
        }
    };
    add(
        fatal.iter().map(ToString::to_string).collect(),
        true,
        "both directors could hold a VIP, which --force does not accept: give both keepalived the \
         same, supported VRRP settings, and reload them",
    );
    add(broken.iter().map(ToString::to_string).collect(), true, "--force does not accept that");
    add(
        other.iter().map(ToString::to_string).collect(),
        !force,
        "the next failover would differ from keepalived's: reload keepalived if its file was \
         edited, or pass --force to accept that",
    );
    add(
        forceable.iter().map(ToString::to_string).collect(),
        !force,
        "one cluster file must describe both directors: change that, or pass --force if it is \
         right for both, or if there is no other",
    );
    lines
}

/// The account that runs a program, if keepalived counts its process and the agent would not.
fn ordinary_user_of(program: &str) -> Option<String> {
    let ignored = ignored_process(&ProcessCheck::Name(program.to_owned()))?;
    if let IgnoredProcess::OfUser { user, .. } = ignored { Some(user) } else { None }
}

/// An existing agent.toml keeps its own tracks, so the option may have had no effect.
fn check_role_tracks(config: &AgentConfig, wanted: &[TrackName]) -> Result<(), CommandFailure> {
    for name in wanted {
        let line = match config.tracks.iter().find(|track| track.name == *name) {
            Some(track) if track.selects_role => continue,
            Some(_) => {
                format!("agent.toml already has the track {name}: add `selects_role = true`")
            }
            None => {
                let names: Vec<&str> = config.tracks.iter().map(|of| of.name.as_str()).collect();
                format!("--role-track: no track is named {name}, only: {}", names.join(", "))
            }
        };
        return Err(CommandFailure::new(Exit::Invalid, line));
    }
    Ok(())
}

/// Hooks keep keepalived's names in their arguments, but a FIFO gets the cluster's.
pub(super) fn renamed_in_fifo(config: &AgentConfig, names: &NameMapping) -> Vec<Unshared> {
    let mut receivers = config.moves.iter().map(|target| &target.receiver);
    let has_fifo = receivers.any(|one| matches!(one, MoveReceiver::Fifo(_, lines) if lines.vrrp));
    let renamed = names.groups.iter().chain(&names.syncs).filter(|_| has_fifo);
    renamed
        .map(|(own, cluster)| Unshared::Renamed { own: own.clone(), cluster: cluster.clone() })
        .collect()
}

/// The node's name and address: from agent.toml, the options, or the machine.
fn identity(
    files: &TakeoverPaths,
    opts: &TakeoverOptions,
    existing: Option<&AgentConfig>,
    keepalived: &Keepalived,
) -> Result<(NodeName, SocketAddr), CommandFailure> {
    if let Some(AgentConfig { node, address, .. }) = existing {
        if opts.node.as_ref().is_some_and(|given| given != node)
            || opts.address.is_some_and(|given| given != *address)
        {
            let line = format!(
                "{} names this node {node} at {address}: edit it, or omit --node and --address",
                files.config.display()
            );
            return Err(CommandFailure::new(Exit::Invalid, line));
        }
        return Ok((node.clone(), *address));
    }
    let node = match &opts.node {
        Some(node) => node.clone(),
        None => super::keepalived::short_host_name().to_lowercase().parse().map_err(|_| {
            CommandFailure::new(Exit::Invalid, "the host name is no valid node name: pass --node")
        })?,
    };
    let address = match opts.address {
        Some(address) => address,
        None => own_address(&keepalived.launch.import(&node, None)?.rules, opts)?,
    };
    Ok((node, address))
}

/// Prefers the VRRP interface, where the other director is certain to be.
fn own_address(rules: &RuleSet, opts: &TakeoverOptions) -> Result<SocketAddr, CommandFailure> {
    let read_error = |error| failed("cannot read this machine's addresses", &error);
    let mut network = host_network().map_err(read_error)?;
    let mut groups = rules.vips.values().filter(|group| group.vrrp.is_some());
    let is_vip = |address: IpAddr| groups.clone().any(|group| group.addresses.contains(&address));
    network.addresses.retain(|found| !is_vip(found.address));
    let anywhere = WantedAddress {
        family: opts.join.first().map(|seed| Family::from_address(&seed.ip())),
        ..WantedAddress::default()
    };
    let interface = groups.next().map(|group| group.interface.clone());
    let chosen = choose(&network, &WantedAddress { interface, ..anywhere.clone() })
        .or_else(|_| choose(&network, &anywhere))
        .map_err(|none| CommandFailure::new(Exit::Invalid, format!("{none}: pass --address")))?;
    Ok(SocketAddr::new(chosen.address, DEFAULT_PORT))
}

/// Refuses a node that is already a member, or that lacks a role.
fn check_node(
    files: &TakeoverPaths,
    config: &AgentConfig,
    is_server: bool,
) -> Result<(), CommandFailure> {
    let identity = NodeIdentity::load(&config.data_dir)?;
    let needed = [Role::Director].into_iter().chain(is_server.then_some(Role::RealServer));
    let line = match (identity, needed.into_iter().find(|role| !config.roles.has(*role))) {
        (Some(identity), _) => format!(
            "this node is already a member of cluster {}: run `lvs-agent leave` first",
            identity.cluster_id
        ),
        (None, Some(role)) => {
            format!("this node needs the role {role}: add it in {}", files.config.display())
        }
        (None, None) => return Ok(()),
    };
    Err(CommandFailure::new(Exit::Refused, line))
}
