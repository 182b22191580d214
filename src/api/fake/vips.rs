//! Fake switchover and node maintenance, which only update the status.

use super::Fake;
use crate::{
    AdminError, MovedConnections, MovedGroup, NextHolder, NodeMaintenanceRequest,
    NodeMaintenanceResponse, SwitchoverRequest, SwitchoverResponse, VipsAdmin,
};
use async_trait::async_trait;
use lvs_model::VipName;

#[async_trait]
impl VipsAdmin for Fake {
    /// Succeeds only if a target director is given.
    async fn switch_over(
        &self,
        request: SwitchoverRequest,
    ) -> Result<SwitchoverResponse, AdminError> {
        self.require_cluster()?;
        let to = request
            .to
            .ok_or_else(|| AdminError::Refused("no other director can take it now".to_owned()))?;
        self.member(&to)?;
        let mut status = self.status.lock().unwrap();
        let selected = status
            .vips
            .iter_mut()
            .filter(|vip| request.group.as_ref().is_none_or(|group| *group == vip.name));
        let moves = selected.filter_map(|vip| {
            let (group, from) = (vip.name.clone(), vip.holder.replace(to.clone())?);
            let confirmed_by = vec![to.clone()];
            let to = Some(to.clone());
            Some(MovedGroup {
                group,
                from,
                to,
                router: None,
                outage_us: Some(2_000),
                confirmed_by,
                connections: None,
            })
        });
        Ok(SwitchoverResponse { moves: moves.collect() })
    }

    async fn maintain_node(
        &self,
        request: NodeMaintenanceRequest,
    ) -> Result<NodeMaintenanceResponse, AdminError> {
        self.require_cluster()?;
        let NodeMaintenanceRequest { node, on, force: _ } = request;
        let node = node.unwrap_or_else(|| "d1".parse().unwrap());
        let at = self.member(&node)?;
        self.status.lock().unwrap().nodes[at].maintenance_since_unix_s = on.then_some(0);
        Ok(NodeMaintenanceResponse {
            node,
            on,
            moves: Vec::new(),
            servers: Vec::new(),
            warnings: Vec::new(),
            log_index: 0,
        })
    }

    /// Always returns d2, with all but two connections synced.
    async fn next_holder(&self, _group: VipName) -> Result<Option<NextHolder>, AdminError> {
        self.require_cluster()?;
        let connections = MovedConnections { open: 820, known: Some(818), opening: 3 };
        Ok(Some(NextHolder { node: "d2".parse().unwrap(), connections }))
    }
}
