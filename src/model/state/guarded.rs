//! Administrators' commands that carry their author, or the state on which they were judged safe.
//!
//! Two commands that each leave a service one server can together leave it none. Judging needs
//! gossip, so it cannot happen in log order. The log only refuses a command whose basis has changed,
//! and its sender judges it again.

use super::{
    ClusterState, Target,
    command::{CommandRefusal, Guarded, GuardedChange},
};
use crate::{Claim, MaintenanceChange, NodeId, codec, verdict::stable_hash};

impl ClusterState {
    /// A hash of everything by which administrators take servers out. It omits verdicts, since a
    /// flapping server would otherwise hold up every command.
    pub fn basis(&self) -> u64 {
        let parts =
            (self.rules_version(), &self.maintenance, &self.nodes_in_maintenance, &self.nodes);
        let mut bytes = Vec::new();
        // A state always fits its own level, and a failure would be the same on every node.
        let _ = codec::write_at(&parts, self.level, &mut bytes);
        stable_hash(&bytes)
    }

    pub(super) fn apply_guarded(
        &mut self,
        guarded: &Guarded,
        unix_s: u64,
    ) -> Result<Option<NodeId>, CommandRefusal> {
        let command = guarded.command();
        if guarded.basis.is_some_and(|basis| basis != self.basis()) {
            // The command's own refusal tells a retrying sender that its first attempt succeeded.
            self.clone().apply_at(&command, unix_s)?;
            return Err(CommandRefusal::Overtaken);
        }
        let id = self.apply_at(&command, unix_s)?;
        if let Some(claim) = &guarded.claim {
            self.record_claim(&guarded.change, claim);
        }
        Ok(id)
    }

    fn record_claim(&mut self, change: &GuardedChange, claim: &Claim) {
        match change {
            GuardedChange::Servers {
                of,
                change: MaintenanceChange::Drain | MaintenanceChange::Disable,
                ..
            } => {
                for target in of.iter().flat_map(|of| self.rules.select(of)) {
                    if let Some(overrides) = self.maintenance.get_mut(&target) {
                        claim.add_to(&mut overrides.claims);
                    }
                }
            }
            GuardedChange::Node { name, .. } => {
                if let Some(maintenance) = self.nodes_in_maintenance.get_mut(name) {
                    claim.add_to(&mut maintenance.claims);
                }
            }
            GuardedChange::Servers { .. }
            | GuardedChange::Roles { .. }
            | GuardedChange::Removal(_)
            | GuardedChange::Revise(_) => {}
        }
    }

    /// The claims that keep a server out: its own, or those of its node's maintenance.
    pub fn claims_on(&self, target: &Target) -> &[Claim] {
        match self.drained_by_node(target) {
            Some(node) => &self.nodes_in_maintenance[node].claims,
            None => self.maintenance.get(target).map_or(&[], |overrides| &overrides.claims),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Level;
    use crate::state::{
        Command, Origin,
        fixture::{cluster, name, target},
    };

    fn change(server: &str, change: MaintenanceChange) -> Command {
        Command::Maintenance { of: name(server), change, at_unix_s: 1 }
    }

    #[test]
    fn second_command_on_one_basis_is_overtaken() {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        let [first, second] =
            [change("r1", MaintenanceChange::Drain), Command::NodeRemoved(name("r2"))]
                .map(|command| command.guarded(Some(state.basis()), None));
        state.apply(&first).unwrap();
        let before = state.clone();
        assert_eq!(state.apply(&second), Err(CommandRefusal::Overtaken));
        assert_eq!(state, before);
    }

    #[test]
    fn claims_add_up_until_the_server_is_enabled() {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        for reason in ["disk", "deploy", "disk"] {
            let claim =
                Claim { author: "root".into(), node: name("d1"), reason: Some(reason.into()) };
            let drain = change("r1", MaintenanceChange::Drain);
            state.apply(&drain.guarded(None, Some(claim))).unwrap();
        }
        let shown = |state: &ClusterState| Claim::suffix(state.claims_on(&target("http", "r1")));
        assert_eq!(shown(&state), " by root on d1 (disk) and by root on d1 (deploy)");
        state.apply(&change("r1", MaintenanceChange::Enable)).unwrap();
        assert_eq!(shown(&state), "");
    }

    #[test]
    fn guarding_gives_a_real_server_no_rights() {
        let mut state = ClusterState { level: Level::MAX, ..cluster() };
        let drain = change("r2", MaintenanceChange::Drain).guarded(Some(state.basis()), None);
        let refusal = state.apply_from(&Origin { node: name("r1"), unix_ms: 0 }, &drain);
        assert_eq!(refusal, Err(CommandRefusal::NotPermitted(name("r1"))));
    }
}
