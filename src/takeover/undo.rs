//! Gives a director back to keepalived: for `takeover --undo`, and after a failed takeover.

use super::{
    advertisements::VrrpTaps,
    agent::{LocalAgent, lacks_membership, wait_for},
    compare::{is_placed, master_of, table, without_down},
    dump,
    failure::{failed, refusal},
    record::{TakeoverPaths, TakeoverRecord},
    running::inferred,
    swap::Frozen,
};
use crate::kernel::{AddressForm, Heir, Routes, make_permanent};
use lvs_api::{ClientError, CommandFailure, LeaveRequest, Status, status::VipMode};
use lvs_base::errors::with_sources;
use lvs_cluster::members::NodeIdentity;
use lvs_config::{cluster, load_agent};
use lvs_kernel::io::{
    PromoteSecondaries,
    address::{AddressError, Addresses},
    delete_stale_virtual_links, remove_stale_routing_entries, replaced_keepalived,
};
use lvs_model::{Role, VipGroup, state::RuleSet};
use lvs_vip::guard::{self, TakeoverStage};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};

/// A rollback cannot wait longer for an agent that may be hung.
const STATUS_LIMIT: Duration = Duration::from_millis(300);
/// A restarted agent may leave only once it has a leader, and gossip from the other directors.
const LEAVE_LIMIT: Duration = Duration::from_secs(15);
const POLL: Duration = Duration::from_millis(50);

/// A director that leaves takes the CA key with it, so the cluster replaces its CA.
pub const NEW_TOKEN: &str = "a director that leaves makes all tokens invalid: before it \
    joins again, run `lvs-agent token create --roles director` on another one";

/// The result of [`undo`].
pub enum Undone {
    NotTakenOver,
    DryRun,
    Done { warnings: Vec<String> },
}

