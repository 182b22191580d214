//! Lets a director gain or lose the role `real-server` by an edit of its own agent.toml.
//!
//! A director may change the cluster anyway. As with the cluster file, only an edit counts, so
//! `node set-roles` survives reloads and reboots.

use super::{cluster_file_io::await_quorum, io::records, outage::stranded_clients};
use crate::{admin::security::set_roles, lifecycle::member::Member};
use lvs_api::{AdminError, TrafficGuard};
use lvs_model::{
    Role, Roles,
    state::{ClusterState, Command},
};
use serde::{Deserialize, Serialize};

const RECORD_FILE: &str = "roles.json";

/// What agent.toml said when it last agreed with the cluster.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct RolesRecord {
    is_real_server: bool,
}

/// The roles that an edit asks for, unless they are in force. Keeps the record up to date.
pub async fn pending(member: &Member) -> Option<Roles> {
    let state = member.state();
    let granted = &state.nodes.get(member.raft().name())?.roles;
    if !granted.has(Role::Director) || state.security.uses_external_ca() {
        return None;
    }
    let file = RolesRecord { is_real_server: member.loaded().roles.has(Role::RealServer) };
    let record = records::read(member, RECORD_FILE).await;
    if record == Some(file) {
        return None;
    }
    if file.is_real_server == granted.has(Role::RealServer) {
        records::write(member, RECORD_FILE, file).await;
        return None;
    }
    let others = granted.iter().filter(|role| *role != Role::RealServer);
    let wanted = Roles::new(others.chain(file.is_real_server.then_some(Role::RealServer)));
    // Without a record, a command may have made the difference. `status` warns of it.
    record.and(wanted)
}

pub async fn adopt(member: &Member, roles: Roles) -> Result<(), AdminError> {
    await_quorum(member, "`roles`").await?;
    let name = member.raft().name().clone();
    let before = member.state();
    let mut after = ClusterState::clone(&before);
    after.apply(&Command::NodeRoles { name: name.clone(), roles: roles.clone() })?;
    if let Some(why) = stranded_clients(&before, &after) {
        return Err(AdminError::Refused(format!(
            "{name} keeps the role real-server: {why}; change that service first, and reload again"
        )));
    }
    set_roles(member, name, roles, TrafficGuard::default()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_record_still_opens() {
        let data = "cluster-tests/releases/d68edf08/states/log-d1/data";
        let file = lvs_base::io::scratch::repository_root().join(data).join(RECORD_FILE);
        let stored: records::StoredRecord<RolesRecord> =
            serde_json::from_slice(&std::fs::read(file).unwrap()).unwrap();
        assert!(!stored.record.is_real_server);
    }
}
