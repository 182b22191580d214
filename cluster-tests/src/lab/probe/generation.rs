//! `probe generation`: the generation of this host's nftables ruleset, which nft does not print.

use anyhow::{Context, Result, ensure};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketType, netlink, recv, send, socket};

const NEW_GENERATION: u16 = 10 << 8 | 15; // NFNL_SUBSYS_NFTABLES, NFT_MSG_NEWGEN
const GET_GENERATION: u16 = 10 << 8 | 16;
const REQUEST: u16 = 1; // NLM_F_REQUEST
/// `struct nlmsghdr` and `struct nfgenmsg`.
const HEADER_BYTES: u32 = 20;

/// The generation grows by one with each transaction.
pub fn run() -> Result<u32> {
    let socket = socket(AddressFamily::NETLINK, SocketType::RAW, Some(netlink::NETFILTER))
        .context("open a netlink socket")?;
    let request = [
        &HEADER_BYTES.to_ne_bytes()[..],
        &GET_GENERATION.to_ne_bytes(),
        &REQUEST.to_ne_bytes(),
        &[0; 12],
    ]
    .concat();
    send(&socket, &request, SendFlags::empty()).context("ask for the generation")?;
    let mut response = [0; 256];
    recv(&socket, &mut response[..], RecvFlags::empty()).context("read the generation")?;
    ensure!(response[4..6] == NEW_GENERATION.to_ne_bytes(), "this kernel has no nftables");
    // `NFTA_GEN_ID` is the first attribute.
    Ok(u32::from_be_bytes(response[24..28].try_into()?))
}
