//! Asks the kernel whether IPsec may encrypt outgoing packets (`include/uapi/linux/xfrm.h`).

use crate::kernel::netlink::{
    frame::{attributes_of, u32_at},
    io::exchange::Exchange,
};
use libc::NETLINK_XFRM;
use std::io;

const GET_POLICY_INFO: u16 = 37; // XFRM_MSG_GETSPDINFO
const COUNTS: u16 = 1; // XFRMA_SPD_INFO
/// The offset of `outcnt` in `struct xfrmu_spdinfo`.
const OUTGOING_AT: usize = 4;
/// Both the request and the response begin with these.
const FLAGS: [u8; 4] = [0; 4];

/// # Errors
/// The kernel has no IPsec, or this process lacks `CAP_NET_ADMIN`.
pub fn has_outgoing_policy() -> io::Result<bool> {
    let response = Exchange::open(NETLINK_XFRM)?.request(GET_POLICY_INFO, &FLAGS)?;
    let body = response.as_deref().and_then(|response| response.get(FLAGS.len()..));
    let mut attributes = attributes_of(body.unwrap_or_default()).map_while(Result::ok);
    let counts = attributes.find(|(kind, _)| *kind == COUNTS);
    Ok(counts.and_then(|(_, counts)| u32_at(counts, OUTGOING_AT)) > Some(0))
}
