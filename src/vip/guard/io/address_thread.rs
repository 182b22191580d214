//! Adds and removes VIPs on a dedicated thread, because these requests block while another program
//! holds the kernel's `rtnl_lock`. Logs every VIP change.

use super::{
    kernel_thread::{Completion, Completions, start},
    mailbox::Mailbox,
    routing::Routing,
    sweep::sweep,
    vip_file::Placed,
    virtual_links::VirtualLinks,
};
use crate::guard::{
    effect::{GuardEffect, HeldBy},
    groups::GroupEvent,
    kernel_queue::KernelQueue,
    placement::{Placement, VirtualLink},
    protocol::AddressDrift,
    unexpected_addresses::UnexpectedAddress,
};
use lvs_base::{
    clock::{BootClock, BootInstant, Clock},
    errors::with_sources,
    io::memory::page_faults,
    repeats::LogThrottles,
};
use lvs_kernel::io::{
    PromoteSecondaries,
    address::{AddressError, Addresses, LeaseLifetime, lifetime},
};
use lvs_model::{AddressOptions, VipName, host_prefix};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    net::IpAddr,
    time::Duration,
};
use tokio::{runtime::Runtime, sync::oneshot};

/// A request to the address thread.
#[derive(Debug)]
pub enum AddressRequest {
    /// [`GuardEffect::Install`] or [`GuardEffect::Remove`].
    Effect {
        /// Sequence number, returned in the completion.
        number: u64,
        effect: GuardEffect,
        /// Extra address lifetime beyond the lease.
        extra_lifetime: Duration,
    },
    /// Remove an address that another program added.
    RemoveUnexpected(UnexpectedAddress),
    /// Remove a previous guard's leftovers.
    Sweep(Placed, oneshot::Sender<Result<(), AddressError>>),
    /// Remove the remaining addresses in a final attempt.
    RemoveRemaining(BTreeSet<Placement>, oneshot::Sender<Result<(), AddressError>>),
}

/// Starts the thread. `runtime` drives only the netlink socket of `addresses`.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn start_addresses(
    runtime: Runtime,
    addresses: Addresses,
    completions: Completions,
) -> std::io::Result<Mailbox<KernelQueue<AddressRequest>>> {
    let mailbox = Mailbox::<KernelQueue<AddressRequest>>::default();
    let requests = mailbox.clone();
    let mut worker = AddressWorker {
        addresses,
        links: VirtualLinks::default(),
        options: BTreeMap::new(),
        routing: Routing::default(),
        failing: LogThrottles::default(),
        drifts: Vec::new(),
    };
    start("guard-addresses", completions, move |completions| {
        loop {
            // Addresses have priority. Routes and links are handled only while the queue is empty.
            let request = if worker.has_background_work() {
                requests.change(KernelQueue::take)
            } else {
                Some(requests.wait(KernelQueue::take))
            };
            let Some(request) = request else {
                runtime.block_on(worker.do_background_work());
                continue;
            };
            let done = runtime.block_on(worker.handle(request));
            let drifts = take(&mut worker.drifts).into_iter().map(Completion::Restored);
            // Send outside the runtime, where blocking is allowed.
            done.into_iter().chain(drifts).for_each(|done| completions.send(done));
        }
    })?;
    Ok(mailbox)
}

/// The operation that failed, for log throttling.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum AddressOperation {
    Install,
    Remove,
}

struct AddressWorker {
    addresses: Addresses,
    links: VirtualLinks,
    /// The options of installed VIPs that are not plain host addresses.
    options: BTreeMap<Placement, AddressOptions>,
    routing: Routing,
    /// Throttles repeated failures in the log.
    failing: LogThrottles<(VipName, AddressOperation)>,
    /// Drift to report after the completion.
    drifts: Vec<AddressDrift>,
}

/// Log fields of an installation.
struct HoldInfo {
    epoch: u64,
    fresh: bool,
    by: HeldBy,
}

impl AddressWorker {
    /// Returns true if routes, rules or unused links need work.
    fn has_background_work(&self) -> bool {
        self.routing.is_due() || self.links.has_unused()
    }

    /// Does one piece of that work.
    async fn do_background_work(&mut self) {
        if self.routing.is_due() {
            self.routing.apply_one(&self.addresses).await;
        } else {
            self.links.delete_one(&self.addresses).await;
        }
    }

