//! The steps of a takeover, from the agent's start to keepalived's end.

use super::{
    agent::{LocalAgent, lacks_membership, wait_for},
    compare::{Kernel, differences, wrongly_down},
    failure::{failed, failure, refusal},
    keepalived,
    options::TakeoverOptions,
    pair::{self, NameMapping},
    proof::{ADOPT_LIMIT, Proof, lacks_track_results},
    record::{TakeoverPaths, TakeoverRecord},
    running::RunningRouters,
    summary::{NextJoin, TakeoverReport},
    survey::{CLUSTER_FILE, Survey, objections, renamed_in_fifo},
    swap::swap,
    undo,
};
use lvs_api::{
    ApplyRequest, ChangeOptions, CommandFailure, Exit, InitRequest, JoinClusterRequest, Status,
    status::VerdictStatus,
};
use lvs_config::{cluster, diff, load_agent, parse_agent};
use lvs_kernel::io::replaced_keepalived;
use lvs_model::{Roles, Track, state::RuleSet};
use lvs_vip::guard::TakeoverStage;
use std::time::Duration;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};
use zeroize::Zeroizing;

/// The agent has started its checks and tracks after this time.
const START_TIME: Duration = Duration::from_secs(1);
/// The two programs run a track at different times, so they may disagree for a moment.
const COMPARISONS: usize = 3;

/// What the command line does for a takeover.
pub struct CommandLine {
    /// Shows the step that begins.
    pub step: fn(&str),
    /// Prepares IPVS for the next boot, as `configure` does. Returns warnings.
    pub prepare_kernel: fn(&Roles) -> Vec<String>,
}

/// Whether this director has been taken over. Refuses a takeover that did not finish.
pub fn is_taken_over(files: &TakeoverPaths) -> Result<bool, CommandFailure> {
    if TakeoverRecord::load(files)?.is_none() {
        return Ok(false);
    }
    let config = load_agent(&files.config).ok();
    let is_finished = config.is_some_and(|config| TakeoverStage::read(&config.data_dir).is_none());
    if !is_finished || !keepalived::running()?.is_empty() {
        let line = "an earlier takeover did not finish, or keepalived was started after it: run \
            `lvs-agent takeover --undo` first";
        return Err(CommandFailure::new(Exit::Refused, line));
    }
    Ok(true)
}

