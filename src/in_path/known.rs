//! What is remembered of each server that is asked for a VIP, from one question to the next. Pure.

use super::packets::AskedFor;
use crate::model::{ForwardMethod, Mac};
use std::{collections::HashMap, hash::BuildHasher, net::IpAddr, time::Duration};

/// Most destinations that are remembered, in 10 MB: eight for each server that may have a check. One that is not asked by TCP is asked at its own address, too.
pub(super) const MOST: usize = 131_072;
/// For so long translated answers are taken to come back that did. This director passes each on by its own default route, where nobody wants it.
const WAY_BACK_STANDS: Duration = Duration::from_secs(10);
/// Only a silence that lasts says that they do not: after a VIP has moved, servers look for its new holder for a moment.
const WAY_BACK_SILENT: Duration = Duration::from_millis(1500);

/// A server, how packets reach it, and what it is asked for.
pub(super) type Destination = (IpAddr, ForwardMethod, AskedFor);

/// What is known of each destination, by a hash of it: 8 bytes in place of 60. The hash has a random key, and two of [`MOST`] have the same one in one of
/// two thousand million tables.
#[derive(Debug)]
pub(super) struct KnownDestinations {
    all: HashMap<u64, Known>,
    /// The sequence number that was given last.
    sequence: u32,
}

impl KnownDestinations {
    /// Nothing is known. Sequence numbers follow `sequence`.
    pub(super) fn new(sequence: u32) -> Self {
        Self { all: HashMap::new(), sequence }
    }

    /// What is known of a destination. A new one gets a sequence number of its own; where there are [`MOST`] already, all others are forgotten.
    pub(super) fn of(&mut self, destination: Destination) -> &mut Known {
        let key = self.all.hasher().hash_one(destination);
        if self.all.len() >= MOST && !self.all.contains_key(&key) {
            self.all.clear();
        }
        self.all.entry(key).or_insert_with(|| {
            self.sequence = self.sequence.wrapping_add(1);
            Known { sequence: self.sequence, way: None, has_answered: false, is_silent: false, since: Duration::ZERO }
        })
    }
}

/// What is known of one destination. Times are counted from the start of the task that asks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known {
    /// A server that is asked for the same again is asked with the same sequence number: should the end of the last connection have been lost, it takes the question for
    /// its repetition and answers it. Another number would be answered by the old one (RFC 9293 §3.10.7.4), which says nothing here.
    pub(super) sequence: u32,
    /// The server's Ethernet address, of which a tunnel needs none; `None`: the way is still to be looked for.
    pub(super) way: Option<Option<Mac>>,
    has_answered: bool,
    is_silent: bool,
    /// Since when it is silent, or else when it answered last.
    since: Duration,
}

impl Known {
    /// Whether a server whose answers are translated need not be asked now.
    pub(super) fn way_back_stands(&self, now: Duration) -> bool {
        self.has_answered && !self.is_silent && now < self.since + WAY_BACK_STANDS
    }

    /// Takes in that the server answers.
    pub(super) fn answers(&mut self, now: Duration) {
        (self.has_answered, self.is_silent, self.since) = (true, false, now);
    }

    /// Takes in that the server does not answer. Returns whether that says something of it.
    ///
    /// An answer from elsewhere than the same Ethernet might not reach this node: whatever is between may let answers of a VIP pass to its clients alone, or this node
    /// may ask from an address to which there is no way. There silence says something once this server has answered.
    pub(super) fn falls_silent(&mut self, forward: ForwardMethod, is_near: bool, now: Duration) -> bool {
        if !self.is_silent {
            (self.is_silent, self.since) = (true, now);
        }
        let is_lasting = forward != ForwardMethod::Nat || self.since + WAY_BACK_SILENT <= now;
        is_lasting && (is_near || self.has_answered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeSet, net::Ipv4Addr};

    fn destination(server: u32, forward: ForwardMethod, port: u16) -> Destination {
        (Ipv4Addr::from(server).into(), forward, AskedFor::Connection(([192, 0, 2, 100], port).into()))
    }

    fn unasked() -> Known {
        *KnownDestinations::new(0).of(destination(1, ForwardMethod::Dr, 80))
    }

    fn at(second: u64) -> Duration {
        Duration::from_secs(second)
    }

    #[test]
    fn each_destination_has_a_sequence_number_of_its_own_and_keeps_it() {
        let (dr, nat) = (ForwardMethod::Dr, ForwardMethod::Nat);
        let all = [destination(1, dr, 80), destination(2, dr, 80), destination(1, nat, 80), destination(1, dr, 81)];
        let mut known = KnownDestinations::new(u32::MAX - 1);
        let first = all.map(|destination| known.of(destination).sequence);
        assert_eq!(BTreeSet::from(first).len(), all.len());
        assert_eq!(all.map(|destination| known.of(destination).sequence), first);
    }

    #[test]
    fn a_destination_takes_forty_bytes_and_their_number_has_a_bound() {
        assert!(size_of::<(u64, Known)>() <= 40);
        let mut known = KnownDestinations::new(0);
        let most = u32::try_from(MOST).unwrap();
        for server in (0..most).chain([0]) {
            known.of(destination(server, ForwardMethod::Dr, 80));
        }
        assert_eq!(known.all.len(), MOST, "one that is known makes no room");
        known.of(destination(most, ForwardMethod::Dr, 80));
        assert_eq!(known.all.len(), 1);
    }

    #[test]
    fn one_silence_is_enough_where_a_server_is_asked_for_the_vip_and_must_last_for_the_way_back_of_its_answers() {
        let silent = |known: &mut Known, forward| [0, 0, 0, 1, 2].map(|second| known.falls_silent(forward, true, at(5 + second)));
        assert_eq!(silent(&mut unasked(), ForwardMethod::Dr), [true; 5]);
        let mut known = unasked();
        let of_several_checks = [false, false, false, false, true];
        assert_eq!(silent(&mut known, ForwardMethod::Nat), of_several_checks);
        known.answers(at(0));
        assert_eq!(silent(&mut known, ForwardMethod::Nat), of_several_checks, "it begins anew with each answer");
        assert!(!unasked().falls_silent(ForwardMethod::Dr, false, at(9)) && known.falls_silent(ForwardMethod::Dr, false, at(9)));
    }

    #[test]
    fn the_way_back_is_not_asked_for_again_soon_after_an_answer() {
        let mut known = unasked();
        assert!(!known.way_back_stands(at(0)));
        known.answers(at(5));
        assert_eq!([14, 15].map(|second| known.way_back_stands(at(second))), [true, false]);
        known.falls_silent(ForwardMethod::Nat, true, at(16));
        assert!(!known.way_back_stands(at(17)), "a silence is no answer");
    }
}