    async fn handle(&mut self, request: AddressRequest) -> Option<Completion> {
        match request {
            AddressRequest::Effect {
                number,
                effect:
                    GuardEffect::Install {
                        group,
                        places,
                        options,
                        link,
                        kept,
                        stale,
                        until,
                        fresh,
                        epoch,
                        by,
                        routing,
                        ..
                    },
                extra_lifetime,
            } => {
                let holding = HoldInfo { epoch, fresh, by };
                let event = self
                    .install(
                        group,
                        (&places, &options, link.as_ref()),
                        &kept,
                        &stale,
                        (until, extra_lifetime),
                        holding,
                    )
                    .await;
                let (gone, is_routine) = match &event {
                    GroupEvent::Installed { group, left, valid_until } => {
                        let routing = routing.into_iter().map(|entry| self.links.locate(entry));
                        self.routing.on_installed(group, routing.collect(), *valid_until);
                        // A routed or external group is acquired without any address.
                        (&stale - left, !fresh && stale.is_empty() && places.is_subset(&kept))
                    }
                    _ => (BTreeSet::new(), false),
                };
                Some(Completion::Effect { number, event, gone, is_routine })
            }
            AddressRequest::Effect {
                number,
                effect: GuardEffect::Remove { group, places, why, epoch },
                ..
            } => {
                self.routing.on_removed(&group);
                let event = self.remove(group, &places, why, epoch).await;
                let gone =
                    if matches!(event, GroupEvent::Removed(_)) { places } else { BTreeSet::new() };
                Some(Completion::Effect { number, event, gone, is_routine: false })
            }
            // The event loop handles these itself.
            AddressRequest::Effect {
                effect:
                    GuardEffect::Send { .. }
                    | GuardEffect::Extend { .. }
                    | GuardEffect::Close { .. }
                    | GuardEffect::Probe { .. }
                    | GuardEffect::Solicit { .. }
                    | GuardEffect::Advertise { .. }
                    | GuardEffect::Announce { .. },
                ..
            } => None,
            AddressRequest::RemoveUnexpected(unexpected) => {
                let result =
                    self.remove_unexpected(&unexpected).await.map_err(|error| with_sources(&error));
                Some(Completion::UnexpectedRemoved(unexpected, result))
            }
            // A failed send means that the process is exiting.
            AddressRequest::Sweep(recorded, answer) => {
                let _ = answer.send(sweep(&self.addresses, &recorded).await.map(drop));
                None
            }
            AddressRequest::RemoveRemaining(places, answer) => {
                let removed = self.remove_all(&places).await;
                self.routing.end(&self.addresses).await;
                while self.links.has_unused() {
                    self.links.delete_one(&self.addresses).await;
                }
                let _ = answer.send(removed);
                None
            }
        }
    }

    async fn remove_unexpected(
        &self,
        UnexpectedAddress { interface, address, .. }: &UnexpectedAddress,
    ) -> Result<(), AddressError> {
        let _secondaries = PromoteSecondaries::enable(interface)?;
        self.addresses.remove_any(interface, *address).await
    }

    async fn install(
        &mut self,
        group: VipName,
        (places, options, link): (
            &BTreeSet<Placement>,
            &BTreeMap<IpAddr, AddressOptions>,
            Option<&VirtualLink>,
        ),
        kept: &BTreeSet<Placement>,
        stale: &BTreeSet<Placement>,
        (until, extra_lifetime): (BootInstant, Duration),
        HoldInfo { epoch, fresh, by }: HoldInfo,
    ) -> GroupEvent {
        let started = BootClock.now();
        let remaining = until - started;
        if remaining.is_zero() {
            return GroupEvent::InstallExpired(group);
        }
        let valid_lft = remaining + extra_lifetime;
        let lease = LeaseLifetime { valid_lft, until };
        // The kernel cannot change the options of an address, so it is removed and added again.
        let is_changed = |place: &&Placement| {
            (kept.contains(place) || self.options.contains_key(*place))
                && self.options.get(*place) != options.get(&place.1)
        };
        let changed: BTreeSet<Placement> = places.iter().filter(is_changed).cloned().collect();
        let (kept, new): (Vec<_>, Vec<_>) =
            places.iter().partition(|place| kept.contains(place) && !changed.contains(place));
        let prepared = match self.remove_all(&changed).await {
            Ok(()) => self.links.prepare(places, link, &self.addresses).await,
            Err(error) => Err(error),
        };
        let (missing, added) = match prepared {
            Ok(()) => {
                let with_options =
                    |place: &Placement| Some((place.clone(), options.get(&place.1)?.clone()));
                self.options.extend(places.iter().filter_map(with_options));
                let kept = self.links.places(kept);
                let new = self.links.places(new);
                self.addresses.install_all_for(kept, new, options, lease).await
            }
            Err(error) => (Vec::new(), Err(error)),
        };
        if !missing.is_empty() {
            let places = format_places(missing);
            tracing::warn!(
                vip = %group, epoch, places, drifted = true,
                "restored a VIP that another program removed"
            );
            self.drifts
                .push(AddressDrift { step: format!("add {places}"), found: "nothing".to_owned() });
            self.routing.on_restored(&group);
        }
        match added {
            Err(error) if error.is_lease_expired() => return GroupEvent::InstallExpired(group),
            Err(error) => {
                let why = with_sources(&error);
                let key = (group, AddressOperation::Install);
                if let Some(times) = self.failing.due(&key, &why, BootClock.now()) {
                    tracing::error!(
                        vip = %key.0, error = why, times,
                        "cannot add the VIP; retrying"
                    );
                }
                return GroupEvent::InstallFailed { group: key.0, why };
            }
            Ok(()) => self.failing.clear(&(group.clone(), AddressOperation::Install)),
        };
        let left = self.remove_stale(&group, stale).await;
        if fresh {
            let install_us = micros(BootClock.now() - started);
            match by {
                HeldBy::Fallback => {
                    tracing::warn!(
                        vip = %group, places = %format_places(borrowed(places)), install_us,
                        "VIP acquired in fallback mode, without quorum"
                    )
                }
                HeldBy::Vrrp => {
                    tracing::info!(
                        vip = %group, places = %format_places(borrowed(places)), install_us,
                        "VIP acquired as VRRP master"
                    )
                }
                HeldBy::Lease => {
                    tracing::info!(
                        vip = %group, epoch, places = %format_places(borrowed(places)), install_us,
                        "VIP acquired"
                    )
                }
            }
        }
        GroupEvent::Installed { group, valid_until: started + lifetime(valid_lft), left }
    }

