//! Describes what a change takes from clients.

use crate::{Removal, RemovalKind};
use lvs_model::{DurationText, ServiceName, state::join_abbreviated};
use std::time::Duration;

/// Describes the services that need an unconfirmed change to stay, if there are any.
pub fn at_rollback(emptied: &[ServiceName]) -> Option<String> {
    (!emptied.is_empty()).then(|| {
        format!(
            "service {} goes down if the unconfirmed change is rolled back: see `lvs-agent \
             history`, and keep the change with `lvs-agent confirm`",
            join_abbreviated(emptied)
        )
    })
}

/// Renders `service http loses all its servers in rotation: 3 open connections`.
pub fn removal(removal: &Removal) -> String {
    let name = &removal.name;
    let what = match (removal.kind, removal.drain_s) {
        (RemovalKind::Vip, _) if removal.addresses.is_empty() => {
            format!("VIP {name} stops answering")
        }
        (RemovalKind::Vip, _) => {
            format!("VIP {name} stops answering at {}", join_abbreviated(&removal.addresses))
        }
        (RemovalKind::Service, _) => {
            format!("service {name} stops answering at its address and port")
        }
        (RemovalKind::AllServers, _) if !removal.addresses.is_empty() => {
            let addresses = join_abbreviated(&removal.addresses);
            format!("service {name} loses all its servers in rotation at {addresses}")
        }
        (RemovalKind::AllServers, _) => format!("service {name} loses all its servers in rotation"),
        (RemovalKind::Server, None) if removal.changes_method => {
            format!(
                "server {name} changes its forwarding, so its connections break unless it drains first"
            )
        }
        (RemovalKind::Server, None) => format!("server {name} is removed without draining"),
        (RemovalKind::Server, Some(seconds)) => {
            format!("server {name} drains for {}", DurationText(Duration::from_secs(seconds)))
        }
    };
    match (removal.open_connections, removal.has_traffic) {
        (None, _) => format!("{what}: its traffic is unknown"),
        (Some(0), true) if removal.kind != RemovalKind::Server => {
            format!("{what}: clients used it recently")
        }
        (Some(count), _) => format!("{what}: {}", connections(count)),
    }
}

/// Renders `3 open connections`.
pub fn connections(count: u64) -> String {
    match count {
        0 => "no open connections".to_owned(),
        1 => "1 open connection".to_owned(),
        count => format!("{count} open connections"),
    }
}
