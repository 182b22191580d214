//! A voter's promises. Each group name and each address is promised to at most one node.

use crate::lease::{
    message::{BatchId, HolderIncarnation, RefusalReason, Round},
    renewal_batch::BatchHasher,
    rule_toggles::RuleToggles,
};
use lvs_base::clock::BootInstant;
use lvs_model::{MembershipId, NodeId, VipName};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

/// Limit on the addresses promised for one group: one request's worth, plus as many again from
/// earlier incarnations of its holder.
const MAX_ADDRESSES: usize = 1024;

/// The content of a `LeaseMessage::Request`, with its sender.
pub(super) struct LeaseRequest {
    pub from: NodeId,
    pub round: Round,
    pub incarnation: HolderIncarnation,
    pub membership: MembershipId,
    pub ttl: Duration,
    pub addresses: Arc<BTreeSet<IpAddr>>,
    pub pre_vote: bool,
    pub epoch: u64,
}

/// A batched renewal request, with its sender.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchRequest {
    pub from: NodeId,
    pub round: Round,
    pub ttl: Duration,
    pub batch: BatchId,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Promises {
    groups: BTreeMap<VipName, GroupRecord>,
    /// Index from an address to the groups whose promises contain it.
    by_address: BTreeMap<IpAddr, BTreeSet<VipName>>,
    /// Cached batch id per node. Removed whenever that node's promises change.
    batch_ids: BTreeMap<NodeId, CachedBatch>,
}

#[derive(Clone, Debug, Default)]
struct GroupRecord {
    promise: Option<Promise>,
    last_rounds: BTreeMap<NodeId, Round>,
    epoch: u64,
}

/// A grant. Until it expires, neither the group nor its addresses go to another node.
#[derive(Clone, Debug)]
struct Promise {
    holder: NodeId,
    round: Round,
    incarnation: HolderIncarnation,
    expiry: PromiseExpiry,
    /// An address expires with the promise, or earlier if it has left the group.
    addresses: BTreeMap<IpAddr, PromiseExpiry>,
}

#[derive(Clone, Copy, Debug)]
struct PromiseExpiry {
    until: BootInstant,
    /// Expiry of grants to other incarnations of the holder. The current incarnation cannot release
    /// the promise before then.
    other_incarnations_until: BootInstant,
}

impl PromiseExpiry {
    /// `before` is the expiry being renewed.
    fn renewed(
        until: BootInstant,
        before: Option<PromiseExpiry>,
        same_incarnation: bool,
        toggles: RuleToggles,
    ) -> Self {
        let Some(before) = before else {
            return Self { until, other_incarnations_until: BootInstant::default() };
        };
        let other_incarnations_until =
            if same_incarnation { before.other_incarnations_until } else { before.until };
        Self {
            until: if toggles.max_of_until { until.max(before.until) } else { until },
            other_incarnations_until,
        }
    }

    fn released(self) -> Self {
        Self { until: self.other_incarnations_until, ..self }
    }
}

/// The cached batch id of the promises to one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct CachedBatch {
    id: BatchId,
    /// Number of groups hashed. A different count shows that a promise has expired since.
    groups: usize,
}

/// An address promised to another node for a different group.
struct Taken {
    by: NodeId,
    until: BootInstant,
}

impl Promises {
    /// The holder and expiry of a group's last promise, which may have expired.
    pub fn last_promise(&self, group: &VipName) -> Option<(NodeId, BootInstant)> {
        self.groups
            .get(group)?
            .promise
            .as_ref()
            .map(|promise| (promise.holder, promise.expiry.until))
    }

    /// Returns true if `node` has an unexpired promise for the group.
    pub fn is_promised_to(&self, node: NodeId, group: &VipName, now: BootInstant) -> bool {
        self.last_promise(group).is_some_and(|(holder, until)| holder == node && until > now)
    }

