//! Takes a director's VIP probes past its own IPVS, so that they reach the active director.
//!
//! ```text
//! table ip lvs-agent-probe {
//!     chain hide {
//!         type filter hook output priority -99;
//!         meta mark 0x8c0 ip daddr set ip daddr ^ 255.255.255.255
//!     }
//!     chain restore { (the same at priority -97) }
//! }
//! ```
//! The same for `ip6`. IPVS schedules local connections at priority -98 (`ip_vs_ops4` in
//! net/netfilter/ipvs/ip_vs_core.c), where it now sees an address that it has no service for.
//! Routing, connection tracking and firewalls see the real VIP, and responses need no rule.

use crate::{
    Family,
    nftables::{
        NftError, NftSocket,
        expr::Field::{Daddr, Mark},
        io::install,
        state::Installed,
        table::{ChainHook, Table, protocol},
    },
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

/// The socket mark of probes that bypass the local IPVS.
pub const PROBE_MARK: u32 = 0x8c0;

/// The tables as last read or written.
static INSTALLED: Mutex<BTreeMap<Family, Installed>> = Mutex::new(BTreeMap::new());

/// Installs or removes the table. Commits nothing if it is already in the wanted state.
pub fn set(family: Family, is_wanted: bool) -> Result<(), NftError> {
    let table = Arc::new(table(family));
    let mut known = INSTALLED.lock().unwrap_or_else(PoisonError::into_inner);
    let installed = known.entry(family).or_default();
    installed.refresh(install::read(&mut NftSocket::open()?, table.family, &table.name)?);
    if is_wanted && !installed.matches(&table) {
        *installed = install::write(&table)?;
    } else if !is_wanted && !installed.content.rules.is_empty() {
        install::remove(table.family, &table.name)?;
    }
    Ok(())
}

/// Checksums are left alone: the second inversion makes them right again.
pub(super) fn table(family: Family) -> Table {
    let mut table = Table::new(protocol(family), "lvs-agent-probe");
    let ones = vec![u8::MAX; if family == Family::V4 { 4 } else { 16 }];
    let invert = vec![Mark.is(PROBE_MARK), Daddr.alter(ones.clone(), ones)];
    table.chain("hide", ChainHook::filter(libc::NF_INET_LOCAL_OUT, -99), vec![invert.clone()]);
    table.chain("restore", ChainHook::filter(libc::NF_INET_LOCAL_OUT, -97), vec![invert]);
    table
}
