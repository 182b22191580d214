//! Adds and removes VIPs on a dedicated thread, because these requests block while another program
//! holds the kernel's `rtnl_lock`. Logs every VIP change.

use super::{
    kernel_thread::{Answers, Done, start},
    mailbox::Mailbox,
    routing::Routing,
    sweep::sweep,
    vip_file::Placed,
    virtual_links::VirtualLinks,
};
use lvs_base::{errors::with_sources, io::memory::page_faults, clock::{BootClock, BootInstant, Clock}, repeats::Repeats};
use crate::guard::{effect::{Effect, HeldBy}, kernel_queue::KernelQueue, leases::LeaseEvent, placement::{Placement, VirtualLink}, protocol::AddressDrift, strays::Stray};
use lvs_dataplane::kernel::io::{address::{AddressError, Addresses, ForLease, lifetime}, changes, secondaries::Secondaries};
use lvs_model::VipName;
use std::{collections::BTreeSet, mem::take, net::IpAddr, time::Duration};
use tokio::{runtime::Runtime, sync::oneshot};

/// A request to the address thread.
#[derive(Debug)]
pub enum Request {
    /// [`Effect::Install`] or [`Effect::Remove`].
    Effect {
        /// Sequence number, returned in the completion.
        number: u64,
        effect: Effect,
        /// Extra address lifetime beyond the lease.
        spare: Duration,
    },
    /// Remove an address that another program added.
    Stray(Stray),
    /// Dump all interfaces and addresses.
    List,
    /// Remove a previous guard's leftovers.
    Sweep(Placed, oneshot::Sender<Result<(), AddressError>>),
    /// Remove the remaining addresses in a final attempt.
    TakeOff(BTreeSet<Placement>, oneshot::Sender<Result<(), AddressError>>),
}

/// Starts the thread. `runtime` drives only the netlink socket of `addresses`.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn start_addresses(
    runtime: Runtime,
    addresses: Addresses,
    answers: Answers,
) -> std::io::Result<Mailbox<KernelQueue<Request>>> {
    let mailbox = Mailbox::<KernelQueue<Request>>::default();
    let requests = mailbox.clone();
    let mut placer = Placer {
        addresses,
        links: VirtualLinks::default(),
        routing: Routing::default(),
        failing: Repeats::default(),
        put_back: Vec::new(),
    };
    start("guard-addresses", answers, move |answers| {
        loop {
            // Addresses have priority. Routes and links are handled only while the queue is empty.
            let request =
                if placer.has_rest() { requests.change(KernelQueue::take) } else { Some(requests.wait(KernelQueue::take)) };
            let Some(request) = request else {
                runtime.block_on(placer.settle_one());
                continue;
            };
            let done = runtime.block_on(placer.answer(request));
            let put_back = take(&mut placer.put_back).into_iter().map(Done::PutBack);
            // Send outside the runtime, where blocking is allowed.
            done.into_iter().chain(put_back).for_each(|done| answers.give(done));
        }
    })?;
    Ok(mailbox)
}

/// The operation that failed, for log throttling.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Doing {
    Taking,
    LettingGo,
}

struct Placer {
    addresses: Addresses,
    links: VirtualLinks,
    routing: Routing,
    /// Throttles repeated failures in the log.
    failing: Repeats<(VipName, Doing)>,
    /// Drift to report after the completion.
    put_back: Vec<AddressDrift>,
}

/// Log fields of an installation.
struct Holding {
    epoch: u64,
    fresh: bool,
    by: HeldBy,
}

impl Placer {
    /// Returns true if routes, rules or unused links need work.
    fn has_rest(&self) -> bool {
        self.routing.is_due() || self.links.has_unused()
    }

    /// Does one piece of that work.
    async fn settle_one(&mut self) {
        if self.routing.is_due() {
            self.routing.settle_one(&self.addresses).await;
        } else {
            self.links.delete_one(&self.addresses).await;
        }
    }

    async fn answer(&mut self, request: Request) -> Option<Done> {
        match request {
            Request::Effect {
                number,
                effect: Effect::Install { group, places, link, kept, stale, until, fresh, epoch, by, ways, .. },
                spare,
            } => {
                let holding = Holding { epoch, fresh, by };
                let event = self.install(group, (&places, link.as_ref()), &kept, &stale, (until, spare), holding).await;
                let (gone, is_routine) = match &event {
                    LeaseEvent::Installed { group, left, lasts } => {
                        self.routing.is_on(group, ways, *lasts);
                        (&stale - left, stale.is_empty() && places.is_subset(&kept))
                    }
                    _ => (BTreeSet::new(), false),
                };
                Some(Done::Effect { number, event, gone, is_routine })
            }
            Request::Effect { number, effect: Effect::Remove { group, places, why, epoch }, .. } => {
                self.routing.is_off(&group);
                let event = self.remove(group, &places, why, epoch).await;
                let gone = if matches!(event, LeaseEvent::Removed(_)) { places } else { BTreeSet::new() };
                Some(Done::Effect { number, event, gone, is_routine: false })
            }
            // The event loop handles these itself.
            Request::Effect {
                effect:
                    Effect::Send { .. }
                    | Effect::Extend { .. }
                    | Effect::Close { .. }
                    | Effect::Probe { .. }
                    | Effect::Advertise { .. }
                    | Effect::Announce { .. },
                ..
            } => None,
            Request::Stray(stray) => {
                let result = self.take_off_stray(&stray).await.map_err(|error| with_sources(&error));
                Some(Done::Stray(stray, result))
            }
            Request::List => Some(Done::Listed(changes::list().map_err(|error| with_sources(&error)))),
            // A failed send means that the process is exiting.
            Request::Sweep(noted, answer) => {
                let _ = answer.send(sweep(&self.addresses, &noted).await.map(drop));
                None
            }
            Request::TakeOff(places, answer) => {
                let taken_off = self.take_off(&places).await;
                self.routing.end(&self.addresses).await;
                while self.links.has_unused() {
                    self.links.delete_one(&self.addresses).await;
                }
                let _ = answer.send(taken_off);
                None
            }
        }
    }

