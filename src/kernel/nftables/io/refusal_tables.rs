//! Keeps the tables that withhold refusals in the kernel, and renews them.

use crate::{
    Family,
    nftables::{
        NftError, NftSocket,
        encode::in_set,
        io::{install, own_tables::is_nfnetlink_loaded},
        state::{Installed, TableContent},
        table::protocol,
        tables::refusals::{RENEWAL_PORT, RENEWED, Refusals, TABLE, table},
        uapi::GET_ELEMENTS,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
    sync::Arc,
};

/// These tables are not the reconciler's. Losing one to a firewall's reload is no drift that an
/// operator must hear of, and a server with direct routing keeps its cheap drift check.
#[derive(Default)]
pub struct RefusalTables {
    installed: BTreeMap<Family, Installed>,
    /// The ruleset generation and the refusals of the last successful comparison.
    confirmed: Option<(Option<u32>, Arc<Refusals>)>,
    is_armed: bool,
}

impl RefusalTables {
    /// Puts `wanted` in force for a few seconds. Commits a transaction only if a table differs.
    /// The failure of one address family does not keep the other from being renewed.
    pub fn renew(&mut self, wanted: &Arc<Refusals>) -> Result<(), NftError> {
        self.is_armed = false;
        let families: BTreeSet<Family> =
            wanted.addresses.iter().map(Family::from_address).collect();
        if families.is_empty() && !is_nfnetlink_loaded() {
            return Ok(());
        }
        let socket = &mut NftSocket::open()?;
        let current = Some((install::generation(socket)?, wanted.clone()));
        let mut result = Ok(());
        if self.confirmed.take() != current {
            for family in Family::ALL {
                result =
                    result.and(self.install(socket, family, families.contains(&family), wanted));
            }
        }
        self.confirmed = current.filter(|_| result.is_ok());
        for family in families {
            let renewed = renew_family(socket, family);
            self.is_armed |= renewed.is_ok();
            result = result.and(renewed);
        }
        result
    }

    /// True if the last call has renewed a table, which then needs the next call in time.
    pub fn is_armed(&self) -> bool {
        self.is_armed
    }

    fn install(
        &mut self,
        socket: &mut NftSocket,
        family: Family,
        is_needed: bool,
        wanted: &Refusals,
    ) -> Result<(), NftError> {
        let table = Arc::new(table(family, wanted));
        let installed = self.installed.entry(family).or_default();
        installed.refresh(install::read(socket, protocol(family), TABLE)?);
        if is_needed && !installed.matches(&table) {
            *installed = install::write(&table)?;
        } else if !is_needed && !installed.content.rules.is_empty() {
            install::remove(protocol(family), TABLE)?;
        }
        Ok(())
    }

    /// Removes the tables, whoever has written them.
    pub fn remove() -> Result<(), NftError> {
        Self::default().renew(&Arc::default())
    }
}

fn renew_family(socket: &mut NftSocket, family: Family) -> Result<(), NftError> {
    // The table drops the datagram, which the kernel reports as an error.
    send_renewal(family).ok();
    if is_renewed(socket, family)? {
        return Ok(());
    }
    let why = io::Error::other("let the firewall accept UDP to port 9 on `lo`");
    Err(NftError::Socket("deliver a renewal", why))
}

/// A firewall may drop the datagram before it reaches the table, with the same error.
fn is_renewed(socket: &mut NftSocket, family: Family) -> Result<bool, NftError> {
    let mut content = TableContent::default();
    for elements in install::list(socket, GET_ELEMENTS, protocol(family), &in_set(TABLE, RENEWED))?
    {
        content.add_elements(&elements);
    }
    Ok(content.elements.values().any(|keys| !keys.is_empty()))
}

/// A transaction every second would restart other programs' listings of a large firewall.
fn send_renewal(family: Family) -> io::Result<usize> {
    let loopback: IpAddr = match family {
        Family::V4 => Ipv4Addr::LOCALHOST.into(),
        Family::V6 => Ipv6Addr::LOCALHOST.into(),
    };
    let socket = UdpSocket::bind((loopback, 0))?;
    socket.send_to(&[], (loopback, RENEWAL_PORT))
}
