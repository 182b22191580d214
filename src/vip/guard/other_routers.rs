//! Tracks VRRP routers on this node's interfaces whose VRID belongs to no VIP group.

use super::group_state::HeardAdvertisement;
use super::problem::GuardProblem;
use lvs_base::clock::BootInstant;
use lvs_model::vrrp_router::RESIGNS;
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

const MOST_ROUTERS: usize = 16;
/// A router is forgotten this long after its last advertisement.
const REMEMBERED: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub struct OtherRouters {
    /// Time of the last advertisement, by interface, VRID and address.
    heard: BTreeMap<(String, u8, IpAddr), BootInstant>,
}

impl OtherRouters {
    /// Records an advertisement. Returns true if the set of routers changed.
    pub fn hear(&mut self, heard: HeardAdvertisement, now: BootInstant) -> bool {
        let HeardAdvertisement { interface, source, vrid, said, .. } = heard;
        let router = (interface, vrid, source);
        if said.is_ok_and(|(advertisement, _)| advertisement.priority == RESIGNS) {
            return self.heard.remove(&router).is_some();
        }
        let has_room = self.heard.len() < MOST_ROUTERS || self.heard.contains_key(&router);
        // 0 is not a valid VRID.
        vrid > 0 && has_room && self.heard.insert(router, now).is_none()
    }

    /// Expires old entries and returns a note for each remaining router.
    pub fn notes(&mut self, now: BootInstant) -> Vec<GuardProblem> {
        self.heard.retain(|_, heard| now < *heard + REMEMBERED);
        let line = |(interface, vrid, source): &(String, u8, IpAddr)| GuardProblem::VrrpOtherId {
            interface: interface.clone(),
            vrid: *vrid,
            router: *source,
        };
        self.heard.keys().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{VrrpInstance, vrrp_router::router_settings};
    use crate::vrrp::WireError;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(1000 + seconds))
    }

    fn from(host: u8, vrid: u8, priority: u8) -> HeardAdvertisement {
        let settings = router_settings(&VrrpInstance::new(vrid), vec![[10, 0, 0, 99].into()]).unwrap();
        let said = Ok((settings.advertisement(priority), None));
        HeardAdvertisement { interface: "eth0".to_owned(), source: [10, 0, 0, host].into(), to_all: true, vrid, said }
    }

    #[test]
    fn router_is_listed_until_resignation_or_timeout() {
        let mut others = OtherRouters::default();
        assert!(others.hear(from(10, 53, 50), at(0)));
        assert!(!others.hear(from(10, 53, 50), at(1)), "already known");
        let unread = HeardAdvertisement { said: Err(WireError::Checksum), ..from(9, 7, 50) };
        assert!(others.hear(unread, at(1)));
        let (seven, fifty_three) = ("eth0 also has VRRP id 7, used by 10.0.0.9", "eth0 also has VRRP id 53, used by 10.0.0.10");
        assert_eq!(others.notes(at(60)).iter().map(ToString::to_string).collect::<Vec<_>>(), [seven, fifty_three]);
        assert!(others.hear(from(9, 7, RESIGNS), at(60)));
        assert_eq!(others.notes(at(60)).iter().map(ToString::to_string).collect::<Vec<_>>(), [fifty_three]);
        assert_eq!(others.notes(at(61)).iter().map(ToString::to_string).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn tracked_routers_are_bounded() {
        let mut others = OtherRouters::default();
        let news = (0..=255).filter(|vrid| others.hear(HeardAdvertisement { vrid: *vrid, ..from(10, 53, 50) }, at(0)));
        assert_eq!(news.count(), MOST_ROUTERS);
        assert_eq!(others.notes(at(0)).len(), MOST_ROUTERS);
        assert!(!others.notes(at(0))[0].to_string().contains("id 0,"), "0 is not a valid VRID");
    }
}
