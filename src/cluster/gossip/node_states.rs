//! Keeps the last verified state of each incarnation that chitchat knows.
//!
//! A state spreads key by key, so chitchat's copy may be partial or forged. The last good state
//! stays in effect until a complete, signed one arrives.

use super::{
    keys::{self, SIGNATURE},
    node_state::{self, Origin},
    peer_key::PeerKey,
    view::NodeView,
};
use lvs_model::state::security::PeerKeys;
use chitchat::{ChitchatId, NodeState};
use std::collections::HashMap;

/// Consecutive calls of [`NodeStates::overdue`] before an incomplete state is reported, and again
/// at each doubling. A large state takes several rounds to spread.
const PATIENCE: u32 = 10;

#[derive(Debug, Default)]
pub struct NodeStates {
    read: HashMap<ChitchatId, Reading>,
}

#[derive(Debug)]
struct Reading {
    /// The node that must have signed it.
    by: PeerKey,
    /// chitchat's versions at the last poll, to skip unchanged states.
    at: Option<(u64, u64)>,
    /// The last verified state and its counter.
    good: Option<(u64, NodeView)>,
    /// chitchat's current copy is complete and verified.
    whole: bool,
    /// Consecutive checks that found it incomplete.
    overdue: u32,
}

/// The result of polling an incarnation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum News {
    /// Unchanged, incomplete or not verifiable.
    Nothing,
    /// The first verified state, with the first unknown key, if any.
    First(Option<String>),
    Changed,
}

impl NodeStates {
    /// Verifies and parses an incarnation's state if it has changed. Non-members are ignored.
    pub fn look(&mut self, cluster_id: &str, speakers: &PeerKeys, id: &ChitchatId, state: &NodeState) -> News {
        let Some(speaker) = PeerKey::called(&id.node_id, speakers) else {
            self.read.remove(id);
            return News::Nothing;
        };
        if self.read.get(id).is_none_or(|reading| !reading.by.is_same_node(&speaker)) {
            self.read.insert(id.clone(), Reading { by: speaker, at: None, good: None, whole: false, overdue: 0 });
        }
        let at = Some((state.last_gc_version(), state.max_version()));
        let origin = Origin { cluster_id, node: speaker.id, generation: id.generation_id };
        match self.read.get_mut(id) {
            Some(reading) if reading.at != at => {
                reading.at = at;
                reading.look(origin, state)
            }
            Some(_) | None => News::Nothing,
        }
    }

    /// Drops incarnations that chitchat no longer knows.
    pub fn retain(&mut self, known: impl Fn(&ChitchatId) -> bool) {
        self.read.retain(|id, _| known(id));
    }

    /// The last verified state of an incarnation.
    pub fn good(&self, id: &ChitchatId) -> Option<&NodeView> {
        self.read.get(id)?.good.as_ref().map(|(_, view)| view)
    }

    /// Returns live incarnations whose state has been incomplete for too long. Call at a fixed
    /// interval.
    pub fn overdue(&mut self, live: impl Fn(&ChitchatId) -> bool) -> Vec<ChitchatId> {
        let mut found = Vec::new();
        for (id, reading) in &mut self.read {
            let broken = !reading.whole && live(id);
            reading.overdue = if broken { reading.overdue.saturating_add(1) } else { 0 };
            if reading.overdue % PATIENCE == 0 && (reading.overdue / PATIENCE).is_power_of_two() {
                found.push(id.clone());
            }
        }
        found
    }
}

impl Reading {
    fn look(&mut self, origin: Origin<'_>, state: &NodeState) -> News {
        self.whole = false;
        // A node signs last and changes arrive in order, so the state is incomplete unless the
        // signature is the latest change.
        if state.get_versioned(SIGNATURE).is_none_or(|signature| signature.version != state.max_version()) {
            return News::Nothing;
        }
        let entries: Vec<(&str, &str)> = state.key_values().take(keys::MAX_KEYS + 1).collect();
        let Some(counter) = node_state::check(&self.by.key, origin, entries.iter().copied()) else { return News::Nothing };
        let last = self.good.as_ref().map(|(counter, _)| *counter);
        if last.is_some_and(|last| counter < last) {
            return News::Nothing;
        }
        self.whole = true;
        let mut heard = keys::read(entries.into_iter());
        if let Some((_, former)) = self.good.as_ref().filter(|(_, former)| former.observations == heard.view.observations) {
            heard.view.observations = former.observations.clone();
        }
        self.good = Some((counter, heard.view));
        if last.is_none() { News::First(heard.junk) } else { News::Changed }
    }
}

#[cfg(test)]
mod tests;