    async fn take_off_stray(&self, Stray { interface, address, .. }: &Stray) -> Result<(), AddressError> {
        let _secondaries = Secondaries::keep(interface)?;
        self.addresses.remove(interface, *address).await
    }

    async fn install(
        &mut self,
        group: VipName,
        (places, link): (&BTreeSet<Placement>, Option<&VirtualLink>),
        kept: &BTreeSet<Placement>,
        stale: &BTreeSet<Placement>,
        (until, spare): (BootInstant, Duration),
        Holding { epoch, fresh, by }: Holding,
    ) -> LeaseEvent {
        let begun = BootClock.now();
        let remaining = until - begun;
        if remaining.is_zero() {
            return LeaseEvent::InstallLapsed(group);
        }
        let valid_lft = remaining + spare;
        let lease = ForLease { valid_lft, until };
        let (kept, new): (Vec<_>, Vec<_>) = places.iter().partition(|place| kept.contains(place));
        let (missing, put_on) = match self.links.prepare(places, link, &self.addresses).await {
            Ok(()) => self.addresses.put_all_for(self.links.places(kept), self.links.places(new), lease).await,
            Err(error) => (Vec::new(), Err(error)),
        };
        if !missing.is_empty() {
            let places = listed(missing);
            tracing::warn!(vip = %group, epoch, places, drifted = true, "restored a VIP that another program removed");
            self.put_back.push(AddressDrift { step: format!("add {places}"), found: "nothing".to_owned() });
            self.routing.was_put_back(&group);
        }
        match put_on {
            Err(error) if error.is_lapsed() => return LeaseEvent::InstallLapsed(group),
            Err(error) => {
                let (why, about) = (with_sources(&error), (group, Doing::Taking));
                if let Some(times) = self.failing.due(&about, &why, BootClock.now()) {
                    tracing::error!(vip = %about.0, error = why, times, "cannot add the VIP; retrying");
                }
                return LeaseEvent::InstallFailed { group: about.0, why };
            }
            Ok(()) => self.failing.over(&(group.clone(), Doing::Taking)),
        };
        let left = self.take_off_stale(&group, stale).await;
        if fresh {
            let install_us = micros(BootClock.now() - begun);
            match by {
                HeldBy::Fallback => {
                    tracing::warn!(vip = %group, places = %listed(as_text(places)), install_us, "VIP acquired in fallback mode, without quorum")
                }
                HeldBy::Vrrp => {
                    tracing::info!(vip = %group, places = %listed(as_text(places)), install_us, "VIP acquired as VRRP master")
                }
                HeldBy::Lease => tracing::info!(vip = %group, epoch, places = %listed(as_text(places)), install_us, "VIP acquired"),
            }
        }
        LeaseEvent::Installed { group, lasts: begun + lifetime(valid_lft), left }
    }

    /// Returns the addresses that may remain.
    async fn take_off_stale(&mut self, group: &VipName, stale: &BTreeSet<Placement>) -> BTreeSet<Placement> {
        let about = (group.clone(), Doing::LettingGo);
        match self.take_off(stale).await {
            Ok(()) => BTreeSet::new(),
            Err(error) => {
                let why = with_sources(&error);
                if let Some(times) = self.failing.due(&about, &why, BootClock.now()) {
                    tracing::error!(vip = %group, error = why, times, "cannot remove a former VIP address; retrying");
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
    ) -> LeaseEvent {
        let (begun, faults) = (BootClock.now(), page_faults());
        if let Err(error) = self.take_off(places).await {
            let (error, about) = (with_sources(&error), (group, Doing::LettingGo));
            if let Some(times) = self.failing.due(&about, &error, BootClock.now()) {
                tracing::error!(vip = %about.0, epoch, why, error, times, "cannot remove the VIP; retrying");
            }
            return LeaseEvent::RemovalFailed(about.0);
        }
        let removal_us = micros(BootClock.now() - begun);
        let page_faults = page_faults() - faults;
        self.failing.over(&(group.clone(), Doing::LettingGo));
        match epoch {
            Some(epoch) if places.is_empty() => {
                tracing::info!(vip = %group, epoch, why, "VIP group released; no addresses to remove");
            }
            Some(epoch) => {
                tracing::info!(vip = %group, epoch, why, places = %listed(as_text(places)), removal_us, page_faults, "VIP released")
            }
            None => tracing::debug!(vip = %group, why, removal_us, "VIP confirmed absent"),
        }
        LeaseEvent::Removed(group)
    }

    /// Tries every address, even after an error.
    async fn take_off(&mut self, places: &BTreeSet<Placement>) -> Result<(), AddressError> {
        self.addresses.remove_all(self.links.places(places)).await?;
        self.links.forget(places);
        Ok(())
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

fn as_text<'a>(places: impl IntoIterator<Item = &'a Placement>) -> impl Iterator<Item = (&'a str, IpAddr)> {
    places.into_iter().map(|(interface, address)| (interface.as_str(), *address))
}

fn listed<'a>(places: impl IntoIterator<Item = (&'a str, IpAddr)>) -> String {
    let each: Vec<String> = places.into_iter().map(|(interface, address)| format!("{address} on {interface}")).collect();
    each.join(", ")
}
