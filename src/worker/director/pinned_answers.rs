//! Pins what each reader says about the directors, before they share one definition.

use super::policy::has_fitter_director;
use crate::{
    impact::could_hold,
    neighbours::holders,
    status::warnings::holder,
    vip_probe::{
        Situation, Suspicions,
        fixture::{START, healthy, node},
    },
};
use lvs_cluster::gossip::NodeView;
use lvs_model::{
    Fitness, Holding, WorkingShare,
    state::{ClusterState, fixture::name},
};

type Edit = fn(&mut ClusterState, &mut NodeView);

fn claim(d2: &mut NodeView, holding: Holding) {
    d2.holding.insert(name("front"), holding);
}

/// d1 holds `front` with epoch 1. The answers are the latest holder, the only holder, and whether
/// d2 could take the group according to `status`, the policy and the VIP probes.
#[test]
fn each_reader_answers_as_before() {
    let cases: [(Edit, &str); 9] = [
        (|_, _| {}, "d1 d1 true true true"),
        (|_, d2| d2.live = false, "d1 d1 false false false"),
        (|_, d2| d2.holding.clear(), "d1 d1 false false true"),
        (|_, d2| d2.info.as_mut().unwrap().withdrawn = true, "d1 d1 false false true"),
        (
            |_, d2| drop(d2.hold_blockers.insert(name("front"), "no carrier".to_owned())),
            "d1 d1 false false false",
        ),
        (
            |state, _| {
                drop(state.nodes_in_maintenance.insert(
                    name("d2"),
                    lvs_model::state::NodeMaintenance { since_unix_s: 0, drained: [].into() },
                ))
            },
            "d1 d1 true true false",
        ),
        (|_, d2| claim(d2, Holding::Held { epoch: 2, since_unix_ms: 0 }), "d2 - false true true"),
        (|_, d2| claim(d2, Holding::Fallback { since_unix_ms: 9 }), "d1 - false true true"),
        (|_, d2| claim(d2, Holding::Backup { priority: 1, master: None }), "d1 d1 true true true"),
    ];
    for (number, (edit, expected)) in cases.into_iter().enumerate() {
        let (mut state, mut view) = healthy();
        claim(node(&mut view, "d2"), Holding::NotHeld);
        edit(&mut state, node(&mut view, "d2"));
        let (front, d1) = (name("front"), name("d1"));
        let group = &state.rules.vips[&front];
        let mut suspicions = Suspicions::default();
        suspicions.step(&front, Situation::Failing(name("http"), WorkingShare::Nothing), START);
        let answers = format!(
            "{} {} {} {} {}",
            holder(&state, &view, group).unwrap(),
            holders(&state, &view).get(&front).map_or("-", |holder| holder.node.as_str()),
            could_hold(&state, &view, group).contains(&name("d2")),
            has_fitter_director(&state, &view, &d1, &front, Fitness::LAST_RESORT),
            suspicions.report(&d1, &state, &view)[&front].yields,
        );
        assert_eq!(answers, expected, "case {number}");
    }
}
