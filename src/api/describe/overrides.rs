//! Describes a server's overrides and effective weight.

use super::date;
use crate::{
    MaintenanceStatus,
    status::{ServerStatus, weight},
};
use lvs_model::{Claim, Halt};

/// Renders `drained since 2026-12-20 09:30 UTC, 3 connections`, or `None` if the server is in
/// service.
pub fn halted(maintenance: &MaintenanceStatus) -> Option<String> {
    let state = maintenance.state?;
    let since = maintenance.since_unix_s.map_or_default(|since| format!(" since {}", date(since)));
    let connections = match (state, maintenance.connections) {
        (Halt::Disabled, _) => String::new(),
        (Halt::Drained, Some(1)) => ", 1 connection".to_owned(),
        (Halt::Drained, Some(count)) => format!(", {count} connections"),
        (Halt::Drained, None) => ", connection count unknown".to_owned(),
    };
    let by = Claim::suffix(&maintenance.claims);
    let comma = if by.is_empty() { "" } else { "," };
    Some(format!("{state}{since}{connections}{comma}{by}"))
}

/// Renders `5 set manually since 2026-12-20 09:30 UTC, 1 in the cluster file`, or `None` if the
/// server has its configured weight.
pub fn weight_override(server: &ServerStatus) -> Option<String> {
    let manual = server.maintenance.as_ref().and_then(|maintenance| {
        let since = maintenance
            .weight_since_unix_s
            .map_or_default(|since| format!(" since {}", date(since)));
        maintenance.weight.map(|weight| format!("{weight} set manually{since}"))
    });
    let own = server
        .own_weight
        .filter(|own| *own == weight(server))
        .map(|own| format!("{own} set by its own agent"));
    let text = own.or(manual).or_else(|| {
        server.check_weight.map(|weight| format!("{weight} set by its health check"))
    })?;
    Some(format!("{text}, {} in the cluster file", server.weight))
}

/// Describes a slow start in progress.
pub fn slow_start(server: &ServerStatus) -> Option<String> {
    server.slow_start.map(|percent| format!("slow start: currently {percent}% of its weight"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overrides_are_described() {
        let drained = MaintenanceStatus {
            state: Some(Halt::Drained),
            since_unix_s: Some(1_795_000_000),
            weight: Some(5),
            connections: Some(3),
            ..MaintenanceStatus::default()
        };
        let disabled = MaintenanceStatus { state: Some(Halt::Disabled), ..drained.clone() };
        let text = [&drained, &disabled, &MaintenanceStatus::default()].map(halted);
        let since = "since 2026-11-18 11:06 UTC";
        assert_eq!(
            text,
            [
                Some(format!("drained {since}, 3 connections")),
                Some(format!("disabled {since}")),
                None
            ]
        );
        let mut server = crate::status::sample::status().services.remove(0).servers.remove(0);
        assert_eq!((weight_override(&server), weight(&server)), (None, 1));
        server.check_weight = Some(9);
        assert_eq!(
            (weight_override(&server).as_deref(), weight(&server)),
            (Some("9 set by its health check, 1 in the cluster file"), 9)
        );
        server.maintenance = Some(drained);
        assert_eq!(
            (weight_override(&server).as_deref(), weight(&server)),
            (Some("5 set manually, 1 in the cluster file"), 5)
        );
        server.own_weight = Some(0);
        assert_eq!(
            (weight_override(&server).as_deref(), weight(&server)),
            (Some("0 set by its own agent, 1 in the cluster file"), 0)
        );
    }
}
