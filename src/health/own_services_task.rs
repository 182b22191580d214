//! Polls the listening sockets of this node's servers, and reports a closed one immediately.

use super::{
    io::listeners::Listeners,
    own_services::{OfRules, OwnService, OwnSockets, OwnWords, own_services},
};
use lvs_base::{clock::{BothClocks, Clock}, repeats::Repeats};
use lvs_model::state::{ClusterState, Target};
use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// A lookup takes microseconds. Subscribing to socket close events instead would cost something for
/// every connection of a busy server.
const EVERY: Duration = Duration::from_millis(40);
/// The pause between polls is at least this multiple of a poll's duration, which limits them to
/// 0.5% of the time.
const SHARE: u32 = 200;
/// Retry delay after a sock_diag error.
const REST: Duration = Duration::from_secs(60);

/// Publishes the closed sockets of this node's servers on `out`.
pub async fn run(
    own: IpAddr,
    mut state: watch::Receiver<Arc<ClusterState>>,
    out: watch::Sender<OwnWords>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    let mut sockets = OwnSockets::default();
    let mut services = OfRules::<BTreeMap<Target, OwnService>>::default();
    let (mut listeners, mut troubles) = (None, Repeats::default());
    loop {
        let current = state.borrow_and_update().clone();
        services.renew(&current, || own_services(&current, own));
        let begun = clock.now();
        let mut trouble = None;
        let mut has = |transport, place| match &mut listeners {
            Some(listeners) => Listeners::has(listeners, transport, place),
            none => none.insert(Listeners::open()?).has(transport, place),
        };
        let listens = |service: &OwnService| {
            for place in &service.places {
                match has(service.transport, *place) {
                    Ok(true) => return Some(true),
                    Ok(false) => {}
                    Err(error) => {
                        trouble = Some(error);
                        return None;
                    }
                }
            }
            Some(false)
        };
        let words = sockets.look(&services.made, BothClocks { boot: begun, unix: clock.unix_now() }, listens);
        out.send_if_modified(|told| {
            let is_news = *told.sockets != words;
            if is_news {
                told.sockets = Arc::new(words);
            }
            is_news
        });
        let wait = match &trouble {
            Some(error) => {
                if let Some(times) = troubles.due(&(), &error.to_string(), begun) {
                    tracing::warn!(%error, times, "cannot list local listening sockets: a stopped service is only detected by its health checks");
                }
                listeners = None;
                REST
            }
            None => EVERY.max(clock.now().saturating_since(begun) * SHARE),
        };
        // All arms are cancel-safe: the next pass polls everything again.
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = state.changed(), if services.made.is_empty() => if changed.is_err() { return },
            () = sleep(wait), if !services.made.is_empty() => {}
        }
    }
}
