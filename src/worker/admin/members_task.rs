//! Changes the labels of members, and previews what a change of members does to clients.

use super::revise_task::{effect_between, revise};
use crate::lifecycle::member::Member;
use lvs_api::{AdminError, Change, LabelRequest, LabelResponse, MemberPlanRequest, TrafficEffect};
use lvs_base::tasks::blocking;
use lvs_model::{
    NodeName,
    state::{ClusterState, Command, LABEL_HISTORY_LEVEL, RuleSet},
};
use lvs_status::{Impact, emptied_by_rollback};
use std::{collections::BTreeMap, sync::Arc};

/// Changes the labels of members, and with them the pools that select by label.
pub(super) async fn label(
    member: &Member,
    request: LabelRequest,
    change: Change,
) -> Result<LabelResponse, AdminError> {
    let nodes = request.nodes.clone();
    let labels_in = |state: &ClusterState| -> BTreeMap<_, _> {
        let of =
            |name: &NodeName| (name.clone(), state.labels.get(name).cloned().unwrap_or_default());
        nodes.iter().map(of).collect()
    };
    let before = member.state();
    let (changed, revision) = if before.level >= LABEL_HISTORY_LEVEL {
        let outcome =
            revise(member, &change, None, |state| Ok(RuleSet::clone(&state.rules))).await?;
        (outcome.changed, Some(outcome.revision))
    } else {
        member.change(label_command(request)).await?;
        (labels_in(&member.state()) != labels_in(&before), None)
    };
    tracing::info!(?nodes, "node labels changed");
    Ok(LabelResponse { changed, labels: labels_in(&member.state()), revision })
}

fn label_command(LabelRequest { nodes, set, remove }: LabelRequest) -> Command {
    Command::NodeLabels { names: nodes, set, remove }
}

/// The effect that the change would have on clients.
pub(super) async fn plan(member: &Member, request: MemberPlanRequest) -> TrafficEffect {
    // A removed node serves nothing, whatever its last state says.
    if member.raft().view().borrow().refused.is_some() {
        return TrafficEffect { connections_ended: Some(0), ..TrafficEffect::default() };
    }
    let (state, view) = (member.state(), member.view());
    let MemberPlanRequest { remove, labels, roles, stop } = request;
    let roles = roles.into_iter().map(|(name, roles)| Command::NodeRoles { name, roles });
    let commands = remove.into_iter().map(Command::NodeLeft).chain(labels.map(label_command));
    let commands: Vec<Command> = commands.chain(roles).collect();
    let assess = move || {
        let mut changed = ClusterState::clone(&state);
        commands.iter().for_each(|command| drop(changed.apply(command)));
        let (known, mut emptied) =
            (emptied_by_rollback(&state, &view), emptied_by_rollback(&changed, &view));
        emptied.retain(|service| !known.contains(service));
        let impact = Impact::of(&state, &commands).without_absent_arrivals(&view);
        (impact.with_vips(&view, stop.as_ref()), emptied)
    };
    let (Impact { before, after }, emptied_by_rollback) = blocking(assess).await;
    let effect = effect_between(member, (Arc::new(before), Arc::new(after)), None).await;
    TrafficEffect { emptied_by_rollback, ..effect }
}
