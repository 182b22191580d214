//! The framing and the generic socket that IPVS, tunnels and nftables build on.

pub mod frame;
pub(crate) mod io;