    #[cfg(test)]
    pub fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.by_address.is_empty()
    }

    /// The highest epoch seen for a group.
    pub fn epoch(&self, group: &VipName) -> Option<u64> {
        self.groups.get(group).map(|record| record.epoch)
    }

    /// Drops groups and candidates that are no longer configured. Unexpired promises stay, and
    /// carry their holder's last round.
    pub fn retain_configured(
        &mut self,
        candidates: &BTreeMap<VipName, Vec<NodeId>>,
        now: BootInstant,
    ) {
        self.batch_ids.clear();
        self.groups.retain(|group, record| {
            let allowed = candidates.get(group).map_or(&[][..], Vec::as_slice);
            record.last_rounds.retain(|node, _| allowed.contains(node));
            record.promise.take_if(|promise| promise.expiry.until <= now);
            record.promise.is_some() || !allowed.is_empty()
        });
        self.by_address.retain(|address, groups| {
            groups.retain(|group| {
                self.groups.get(group).is_some_and(|record| record.has_promised(*address))
            });
            !groups.is_empty()
        });
    }

    /// Records a request's round and epoch. If `enforced`, refuses a round that is not higher than
    /// the last.
    pub fn record_round(
        &mut self,
        group: &VipName,
        request: &LeaseRequest,
        enforced: bool,
    ) -> Result<(), RefusalReason> {
        let record = self.groups.entry(group.clone()).or_default();
        record.epoch = record.epoch.max(request.epoch);
        let promised = record
            .promise
            .as_ref()
            .filter(|promise| promise.holder == request.from)
            .map(|promise| promise.round);
        let last = record.last_rounds.get(&request.from).copied().max(promised);
        record.last_rounds.insert(request.from, request.round.max(last.unwrap_or(0)));
        match last {
            Some(last) if request.round <= last && enforced => {
                Err(RefusalReason::OldRound { last })
            }
            _ => Ok(()),
        }
    }

    /// Promises the group and its free addresses, and returns the withheld ones.
    ///
    /// During a configuration transition, current owners come first: a node that has none of the
    /// requested addresses gets nothing if another node has any.
    pub fn grant(
        &mut self,
        group: &VipName,
        request: &LeaseRequest,
        in_transition: bool,
        toggles: RuleToggles,
        now: BootInstant,
    ) -> Result<BTreeSet<IpAddr>, RefusalReason> {
        let running = self.running(group, now);
        if let Some(promise) = running.filter(|promise| promise.holder != request.from) {
            return Err(RefusalReason::Held {
                by: promise.holder,
                remaining: promise.expiry.until - now,
            });
        }
        let taken =
            if toggles.by_address { self.taken(group, request, now) } else { BTreeMap::new() };
        let has_some = || {
            request.addresses.iter().any(|address| self.has_address(request.from, *address, now))
        };
        let goes_first = running.is_some()
            || (taken.len() < request.addresses.len() && (!in_transition || has_some()));
        if let Some(first_free) =
            taken.values().min_by_key(|taken| taken.until).filter(|_| !goes_first)
        {
            return Err(RefusalReason::Held {
                by: first_free.by,
                remaining: first_free.until - now,
            });
        }
        let lacking: BTreeSet<IpAddr> = taken.into_keys().collect();
        if !request.pre_vote && !self.try_renew_in_place(group, request, &lacking, toggles, now) {
            let running = self.running(group, now);
            let promise = Promise::renewed(running, request, &lacking, toggles, now);
            if promise.addresses.len() > MAX_ADDRESSES {
                return Err(RefusalReason::Held {
                    by: request.from,
                    remaining: promise.expiry.until - now,
                });
            }
            self.replace(group, promise);
        }
        Ok(lacking)
    }

    pub fn release(
        &mut self,
        group: &VipName,
        from: NodeId,
        (round, incarnation): (Round, HolderIncarnation),
        toggles: RuleToggles,
        now: BootInstant,
    ) {
        let Some(record) = self.groups.get_mut(group) else { return };
        self.batch_ids.remove(&from);
        let any_incarnation = !toggles.same_incarnation;
        let ended = record.promise.take_if(|promise| {
            let released = promise.holder == from
                && promise.round <= round
                && (promise.incarnation == incarnation || any_incarnation);
            if released {
                promise.expiry = promise.expiry.released();
                promise.addresses.values_mut().for_each(|expiry| *expiry = expiry.released());
            }
            released && (promise.expiry.until <= now || any_incarnation)
        });
        // A request of this round that arrives after its release must be refused: no holder would
        // use that promise.
        if let Some(last) = record.last_rounds.get_mut(&from) {
            *last = round.max(*last);
        }
        for address in ended.into_iter().flat_map(|promise| promise.addresses.into_keys()) {
            self.forget_address(address, group);
        }
    }

    fn running(&self, group: &VipName, now: BootInstant) -> Option<&Promise> {
        self.groups.get(group)?.promise.as_ref().filter(|promise| promise.expiry.until > now)
    }

    /// Fast path for the usual renewal, which changes only the round and expiry.
    fn try_renew_in_place(
        &mut self,
        group: &VipName,
        request: &LeaseRequest,
        lacking: &BTreeSet<IpAddr>,
        toggles: RuleToggles,
        now: BootInstant,
    ) -> bool {
        let is_same = |promise: &&mut Promise| {
            let same_node = promise.holder == request.from
                && promise.incarnation == request.incarnation
                && promise.expiry.until > now;
            same_node && lacking.is_empty() && promise.addresses.keys().eq(request.addresses.iter())
        };
        let Some(promise) =
            self.groups.get_mut(group).and_then(|record| record.promise.as_mut()).filter(is_same)
        else {
            return false;
        };
        promise.renew_in_place(request.round, now + toggles.promise_duration(request.ttl), toggles);
        true
    }

    fn replace(&mut self, group: &VipName, promise: Promise) {
        for address in promise.addresses.keys() {
            self.by_address.entry(*address).or_default().insert(group.clone());
        }
        self.batch_ids.remove(&promise.holder);
        let Some(record) = self.groups.get_mut(group) else { return };
        let gone = |before: &Promise| -> Vec<IpAddr> {
            before
                .addresses
                .keys()
                .copied()
                .filter(|address| !promise.addresses.contains_key(address))
                .collect()
        };
        let gone = record.promise.as_ref().map_or_default(gone);
        record.promise = Some(promise);
        for address in gone {
            self.forget_address(address, group);
        }
    }

    fn forget_address(&mut self, address: IpAddr, group: &VipName) {
        if let Some(groups) = self.by_address.get_mut(&address) {
            groups.remove(group);
            if groups.is_empty() {
                self.by_address.remove(&address);
            }
        }
    }

    /// The requested addresses that other nodes have under other groups.
    fn taken(
        &self,
        group: &VipName,
        request: &LeaseRequest,
        now: BootInstant,
    ) -> BTreeMap<IpAddr, Taken> {
        let taken = |address: &IpAddr| {
            let others = self
                .promises_containing(*address, now)
                .filter(|(other, promise, _)| *other != group && promise.holder != request.from);
            let last = others.max_by_key(|(_, _, until)| *until)?;
            Some((*address, Taken { by: last.1.holder, until: last.2 }))
        };
        request.addresses.iter().filter_map(taken).collect()
    }

    fn has_address(&self, node: NodeId, address: IpAddr, now: BootInstant) -> bool {
        self.promises_containing(address, now).any(|(_, promise, _)| promise.holder == node)
    }

    /// The unexpired promises that contain `address`, with its expiry.
    fn promises_containing(
        &self,
        address: IpAddr,
        now: BootInstant,
    ) -> impl Iterator<Item = (&VipName, &Promise, BootInstant)> {
        let groups = self.by_address.get(&address).into_iter().flatten();
        groups.filter_map(move |group| {
            let promise = self.groups.get(group)?.promise.as_ref()?;
            let until = promise.addresses.get(&address)?.until;
            (until > now).then_some((group, promise, until))
        })
    }

    // --- Batched renewal ---

    /// Renews all unexpired promises to the sender, or none, as per-group requests in this round
    /// would. `may_hold` checks that the sender is still eligible for a group. Returns true if they
    /// were renewed.
    pub fn renew_all(
        &mut self,
        request: BatchRequest,
        may_hold: impl Fn(&VipName) -> bool,
        toggles: RuleToggles,
        now: BootInstant,
    ) -> bool {
        let runs =
            |promise: &&Promise| promise.holder == request.from && promise.expiry.until > now;
        let mut groups = 0;
        for (group, record) in &self.groups {
            let Some(promise) = record.promise.as_ref().filter(runs) else { continue };
            let last =
                record.last_rounds.get(&request.from).copied().unwrap_or(0).max(promise.round);
            let is_old = request.round <= last && toggles.old_rounds;
            if is_old
                || !may_hold(group)
                || promise.addresses.values().any(|expiry| expiry.until <= now)
            {
                return false;
            }
            groups += 1;
        }
        let is_whole = groups > 0 && self.batch_id(request.from, groups, now) == request.batch;
        if !is_whole && toggles.whole_batch {
            return false;
        }
        let until = now + toggles.promise_duration(request.ttl);
        for record in self.groups.values_mut() {
            let runs = |promise: &&mut Promise| {
                promise.holder == request.from && promise.expiry.until > now
            };
            let Some(promise) = record.promise.as_mut().filter(runs) else { continue };
            promise.renew_in_place(request.round, until, toggles);
            record.last_rounds.insert(request.from, request.round);
        }
        true
    }

    fn batch_id(&mut self, node: NodeId, groups: usize, now: BootInstant) -> BatchId {
        if let Some(known) = self.batch_ids.get(&node).filter(|known| known.groups == groups) {
            return known.id;
        }
        let mut hasher = BatchHasher::default();
        for (group, record) in &self.groups {
            if let Some(promise) = record
                .promise
                .as_ref()
                .filter(|promise| promise.holder == node && promise.expiry.until > now)
            {
                hasher.add(group, promise.incarnation, promise.addresses.keys());
            }
        }
        let id = hasher.id();
        self.batch_ids.insert(node, CachedBatch { id, groups });
        id
    }
}

