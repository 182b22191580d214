//! Follows and changes the reconciler's tables in the kernel.
//!
//! They are found by name, since loading a saved ruleset can bring back one that is in no record.

use crate::{
    Family,
    io::proc_table::read_proc_table,
    links::io::virtual_links::attribute,
    netlink::frame::Attributes,
    nftables::{
        NftError, NftSocket,
        batch::text,
        io::install,
        state::{Installed, TableId, TablePurpose},
        table::{Table, protocol},
        tables::local_clients::{AWAY, DETOURS, FLOWS},
        uapi::{GET_TABLE, nfta},
    },
};
use lvs_base::errors::with_sources;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::Instant;
use tracing::{info, warn};

/// Tables are read after each transaction, and at least this often: the kernel advances the
/// generation a moment before it has finished a commit.
const MAX_AGE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct OwnTables {
    found: BTreeMap<TableId, Installed>,
    /// See [`NftState::with_detoured_calls`](crate::nftables::state::NftState).
    pub with_detoured_calls: BTreeSet<TableId>,
    /// The generation at the last reading, and its time.
    last_read: Option<(Option<u32>, Instant)>,
    /// Tables that forwarding can do without, and that the kernel has refused with this error. They
    /// count as installed, so that they are tried again only when they change.
    refused: BTreeMap<TableId, (Arc<Table>, String)>,
    /// Each further request would search for a module.
    lacks_nftables: bool,
    mtus: BTreeMap<String, u32>,
}

impl OwnTables {
    /// A failure to read leaves the last reading: it must not keep IPVS from being reconciled.
    pub fn observe(&mut self) -> BTreeMap<TableId, Installed> {
        if !self.lacks_nftables && (self.last_read.is_some() || is_nfnetlink_loaded()) {
            let is_refused = matches!(self.read(), Err(NftError::Refused(..)));
            self.lacks_nftables = is_refused && self.found.is_empty() && self.last_read.is_none();
        }
        let mut tables = self.found.clone();
        for (id, (table, _)) in &self.refused {
            tables.insert(id.clone(), table.clone().into());
        }
        tables
    }

    fn read(&mut self) -> Result<(), NftError> {
        let socket = &mut NftSocket::open()?;
        let generation = install::generation(socket)?;
        if self.last_read.is_some_and(|(last, at)| last == generation && at.elapsed() < MAX_AGE) {
            return Ok(());
        }
        let mut found = BTreeMap::new();
        let mut with_detoured_calls = BTreeSet::new();
        for family in Family::ALL {
            for table in install::list(socket, GET_TABLE, protocol(family), &Attributes::default())?
            {
                let name = text(&table, nfta::TABLE);
                let Some(id) = TableId::parse(family, &name) else { continue };
                let mut installed = self.found.get(&id).cloned().unwrap_or_default();
                installed.refresh(install::read(socket, protocol(family), &name)?);
                let has_set = |set: &str| installed.content.elements.contains_key(set);
                let has_flows =
                    || install::has_elements(protocol(family), &name, FLOWS).unwrap_or(true);
                if has_set(AWAY) || (has_set(DETOURS) && has_flows()) {
                    with_detoured_calls.insert(id.clone());
                }
                found.insert(id, installed);
            }
        }
        self.found = found;
        self.with_detoured_calls = with_detoured_calls;
        self.last_read = Some((generation, Instant::now()));
        Ok(())
    }

    pub fn write(&mut self, id: &TableId, table: &Arc<Table>) -> Result<(), NftError> {
        let was_refused = self.refused.remove(id).is_some();
        let refusal = match install::write(table) {
            Ok(installed) => {
                self.found.insert(id.clone(), installed);
                self.lacks_nftables = false;
                return Ok(());
            }
            Err(refusal) => refusal,
        };
        let error = with_sources(&refusal);
        match id.0 {
            _ if was_refused => {}
            TablePurpose::Mss(_) => warn!(
                error,
                "cannot clamp the TCP MSS for tunnels; clients depend on path MTU discovery"
            ),
            TablePurpose::LocalClients(_) => {
                info!(error, "programs on this node cannot use a VIP while the node has it");
            }
            _ => return Err(refusal),
        }
        self.refused.insert(id.clone(), (table.clone(), error));
        Ok(())
    }

    pub fn remove(&mut self, id: &TableId) -> Result<(), NftError> {
        if self.refused.remove(id).is_none() || self.found.contains_key(id) {
            install::remove(protocol(id.1), &id.name())?;
        }
        self.found.remove(id);
        Ok(())
    }

    /// A host may have a thousand interfaces, so an MTU is read again only if a table uses it.
    pub fn mtus<'a>(&mut self, links: impl Iterator<Item = &'a String>) -> BTreeMap<String, u32> {
        let mut known = std::mem::take(&mut self.mtus);
        for id in self.found.keys() {
            if let TablePurpose::Mss(link) = &id.0 {
                known.remove(link);
            }
        }
        for link in links {
            let mtu = known.get(link).copied().or_else(|| attribute(link, "mtu").parse().ok());
            self.mtus.extend(mtu.map(|mtu| (link.clone(), mtu)));
        }
        self.mtus.clone()
    }

    pub fn local_clients_error(&self) -> Option<String> {
        let local =
            self.refused.iter().find(|(id, _)| matches!(id.0, TablePurpose::LocalClients(_)));
        local.map(|(_, (_, error))| error.clone())
    }
}

/// A request would load the modules on a host that has no use for them. Once loaded, nfnetlink has
/// a socket of the protocol `NETLINK_NETFILTER`.
pub(super) fn is_nfnetlink_loaded() -> bool {
    let is_netfilter = |socket: &str| socket.split_whitespace().nth(1) == Some("12");
    !read_proc_table("/proc/net/netlink", is_netfilter).is_ok_and(|sockets| sockets.is_empty())
}
