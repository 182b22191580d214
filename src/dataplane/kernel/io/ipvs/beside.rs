//! Reads IPVS timeouts, sync daemons and connections for a remote request, bounded to fit a
//! response.

use super::{calls::Ipvs, filling::aside, listing::connections};
use crate::kernel::{
    DataPlaneError,
    listing::{Connection, IpvsState, WantedConnections},
};
use tokio_util::sync::CancellationToken;

/// Connection limit per response, about 2 MiB. Before Linux 6.13 the cost per connection grows with
/// the size of the table.
const MOST: usize = 20_000;

/// The reason why reading stopped early.
enum End {
    /// The limit was reached, or the caller has gone away.
    Full,
    Failed(DataPlaneError),
}

impl From<DataPlaneError> for End {
    fn from(error: DataPlaneError) -> Self {
        End::Failed(error)
    }
}

impl Ipvs {
    /// Returns timeouts, sync daemons and the first matching connections.
    pub async fn beside_services(&mut self, wanted: WantedConnections) -> Result<IpvsState, DataPlaneError> {
        let (timeouts, daemons) = (self.timeouts().await?, self.daemons().await?);
        let (connections, has_more) = match wanted {
            WantedConnections::None => (Vec::new(), false),
            WantedConnections::All | WantedConnections::To { .. } => {
                aside(move |abandoned| first_connections(wanted, abandoned)).await?
            }
        };
        Ok(IpvsState { timeouts, daemons, connections, has_more })
    }
}

fn first_connections(
    wanted: WantedConnections,
    abandoned: &CancellationToken,
) -> Result<(Vec<Connection>, bool), DataPlaneError> {
    let mut found = Vec::new();
    let read = connections(|connection| {
        let is_wanted = wanted.has(&connection);
        if (is_wanted && found.len() == MOST) || abandoned.is_cancelled() {
            return Err(End::Full);
        }
        found.extend(is_wanted.then_some(connection));
        Ok(())
    });
    match read {
        Ok(()) => Ok((found, false)),
        Err(End::Full) => Ok((found, true)),
        Err(End::Failed(error)) => Err(error),
    }
}