/// Makes all changes, and rolls them back on a failure or a signal.
pub async fn take_over(
    survey: &Survey,
    opts: &TakeoverOptions,
    caller: &CommandLine,
    token: Option<Zeroizing<String>>,
    summary: &mut TakeoverReport,
) -> Result<(), CommandFailure> {
    let listen = |kind| signal(kind).map_err(|error| failed("cannot handle signals", &error));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let mut hangup = listen(SignalKind::hangup())?;
    let files = &survey.files;
    let agent = LocalAgent::find(&files.config, survey.config.clone()).await;
    let record = survey.record(&agent).await?;
    let mut frozen = None;
    let steps = async {
        // The file comes first: with a record but no file, the agent has the kernel.
        agent.set_stage(&TakeoverStage::Wait)?;
        record.save(files)?;
        survey.install()?;
        // The rollback handles a preparation that was cancelled at any point.
        let (rules, running) = tokio::select! {
            prepared = prepare(survey, &agent, opts, caller, token, summary) => prepared?,
            _ = interrupt.recv() => return Err(failure("interrupted")),
            _ = terminate.recv() => return Err(failure("terminated")),
            _ = hangup.recv() => return Err(failure("the terminal was closed")),
        };
        (caller.step)("replacing keepalived");
        let swapped = swap((survey, &running), &agent, &rules, opts.force, &mut frozen).await?;
        summary.master_of = swapped.master_of;
        summary.warnings.extend(swapped.warnings);
        let prepare_kernel = || {
            if rules.services.is_empty() {
                Vec::new()
            } else {
                (caller.prepare_kernel)(&agent.config.roles)
            }
        };
        summary.warnings.extend(agent.start_at_boot(prepare_kernel).await?);
        // Without the other director's priority, applying the file later could move a VIP.
        if pair::describes_both_directors(&rules) {
            files.write(CLUSTER_FILE, &summary.cluster_file)?;
            summary.saved_cluster_file = Some(files.directory.join(CLUSTER_FILE));
        }
        let cluster = agent.status(ADOPT_LIMIT).await.and_then(|status| status.cluster);
        let voters = cluster.map_or_default(|cluster| cluster.voters);
        summary.only_voter = voters.first().filter(|_| voters.len() == 1).cloned();
        replaced_keepalived::record(&agent.config.data_dir)
            .map_err(|error| failed("cannot record the takeover", &error))?;
        survey.keepalived.disable_at_boot().await
    };
    let Err(mut failure) = steps.await else { return Ok(()) };
    (caller.step)("rolling back");
    summary.next_join = None;
    summary.only_voter = None;
    match undo::restore(&record, files, &agent, frozen).await {
        Ok(warnings) => {
            failure.lines.extend(warnings.iter().map(|line| format!("warning: {line}")));
            failure
                .lines
                .push("the takeover was rolled back, and keepalived is serving".to_owned());
            failure.lines.extend((!opts.join.is_empty()).then(|| undo::NEW_TOKEN.to_owned()));
        }
        Err(second) => {
            failure.lines.push("the rollback failed too:".to_owned());
            failure.lines.extend(second.lines);
            failure.lines.push("fix that and run `lvs-agent takeover --undo`".to_owned());
        }
    }
    Err(failure)
}

/// Starts the agent beside keepalived, and waits until it could do keepalived's work. Returns the
/// cluster configuration and keepalived's last state. The agent does not touch the kernel
/// meanwhile.
async fn prepare(
    survey: &Survey,
    agent: &LocalAgent,
    opts: &TakeoverOptions,
    caller: &CommandLine,
    token: Option<Zeroizing<String>>,
    summary: &mut TakeoverReport,
) -> Result<(RuleSet, RunningRouters), CommandFailure> {
    (caller.step)("starting the agent beside keepalived");
    agent.restart().await?;
    let deadline = Instant::now() + opts.timeout;
    let (rules, tracks) = if opts.join.is_empty() {
        (caller.step)("creating the cluster");
        let created = agent.client.init(&InitRequest::default()).await?;
        let token = created.token.map(|created| created.token.as_str().to_owned());
        let selecting = survey.config.tracks.iter().filter(|track| track.selects_role);
        let role_tracks = selecting.map(|track| track.name.clone()).collect();
        summary.next_join = Some(NextJoin { seed: created.seed, token, role_tracks });
        apply(agent, survey.cluster_file.clone(), None).await?;
        (survey.rules.clone(), survey.config.tracks.clone())
    } else {
        (caller.step)("joining the cluster");
        agent.client.join(&JoinClusterRequest { seeds: opts.join.clone(), token }).await?;
        merge_into_cluster(survey, agent, opts.force, deadline, summary).await?
    };
    (caller.step)("waiting for the first health check results");
    let mut running = survey.running.clone();
    let mut obstacles = Vec::new();
    for _ in 0..COMPARISONS {
        sleep(START_TIME).await;
        let status = wait_for(agent, deadline, lacks_results).await?;
        running.refresh(&survey.keepalived, &survey.imported).await?;
        obstacles = wrongly_down(&rules, &status, &Kernel::read().await?);
        obstacles.extend(Proof::new(&running, &rules).predict(&status, &tracks));
        if opts.force {
            summary.warnings.append(&mut obstacles);
        }
        if obstacles.is_empty() {
            return Ok((rules, running));
        }
    }
    obstacles.push("fix that, or pass --force to accept it".to_owned());
    Err(refusal("the agent's checks disagree with keepalived's:", obstacles))
}

