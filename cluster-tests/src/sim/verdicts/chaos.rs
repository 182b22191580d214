//! Random faults and recoveries.

use super::{
    Cluster,
    liar::{Conduct, FAULTS},
};
use std::net::SocketAddr;

/// Maximum faulty observers at a time.
const FAULTY: usize = 2;
/// Maximum stopped members at a time, unless crashes are the only fault.
const OFF: usize = 2;

impl Cluster {
    /// Injects or heals one fault.
    pub(super) fn mishap(&mut self) {
        let now = self.around.now;
        let member = self.around.dice.below(self.members.len() as u64) as usize;
        match self.around.dice.below(100) {
            0..=29 => {
                let server = self.any_server();
                self.turn_server(server);
            }
            30..=33 => {
                let (server, dice) = (self.any_server(), &mut self.around.dice);
                let every = dice.between(500, 6_000);
                self.flapping = Some((server, now, every, now + dice.between(10_000, 60_000)));
            }
            34..=39 => {
                let (server, weight) = (self.any_server(), 1 + self.around.dice.below(50) as u16);
                if let Some(server) = self.around.servers.get_mut(&server) {
                    server.weigh(weight, now);
                }
            }
            40..=49 if self.crashes_only => self.stop_or_start(member),
            50..=57 | 91..=94 if self.crashes_only => {
                let server = self.any_server();
                self.turn_server(server);
            }
            40..=57 => self.change_conduct(member),
            58..=67 => self.stop_or_start(member),
            68..=74 => self.cut_off_or_heal(member),
            75..=81 => {
                if self.leadership.leader.is_some() {
                    self.depose();
                }
            }
            82..=90 => {
                if self.around.dice.chance(600) {
                    self.port = 161 - self.port;
                } else {
                    self.witnesses = 3 - self.witnesses;
                }
                self.apply_rules();
            }
            91..=94 => {
                let lacking = self.around.dice.pick(&[0, 600, 900]).unwrap_or(0);
                for member in &mut self.members {
                    member.lacks_files = self.around.dice.chance(lacking);
                }
            }
            _ => {
                self.gossip.loss = self.around.dice.pick(&[0, 0, 100, 300]).unwrap_or(0);
                self.gossip.delay = self.around.dice.pick(&[10, 50, 400]).unwrap_or(10);
            }
        }
    }

    fn any_server(&mut self) -> SocketAddr {
        let all: Vec<SocketAddr> = self.around.servers.keys().copied().collect();
        self.around.dice.pick(&all).expect("the configuration always has servers")
    }

    fn change_conduct(&mut self, member: usize) {
        let (now, dice) = (self.around.now, &mut self.around.dice);
        let is_faulty = |member: &usize| self.members[*member].conduct != Conduct::Honest;
        let faulty: Vec<usize> = (0..self.members.len()).filter(is_faulty).collect();
        if faulty.len() >= FAULTY || (!faulty.is_empty() && dice.chance(300)) {
            if let Some(healed) = dice.pick(&faulty) {
                self.members[healed].behave(Conduct::Honest, now);
            }
        } else if !faulty.contains(&member) {
            let conduct = dice.pick(&FAULTS).unwrap_or(Conduct::Blind);
            self.members[member].behave(conduct, now);
        }
    }

    fn stop_or_start(&mut self, member: usize) {
        let off: Vec<usize> = (0..self.members.len()).filter(|member| self.members[*member].agent.is_none()).collect();
        match self.around.dice.pick(&off) {
            Some(back) if (off.len() >= OFF && !self.crashes_only) || self.around.dice.chance(600) => {
                self.members[back].start(&self.around);
                self.members[back].note_verdicts(&self.state, self.around.now);
            }
            Some(_) | None => self.members[member].agent = None,
        }
    }

    /// At most one member is partitioned at a time.
    fn cut_off_or_heal(&mut self, member: usize) {
        let now = self.around.now;
        if let Some(back) = self.members.iter_mut().find(|member| member.is_cut_off) {
            (back.is_cut_off, back.there_since) = (false, now);
        } else {
            self.members[member].is_cut_off = true;
        }
    }
}