    /// Returns the addresses that may remain.
    async fn remove_stale(
        &mut self,
        group: &VipName,
        stale: &BTreeSet<Placement>,
    ) -> BTreeSet<Placement> {
        let key = (group.clone(), AddressOperation::Remove);
        match self.remove_all(stale).await {
            Ok(()) => BTreeSet::new(),
            Err(error) => {
                let why = with_sources(&error);
                if let Some(times) = self.failing.due(&key, &why, BootClock.now()) {
                    tracing::error!(
                        vip = %group, error = why, times,
                        "cannot remove a former VIP address; retrying"
                    );
                }
                stale.clone()
            }
        }
    }

    async fn remove(
        &mut self,
        group: VipName,
        places: &BTreeSet<Placement>,
        why: &'static str,
        epoch: Option<u64>,
    ) -> GroupEvent {
        let started = BootClock.now();
        let faults = page_faults();
        if let Err(error) = self.remove_all(places).await {
            let error = with_sources(&error);
            let key = (group, AddressOperation::Remove);
            if let Some(times) = self.failing.due(&key, &error, BootClock.now()) {
                tracing::error!(
                    vip = %key.0, epoch, why, error, times,
                    "cannot remove the VIP; retrying"
                );
            }
            return GroupEvent::RemovalFailed(key.0);
        }
        let removal_us = micros(BootClock.now() - started);
        let page_faults = page_faults() - faults;
        self.failing.clear(&(group.clone(), AddressOperation::Remove));
        match epoch {
            Some(epoch) if places.is_empty() => {
                tracing::info!(
                    vip = %group, epoch, why,
                    "VIP group released; no addresses to remove"
                );
            }
            Some(epoch) => {
                tracing::info!(
                    vip = %group,
                    epoch,
                    why,
                    places = %format_places(borrowed(places)),
                    removal_us,
                    page_faults,
                    "VIP released"
                )
            }
            None => tracing::debug!(vip = %group, why, removal_us, "VIP confirmed absent"),
        }
        GroupEvent::Removed(group)
    }

    /// Tries every address, even after an error.
    async fn remove_all(&mut self, places: &BTreeSet<Placement>) -> Result<(), AddressError> {
        let with_prefix =
            self.links.places(places).zip(places).map(|((device, address), place)| {
                let prefix = self.options.get(place).and_then(|options| options.prefix);
                (device, address, prefix.unwrap_or(host_prefix(&address)))
            });
        self.addresses.remove_all(with_prefix).await?;
        self.options.retain(|place, _| !places.contains(place));
        self.links.forget(places);
        Ok(())
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn borrowed<'a>(
    places: impl IntoIterator<Item = &'a Placement>,
) -> impl Iterator<Item = (&'a str, IpAddr)> {
    places.into_iter().map(|(interface, address)| (interface.as_str(), *address))
}

fn format_places<'a>(places: impl IntoIterator<Item = (&'a str, IpAddr)>) -> String {
    let each: Vec<String> = places
        .into_iter()
        .map(|(interface, address)| format!("{address} on {interface}"))
        .collect();
    each.join(", ")
}
