//! Hands over a VIP group that this node holds, at a director's request.

use lvs_base::clock::{BootClock, BootInstant, Clock};
use lvs_cluster::rpc::{Method, Rpc};
use lvs_director::Resources;
use lvs_model::{NodeId, Ownership, TimingProfile, VipGroup, VipName};
use lvs_vip::{guard::GuardHandle, lease::OFFERS_WITHIN_TTLS};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};
use tokio::{sync::watch, time::timeout};

/// The successor announces the VIP immediately; the former holder waits this long to see that.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);
/// A VRRP successor follows within one advertisement interval. This caps the wait for long
/// intervals.
const MAX_VRRP_DELAY: Duration = Duration::from_secs(9);

/// RPC that asks the holder of a VIP group to hand it to another director.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MoveVip {
    pub group: VipName,
    /// The successor. The holder's own id means: yield to a non-member VRRP router.
    pub to: NodeId,
    /// True for a switchover by an administrator, false for an automatic move.
    pub by_hand: bool,
}

/// The holder has released the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VipMoved {
    /// The time during which no director had the VIP, if it was measured.
    pub gap: Option<Duration>,
}

impl Rpc for MoveVip {
    const METHOD: Method = Method::SwitchOver;
    type Response = Result<VipMoved, String>;
}

/// The guard's channels that a switchover uses.
#[derive(Clone)]
pub struct OwnVips {
    pub guard: GuardHandle,
    pub ownership: watch::Receiver<Ownership>,
    /// The latest completed switchover and its measured gap.
    pub switched_over: watch::Receiver<Option<(VipName, Duration)>>,
    /// The groups that an administrator moved away from this director.
    pub moved_off: watch::Sender<BTreeSet<VipName>>,
    /// The deadline of the latest handover. Until then, the loss of a group is no fault.
    pub planned_until: watch::Sender<BootInstant>,
    pub resources: Resources,
}

impl OwnVips {
    /// Hands over a group that this node holds. `rules` is the group's configuration.
    pub async fn hand_over(
        &self,
        request: MoveVip,
        timing: TimingProfile,
        rules: Option<&VipGroup>,
    ) -> Result<VipMoved, String> {
        let MoveVip { group, to, by_hand } = request;
        let mut ownership = self.ownership.clone();
        let mut seen = self.switched_over.clone();
        seen.mark_unchanged();
        let holds =
            |ownership: &Ownership| ownership.get(&group).is_some_and(|holding| holding.is_held());
        if !holds(&ownership.borrow()) {
            return Err(format!("it is no longer active for VIP group {group}"));
        }
        let _units_stopped = self.resources.pause(Some(&group)).await;
        let offer_timeout = timing.ttl() * (OFFERS_WITHIN_TTLS + 1);
        self.planned_until.send_replace(BootClock.now() + offer_timeout);
        self.guard.switch_over(group.clone(), to).map_err(|gone| gone.to_string())?;
        match timeout(offer_timeout, ownership.wait_for(|ownership| !holds(ownership))).await {
            Ok(Ok(_)) => {}
            Ok(Err(_)) => return Err("its guard process has exited".to_owned()),
            Err(_) => {
                return Err(format!(
                    "the target did not offer to take over within {} ms: it is unreachable, not \
                     ready, or cannot reach a majority of the voters",
                    offer_timeout.as_millis()
                ));
            }
        }
        if by_hand {
            self.moved_off.send_if_modified(|groups| groups.insert(group.clone()));
        }
        let announced = async {
            while seen.changed().await.is_ok() {
                let latest = seen.borrow_and_update().clone();
                if let Some((_, gap)) = latest.filter(|(of, _)| *of == group) {
                    return Some(gap);
                }
            }
            None
        };
        let gap = match rules.and_then(announce_timeout) {
            Some(time_limit) => timeout(time_limit, announced).await.ok().flatten(),
            None => None,
        };
        Ok(VipMoved { gap })
    }
}

/// The time within which the successor's announcement is expected. `None` if the group has no
/// addresses on a LAN, or has a virtual MAC, whose announcements look like this node's own.
fn announce_timeout(group: &VipGroup) -> Option<Duration> {
    let is_visible = group.placements().next().is_some() && group.virtual_mac().is_none();
    is_visible.then(|| ANNOUNCE_TIMEOUT + vrrp_delay(group))
}

/// The extra time that a VRRP successor needs. A lease successor needs none, because it has offered
/// beforehand.
pub fn vrrp_delay(group: &VipGroup) -> Duration {
    group.vrrp.as_ref().map_or(Duration::ZERO, |instance| instance.interval.min(MAX_VRRP_DELAY))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{VrrpInstance, state::fixture::vip};

    #[test]
    fn announcement_timeout_depends_on_vrrp_and_mac() {
        let by_vrrp = |instance| VipGroup { vrrp: Some(instance), ..vip("web", 1) };
        let interval = Duration::from_secs(40);
        let time_limit =
            |group: &VipGroup| announce_timeout(group).map(|time_limit| time_limit.as_secs());
        assert_eq!(time_limit(&vip("web", 1)), Some(1));
        assert_eq!(time_limit(&by_vrrp(VrrpInstance::new(51))), Some(2));
        assert_eq!(
            time_limit(&by_vrrp(VrrpInstance { interval, ..VrrpInstance::new(51) })),
            Some(10)
        );
        assert_eq!(
            time_limit(&by_vrrp(VrrpInstance { virtual_mac: true, ..VrrpInstance::new(51) })),
            None
        );
        assert_eq!(time_limit(&VipGroup { addresses: BTreeSet::new(), ..vip("web", 1) }), None);
    }
}
