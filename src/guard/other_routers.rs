//! Which ids other VRRP routers have on this node's interfaces, besides those of its groups. Pure.

use super::group_state::HeardAdvertisement;
use super::problem::GuardProblem;
use crate::{clock::BootInstant, vrrp::RESIGNS};
use std::{collections::BTreeMap, net::IpAddr, time::Duration};

/// So many are remembered.
const MOST_ROUTERS: usize = 16;
/// …for so long after they were last heard.
const REMEMBERED: Duration = Duration::from_secs(60);

/// See the file's first line.
#[derive(Clone, Debug, Default)]
pub struct OtherRouters {
    /// By interface, id and address: when it was last heard.
    heard: BTreeMap<(String, u8, IpAddr), BootInstant>,
}

impl OtherRouters {
    /// Takes note of an advertisement for a virtual router that is no group's. Returns whether that is news.
    pub fn hear(&mut self, heard: HeardAdvertisement, now: BootInstant) -> bool {
        let HeardAdvertisement { interface, source, vrid, said, .. } = heard;
        let router = (interface, vrid, source);
        if said.is_ok_and(|(advertisement, _)| advertisement.priority == RESIGNS) {
            return self.heard.remove(&router).is_some();
        }
        let has_room = self.heard.len() < MOST_ROUTERS || self.heard.contains_key(&router);
        // 0 is no id.
        vrid > 0 && has_room && self.heard.insert(router, now).is_none()
    }

    /// Those that are there still, one line each.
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
    use crate::{
        model::VrrpInstance,
        vrrp::{WireError, router_settings},
    };

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(1000 + seconds))
    }

    fn from(host: u8, vrid: u8, priority: u8) -> HeardAdvertisement {
        let settings = router_settings(&VrrpInstance::new(vrid), vec![[10, 0, 0, 99].into()]).unwrap();
        let said = Ok((settings.advertisement(priority), None));
        HeardAdvertisement { interface: "eth0".to_owned(), source: [10, 0, 0, host].into(), to_all: true, vrid, said }
    }

    #[test]
    fn an_id_is_told_until_its_router_gives_up_or_has_been_silent_for_a_minute() {
        let mut others = OtherRouters::default();
        assert!(others.hear(from(10, 53, 50), at(0)));
        assert!(!others.hear(from(10, 53, 50), at(1)), "it is known");
        let unread = HeardAdvertisement { said: Err(WireError::Checksum), ..from(9, 7, 50) };
        assert!(others.hear(unread, at(1)));
        let (seven, fifty_three) = ("eth0 also has VRRP id 7, of 10.0.0.9", "eth0 also has VRRP id 53, of 10.0.0.10");
        assert_eq!(others.notes(at(60)).iter().map(ToString::to_string).collect::<Vec<_>>(), [seven, fifty_three]);
        assert!(others.hear(from(9, 7, RESIGNS), at(60)));
        assert_eq!(others.notes(at(60)).iter().map(ToString::to_string).collect::<Vec<_>>(), [fifty_three]);
        assert_eq!(others.notes(at(61)).iter().map(ToString::to_string).collect::<Vec<_>>(), [""; 0]);
    }

    #[test]
    fn whoever_sends_many_ids_takes_no_more_room_than_there_is() {
        let mut others = OtherRouters::default();
        let news = (0..=255).filter(|vrid| others.hear(HeardAdvertisement { vrid: *vrid, ..from(10, 53, 50) }, at(0)));
        assert_eq!(news.count(), MOST_ROUTERS);
        assert_eq!(others.notes(at(0)).len(), MOST_ROUTERS);
        assert!(!others.notes(at(0))[0].to_string().contains("id 0,"), "0 is no id");
    }
}
