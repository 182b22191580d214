//! Limits what members that are not directors, or no longer are, can do to the replicated state.

use super::{ClusterState, Command, CommandRefusal, Joining, Origin, Target};
use crate::{Level, NodeId, NodeName, NodeRecord, RealServer, Role};
use std::{borrow::Cow, collections::BTreeMap, net::IpAddr};

/// From this level on, only directors lead, entries are authorised when they are applied, and a
/// director's departure replaces the CA.
pub const TRUST_LEVEL: Level = Level(4);
/// From this level on, former directors are recorded, so that others may enrol by a shared secret.
const ENROL_LEVEL: Level = Level(6);

impl ClusterState {
    /// True if this node may be the Raft leader. In data from below [`TRUST_LEVEL`], a real server
    /// may have the newest log. It is then elected, only to pass that log on to a director.
    pub fn may_lead(&self, id: NodeId) -> bool {
        self.level < TRUST_LEVEL || self.directors().any(|node| node.id == id)
    }

    /// The members with the zones that count when voters are chosen. A zone comes from the node's
    /// own file, so a non-director's new one counts only after a director has set its roles again.
    pub fn nodes_with_confirmed_zones(&self) -> Cow<'_, BTreeMap<NodeName, NodeRecord>> {
        let mut nodes = Cow::Borrowed(&self.nodes);
        for (name, zone) in &self.admitted_zones {
            if let Some(node) = nodes.to_mut().get_mut(name) {
                node.zone.clone_from(zone);
            }
        }
        nodes
    }

    /// Applies a log entry. The leader has checked its sender, but against a state that lacked the
    /// entries still in flight, so the check is repeated here in log order.
    ///
    /// # Errors
    /// On a [`CommandRefusal`] the state is unchanged.
    pub fn apply_from(
        &mut self,
        origin: &Origin,
        change: &Command,
    ) -> Result<Option<NodeId>, CommandRefusal> {
        let unix_s = origin.unix_ms / 1000;
        if self.level < TRUST_LEVEL {
            return self.apply_at(change, unix_s);
        }
        let plain = change.plain();
        self.authorise(&origin.node, &plain)?;
        let before = plain.member().and_then(|name| self.nodes.get(name)).cloned();
        let id = self.apply_at(change, unix_s)?;
        if let Some(name) = plain.member().filter(|_| self.level >= ENROL_LEVEL) {
            self.update_former_directors(name, before.as_ref());
        }
        if let Some(before) = before {
            self.record_member_change(before, &plain);
        }
        Ok(id)
    }

    fn authorise(&self, by: &NodeName, change: &Command) -> Result<(), CommandRefusal> {
        let sender = self.nodes.get(by).ok_or_else(|| CommandRefusal::NoSuchNode(by.clone()))?;
        let is_director = sender.roles.has(Role::Director);
        if !is_director && !change.is_own_change_of(sender) {
            return Err(CommandRefusal::NotPermitted(by.clone()));
        }
        match change {
            Command::NodeJoined(joining) if joining.token.is_none() => self.check_return(joining),
            Command::NodeMaintenance { on: true, .. } if !is_director => {
                self.check_no_agentless_server(by, sender.addr.ip())
            }
            _ => Ok(()),
        }
    }

    /// Checks a join without a token. It rests on the node's membership, which must still hold.
    fn check_return(&self, joining: &Joining) -> Result<(), CommandRefusal> {
        let Joining { name, roles, addr, key, keeps_id, .. } = joining;
        let is_certified = self.security.uses_external_ca();
        let Some(known) = self.nodes.get(name).filter(|known| known.key == *key) else {
            return if is_certified && !keeps_id {
                Ok(())
            } else {
                Err(CommandRefusal::NoSuchNode(name.clone()))
            };
        };
        if known.roles != *roles && !is_certified {
            return Err(CommandRefusal::NotPermitted(name.clone()));
        }
        if roles.has(Role::Director) || known.addr.ip() == addr.ip() {
            return Ok(());
        }
        self.check_no_agentless_server(name, addr.ip())
    }

    /// Only the node itself says that it has `address`. Where the cluster file says that no agent
    /// runs there, that claim must not let it drain the server.
    fn check_no_agentless_server(
        &self,
        node: &NodeName,
        address: IpAddr,
    ) -> Result<(), CommandRefusal> {
        let is_claimed = |server: &RealServer| {
            server.agentless && server.node.is_none() && server.address == address.to_canonical()
        };
        let claimed: Option<Target> = self
            .rules
            .targets()
            .find_map(|(target, _, server)| is_claimed(server).then_some(target));
        claimed.map_or(Ok(()), |server| {
            Err(CommandRefusal::AgentlessServer { node: node.clone(), server })
        })
    }

    fn update_former_directors(&mut self, name: &NodeName, before: Option<&NodeRecord>) {
        let is_director = |node: &&NodeRecord| node.roles.has(Role::Director);
        let former = &mut self.security.former_directors;
        if let Some(director) = self.nodes.get(name).filter(is_director) {
            former.remove(&director.addr.ip());
        } else if let Some(departed) = before.filter(is_director) {
            former.insert(departed.addr.ip(), name.clone());
        }
    }

    fn record_member_change(&mut self, before: NodeRecord, change: &Command) {
        let after = self.nodes.get(&before.name).filter(|after| after.key == before.key);
        let is_director = after.is_some_and(|after| after.roles.has(Role::Director));
        if before.roles.has(Role::Director) && !is_director {
            self.security.distrust_director(&before.name);
        }
        let admitted = self.admitted_zones.remove(&before.name).unwrap_or(before.zone);
        let is_confirmed = is_director || matches!(change, Command::NodeRoles { .. });
        if !is_confirmed && after.is_some_and(|after| after.zone != admitted) {
            self.admitted_zones.insert(before.name, admitted);
        }
    }
}

impl Command {
    /// True if `sender` changes only itself, and gains no role by it.
    pub fn is_own_change_of(&self, sender: &NodeRecord) -> bool {
        match self {
            Command::NodeLeft(name) | Command::NodeMaintenance { name, .. } => *name == sender.name,
            Command::NodeJoined(Joining {
                name, roles, key, keeps_id: true, token: None, ..
            }) => (name, roles, key) == (&sender.name, &sender.roles, &sender.key),
            _ => false,
        }
    }

    /// The node whose record this adds, changes or removes.
    pub fn member(&self) -> Option<&NodeName> {
        match self {
            Command::NodeJoined(Joining { name, .. })
            | Command::NodeRoles { name, .. }
            | Command::NodeLeft(name)
            | Command::NodeRemoved(name)
            | Command::ServerExpired(name) => Some(name),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
