//! Reads IPVS timeouts, sync daemons and connections for a remote request, bounded to fit a
//! response.

use super::{client::Ipvs, import::run_cancellable, listing::connections};
use crate::kernel::{
    DataPlaneError,
    listing::{Connection, IpvsState, WantedConnections},
};
use tokio_util::sync::CancellationToken;

/// Connection limit per response, about 2 MiB. Before Linux 6.13 the cost per connection grows with
/// the size of the table.
const MAX_CONNECTIONS: usize = 20_000;

/// The reason why reading stopped early.
enum Stop {
    /// The limit was reached, or the caller has gone away.
    Full,
    Failed(DataPlaneError),
}

impl From<DataPlaneError> for Stop {
    fn from(error: DataPlaneError) -> Self {
        Stop::Failed(error)
    }
}

impl Ipvs {
    /// Returns timeouts, sync daemons and the first matching connections.
    pub async fn runtime_state(
        &mut self,
        wanted: WantedConnections,
    ) -> Result<IpvsState, DataPlaneError> {
        let (timeouts, daemons) = (self.timeouts().await?, self.daemons().await?);
        let (connections, has_more) = match wanted {
            WantedConnections::None => (Vec::new(), false),
            WantedConnections::All | WantedConnections::To { .. } => {
                run_cancellable(move |cancelled| first_connections(wanted, cancelled)).await?
            }
        };
        Ok(IpvsState { timeouts, daemons, connections, has_more })
    }
}

fn first_connections(
    wanted: WantedConnections,
    cancelled: &CancellationToken,
) -> Result<(Vec<Connection>, bool), DataPlaneError> {
    let mut found = Vec::new();
    let read = connections(|connection| {
        let is_wanted = wanted.matches(&connection);
        if (is_wanted && found.len() == MAX_CONNECTIONS) || cancelled.is_cancelled() {
            return Err(Stop::Full);
        }
        found.extend(is_wanted.then_some(connection));
        Ok(())
    });
    match read {
        Ok(()) => Ok((found, false)),
        Err(Stop::Full) => Ok((found, true)),
        Err(Stop::Failed(error)) => Err(error),
    }
}
