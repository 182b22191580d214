//! Limits concurrent scripts, so that one service's scripts cannot starve another's.

use super::messages::ScriptSubject;
use lvs_model::{MAX_HOOKS, ServiceName, TrackName};
use std::collections::BTreeMap;

pub(super) const MAX_PER_OWNER: usize = 64;
/// Beyond this many scripts on the node, an owner gets only its reserve.
const SHARED: usize = 256;
const RESERVED: usize = 8;
/// Maximum scripts of all services together, so that a cluster file cannot flood a node with
/// processes.
const MAX_SERVICE_SCRIPTS: usize = 2048;
/// More than agent.toml can cause, since a skipped action is not repeated.
const MAX_ACTIONS: usize = 4 * MAX_HOOKS;

/// The unit to which slots are charged.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Owner {
    Service(ServiceName),
    Track(TrackName),
    Events,
    Moves,
    /// Hooks and units.
    Actions,
}

impl std::fmt::Display for Owner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Service(service) => write!(f, "service {service}"),
            Self::Track(track) => write!(f, "track {track}"),
            Self::Events => f.write_str("event notifications"),
            Self::Moves => f.write_str("VIP notifications"),
            Self::Actions => f.write_str("hooks and units"),
        }
    }
}

impl From<&ScriptSubject> for Owner {
    fn from(subject: &ScriptSubject) -> Self {
        match subject {
            ScriptSubject::Server { service, .. } => Self::Service(service.clone()),
            ScriptSubject::Track(track) => Self::Track(track.clone()),
            ScriptSubject::Event(_) => Self::Events,
            ScriptSubject::Move(_) => Self::Moves,
            ScriptSubject::MoveHook(_) | ScriptSubject::PoolHook { .. } | ScriptSubject::Unit => {
                Self::Actions
            }
        }
    }
}

/// The running scripts by owner.
#[derive(Debug, Default)]
pub(super) struct Slots {
    running: BTreeMap<Owner, usize>,
    total: usize,
}

impl Slots {
    /// Takes a slot if the owner has one left.
    pub(super) fn try_acquire(&mut self, owner: &Owner) -> bool {
        let limit = match owner {
            Owner::Service(_) if self.total >= MAX_SERVICE_SCRIPTS => 0,
            Owner::Service(_) if self.total >= SHARED => RESERVED,
            Owner::Service(_) | Owner::Track(_) | Owner::Events | Owner::Moves => MAX_PER_OWNER,
            Owner::Actions => MAX_ACTIONS,
        };
        let is_free = self.running.get(owner).copied().unwrap_or_default() < limit;
        if is_free {
            *self.running.entry(owner.clone()).or_default() += 1;
            self.total += 1;
        }
        is_free
    }

    pub(super) fn is_idle(&self, owner: &Owner) -> bool {
        !self.running.contains_key(owner)
    }

    pub(super) fn release(&mut self, owner: &Owner) {
        self.total -= 1;
        match self.running.get_mut(owner) {
            Some(count @ 2..) => *count -= 1,
            _ => drop(self.running.remove(owner)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hanging_services_leave_slots_for_others() {
        let service = |number: usize| Owner::Service(format!("s{number}").parse().unwrap());
        let mut slots = Slots::default();
        let mut fill = |owner: &Owner| (0..1000).filter(|_| slots.try_acquire(owner)).count();
        let taken: Vec<usize> = (0..300).map(|number| fill(&service(number))).collect();
        assert_eq!(
            (&taken[..5], taken[200], taken.iter().sum()),
            (&[64, 64, 64, 64, 8][..], 8, MAX_SERVICE_SCRIPTS)
        );
        assert_eq!(fill(&Owner::Moves), MAX_PER_OWNER);
        (0..MAX_PER_OWNER).for_each(|_| slots.release(&Owner::Moves));
        slots.release(&service(4));
        assert!(slots.try_acquire(&service(299)) && !slots.try_acquire(&service(298)));
    }
}
