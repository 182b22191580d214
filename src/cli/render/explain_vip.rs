//! Renders `explain` for a VIP group.

use super::{
    Palette,
    explain::entry,
    status::virtual_router,
    switchover::connection_summary,
    text::{Tone, age, clean},
};
use lvs_api::{
    NextHolder,
    status::{VipMode, VipStatus},
};
use lvs_model::NodeName;

/// Renders a VIP group's active director, its standby directors, the connections that the `next`
/// director has synced, and any `notes` from the status.
pub(crate) fn vip_explanation(
    vip: &VipStatus,
    next: Option<&NextHolder>,
    notes: &[&str],
    palette: Palette,
) -> String {
    let non_member = vip.vrrp.as_ref().and_then(|vrrp| vrrp.other_master);
    let (tone, holder) = match (&vip.holder, non_member) {
        (Some(holder), _) => (Tone::Good, format!("active on {holder}")),
        (None, Some(non_member)) => {
            (Tone::Good, format!("active on {non_member}, which is not a cluster member"))
        }
        (None, None) => (Tone::Bad, "no active director".to_owned()),
    };
    let mut out = format!("VIP group {}: {}\n", vip.name, palette.paint(tone, &holder));
    let mut add = |label: &str, text: &str| out += &entry(label, text);
    add("reason", &why(vip));
    if let Some(ms) = vip.held_ms {
        add("held for", &age(ms));
    }
    if let Some(vrrp) = &vip.vrrp {
        add("routers", &virtual_router(vrrp));
    }
    let others = others(vip);
    let lines =
        if others.is_empty() { vec!["there is no other director".to_owned()] } else { others };
    list(&mut add, "standby", &lines);
    if let Some(open) = next.and_then(|next| connection_summary(next.connections, &next.node)) {
        add("synced", &open);
    }
    if !vip.moved_off.is_empty() {
        let from: Vec<&str> = vip.moved_off.iter().map(NodeName::as_str).collect();
        let text = format!(
            "an operator moved it away from {}, so it will not return there automatically",
            from.join(", ")
        );
        add("manual", &text);
    }
    let notes: Vec<String> = notes.iter().map(|note| clean(note)).collect();
    list(&mut add, "notes", &notes);
    out
}

/// Adds several lines under one label.
fn list(add: &mut impl FnMut(&str, &str), label: &str, lines: &[String]) {
    lines.iter().enumerate().for_each(|(nth, line)| add(if nth == 0 { label } else { "" }, line));
}

fn why(vip: &VipStatus) -> String {
    let epoch = vip.epoch.map_or_else(String::new, |epoch| format!(", epoch {epoch}"));
    match (&vip.why_unheld, vip.mode) {
        (Some(why), _) => clean(why),
        (None, VipMode::Lease) => format!("lease granted by a majority of the voters{epoch}"),
        (None, VipMode::Fallback) => {
            "fallback mode: held without a lease because there is no quorum".to_owned()
        }
        (None, VipMode::Vrrp) => "elected by VRRP priority".to_owned(),
    }
}

/// Describes each other director and whether it can take over.
fn others(vip: &VipStatus) -> Vec<String> {
    let candidates = vip.could_hold.iter().flatten().map(|node| {
        match vip.less_fit.iter().find(|degraded| degraded.node == *node) {
            Some(degraded) => format!(
                "{node} can take over, but is degraded (fitness {} of 1000): {}",
                degraded.fitness,
                clean(&degraded.why)
            ),
            None => format!("{node} can take over"),
        }
    });
    candidates
        .chain(
            vip.cannot_hold
                .iter()
                .map(|(node, why)| format!("{node} cannot take over: {}", clean(why))),
        )
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::{
        MovedConnections,
        status::{VrrpRouterStatus, VrrpState, VrrpStatus, sample},
    };
    use lvs_model::state::fixture::name;

    const PLAIN: Palette = Palette { colours: false };

    #[test]
    fn group_shows_active_and_standby_directors() {
        let mut vip = sample::status().vips.remove(0);
        vip.cannot_hold = [(name("d3"), "eth0 has no carrier".to_owned())].into();
        vip.moved_off = vec![name("d2")];
        let connections = MovedConnections { open: 820, known: Some(818), opening: 0 };
        let next = NextHolder { node: name("d2"), connections };
        let rendered = vip_explanation(
            &vip,
            Some(&next),
            &["VIP group web is on d1, which it prefers less than d2"],
            PLAIN,
        );
        let expected = "\
VIP group web: active on d1
  reason    lease granted by a majority of the voters, epoch 4
  held for  2m 13s
  standby   d2 can take over, but is degraded (fitness 333 of 1000): reaches 1 of 3 servers of http
            d3 cannot take over: eth0 has no carrier
  synced    818 of 820 open connections synced to d2
  manual    an operator moved it away from d2, so it will not return there automatically
  notes     VIP group web is on d1, which it prefers less than d2
";
        assert_eq!(rendered, expected);
    }

    #[test]
    fn non_member_master_is_shown_by_address() {
        let router = VrrpRouterStatus { node: name("d1"), state: VrrpState::Backup, priority: 100 };
        let other_master = Some([10, 0, 0, 9].into());
        let vrrp = Some(VrrpStatus {
            vrid: 51,
            version: 3,
            sync: None,
            routers: vec![router],
            other_master,
        });
        let held = sample::status().vips.remove(0);
        let vip = VipStatus {
            mode: VipMode::Vrrp,
            holder: None,
            held_ms: None,
            epoch: None,
            vrrp,
            ..held
        };
        let rendered = vip_explanation(&vip, None, &[], PLAIN);
        assert!(
            rendered.starts_with(
                "VIP group web: active on 10.0.0.9, which is not a cluster member\n  reason    \
                 elected by VRRP"
            ),
            "{rendered}"
        );
        let words: Vec<&str> = rendered.split_whitespace().collect();
        assert!(words.join(" ").contains("d1 BACKUP with priority 100"), "{rendered}");
    }
}
