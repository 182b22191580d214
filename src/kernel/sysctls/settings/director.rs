//! Settings that let a director reach servers in a VRF. No I/O.

use super::Setting;
use crate::Family;
use lvs_model::IpPrefix;
use std::{borrow::Cow, collections::BTreeSet, fmt, str::FromStr};

/// The prefix of read-only settings: the routing table of the interface that follows, if it is in a
/// VRF.
pub const VRF_TABLES: &str = "vrf-table/";

/// The names of the settings of [`vrf_networks`], by family.
pub const VRF_NETWORKS: [(Family, &str); 2] =
    [(Family::V4, "vrf-networks/ipv4"), (Family::V6, "vrf-networks/ipv6")];

/// A network with servers that is reached through a VRF.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VrfNetwork {
    /// The network.
    pub network: IpPrefix,
    /// The VRF's routing table.
    pub table: u32,
}

impl fmt::Display for VrfNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.network, self.table)
    }
}

impl FromStr for VrfNetwork {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (network, table) = text.split_once('=').ok_or(())?;
        Ok(Self { network: network.parse().map_err(drop)?, table: table.parse().map_err(drop)? })
    }
}

/// IPVS looks up these networks in their VRFs: one setting for each family that has any.
pub fn vrf_networks(networks: &BTreeSet<VrfNetwork>) -> Vec<Setting> {
    let setting = |(family, name): (Family, &str)| {
        let of_family =
            networks.iter().filter(|found| Family::from_address(&found.network.address) == family);
        let value = of_family.map(ToString::to_string).collect::<Vec<_>>().join(" ");
        (!value.is_empty()).then(|| Setting {
            value: Cow::Owned(value),
            ..Setting::on_demand(name.to_owned(), "")
        })
    };
    VRF_NETWORKS.into_iter().filter_map(setting).collect()
}
