//! Replaces a frozen keepalived with the agent, and kills keepalived once that is proved to work.

use super::{
    advertisements::VrrpTaps,
    agent::LocalAgent,
    compare::{ComparedTable, Kernel, master_of},
    failure::{failed, failure},
    keepalived,
    pair::NameMapping,
    proof::{ADOPT_LIMIT, Consequence, Proof, ProofGap, RECONCILE_LIMIT},
    running::RunningRouters,
    survey::Survey,
};
use crate::kernel::{self as leftovers, AddressForm, Heir, Routes};
use lvs_api::{CommandFailure, Status};
use lvs_base::errors::with_sources;
use lvs_kernel::io::address::{AddressError, Addresses};
use lvs_model::{VipGroup, VipName, state::RuleSet};
use lvs_vip::guard::TakeoverStage;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    time::Duration,
};
use tokio::time::{Instant, sleep};

const POLL: Duration = Duration::from_millis(100);
/// An adopted group that is lost again shows within this time.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// The state that a frozen keepalived expects when it resumes.
pub(super) struct Frozen {
    pub(super) table: ComparedTable,
    /// The VIPs that were on this machine.
    pub(super) addresses: BTreeSet<IpAddr>,
    pub(super) forms: BTreeMap<IpAddr, AddressForm>,
}

/// The adopted groups, and warnings.
pub(super) struct Swapped {
    pub(super) master_of: BTreeSet<VipName>,
    pub(super) warnings: Vec<String>,
}

fn netlink_error(error: AddressError) -> CommandFailure {
    failed("cannot take over keepalived's addresses", &error)
}

/// Freezes keepalived, lets the agent adopt its VIPs, and then kills it. A keepalived that is asked
/// to stop would remove its addresses and IPVS services. Sets `frozen` for a rollback.
pub(super) async fn swap(
    (survey, running): (&Survey, &RunningRouters),
    agent: &LocalAgent,
    rules: &RuleSet,
    force: bool,
    frozen: &mut Option<Frozen>,
) -> Result<Swapped, CommandFailure> {
    let netlink = Addresses::open().map_err(netlink_error)?;
    let mut listener = VrrpTaps::open(rules.vips.values())?;
    let mut proof = Proof::new(running, rules);
    let table = Kernel::read().await?.table;
    survey.keepalived.freeze().await?;
    let addresses = netlink.list().await.map_err(netlink_error)?;
    let held = master_of(rules, &addresses);
    let adopted = proof.master_of();
    let groups = held.iter().filter_map(|name| rules.vips.get(name));
    let addresses = groups.flat_map(|group| group.addresses.clone()).collect();
    *frozen = Some(Frozen { table, addresses, forms: running.address_forms() });
    let has_addresses =
        |name: &&VipName| rules.vips.get(*name).is_some_and(|it| !it.addresses.is_empty());
    if let Some(name) = held.symmetric_difference(&adopted).find(has_addresses) {
        return Err(failure(format!("{name} has just moved: repeat the takeover")));
    }
    for group in survey.imported.vips.values() {
        leftovers::delete_keepalived_link(&netlink, group).await.map_err(netlink_error)?;
    }
    // The packets so far are keepalived's.
    listener.read();
    agent.set_stage(&TakeoverStage::Adopt(adopted.clone()))?;
    let started = Instant::now();
    let mut doubts = loop {
        sleep(POLL).await;
        let status = agent.status(ADOPT_LIMIT).await;
        let waited = started.elapsed();
        let doubts = match &status {
            None => vec![rollback("it does not respond".to_owned(), ADOPT_LIMIT)],
            Some(status) => {
                let mut doubts = proof.doubts(status, &listener.read(), waited);
                doubts.extend(unprogrammed(status).map(|why| rollback(why, RECONCILE_LIMIT)));
                doubts
            }
        };
        refuse(doubts.iter().filter(|doubt| waited >= doubt.limit), force)?;
        if waited >= SETTLE_TIME && doubts.iter().all(|doubt| waited >= doubt.limit) {
            break doubts;
        }
    };
    let routes = Routes::read().map_err(netlink_error)?;
    doubts.extend(routes.changed().into_iter().map(|(to, former, own)| ProofGap {
        why: format!("its route to {to} has `{own}` instead of `{former}` as next hop and source"),
        limit: Duration::ZERO,
        weight: Consequence::Forceable,
    }));
    refuse(doubts.iter(), force)?;
    survey.keepalived.kill().await?;
    let accepted = doubts.into_iter().filter(|doubt| doubt.weight != Consequence::Wait);
    let mut warnings: Vec<String> = accepted.map(|doubt| doubt.why).collect();
    let groups: Vec<&VipGroup> = adopted.iter().filter_map(|name| rules.vips.get(name)).collect();
    let former = NameMapping::between(rules, &survey.imported).renamed(&survey.imported);
    warnings.extend(remove_leftovers(&netlink, &former, &groups, &routes).await);
    Ok(Swapped { master_of: adopted, warnings })
}

fn rollback(why: String, limit: Duration) -> ProofGap {
    ProofGap { why, limit, weight: Consequence::Rollback }
}

fn refuse<'a>(
    mut doubts: impl Iterator<Item = &'a ProofGap>,
    force: bool,
) -> Result<(), CommandFailure> {
    let fatal = doubts.find(|doubt| match doubt.weight {
        Consequence::Rollback => true,
        Consequence::Forceable => !force,
        Consequence::Wait | Consequence::Warning => false,
    });
    fatal
        .map_or(Ok(()), |doubt| Err(failure(format!("the agent did not take over: {}", doubt.why))))
}

fn unprogrammed(status: &Status) -> Option<String> {
    let own = status.nodes.iter().find(|node| node.name == status.this);
    let revisions = own.zip(status.cluster.as_ref());
    let is_done = revisions.is_some_and(|(own, cluster)| own.revision >= cluster.revision);
    (!is_done).then(|| format!("it has not programmed IPVS ({})", status.problems.join("; ")))
}

/// Removes what a stopping keepalived would have removed and the agent has replaced. `former` is
/// keepalived's configuration, with the cluster's names. Returns warnings.
async fn remove_leftovers(
    netlink: &Addresses,
    former: &RuleSet,
    adopted: &[&VipGroup],
    routes: &Routes,
) -> Vec<String> {
    let instances: Vec<&VipGroup> =
        adopted.iter().filter_map(|group| former.vips.get(&group.name)).collect();
    let replaced = async {
        leftovers::remove_keepalived_routing(netlink, &instances).await?;
        let own = adopted.iter().flat_map(|group| &group.routing.routes);
        let of_ipv6: Vec<_> = own.filter(|route| route.to.address.is_ipv6()).collect();
        routes.restore(netlink, &of_ipv6, Heir::Agent).await
    };
    let warnings = match replaced.await {
        Ok(rejected) => rejected.iter().map(|error| with_sources(error)).collect(),
        Err(error) => vec![format!("keepalived's routes remain: {}", with_sources(&error))],
    };
    // Another keepalived may use the same tables. Without nftables there are none.
    if keepalived::running().is_ok_and(|others| others.is_empty()) {
        leftovers::remove_keepalived_tables().ok();
    }
    warnings
}
