//! Keeps other accounts from sending to the sync daemons on `lo`.
//!
//! ```text
//! table ip lvs-agent-sync {
//!     flags owner
//!     chain forged { hook output priority 0; ip daddr 239.255.76.86 meta skuid != AGENT drop }
//! }
//! ```
//! The kernel's own socket has no user, so the rule ends before its verdict.

use crate::{
    Family,
    ipvs::sync_daemon::PRIVATE_GROUP,
    nftables::{
        NftError, NftSocket,
        encode::Encoder,
        expr::{
            Expr::Drop,
            Field::{Daddr, SocketUser},
        },
        table::{ChainHook, Table, protocol},
    },
};

/// The name ends in a space, for the same reason as that of the handover table.
const TABLE: &str = "lvs-agent-sync ";

/// Creates the table, which lasts as long as the socket. Blocks while another transaction runs.
pub(crate) fn create() -> Result<NftSocket, NftError> {
    let agent = rustix::process::geteuid().as_raw();
    let mut table = Table::new(protocol(Family::V4), TABLE);
    let rule = vec![Daddr.is(std::net::IpAddr::V4(PRIVATE_GROUP)), SocketUser.is_not(agent), Drop];
    table.chain("forged", ChainHook::filter(libc::NF_INET_LOCAL_OUT, 0), vec![rule]);
    let mut socket = NftSocket::open()?;
    socket.transact(|batch| Encoder { batch, table: &table }.create_owned())?;
    Ok(socket)
}
