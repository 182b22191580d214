//! Per-destination state that persists between path probes.

use super::packets::ProbeDestination;
use lvs_model::{ForwardMethod, Mac};
use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    net::IpAddr,
    time::Duration,
};

/// Maximum tracked destinations (10 MB): eight for each server that may have a check. A server
/// probed by ping also needs an entry for its own address.
pub(super) const MAX_DESTINATIONS: usize = 131_072;
/// Time for which a working NAT return path is not probed again. The director forwards each reply
/// over its default route, where it is unwanted.
const RETURN_PATH_VALIDITY: Duration = Duration::from_secs(10);
/// Silence must last this long to count as a broken return path: after a failover, servers need a
/// moment to find the new holder.
const RETURN_PATH_SILENCE: Duration = Duration::from_millis(1500);

/// A server, its forwarding method and the probed destination.
pub(super) type Destination = (IpAddr, ForwardMethod, ProbeDestination);

/// State by destination, keyed by a randomly seeded hash (8 bytes instead of 60). With
/// [`MAX_DESTINATIONS`] entries the chance of a collision is about 1 in 2·10^9.
#[derive(Debug, Default)]
pub(super) struct DestinationTable {
    all: HashMap<u64, DestinationState>,
    /// The sequence numbers in use. Replies are matched by these alone.
    sequences: HashSet<u32>,
}

impl DestinationTable {
    /// The state of a destination. A new one gets its own sequence number; a full table is cleared
    /// first.
    pub(super) fn entry(&mut self, destination: Destination) -> &mut DestinationState {
        let key = self.all.hasher().hash_one(destination);
        if self.all.len() >= MAX_DESTINATIONS && !self.all.contains_key(&key) {
            *self = Self::default();
            return self.entry(destination);
        }
        self.all.entry(key).or_insert_with(|| {
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(destination);
            let [a, b, c, d, ..] = hash.to_le_bytes();
            let mut sequence = u32::from_le_bytes([a, b, c, d]);
            while !self.sequences.insert(sequence) {
                sequence = sequence.wrapping_add(1);
            }
            DestinationState {
                sequence,
                mac: None,
                has_replied: false,
                is_silent: false,
                since: Duration::ZERO,
            }
        })
    }
}

/// The state of one destination. Times are relative to the start of the task.
#[derive(Clone, Copy, Debug)]
pub(super) struct DestinationState {
    /// Reused for every probe, also after a restart. If the last reset was lost, the server treats
    /// the SYN as a retransmission and replies. With a new number it would acknowledge the old one
    /// instead, for about a minute (RFC 9293 §3.10.7.4).
    pub(super) sequence: u32,
    /// The server's MAC address, which a tunnel does not need. The outer `None` means not resolved
    /// yet.
    pub(super) mac: Option<Option<Mac>>,
    has_replied: bool,
    is_silent: bool,
    /// Start of the current silence, or else the time of the last reply.
    since: Duration,
}

impl DestinationState {
    /// Returns true if the NAT return path was confirmed recently.
    pub(super) fn is_return_path_confirmed(&self, now: Duration) -> bool {
        self.has_replied && !self.is_silent && now < self.since + RETURN_PATH_VALIDITY
    }

    pub(super) fn record_reply(&mut self, now: Duration) {
        self.has_replied = true;
        self.is_silent = false;
        self.since = now;
    }

    /// Records a missing reply. Returns true if that is evidence against the server.
    ///
    /// A reply from beyond the local Ethernet may be filtered on the way, or have no route to this
    /// node's source address. Silence from such a server only counts once it has replied before.
    pub(super) fn record_silence(
        &mut self,
        forward: ForwardMethod,
        is_near: bool,
        now: Duration,
    ) -> bool {
        if !self.is_silent {
            self.is_silent = true;
            self.since = now;
        }
        let is_lasting = forward != ForwardMethod::Nat || self.since + RETURN_PATH_SILENCE <= now;
        is_lasting && (is_near || self.has_replied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeSet, net::Ipv4Addr};

    fn destination(server: u32, forward: ForwardMethod, port: u16) -> Destination {
        (
            Ipv4Addr::from(server).into(),
            forward,
            ProbeDestination::Connection(([192, 0, 2, 100], port).into()),
        )
    }

    fn unprobed() -> DestinationState {
        *DestinationTable::default().entry(destination(1, ForwardMethod::Dr, 80))
    }

    fn at(second: u64) -> Duration {
        Duration::from_secs(second)
    }

    #[test]
    fn each_destination_keeps_its_own_sequence_number() {
        let dr = ForwardMethod::Dr;
        let nat = ForwardMethod::Nat;
        let all = [
            destination(1, dr, 80),
            destination(2, dr, 80),
            destination(1, nat, 80),
            destination(1, dr, 81),
        ];
        let mut known = DestinationTable::default();
        let first = all.map(|destination| known.entry(destination).sequence);
        assert_eq!(BTreeSet::from(first).len(), all.len());
        assert_eq!(all.map(|destination| known.entry(destination).sequence), first);
        let after_restart = DestinationTable::default().entry(all[2]).sequence;
        assert_eq!(after_restart, first[2]);
    }

    #[test]
    fn entries_are_small_and_bounded() {
        assert!(size_of::<(u64, DestinationState)>() <= 40);
        let mut known = DestinationTable::default();
        let max = u32::try_from(MAX_DESTINATIONS).unwrap();
        for server in (0..max).chain([0]) {
            known.entry(destination(server, ForwardMethod::Dr, 80));
        }
        assert_eq!(known.all.len(), MAX_DESTINATIONS, "a known destination evicts nothing");
        known.entry(destination(max, ForwardMethod::Dr, 80));
        assert_eq!(known.all.len(), 1);
    }

    #[test]
    fn nat_silence_must_last_but_vip_silence_counts_at_once() {
        let silent = |known: &mut DestinationState, forward| {
            [0, 0, 0, 1, 2].map(|second| known.record_silence(forward, true, at(5 + second)))
        };
        assert_eq!(silent(&mut unprobed(), ForwardMethod::Dr), [true; 5]);
        let mut known = unprobed();
        let of_several_checks = [false, false, false, false, true];
        assert_eq!(silent(&mut known, ForwardMethod::Nat), of_several_checks);
        known.record_reply(at(0));
        assert_eq!(
            silent(&mut known, ForwardMethod::Nat),
            of_several_checks,
            "a reply restarts the timer"
        );
        assert!(
            !unprobed().record_silence(ForwardMethod::Dr, false, at(9))
                && known.record_silence(ForwardMethod::Dr, false, at(9))
        );
    }

    #[test]
    fn confirmed_return_path_is_not_reprobed_soon() {
        let mut known = unprobed();
        assert!(!known.is_return_path_confirmed(at(0)));
        known.record_reply(at(5));
        assert_eq!(
            [14, 15].map(|second| known.is_return_path_confirmed(at(second))),
            [true, false]
        );
        known.record_silence(ForwardMethod::Nat, true, at(16));
        assert!(!known.is_return_path_confirmed(at(17)), "silence does not confirm the path");
    }
}
