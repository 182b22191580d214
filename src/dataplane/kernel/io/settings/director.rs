//! Reads and writes a director's tables and policy rules. They belong to the agent alone, so
//! restoring one removes it.

use super::{Settings, joined, nft_error, values};
use crate::kernel::{
    DataPlaneError, Family,
    io::nft::source_nat::{self, local_clients, sets::Sets},
    settings::{
        director::{LOCAL_CLIENTS, LOCAL_CLIENTS_REFUSED, VRF_NETWORKS, VRF_TABLES},
        source_nat::SOURCE_NAT,
    },
};
use lvs_base::errors::with_sources;
use std::{
    net::IpAddr,
    sync::{MutexGuard, PoisonError},
};

const MALFORMED: DataPlaneError = DataPlaneError::Malformed("set element matches no set");

/// The kind of setting that a name stands for.
#[derive(Clone, Copy)]
pub(super) enum DirectorSetting {
    SourceNat(Family),
    /// With the director's address.
    LocalClients(IpAddr),
    VrfNetworks(Family),
}

impl DirectorSetting {
    pub(super) fn of(name: &str) -> Option<Self> {
        let family = |names: [(Family, &str); 2]| {
            names.into_iter().find(|(_, own)| *own == name).map(|(family, _)| family)
        };
        let local = || name.strip_prefix(LOCAL_CLIENTS)?.parse().ok().map(Self::LocalClients);
        family(SOURCE_NAT)
            .map(Self::SourceNat)
            .or(family(VRF_NETWORKS).map(Self::VrfNetworks))
            .or_else(local)
    }
}

impl Settings {
    pub(super) fn local_clients_refusal(&self) -> Option<(String, String)> {
        self.local_clients_error().clone().map(|error| (LOCAL_CLIENTS_REFUSED.to_owned(), error))
    }

    fn local_clients_error(&self) -> MutexGuard<'_, Option<String>> {
        self.local_clients_error.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) async fn vrf_tables(&self) -> Result<Vec<(String, String)>, DataPlaneError> {
        let tables = self.addresses.vrf_tables().await.map_err(DataPlaneError::Addresses)?;
        Ok(tables
            .iter()
            .map(|(interface, table)| (format!("{VRF_TABLES}{interface}"), table.to_string()))
            .collect())
    }

    pub(super) async fn director_value(
        &self,
        name: &str,
        setting: DirectorSetting,
    ) -> Result<String, DataPlaneError> {
        match setting {
            DirectorSetting::SourceNat(family) => {
                source_nat::read(family).map_err(nft_error("read the source NAT table"))
            }
            // Forwarding works without this table, so do not keep retrying on a kernel that rejects
            // it.
            DirectorSetting::LocalClients(_) if self.local_clients_error().is_some() => Ok(self
                .record()?
                .and_then(|mut record| record.values.remove(name))
                .map(|(_, ours)| ours)
                .unwrap_or_default()),
            DirectorSetting::LocalClients(own) => Ok(local_clients::read(own).unwrap_or_default()),
            DirectorSetting::VrfNetworks(family) => {
                let networks =
                    self.addresses.vrf_networks(family).await.map_err(DataPlaneError::Addresses)?;
                Ok(networks.map_or_else(|| "incomplete".to_owned(), |networks| joined(&networks)))
            }
        }
    }

    pub(super) async fn write_director(
        &self,
        setting: DirectorSetting,
        value: &str,
    ) -> Result<(), DataPlaneError> {
        match setting {
            DirectorSetting::SourceNat(family) => {
                let sets = Sets::parse(&source_nat::layouts(), family, value).ok_or(MALFORMED)?;
                source_nat::write(family, &sets).map_err(nft_error("write the source NAT table"))
            }
            DirectorSetting::LocalClients(own) => {
                let sets = Sets::parse(&local_clients::layouts(), Family::of(&own), value)
                    .ok_or(MALFORMED)?;
                let error =
                    local_clients::write(own, &sets).err().map(|error| with_sources(&error));
                if let (None, Some(error)) =
                    (std::mem::replace(&mut *self.local_clients_error(), error.clone()), error)
                {
                    tracing::warn!(
                        error,
                        "programs on this director cannot use its VIPs while it is active"
                    );
                }
                Ok(())
            }
            DirectorSetting::VrfNetworks(family) => {
                let networks = values(value, "VRF network without a table")?;
                self.addresses
                    .set_vrf_networks(family, &networks)
                    .await
                    .map_err(DataPlaneError::Addresses)
            }
        }
    }
}
