//! A fuzz target for the Ethernet frames that the agent reads from packet sockets.

use super::{Outcome, Target, rejected};
use lvs_health::testing::path_reply;
use lvs_model::Mac;
use lvs_vip::guard::{arp_announcements, classify_arp, classify_nd, nd_announcement, nd_source};
use std::net::{Ipv4Addr, Ipv6Addr};

const MAX_BYTES: usize = 1514;
const PROBE_PORT: u16 = 7402;

pub fn targets() -> Vec<Target> {
    let mac = Mac([2; 6]);
    let mut seeds = arp_announcements(mac, Ipv4Addr::new(10, 0, 0, 100)).map(Vec::from).to_vec();
    seeds.push(nd_announcement(mac, Ipv6Addr::LOCALHOST, false).into());
    vec![Target::new("ethernet-frame", seeds, MAX_BYTES, parse)]
}

fn parse(frame: &[u8]) -> Outcome {
    let recognised = [
        classify_arp(frame).is_some(),
        classify_nd(frame).is_some(),
        nd_source(frame).is_some(),
        path_reply(PROBE_PORT, frame).is_some(),
    ];
    if recognised.contains(&true) { Outcome::Accepted } else { rejected("an unrelated frame") }
}
