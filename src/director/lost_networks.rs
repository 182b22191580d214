//! Degrades this director for the groups from one of whose networks it is [cut off](cut_off).

use lvs_base::{clock::BootInstant, lasting::Lasting};
use lvs_cluster::{
    directors::{CutOff, cut_off},
    gossip::ClusterView,
};
use lvs_model::{NodeName, Penalties, Penalty, VipName, state::ClusterState};

#[derive(Debug, Default)]
pub struct LostNetworks {
    unanswered: Lasting<VipName>,
    deadline: Option<BootInstant>,
}

impl LostNetworks {
    pub fn step(
        &mut self,
        me: &NodeName,
        state: &ClusterState,
        view: &ClusterView,
        now: BootInstant,
    ) -> Penalties {
        let groups = state.rules.vips.values();
        let found: Vec<_> = groups
            .filter_map(|group| Some((&group.name, cut_off(state, view, me, group)?)))
            .collect();
        let unanswered = found.iter().filter(|(_, how)| matches!(how, CutOff::Unanswered(..)));
        self.unanswered
            .observe(unanswered.map(|(vip, _)| (*vip).clone()).collect(), now.since_boot());
        self.deadline = self.unanswered.next_due().map(|wait| now + wait);
        let penalty = |(vip, how): (&VipName, CutOff<'_>)| {
            let (interface, obstacle) = match how {
                CutOff::Silent(interface) => (interface, "no other host responds".to_owned()),
                // A holder that has just failed is silent too, and its standby must be fit.
                CutOff::Unanswered(..) if !self.unanswered.has_lasted(vip) => return None,
                CutOff::Unanswered(interface, address) => (
                    interface,
                    format!("its switch port may lack the VLAN: it gets no reply for {address}"),
                ),
            };
            Some((vip.clone(), Penalty::Interface { interface: interface.to_owned(), obstacle }))
        };
        found.into_iter().filter_map(penalty).collect()
    }

    pub const fn deadline(&self) -> Option<BootInstant> {
        self.deadline
    }
}
