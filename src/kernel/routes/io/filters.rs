//! Manages the reply filters of a NAT server, and detects what the kernel supports.
//!
//! Rules are not decoded. The installed filter is recorded in the data directory, and counts as
//! present while the table has its content.

use crate::{
    Family, FilterLimit, ReplyFilter, ReturnPathState,
    addresses::{io::address::InstalledAddress, own_address::is_link_local},
    nftables::{
        NftError, OwnTables,
        state::{Installed, TableId, TablePurpose},
        table::Table,
        tables::reply,
    },
};
use lvs_base::{errors::with_sources, io::write_behind};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};
use tracing::warn;

const RECORD: &str = "reply-filters.json";
const CONNTRACK_COUNT: &str = "/proc/sys/net/netfilter/nf_conntrack_count";
/// Far more than the largest cluster file needs.
const RECORD_BYTES: u64 = 64 << 20;

/// The reply filters of this network namespace.
pub struct ReplyFilters {
    record: PathBuf,
    written: BTreeMap<Family, (Arc<Table>, Arc<ReplyFilter>)>,
    /// Kept until the worker restarts.
    limit: Option<FilterLimit>,
}

impl ReplyFilters {
    /// Reads the record. Without one, an installed table counts as unknown and is rewritten.
    pub fn open(data_dir: &Path) -> Self {
        let record = data_dir.join(RECORD);
        let content = write_behind::read(&record, RECORD_BYTES).ok().flatten().unwrap_or_default();
        let filters: Vec<(Family, Arc<ReplyFilter>)> =
            serde_json::from_slice(&content).unwrap_or_default();
        let written = filters
            .into_iter()
            .map(|(family, filter)| (family, (Arc::new(reply::table(family, &filter)), filter)));
        Self { record, written: written.collect(), limit: None }
    }

    /// The current state. Takes the reply tables out of `tables`.
    pub fn observe(
        &self,
        tables: &mut BTreeMap<TableId, Installed>,
        has_routes: bool,
        addresses: &[InstalledAddress],
    ) -> ReturnPathState {
        let mut state = ReturnPathState { limit: self.limit.clone(), ..ReturnPathState::default() };
        for family in Family::ALL {
            let found = tables.remove(&TableId(TablePurpose::Reply, family));
            let Some(found) = found.filter(|table| !table.content.rules.is_empty()) else {
                continue;
            };
            let filter = match self.written.get(&family) {
                Some((table, filter)) if found.matches(table) => filter.clone(),
                other => {
                    state.recorded.extend(other.map(|(_, filter)| (family, filter.clone())));
                    Arc::default()
                }
            };
            state.filters.insert(family, filter);
        }
        if !has_routes && state.filters.is_empty() && self.written.is_empty() {
            return state;
        }
        state.addresses = addresses
            .iter()
            .map(|own| own.address)
            .filter(|own| !own.is_loopback() && !is_link_local(*own))
            .collect();
        state.tracks_connections =
            fs::read_to_string(CONNTRACK_COUNT).is_ok_and(|count| count.trim_end() != "0");
        state
    }

    /// Installs a filter. A permanent rejection is remembered as a limit.
    pub fn install(
        &mut self,
        tables: &mut OwnTables,
        family: Family,
        filter: &Arc<ReplyFilter>,
    ) -> Result<(), NftError> {
        let table = Arc::new(reply::table(family, filter));
        let installed = tables.write(&TableId(TablePurpose::Reply, family), &table);
        match &installed {
            Ok(()) => {
                self.written.insert(family, (table, filter.clone()));
                self.save();
            }
            Err(error) if is_permanent(error) => {
                let limit = if filter.follows_dnat {
                    FilterLimit::NoConntrack
                } else {
                    FilterLimit::NoNftables
                };
                self.limit = Some(limit(with_sources(error)));
            }
            Err(_) => {}
        }
        installed
    }

    /// Removes a filter.
    pub fn remove(&mut self, tables: &mut OwnTables, family: Family) -> Result<(), NftError> {
        tables.remove(&TableId(TablePurpose::Reply, family))?;
        self.written.remove(&family);
        self.save();
        Ok(())
    }

    /// A full or stalled disk must not break the return path.
    fn save(&self) {
        let filters: Vec<(&Family, &Arc<ReplyFilter>)> =
            self.written.iter().map(|(family, (_, filter))| (family, filter)).collect();
        let content = (!filters.is_empty())
            .then(|| serde_json::to_vec(&filters).expect("all keys of maps are strings"));
        if let Err(error) = write_behind::replace(&self.record, content) {
            warn!(error = with_sources(&error), "cannot record the reply filter");
        }
    }
}

/// Whether the kernel lacks a feature or forbids the change, as opposed to being busy.
fn is_permanent(error: &NftError) -> bool {
    use libc::{EAFNOSUPPORT, EINVAL, ENOENT, EOPNOTSUPP, EPERM, EPROTONOSUPPORT};
    matches!(
        error.errno(),
        Some(EOPNOTSUPP | EPROTONOSUPPORT | EAFNOSUPPORT | ENOENT | EINVAL | EPERM)
    )
}
