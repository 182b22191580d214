//! Renders the effect of a change on clients.

use super::text::clean;
use lvs_api::{
    Removal, RemovalKind, TrafficEffect,
    describe::{self, connections},
};

/// Maximum removals printed as text.
const SHOWN: usize = 20;

/// Renders the section of a plan; nothing if the change removes nothing.
pub(crate) fn traffic_effect(effect: &TrafficEffect) -> String {
    if effect.removed.is_empty() {
        return at_rollback(effect);
    }
    let total = match effect.connections_ended {
        Some(count) => format!("{} would end", connections(count)),
        None => "a director did not report its connections".to_owned(),
    };
    let removals = listed(effect.removed.iter().collect());
    format!("effect on traffic: {total}\n{removals}{}", at_rollback(effect))
}

/// Renders a warning for each service or VIP that stops, and each server whose connections end.
pub(crate) fn traffic_warnings(effect: &TrafficEffect) -> String {
    effect.warnings().iter().map(|line| format!("warning: {}\n", clean(line))).collect()
}

fn at_rollback(effect: &TrafficEffect) -> String {
    let line = describe::at_rollback(&effect.emptied_by_rollback);
    line.map_or_default(|line| format!("warning: {line}\n"))
}

/// Lists servers last, since there may be thousands.
fn listed(mut removals: Vec<&Removal>) -> String {
    removals.sort_by_key(|removal| removal.kind == RemovalKind::Server);
    let more = removals.len().saturating_sub(SHOWN);
    let more = (more > 0).then(|| format!("... and {more} more: use `--json` to see all"));
    let lines = removals.into_iter().take(SHOWN).map(line).chain(more);
    lines.map(|line| format!("  {line}\n")).collect()
}

fn line(removal: &Removal) -> String {
    clean(&describe::removal(removal))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_vip_is_named_by_its_address() {
        let removal = Removal {
            changes_method: false,
            is_accepted: false,
            kind: RemovalKind::Vip,
            name: "web".to_owned(),
            open_connections: Some(0),
            has_traffic: true,
            drain_s: None,
            addresses: vec![[10, 0, 0, 100].into()],
        };
        assert_eq!(
            line(&removal),
            "VIP web stops answering at 10.0.0.100: clients used it recently"
        );
    }

    #[test]
    fn plan_lists_everything_and_warnings_only_the_harm() {
        let removal = |kind, name: &str, open: u64, drain_s| Removal {
            changes_method: false,
            is_accepted: false,
            kind,
            name: name.to_owned(),
            open_connections: Some(open),
            has_traffic: open > 0,
            drain_s,
            addresses: Vec::new(),
        };
        let removed = vec![
            removal(RemovalKind::Server, "mail/r1", 4, Some(300)),
            removal(RemovalKind::Service, "http", 12, None),
            removal(RemovalKind::Service, "old", 0, None),
        ];
        let effect =
            TrafficEffect { removed, connections_ended: Some(12), ..TrafficEffect::default() };
        assert_eq!(
            traffic_effect(&effect).lines().collect::<Vec<_>>(),
            [
                "effect on traffic: 12 open connections would end",
                "  service http stops answering at its address and port: 12 open connections",
                "  service old stops answering at its address and port: no open connections",
                "  server mail/r1 drains for 5m: 4 open connections",
            ]
        );
        assert_eq!(
            traffic_warnings(&effect.accepting(&lvs_model::state::fixture::web(), false)),
            "warning: service http stops answering at its address and port: 12 open connections\n"
        );
    }
}
