//! Handles the completions of kernel requests.

use super::{Leases, Placement, Step, work::Work};
use crate::{
    guard::group_state::VrrpEvent,
    lease::{FallbackEvent, HolderEvent},
};
use lvs_base::clock::BootInstant;
use lvs_model::VipName;
use std::collections::BTreeSet;

impl Leases {
    pub(super) fn on_installed(
        &mut self,
        group: VipName,
        valid_until: BootInstant,
        left: BTreeSet<Placement>,
        step: &mut Step,
    ) {
        let Some(state) = self.groups.get_mut(&group) else { return };
        let before = state.placed().clone();
        state.installed(step.at.now, step.at.unix, valid_until, left);
        let gone = &before - state.placed();
        step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Installed));
        self.on_addresses_removed(&group, &gone, step);
        self.update_removal_reserve();
    }

    pub(super) fn on_install_failed(&mut self, group: VipName, why: String, step: &mut Step) {
        if self.groups.get_mut(&group).is_some_and(|state| state.install_failed(why)) {
            step.queue.push_back(Work::Holder(group.clone(), HolderEvent::InstallFailed));
            step.queue.push_back(Work::Fallback(group.clone(), FallbackEvent::InstallFailed));
            step.queue.push_back(Work::Vrrp(group, VrrpEvent::InstallFailed));
        }
    }

    pub(super) fn on_removed(&mut self, group: VipName, step: &mut Step) {
        self.groups_changed = true;
        self.removals.end(step.at.now);
        let Some(state) = self.groups.get_mut(&group) else { return };
        let gone = state.placed().clone();
        state.removed();
        step.queue.push_back(Work::Vrrp(group.clone(), VrrpEvent::Removed));
        step.queue.push_back(Work::Holder(group.clone(), HolderEvent::Removed));
        step.queue.push_back(Work::Holder(group.clone(), self.readiness(&group)));
        step.queue.push_back(Work::Fallback(group.clone(), FallbackEvent::Removed));
        self.on_addresses_removed(&group, &gone, step);
        self.update_removal_reserve();
    }

    /// The fence is closed, so the group counts as released. Its addresses are removed later.
    pub(super) fn on_fence_closed(&mut self, group: VipName, step: &mut Step) {
        if self.groups.get_mut(&group).is_some_and(|state| state.closed(step.at.now)) {
            self.groups_changed = true;
            step.queue.push_back(Work::Holder(group, HolderEvent::Removed));
        }
    }

    pub(super) fn on_removal_failed(&mut self, group: &VipName, now: BootInstant) {
        self.removals.end(now);
        if let Some(state) = self.groups.get_mut(group) {
            state.removal_failed(now);
        }
    }
}
