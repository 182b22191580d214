//! Lists the interfaces and addresses that the guard follows.

use crate::guard::interface_filter::{FilterDecision, Interest, InterfaceFilter};
use lvs_kernel::io::changes::{NetworkChange, list_addresses, list_links};
use std::io;

#[derive(Clone, Debug)]
pub struct InterfaceListing {
    /// Interfaces first.
    pub changes: Vec<NetworkChange>,
    /// For the events that follow.
    pub filter: InterfaceFilter,
}

impl InterfaceListing {
    /// May block on the kernel's `rtnl_lock`.
    pub fn read(interest: Interest) -> io::Result<Self> {
        let mut filter = InterfaceFilter::new(interest);
        list_addresses(|address| {
            filter.preview(address);
            false
        })?;
        let mut is_kept = |change: &NetworkChange| filter.admit(change) != FilterDecision::Skip;
        let mut changes = list_links(&mut is_kept)?;
        changes.extend(list_addresses(is_kept)?);
        Ok(Self { changes, filter })
    }
}