/// Adds this director's VRRP settings to the cluster's configuration. Returns that, with this
/// machine's interface names, and this node's tracks.
async fn merge_into_cluster(
    survey: &Survey,
    agent: &LocalAgent,
    force: bool,
    deadline: Instant,
    summary: &mut TakeoverReport,
) -> Result<(RuleSet, Vec<Track>), CommandFailure> {
    let status = wait_for(agent, deadline, lacks_membership).await?;
    let mut rules = cluster::parse("the cluster's configuration", &agent.client.export().await?)?;
    let names = NameMapping::between(&rules, &survey.imported);
    let agent_file = survey.agent_file_for(&names);
    let config = parse_agent(&survey.files.config, &agent_file)?;
    let node = &config.node;
    let mut own = names.renamed(&survey.imported);
    let others: Vec<_> = status.nodes.iter().filter(|other| other.name != *node).collect();
    let mut unshared = pair::election_objections(&rules, &own, node, Some(&status.nodes));
    unshared.extend(pair::directors_as_servers(&rules, &own, &others));
    unshared.extend(renamed_in_fifo(&config, &names));
    pair::merge_routers(&mut rules, &mut own);
    let local = names.localised(&rules);
    let kernel = Kernel::read().await?;
    let found = differences(&local, &own, &kernel, config.address.ip());
    let found = found.iter().filter(|one| !force && one.changes_traffic());
    let mut lines: Vec<String> = found.map(ToString::to_string).collect();
    if !lines.is_empty() {
        lines.push("make the two agree, or pass --force to use the cluster's".to_owned());
    }
    let routers = survey.running.differences(&local, (node, &config.tracks), &kernel.addresses);
    lines.extend(objections(&routers, &unshared, force));
    if !lines.is_empty() {
        return Err(refusal("the cluster's configuration differs from this keepalived's:", lines));
    }
    let replaced = diff(&own, &local).into_iter();
    summary.warnings.extend(replaced.map(|change| format!("the cluster's file differs: {change}")));
    summary.warnings.extend(unshared.iter().map(ToString::to_string));
    summary.cluster_file = cluster::to_toml(&rules);
    let revision = status.cluster.as_ref().map(|cluster| cluster.revision);
    apply(agent, summary.cluster_file.clone(), revision).await?;
    if agent_file != summary.agent_file {
        summary.agent_file = agent_file;
        survey.files.write_config(&summary.agent_file)?;
        agent.restart().await?;
        wait_for(agent, deadline, lacks_membership).await?;
    }
    Ok((local, config.tracks))
}

async fn apply(
    agent: &LocalAgent,
    text: String,
    revision: Option<u64>,
) -> Result<(), CommandFailure> {
    let message = Some("takeover from keepalived".to_owned());
    let request = ApplyRequest {
        file_name: "cluster.toml".to_owned(),
        text,
        more_files: Vec::new(),
        base_revision: revision,
        prune: false,
        strict: false,
        options: ChangeOptions { message, ..ChangeOptions::default() },
    };
    let response = agent.client.apply(&request).await?;
    if response.confirm_within_s.is_some() {
        let revision = response.revision;
        let line = format!(
            "the cluster has this configuration only until revision {revision} is rolled back: \
             keep it with `lvs-agent confirm {revision}`, then repeat the takeover"
        );
        return Err(CommandFailure::new(Exit::Refused, line));
    }
    Ok(())
}

fn lacks_results(status: &Status) -> Option<String> {
    lacks_verdicts(status).or_else(|| lacks_track_results(status))
}

fn lacks_verdicts(status: &Status) -> Option<String> {
    status.services.iter().find_map(|service| {
        let mut servers = service.servers.iter();
        let server = servers.find(|server| server.verdict == VerdictStatus::Undecided)?;
        Some(format!("{}/{} has no health result: {}", service.name, server.name, server.why))
    })
}
