//! Resets this machine's IPVS counters at an administrator's request, like `ipvsadm -Z`.

use lvs_base::errors::with_sources;
use lvs_cluster::rpc::{Method, Rpc};
use lvs_kernel::{ServiceKey, io::Ipvs};
use serde::{Deserialize, Serialize};

/// RPC to zero the counters of one service and its servers, or of all services.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ZeroCounters(pub Option<ServiceKey>);

impl Rpc for ZeroCounters {
    const METHOD: Method = Method::ZeroCounters;
    type Response = Result<(), String>;
}

/// Zeroes the counters on this machine.
pub async fn zero(ZeroCounters(service): &ZeroCounters) -> Result<(), String> {
    match Ipvs::default().zero(service.as_ref()).await {
        Ok(true) => {
            let service = service.map_or_else(|| "all".to_owned(), |service| service.to_string());
            tracing::info!(service, "administrator zeroed the IPVS counters");
            Ok(())
        }
        Ok(false) => Err("IPVS is not loaded on that node".to_owned()),
        Err(error) => Err(with_sources(&error)),
    }
}
