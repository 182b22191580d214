//! The section VIPS of `status`.

use super::StatusView;
use crate::render::{
    grid::{Cell, Grid, Row},
    health::rating_tone,
    text::{Tone, age, clean},
};
use lvs_api::{
    describe::{bgp_routes, joined, traffic, virtual_router},
    status::{Rating, Ratings, Status, VipMode, VipStatus},
};
use lvs_model::describe_address;

pub(super) fn section(status: &Status, ratings: &Ratings<'_>, view: StatusView) -> Vec<String> {
    let row = |vip: &VipStatus| Row {
        cells: vip_cells(vip, ratings.of_vip(vip)),
        notes: [vip_notes(vip), if view.verbose { details(vip) } else { Vec::new() }].concat(),
    };
    let headers = vec!["VIP", "ACTIVE", "STANDBY", "HELD FOR", "INTERFACE", "ADDRESSES"];
    view.section("VIPS", view.table(&Grid { headers, rows: status.vips.iter().map(row).collect() }))
}

fn vip_cells(vip: &VipStatus, rating: Rating) -> Vec<Cell> {
    let other = vip.vrrp.as_ref().and_then(|vrrp| vrrp.other_master);
    let holder = match (&vip.holder, other) {
        _ if vip.mode.is_shared() && !vip.holders.is_empty() => joined(&vip.holders),
        (Some(holder), _) => holder.to_string(),
        (None, Some(other)) => other.to_string(),
        (None, None) => "none".to_owned(),
    };
    // Some groups have no interface and no addresses.
    let shown = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let addresses = vip.addresses.iter().map(|one| clean(&describe_address(one, &vip.elsewhere)));
    vec![
        vip.name.to_string().into(),
        Cell::new(rating_tone(rating), holder),
        standby(vip),
        vip.held_ms.map_or_else(|| "-".to_owned(), age).into(),
        match vip.mode {
            VipMode::Anycast => "(anycast)".to_owned(),
            VipMode::External => "(external)".to_owned(),
            _ if !vip.bgp.is_empty() => "(routed)".to_owned(),
            _ => shown(clean(&vip.interface)),
        }
        .into(),
        shown(joined(&addresses.collect::<Vec<_>>())).into(),
    ]
}

/// Names the directors that could take over.
fn standby(vip: &VipStatus) -> Cell {
    match vip.could_hold.as_deref().filter(|_| !vip.mode.is_shared()) {
        None => "-".into(),
        Some([]) if !vip.role_standbys.is_empty() => joined(&vip.role_standbys).into(),
        Some([]) => Cell::new(Tone::Warn, "none"),
        Some(directors) => {
            let is_degraded = vip.less_fit.iter().any(|of| directors.contains(&of.node));
            Cell::new(if is_degraded { Tone::Warn } else { Tone::Plain }, joined(directors))
        }
    }
}

fn vip_notes(vip: &VipStatus) -> Vec<Cell> {
    let mut notes = Vec::new();
    let is_unheld =
        if vip.mode.is_shared() { vip.holders.is_empty() } else { vip.holder.is_none() };
    if let Some(why) = vip.why_unheld.as_ref().filter(|_| is_unheld) {
        notes.push(Cell::new(Tone::Bad, format!("no active director: {}", clean(why))));
    }
    if vip.mode == VipMode::Fallback {
        notes.push(Cell::new(Tone::Bad, "fallback mode: held without quorum"));
    }
    for (director, line) in vip.bgp.iter().zip(bgp_routes(vip)) {
        let is_expected = director.why.is_none()
            || director.excluded
            || vip.mode != VipMode::Anycast && director.session_up;
        notes.push(Cell::new(if is_expected { Tone::Faint } else { Tone::Warn }, clean(&line)));
    }
    if vip.holders.len() > 1 && !vip.mode.is_shared() {
        notes.push(Cell::new(
            Tone::Bad,
            format!("several nodes claim to be active: {}", joined(&vip.holders)),
        ));
    }
    notes.extend(vip.vrrp.as_ref().map(|vrrp| Cell::new(Tone::Faint, virtual_router(vrrp))));
    notes
}

/// Returns the notes of the verbose view.
fn details(vip: &VipStatus) -> Vec<Cell> {
    let mut notes = Vec::from_iter(
        vip.epoch.map(|epoch| Cell::new(Tone::Faint, format!("lease epoch {epoch}"))),
    );
    notes.extend(vip.less_fit.iter().map(|degraded| {
        Cell::new(
            Tone::Warn,
            format!(
                "{} is degraded (fitness {} of 1000): {}",
                degraded.node,
                degraded.fitness,
                clean(&degraded.why)
            ),
        )
    }));
    let shares = vip.traffic.iter();
    notes.extend(
        shares.map(|(node, share)| Cell::from(format!("traffic on {node}: {}", traffic(share)))),
    );
    if !vip.in_place.is_empty() {
        notes.push(Cell::new(Tone::Faint, format!("configured on {}", joined(&vip.in_place))));
    }
    let missing = vip.missing.iter();
    notes.extend(missing.map(|missing| {
        Cell::new(
            Tone::Warn,
            format!("not configured on {}: {}", missing.node, clean(&missing.why)),
        )
    }));
    notes
}
