//! A simulated member: its clocks, behaviour and gossip.

use super::{
    Millis,
    agent::Agent,
    gossip::{Said, Word},
    liar::Conduct,
    surroundings::Surroundings,
};
use lvs_base::clock::{BootInstant, BothClocks};
use lvs_model::{NodeName, state::ClusterState};
use std::{sync::Arc, time::Duration};

/// Per mille of a lagging member's turns that start a stall.
const STANDSTILLS: u64 = 30;
/// The interval for resending an unchanged report.
const REPEATS: Millis = 250;
/// The interval at which a liar updates its report.
const LIES_EVERY: Millis = 500;
/// How long after its last stall a member may still consider itself lagging: the agent's 16
/// seconds, plus one stall and one probe interval.
const LATE_FOR: Millis = 20_000;

pub(super) struct Member {
    pub name: NodeName,
    pub conduct: Conduct,
    /// When its current behaviour began; 0 means always.
    pub behaves_since: Millis,
    /// Until then it may consider itself lagging, and abstain from down votes.
    pub late_until: Millis,
    pub is_cut_off: bool,
    /// Its machine lacks the files that file checks read.
    pub lacks_files: bool,
    /// Since when it has been running and connected.
    pub there_since: Millis,
    /// `None` while stopped.
    pub agent: Option<Agent>,
    clock: MemberClock,
    /// The delay with which it learns of configuration changes.
    lag: Millis,
    version: u64,
}

/// Clocks with their own offset and drift.
#[derive(Clone, Copy, Debug)]
struct MemberClock {
    boot: Duration,
    unix: Duration,
    /// Drift in microseconds per second, offset by 1,000.
    gains: u64,
}

impl MemberClock {
    fn now(&self, real: Millis) -> BothClocks {
        let passed = Duration::from_micros(real * (999_000 + self.gains) / 1_000);
        BothClocks { boot: BootInstant::from_boot(self.boot + passed), unix: self.unix + passed }
    }
}

impl Member {
    /// An honest, running member.
    pub fn new(name: NodeName, around: &mut Surroundings) -> Self {
        let dice = &mut around.dice;
        let clock = MemberClock {
            boot: Duration::from_millis(dice.below(1_000_000_000)),
            unix: Duration::from_millis(1_000_000_000_000 + dice.below(2_000)),
            gains: dice.below(2_000),
        };
        let (lag, conduct) = (dice.below(300), Conduct::Honest);
        let mut member = Self {
            name,
            conduct,
            behaves_since: 0,
            late_until: 0,
            is_cut_off: false,
            lacks_files: false,
            there_since: 0,
            agent: None,
            clock,
            lag,
            version: 0,
        };
        member.start(around);
        member
    }

    /// Starts the agent with empty state.
    pub fn start(&mut self, around: &Surroundings) {
        (self.there_since, self.late_until) = (around.now, 0);
        self.version += 1;
        self.agent = Some(Agent::new(self.name.clone(), self.known_state(around)));
    }

    pub fn behave(&mut self, conduct: Conduct, now: Millis) {
        if self.conduct == Conduct::Late {
            self.late_until = now + LATE_FOR;
        }
        (self.conduct, self.behaves_since) = (conduct, now);
        if let Some(agent) = &mut self.agent {
            agent.has_found = true;
        }
    }

    /// Feeds the committed verdicts to its damping.
    pub fn note_verdicts(&mut self, state: &ClusterState, real: Millis) {
        let now = self.clock.now(real).boot;
        if let Some(agent) = &mut self.agent {
            agent.damping.note(state, now);
        }
    }

    pub fn clocks(&self, real: Millis) -> BothClocks {
        self.clock.now(real)
    }

    /// True if it is running and connected.
    pub fn is_there(&self) -> bool {
        self.agent.is_some() && !self.is_cut_off
    }

    fn known_state(&self, around: &Surroundings) -> Arc<ClusterState> {
        let known = around.states.iter().rev().find(|(since, _)| since + self.lag <= around.now);
        known.or(around.states.first()).map(|(_, state)| state.clone()).expect("there is an initial configuration")
    }

    /// Does what is due, and returns the message to broadcast, if any.
    pub fn turn(&mut self, around: &mut Surroundings) -> Option<Word> {
        let (now, state) = (self.clock.now(around.now), self.known_state(around));
        let agent = self.agent.as_mut().filter(|agent| agent.wakes <= around.now)?;
        if self.conduct == Conduct::Late && around.dice.chance(STANDSTILLS) {
            agent.wakes = around.now + around.dice.between(300, 1_500);
            return None;
        }
        (agent.is_blind, agent.lacks_files) = (self.conduct == Conduct::Blind, self.lacks_files);
        agent.take_state(state, now.boot);
        agent.look(now, around);
        agent.probe(now, around);
        agent.take_answers(now, around);
        let said = match self.conduct {
            Conduct::Lies(lie) => {
                let is_due = around.now.is_multiple_of(LIES_EVERY) || agent.has_found;
                is_due.then(|| lie.words(&self.name, &agent.state, around))
            }
            Conduct::Honest | Conduct::Blind | Conduct::Late => agent.has_found.then(|| agent.told()),
        };
        agent.has_found = false;
        let said = said.map(|all| Said::by(agent.words.numberings.told(), all));
        if let Some(said) = said.filter(|said| *said != *agent.said) {
            self.version += 1;
            agent.said = Arc::new(said);
        } else if around.now < agent.repeats {
            return None;
        }
        agent.repeats = around.now + REPEATS;
        let word = Word { version: self.version, heard: around.now, said: agent.said.clone() };
        // A member always sees itself as live.
        agent.hear(&self.name, Word { heard: Millis::MAX, ..word.clone() });
        Some(word)
    }
}
