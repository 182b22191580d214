//! Property test of two restarting nodes on a network that drops, delays, duplicates and reorders.

use super::{NOW, Outcome, addr, deliver_at, form, node};
use crate::datagram::{DatagramCipher, Form};
use lvs_base::clock::BootInstant;
use proptest::prelude::*;
use std::time::Duration;

#[derive(Clone, Debug)]
enum Step {
    /// Node 1 or 2 sends a message.
    Send(usize),
    /// A datagram is delivered, and may be delivered again.
    Deliver(prop::sample::Index),
    Lose(prop::sample::Index),
    Restart(usize),
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..2_usize).prop_map(Step::Send),
        6 => any::<prop::sample::Index>().prop_map(Step::Deliver),
        2 => any::<prop::sample::Index>().prop_map(Step::Lose),
        1 => (0..2_usize).prop_map(Step::Restart),
    ]
}

/// Two nodes, the datagrams in flight, and the messages accepted by each session.
struct World {
    nodes: [DatagramCipher; 2],
    sessions: [u64; 2],
    in_flight: Vec<(usize, Vec<u8>)>,
    sent: u32,
    now: BootInstant,
    /// Receiver, session and body.
    accepted: Vec<(usize, u64, Vec<u8>)>,
}

impl World {
    fn new() -> Self {
        Self {
            nodes: [node(1, 1), node(2, 1)],
            sessions: [1, 1],
            in_flight: Vec::new(),
            sent: 0,
            now: NOW,
            accepted: Vec::new(),
        }
    }

    fn send(&mut self, index: usize) -> Vec<u8> {
        self.sent += 1;
        let body = self.sent.to_be_bytes().to_vec();
        let datagram = self.nodes[index].seal(addr(2 - index as u64), &body).unwrap();
        self.in_flight.push((1 - index, datagram));
        body
    }

    /// Delivers a datagram and queues any reply.
    fn arrive(&mut self, to: usize, datagram: &[u8]) {
        match deliver_at(self.now, &self.nodes[to], addr(2 - to as u64), datagram) {
            Ok(Outcome::Body(body)) => self.accepted.push((to, self.sessions[to], body)),
            Ok(Outcome::Reply(reply)) => self.in_flight.push((1 - to, reply)),
            Ok(Outcome::Nothing) | Err(_) => {}
        }
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Send(index) => {
                self.send(index);
            }
            Step::Deliver(which) if !self.in_flight.is_empty() => {
                let (to, datagram) = self.in_flight[which.index(self.in_flight.len())].clone();
                self.arrive(to, &datagram);
            }
            Step::Lose(which) if !self.in_flight.is_empty() => {
                let lost = which.index(self.in_flight.len());
                self.in_flight.swap_remove(lost);
            }
            Step::Deliver(_) | Step::Lose(_) => {}
            Step::Restart(index) => {
                self.sessions[index] += 1;
                self.nodes[index] = node(1 + index as u64, self.sessions[index]);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn nodes_recover_from_any_loss_or_restart(
        history in prop::collection::vec(any_step(), 0..80), first in 0..2_usize
    ) {
        let mut world = World::new();
        for step in history {
            world.apply(step);
        }
        // No session accepts a message twice.
        for (i, one) in world.accepted.iter().enumerate() {
            prop_assert!(!world.accepted[..i].contains(one), "{:?} twice", one);
        }
        // Datagrams recorded before a restart have no effect after it.
        let recorded = std::mem::take(&mut world.in_flight);
        for index in [0, 1] {
            world.apply(Step::Restart(index));
        }
        world.accepted.clear();
        for (to, datagram) in &recorded {
            world.arrive(*to, datagram);
        }
        prop_assert_eq!(&world.accepted, &vec![]);
        world.in_flight.clear();
        // The replays may have exhausted the notice rate limit.
        world.now = world.now + Duration::from_millis(100);
        // On a healthy network, one message from each node arrives within a bounded number of
        // datagrams.
        for index in [first, 1 - first] {
            let body = world.send(index);
            let mut datagrams = 0;
            while let Some((to, datagram)) = world.in_flight.pop() {
                datagrams += 1;
                prop_assert!(datagrams <= 3, "too many datagrams");
                world.arrive(to, &datagram);
            }
            let expected = (1 - index, world.sessions[1 - index], body);
            prop_assert_eq!(
                world.accepted.iter().filter(|accepted| **accepted == expected).count(),
                1
            );
        }
        // Both directions are now paired.
        for index in [first, 1 - first] {
            let body = world.send(index);
            let (to, datagram) = world.in_flight.pop().unwrap();
            prop_assert_eq!(form(&datagram), Form::Paired);
            world.arrive(to, &datagram);
            prop_assert_eq!(
                world.accepted.last(),
                Some(&(1 - index, world.sessions[1 - index], body))
            );
            prop_assert!(world.in_flight.is_empty());
        }
    }
}
