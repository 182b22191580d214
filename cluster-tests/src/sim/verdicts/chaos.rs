//! Random faults and recoveries.

use super::{
    Cluster,
    liar::{Behaviour, FAULTS},
};
use std::net::SocketAddr;

/// Maximum faulty observers at a time.
const MAX_FAULTY: usize = 2;
/// Maximum stopped members at a time, unless crashes are the only fault.
const MAX_STOPPED: usize = 2;

impl Cluster {
    /// Injects or heals one fault.
    pub(super) fn inject_fault(&mut self) {
        let now = self.env.now;
        let member = self.env.rng.below(self.members.len() as u64) as usize;
        match self.env.rng.below(100) {
            0..=29 => {
                let server = self.random_server();
                self.flip_server(server);
            }
            30..=33 => {
                let (server, rng) = (self.random_server(), &mut self.env.rng);
                let every = rng.between(500, 6_000);
                self.flapping = Some((server, now, every, now + rng.between(10_000, 60_000)));
            }
            34..=39 => {
                let (server, weight) = (self.random_server(), 1 + self.env.rng.below(50) as u16);
                if let Some(server) = self.env.servers.get_mut(&server) {
                    server.set_weight(weight, now);
                }
            }
            40..=49 if self.crashes_only => self.stop_or_start(member),
            50..=57 | 91..=94 if self.crashes_only => {
                let server = self.random_server();
                self.flip_server(server);
            }
            40..=57 => self.change_behaviour(member),
            58..=67 => self.stop_or_start(member),
            68..=74 => self.cut_off_or_heal(member),
            75..=81 => {
                if self.leadership.leader.is_some() {
                    self.depose();
                }
            }
            82..=90 => {
                if self.env.rng.chance(600) {
                    self.port = 161 - self.port;
                } else {
                    self.witnesses = 3 - self.witnesses;
                }
                self.apply_rules();
            }
            91..=94 => {
                let lacking = self.env.rng.pick(&[0, 600, 900]).unwrap_or(0);
                for member in &mut self.members {
                    member.lacks_files = self.env.rng.chance(lacking);
                }
            }
            _ => {
                self.gossip.loss = self.env.rng.pick(&[0, 0, 100, 300]).unwrap_or(0);
                self.gossip.delay = self.env.rng.pick(&[10, 50, 400]).unwrap_or(10);
            }
        }
    }

    fn random_server(&mut self) -> SocketAddr {
        let all: Vec<SocketAddr> = self.env.servers.keys().copied().collect();
        self.env.rng.pick(&all).expect("the configuration always has servers")
    }

    fn change_behaviour(&mut self, member: usize) {
        let (now, rng) = (self.env.now, &mut self.env.rng);
        let is_faulty = |member: &usize| self.members[*member].behaviour != Behaviour::Honest;
        let faulty: Vec<usize> = (0..self.members.len()).filter(is_faulty).collect();
        if faulty.len() >= MAX_FAULTY || (!faulty.is_empty() && rng.chance(300)) {
            if let Some(healed) = rng.pick(&faulty) {
                self.members[healed].set_behaviour(Behaviour::Honest, now);
            }
        } else if !faulty.contains(&member) {
            let conduct = rng.pick(&FAULTS).unwrap_or(Behaviour::Blind);
            self.members[member].set_behaviour(conduct, now);
        }
    }

    fn stop_or_start(&mut self, member: usize) {
        let off: Vec<usize> = (0..self.members.len())
            .filter(|member| self.members[*member].agent.is_none())
            .collect();
        match self.env.rng.pick(&off) {
            Some(back)
                if (off.len() >= MAX_STOPPED && !self.crashes_only) || self.env.rng.chance(600) =>
            {
                self.members[back].start(&self.env);
                self.members[back].record_verdicts(&self.state, self.env.now);
            }
            Some(_) | None => self.members[member].agent = None,
        }
    }

    /// At most one member is partitioned at a time.
    fn cut_off_or_heal(&mut self, member: usize) {
        let now = self.env.now;
        if let Some(back) = self.members.iter_mut().find(|member| member.is_cut_off) {
            (back.is_cut_off, back.up_since) = (false, now);
        } else {
            self.members[member].is_cut_off = true;
        }
    }
}