pub async fn undo(
    files: &TakeoverPaths,
    force: bool,
    dry_run: bool,
) -> Result<Undone, CommandFailure> {
    let Some(record) = TakeoverRecord::load(files)? else {
        return Ok(Undone::NotTakenOver);
    };
    let agent = LocalAgent::find(&files.config, load_agent(&files.config)?).await;
    let imported = cluster::parse("the record of the takeover", &record.imported)?;
    let status = agent.client.status().await.ok();
    let mut leased = status.map_or_default(|status| leased_groups(&status, &imported));
    if !leased.is_empty() && !force {
        leased.push("put [vip.vrrp] back first, or pass --force".to_owned());
        return Err(refusal("keepalived would become a second holder:", leased));
    }
    if record.keepalived.process()?.is_none() {
        record.keepalived.check()?;
    }
    if dry_run {
        return Ok(Undone::DryRun);
    }
    // Stopping halfway could leave neither program in charge, so signals are ignored.
    let _handlers =
        [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
    if let Ok(exported) = agent.client.export().await {
        files.write("exported.toml", &exported)?;
    }
    let warnings = restore(&record, files, &agent, None).await.map_err(|mut failure| {
        failure.lines.push("fix that and run `lvs-agent takeover --undo` again".to_owned());
        failure
    })?;
    Ok(Undone::Done { warnings })
}

/// Describes the groups that another director would hold without VRRP.
fn leased_groups(status: &Status, imported: &RuleSet) -> Vec<String> {
    let mut others = status.nodes.iter().filter(|node| node.name != status.this);
    let is_shared = others.any(|node| node.roles.has(Role::Director));
    let routers = || imported.vips.values().filter(|group| group.vrrp.is_some());
    let leased = status.vips.iter().filter(|group| {
        let is_keepalived_vip = |vip| routers().any(|router| router.addresses.contains(vip));
        is_shared && group.mode != VipMode::Vrrp && group.addresses.iter().any(is_keepalived_vip)
    });
    leased.map(|group| format!("VIP group {} no longer uses VRRP", group.name)).collect()
}

/// Reverts a takeover from any stage, and can be repeated. `frozen` is the state that a frozen
/// keepalived left. Returns warnings.
pub(super) async fn restore(
    record: &TakeoverRecord,
    files: &TakeoverPaths,
    agent: &LocalAgent,
    frozen: Option<Frozen>,
) -> Result<Vec<String>, CommandFailure> {
    let mut warnings = Vec::new();
    if TakeoverStage::read(&agent.config.data_dir) != Some(TakeoverStage::Wait) {
        warnings.extend(return_kernel(record, agent, frozen).await?);
    }
    match record.keepalived.process()? {
        Some(_) => record.keepalived.resume()?,
        None => record.keepalived.start().await?,
    }
    let forgotten = replaced_keepalived::forget(&agent.config.data_dir);
    warnings.extend(forgotten.err().map(|error| with_sources(&error)));
    record.keepalived.enable_at_boot().await?;
    warnings.extend(leave(agent).await?);
    if !record.agent_was_enabled {
        agent.disable_at_boot().await?;
    }
    files.restore_config(record.had_agent_file)?;
    TakeoverRecord::remove(files)?;
    if record.agent_was_running {
        warnings.extend(agent.restart().await.err().into_iter().flat_map(|failure| failure.lines));
    }
    agent.clear_stage()?;
    Ok(warnings)
}

/// Passes the IPVS table and then the VIPs from the agent to keepalived. The guard keeps the VIPs
/// until keepalived has had the time to become MASTER too. Returns warnings.
async fn return_kernel(
    record: &TakeoverRecord,
    agent: &LocalAgent,
    frozen: Option<Frozen>,
) -> Result<Vec<String>, CommandFailure> {
    let netlink_error = |error| failed("cannot pass the VIPs to keepalived", &error);
    let netlink = Addresses::open().map_err(netlink_error)?;
    let imported = cluster::parse("the record of the takeover", &record.imported)?;
    let held = async || -> Result<Vec<VipGroup>, AddressError> {
        let names = master_of(&imported, &netlink.list().await?);
        Ok(names.iter().filter_map(|name| imported.vips.get(name)).cloned().collect())
    };
    let is_running = record.keepalived.process()?.is_some();
    let frozen = frozen.filter(|_| is_running);
    let routes = Routes::read().map_err(netlink_error)?;
    let mut forms: BTreeMap<IpAddr, AddressForm> =
        inferred(&imported, &[]).into_iter().flat_map(|instance| instance.addresses).collect();
    forms.extend(frozen.iter().flat_map(|frozen| &frozen.forms));
    let services = match &frozen {
        Some(frozen) => frozen.table.clone(),
        None => match agent.status(STATUS_LIMIT).await {
            Some(status) => table(&without_down(&imported, &status)),
            None => table(&imported),
        },
    };
    // Only one of the two programs can have the link with a virtual MAC.
    if !is_running && held().await.map_err(netlink_error)?.iter().any(has_virtual_mac) {
        agent.stop().await?;
    }
    // keepalived never reads the table back, so nothing may change it once keepalived runs. A new
    // worker finds this stage and leaves the kernel alone.
    agent.set_stage(&TakeoverStage::Wait)?;
    if is_running {
        agent.kill().await?
    } else {
        agent.kill_worker().await?
    }
    // From here on, an error must not keep keepalived from resuming.
    let mut warnings = Vec::new();
    let lo_vips =
        if record.vip_copies.is_empty() { record.lo_vips.clone() } else { BTreeSet::new() };
    let handed = lvs_reconcile::hand_back(&agent.config.data_dir, services, lo_vips);
    warnings.extend(handed.await.err().map(|error| with_sources(&error)));
    if !is_running {
        // Read before keepalived starts, since it removes the VIPs for a moment.
        let groups = held().await.unwrap_or_default();
        if let Err(mut failure) = record.keepalived.start().await {
            agent.clear_stage()?;
            if agent.guard().is_none() {
                agent.restart().await?;
            }
            failure.lines.push("the agent keeps serving".to_owned());
            return Err(failure);
        }
        sleep(groups.iter().map(master_down).max().unwrap_or_default()).await;
        if let Ok(Some(parent)) = record.keepalived.process() {
            let instances = dump::ask(parent.pid).await.unwrap_or_default();
            forms.extend(instances.into_iter().flat_map(|instance| instance.addresses));
        }
        agent.kill().await?;
    }
    let disowned = guard::disown_vips(&agent.config.data_dir);
    warnings.extend(disowned.err().map(|error| with_sources(&error)));
    for copy in &record.vip_copies {
        warnings.extend(copy.restore(&netlink).await.err().map(|error| with_sources(&error)));
    }
    let kept = async {
        delete_stale_virtual_links(&netlink).await?;
        let (kept, taken): (Vec<_>, Vec<_>) = held().await?.into_iter().partition(|group| {
            let was_held = |frozen: &Frozen| !group.addresses.is_disjoint(&frozen.addresses);
            frozen.as_ref().is_none_or(was_held)
        });
        // keepalived resumes as BACKUP of these.
        for group in &taken {
            remove_addresses(&netlink, group).await?;
        }
        let rejected = leave_as_keepaliveds(&netlink, &kept, &forms, &routes).await?;
        Ok::<_, AddressError>((kept, rejected))
    };
    let (groups, rejected) = kept.await.unwrap_or_else(|error| (Vec::new(), vec![error]));
    warnings.extend(rejected.iter().map(|error| with_sources(error)));
    record.keepalived.resume()?;
    for group in unadvertised(groups).await {
        let removed = remove_addresses(&netlink, &group).await;
        warnings.extend(removed.err().map(|error| with_sources(&error)));
        warnings.push(format!("keepalived has not become MASTER of {}: see its log", group.name));
    }
    Ok(warnings)
}

/// Gives the addresses and routes of `groups` keepalived's form, and removes the agent's other
/// routes. `routes` are those from before the undo. Returns the routes that the kernel rejects.
async fn leave_as_keepaliveds(
    netlink: &Addresses,
    groups: &[VipGroup],
    forms: &BTreeMap<IpAddr, AddressForm>,
    routes: &Routes,
) -> Result<Vec<AddressError>, AddressError> {
    let mut installed = netlink.list().await?;
    installed.retain(|found| groups.iter().any(|group| is_placed(group, found)));
    let vips = installed
        .iter()
        .filter_map(|found| Some(((found.index, found.address), *forms.get(&found.address)?)));
    make_permanent(netlink, &vips.collect()).await?;
    remove_stale_routing_entries(netlink).await?;
    if groups.is_empty() {
        return Ok(Vec::new());
    }
    let own: Vec<_> = groups.iter().flat_map(|group| &group.routing.routes).collect();
    routes.restore(netlink, &own, Heir::Keepalived).await
}

fn has_virtual_mac(group: &VipGroup) -> bool {
    group.virtual_mac().is_some()
}

/// The time after which a starting keepalived is MASTER, with a margin: three intervals and the
/// skew.
fn master_down(group: &VipGroup) -> Duration {
    let interval = group.vrrp.as_ref().map_or(Duration::ZERO, |instance| instance.interval);
    interval * 4 + Duration::from_secs(1)
}

/// Returns the groups for which keepalived sends no advertisement. Another router takes them over.
async fn unadvertised(mut groups: Vec<VipGroup>) -> Vec<VipGroup> {
    let Ok(mut listener) = VrrpTaps::open(&groups) else { return Vec::new() };
    let deadline = Instant::now() + groups.iter().map(master_down).max().unwrap_or_default();
    while !groups.is_empty() && Instant::now() < deadline {
        sleep(POLL).await;
        let heard = listener.read();
        groups.retain(|group| !heard.for_group(group).any(|packet| packet.is_sent));
    }
    groups
}

async fn remove_addresses(netlink: &Addresses, group: &VipGroup) -> Result<(), AddressError> {
    for (interface, address) in group.placements() {
        let _secondaries = PromoteSecondaries::enable(interface)?;
        netlink.remove_any(interface, address).await?;
    }
    Ok(())
}

/// Removes this node from its cluster and stops the agent, which no longer touches the kernel.
/// Returns a warning if the other members were not told.
async fn leave(agent: &LocalAgent) -> Result<Option<String>, CommandFailure> {
    let data_dir = &agent.config.data_dir;
    let is_member = || !matches!(NodeIdentity::load(data_dir), Ok(None));
    let mut why = "it was still joining".to_owned();
    if is_member() {
        let left = async {
            if agent.status(STATUS_LIMIT).await.is_none() {
                agent.restart().await?;
            }
            let deadline = Instant::now() + LEAVE_LIMIT;
            wait_for(agent, deadline, lacks_membership).await?;
            loop {
                match agent.client.leave(&LeaveRequest { force: false, confirmed: true }).await {
                    Err(ClientError::Refused { code: 409 | 502..=504, .. })
                        if Instant::now() < deadline =>
                    {
                        sleep(POLL * 5).await;
                    }
                    result => return result.map_err(CommandFailure::from),
                }
            }
        };
        why = left.await.err().map_or(why, |failure| failure.lines.join("; "));
    }
    agent.stop().await?;
    if !is_member() {
        return Ok(None);
    }
    NodeIdentity::remove_all(data_dir)
        .map_err(|error| failed("cannot leave the cluster", &error))?;
    let node = &agent.config.node;
    Ok(Some(format!(
        "the cluster was not told that {node} has left ({why}): run `lvs-agent node remove {node}` \
         on another director, or `lvs-agent leave --force` on the remaining nodes"
    )))
}