impl GroupRecord {
    fn has_promised(&self, address: IpAddr) -> bool {
        self.promise.as_ref().is_some_and(|promise| promise.addresses.contains_key(&address))
    }
}

impl Promise {
    /// Builds the promise for a granted request. An address that the same incarnation no longer
    /// requests is free immediately, because a holder lists an address as long as it is on its
    /// interface.
    fn renewed(
        running: Option<&Promise>,
        request: &LeaseRequest,
        lacking: &BTreeSet<IpAddr>,
        toggles: RuleToggles,
        now: BootInstant,
    ) -> Promise {
        let until = now + toggles.promise_duration(request.ttl);
        let same_incarnation =
            running.is_some_and(|promise| promise.incarnation == request.incarnation);
        let renewed = |before: Option<PromiseExpiry>| {
            PromiseExpiry::renewed(until, before, same_incarnation, toggles)
        };
        let before =
            |address: &IpAddr| running.and_then(|promise| promise.addresses.get(address)).copied();
        let former = running.map(|promise| &promise.addresses).into_iter().flatten();
        let left = |expiry: &PromiseExpiry| {
            if same_incarnation {
                expiry.released()
            } else {
                PromiseExpiry { other_incarnations_until: expiry.until, ..*expiry }
            }
        };
        let former = former
            .map(|(address, expiry)| (*address, left(expiry)))
            .filter(|(_, expiry)| expiry.until > now);
        let granted = request
            .addresses
            .difference(lacking)
            .map(|address| (*address, renewed(before(address))));
        let addresses = former.chain(granted).collect();
        let expiry = renewed(running.map(|promise| promise.expiry));
        Promise {
            holder: request.from,
            round: request.round,
            incarnation: request.incarnation,
            expiry,
            addresses,
        }
    }

    /// Updates only the round and the expiries.
    fn renew_in_place(&mut self, round: Round, until: BootInstant, toggles: RuleToggles) {
        self.round = round;
        for expiry in self.addresses.values_mut().chain([&mut self.expiry]) {
            *expiry = PromiseExpiry::renewed(until, Some(*expiry), true, toggles);
        }
    }
}
