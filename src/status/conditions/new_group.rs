//! Recognises a new group whose directors are still preparing its first route, or electing its
//! first MASTER.

use crate::StatusInput;
use lvs_cluster::directors::Unable;
use lvs_model::{Holding, NodeName, VipName};
use std::{cell::OnceCell, collections::BTreeSet, net::IpAddr, time::Duration};

/// Directors wait this long for the first health checks. The routing daemon then has the time for
/// which any fault must last.
const NEW_GROUP_GRACE: Duration = Duration::from_secs(15);

/// Reads the history at most once, since that copies the configuration.
#[derive(Default)]
pub(super) struct NewGroups {
    former_addresses: OnceCell<Option<BTreeSet<IpAddr>>>,
}

impl NewGroups {
    /// Returns true if the group has no clients to lose, and a director is about to announce it.
    /// Its addresses decide, so a new name or mode does not make a group new.
    pub(super) fn is_starting(&self, input: &StatusInput<'_>, name: &VipName) -> bool {
        let StatusInput { state, view, .. } = *input;
        let Some(group) = state.rules.vips.get(name) else { return false };
        let prepares = |director: &NodeName| {
            let peer = view.nodes.get(director).filter(|peer| peer.live);
            let peer = peer.filter(|peer| !peer.info.as_ref().is_some_and(|info| info.withdrawn));
            let own = peer.and_then(|peer| peer.announcements.get(name));
            let will_announce =
                own.is_some_and(|own| own.has_session && !own.evidence.is_adverse());
            let holding = peer.and_then(|peer| peer.holding.get(name));
            let is_electing = matches!(holding, Some(Holding::Backup { master: None, .. }));
            (will_announce || is_electing) && Unable::by_state(state, director, group).is_none()
        };
        let former = || self.former_addresses.get_or_init(|| former_addresses(input)).as_ref();
        state.directors().any(|director| prepares(&director.name))
            && former().is_some_and(|former| former.is_disjoint(&group.addresses))
    }
}

/// The VIPs before the changes of the last [`NEW_GROUP_GRACE`], if there were any changes.
fn former_addresses(input: &StatusInput<'_>) -> Option<BTreeSet<IpAddr>> {
    let recent = input.state.revisions.iter().rev().take_while(|revision| {
        input.unix_now.as_secs().abs_diff(revision.unix_s) < NEW_GROUP_GRACE.as_secs()
    });
    let rules = input.state.rules_at(recent.last()?.number.checked_sub(1)?).ok()?;
    Some(rules.vips.values().flat_map(|group| &group.addresses).copied().collect())
}
