//! Property test of two restarting nodes on a network that drops, delays, duplicates and reorders.

use super::{Got, NOW, addr, deliver_at, form, node};
use lvs_base::clock::BootInstant;
use crate::datagram::{Form, Seal};
use proptest::prelude::*;
use std::time::Duration;

#[derive(Clone, Debug)]
enum Happens {
    /// Node 1 or 2 sends a message.
    Says(usize),
    /// A datagram is delivered, and may be delivered again.
    Arrives(prop::sample::Index),
    IsLost(prop::sample::Index),
    Restarts(usize),
}

fn happening() -> impl Strategy<Value = Happens> {
    prop_oneof![
        4 => (0..2_usize).prop_map(Happens::Says),
        6 => any::<prop::sample::Index>().prop_map(Happens::Arrives),
        2 => any::<prop::sample::Index>().prop_map(Happens::IsLost),
        1 => (0..2_usize).prop_map(Happens::Restarts),
    ]
}

/// Two nodes, the datagrams in flight, and the messages accepted by each session.
struct World {
    nodes: [Seal; 2],
    starts: [u64; 2],
    pipe: Vec<(usize, Vec<u8>)>,
    said: u32,
    now: BootInstant,
    /// Receiver, session and body.
    taken: Vec<(usize, u64, Vec<u8>)>,
}

impl World {
    fn new() -> Self {
        Self { nodes: [node(1, 1), node(2, 1)], starts: [1, 1], pipe: Vec::new(), said: 0, now: NOW, taken: Vec::new() }
    }

    fn say(&mut self, who: usize) -> Vec<u8> {
        self.said += 1;
        let body = self.said.to_be_bytes().to_vec();
        let datagram = self.nodes[who].seal(addr(2 - who as u64), &body).unwrap();
        self.pipe.push((1 - who, datagram));
        body
    }

    /// Delivers a datagram and queues any reply.
    fn arrive(&mut self, to: usize, datagram: &[u8]) {
        match deliver_at(self.now, &self.nodes[to], addr(2 - to as u64), datagram) {
            Ok(Got::Body(body)) => self.taken.push((to, self.starts[to], body)),
            Ok(Got::Answer(answer)) => self.pipe.push((1 - to, answer)),
            Ok(Got::Nothing) | Err(_) => {}
        }
    }

    fn happens(&mut self, what: Happens) {
        match what {
            Happens::Says(who) => {
                self.say(who);
            }
            Happens::Arrives(which) if !self.pipe.is_empty() => {
                let (to, datagram) = self.pipe[which.index(self.pipe.len())].clone();
                self.arrive(to, &datagram);
            }
            Happens::IsLost(which) if !self.pipe.is_empty() => {
                let lost = which.index(self.pipe.len());
                self.pipe.swap_remove(lost);
            }
            Happens::Arrives(_) | Happens::IsLost(_) => {}
            Happens::Restarts(who) => {
                self.starts[who] += 1;
                self.nodes[who] = node(1 + who as u64, self.starts[who]);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn nodes_recover_from_any_loss_or_restart(
        history in prop::collection::vec(happening(), 0..80), first in 0..2_usize
    ) {
        let mut world = World::new();
        for what in history {
            world.happens(what);
        }
        // No session accepts a message twice.
        for (i, one) in world.taken.iter().enumerate() {
            prop_assert!(!world.taken[..i].contains(one), "{:?} twice", one);
        }
        // Datagrams recorded before a restart have no effect after it.
        let recorded = std::mem::take(&mut world.pipe);
        for who in [0, 1] {
            world.happens(Happens::Restarts(who));
        }
        world.taken.clear();
        for (to, datagram) in &recorded {
            world.arrive(*to, datagram);
        }
        prop_assert_eq!(&world.taken, &vec![]);
        world.pipe.clear();
        // The replays may have exhausted the notice rate limit.
        world.now = world.now + Duration::from_millis(100);
        // On a healthy network, one message from each node arrives within a bounded number of
        // datagrams.
        for who in [first, 1 - first] {
            let body = world.say(who);
            let mut datagrams = 0;
            while let Some((to, datagram)) = world.pipe.pop() {
                datagrams += 1;
                prop_assert!(datagrams <= 3, "too many datagrams");
                world.arrive(to, &datagram);
            }
            let expected = (1 - who, world.starts[1 - who], body);
            prop_assert_eq!(world.taken.iter().filter(|taken| **taken == expected).count(), 1);
        }
        // Both directions are now paired.
        for who in [first, 1 - first] {
            let body = world.say(who);
            let (to, datagram) = world.pipe.pop().unwrap();
            prop_assert_eq!(form(&datagram), Form::Paired);
            world.arrive(to, &datagram);
            prop_assert_eq!(world.taken.last(), Some(&(1 - who, world.starts[1 - who], body)));
            prop_assert!(world.pipe.is_empty());
        }
    }
}
