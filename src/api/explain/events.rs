//! Selects the events that belong to an explanation.

use crate::status::{NodeStatus, ServiceStatus};
use lvs_model::{Event, ServerSelector, VipName};

/// Returns true for a takeover, release or move of the group.
pub fn is_of_vip(event: &Event, vip: &VipName) -> bool {
    event.kind.family() == "vip" && event.subject == vip.as_str()
}

/// Returns true for an event of the service or of one of its servers.
pub fn is_of_service(event: &Event, service: &ServiceStatus) -> bool {
    if !event.kind.is_server_event() {
        return event.kind.family() == "service" && event.subject == service.name.as_str();
    }
    event.subject.parse::<ServerSelector>().is_ok_and(|named| {
        let mut servers = service.servers.iter();
        servers.any(|server| named.matches(&service.name, &server.name, server.address.ip()))
    })
}

/// Returns true for an event about the node, or one that happened in its kernel.
pub fn is_of_node(event: &Event, node: &NodeStatus) -> bool {
    match event.kind.family() {
        "node" | "leader" => event.subject == node.name.as_str(),
        "vip" | "drift" => event.node == node.name,
        _ => false,
    }
}
