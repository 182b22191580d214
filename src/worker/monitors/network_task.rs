//! Polls this node's interfaces, addresses, kernel modules and IPVS sysctls, for the warnings of
//! `plan`.

use lvs_base::{
    clock::{BootClock, Clock},
    repeats::LogThrottles,
    tasks::{Tasks, send_if_changed},
};
use lvs_dataplane::kernel::io::{
    Modules,
    address::{AddressError, Addresses},
    ipvs_sysctls, node_network,
};
use lvs_model::{NodeNetwork, Role, config::AgentConfig};
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// A manual change made just before `plan` may be missed for this long.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Polls until `shutdown`, and publishes each change.
pub fn start(
    tasks: &Tasks,
    config: Arc<AgentConfig>,
    shutdown: &CancellationToken,
) -> watch::Receiver<Option<NodeNetwork>> {
    let (out, network) = watch::channel(None);
    tasks.spawn("network", shutdown, run(config, out, shutdown.child_token()));
    network
}

async fn run(
    config: Arc<AgentConfig>,
    out: watch::Sender<Option<NodeNetwork>>,
    shutdown: CancellationToken,
) {
    // Polling only reads, so it can be cancelled anywhere.
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = poll(&config, out) => {}
    }
}

async fn poll(config: &AgentConfig, out: watch::Sender<Option<NodeNetwork>>) {
    let (mut failing, mut addresses, mut modules) =
        (LogThrottles::default(), None, Modules::default());
    loop {
        match read_network(&mut addresses, config.address.ip()).await {
            Ok(mut now) => {
                now.vips_on.clone_from(&config.interface);
                now.called.clone_from(&config.interfaces);
                now.missing_modules.clone_from(modules.missing());
                if config.roles.has(Role::Director) {
                    now.ipvs_sysctls = ipvs_sysctls();
                }
                send_if_changed(&out, Some(now));
            }
            // Keep the last good result.
            Err(error) => {
                if let Some(times) = failing.due(&(), &error.to_string(), BootClock.now()) {
                    tracing::warn!(
                        error = %lvs_base::errors::with_sources(&error),
                        times,
                        "cannot read this node's network configuration"
                    );
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn read_network(
    opened: &mut Option<Addresses>,
    agent: IpAddr,
) -> Result<NodeNetwork, AddressError> {
    let addresses = match opened.take() {
        Some(addresses) => addresses,
        None => Addresses::open()?,
    };
    let addresses = opened.insert(addresses);
    let off_network = !addresses.is_on_network(agent).await?;
    Ok(NodeNetwork {
        off_network,
        mtu: addresses.mtu_at(agent).await?,
        ..node_network(addresses).await?
    })
}
