//! Polls each of this node's tracks at its interval and publishes their states.

use super::{
    io::poller::TrackPoller,
    tracker::{TrackState, TrackStates, Tracker},
};
use crate::script_runner::io::client::ScriptRunner;
use futures_util::future::join_all;
use lvs_base::clock::{BootClock, Clock};
use lvs_model::Track;
use std::{net::IpAddr, sync::Arc};
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};
use tokio_util::sync::CancellationToken;

/// The part of the cluster's state that tracks depend on.
pub trait TrackContext: Sync {
    /// See [`Tracker::state`].
    fn is_shared(&self, track: &Track) -> bool;

    /// The addresses of the track's groups that this node holds, and IPVS does not forward.
    fn own_vips(&self, track: &Track) -> Vec<IpAddr>;
}

/// Runs until `shutdown`.
pub async fn watch_tracks(
    tracks: Arc<Vec<Track>>,
    scripts: ScriptRunner,
    context: impl TrackContext,
    out: watch::Sender<Arc<TrackStates>>,
    shutdown: CancellationToken,
) {
    let followed = tracks.iter().map(|track| follow(track, scripts.clone(), &context, &out));
    // Polls have no side effects, so they may be cancelled at any point. Without tracks this just
    // waits for shutdown.
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = async { join_all(followed).await; std::future::pending().await } => {}
    }
}

async fn follow(
    track: &Track,
    scripts: ScriptRunner,
    context: &impl TrackContext,
    out: &watch::Sender<Arc<TrackStates>>,
) {
    let (mut poller, mut tracker) = (TrackPoller::new(scripts), Tracker::new(track.clone()));
    let mut due = interval(track.interval);
    due.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        due.tick().await;
        let start = BootClock.now();
        let result = poller.poll(track, || context.own_vips(track)).await;
        tracker.step(result, start..BootClock.now());
        let Some(state) = tracker.state(|| context.is_shared(track)) else { continue };
        out.send_if_modified(|states| {
            let before = states.get(&track.name);
            if before == Some(&state) {
                return false;
            }
            match (&state, before) {
                (TrackState::Fails { why, cost: None, .. }, _) if track.selects_role => {
                    tracing::info!(track = %track.name, why, "track makes this node a standby")
                }
                (TrackState::Fails { why, .. }, _) => {
                    tracing::warn!(track = %track.name, why, "track fails")
                }
                (TrackState::Refused { why }, _) => {
                    tracing::error!(track = %track.name, why, "track is refused")
                }
                (
                    TrackState::Passes { .. },
                    Some(TrackState::Fails { .. } | TrackState::Refused { .. }),
                ) => {
                    tracing::info!(track = %track.name, "track passes again");
                }
                (TrackState::Passes { .. }, None) => {
                    tracing::info!(track = %track.name, "track passes")
                }
                // Only a detail changed.
                (TrackState::Passes { .. }, Some(TrackState::Passes { .. })) => {}
            }
            Arc::make_mut(states).insert(track.name.clone(), state.clone());
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::io::test_support::HUNG;
    use lvs_model::{FileExpectation, TrackKind};
    use std::time::Duration;

    struct Alone;

    impl TrackContext for Alone {
        fn is_shared(&self, _: &Track) -> bool {
            false
        }

        fn own_vips(&self, _: &Track) -> Vec<IpAddr> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn tracked_file_changes_are_published() {
        let path = std::env::temp_dir().join(format!("lvs-track-task-{}", std::process::id()));
        let kind = TrackKind::File { path: path.clone(), expects: FileExpectation::Absent };
        let (every, vips) = (Duration::from_millis(10), Default::default());
        let track = Track {
            name: "drain".parse().unwrap(),
            kind,
            interval: every,
            timeout: HUNG,
            fall: 2,
            rise: 2,
            weight: Some(-5),
            reverse: false,
            selects_role: false,
            vips,
        };
        let (out, mut states) = watch::channel(Arc::default());
        let shutdown = CancellationToken::new();
        let task = tokio::spawn(watch_tracks(
            Arc::new(vec![track.clone()]),
            ScriptRunner::off(),
            Alone,
            out,
            shutdown.clone(),
        ));
        let passes =
            |states: &Arc<TrackStates>| states.get(&track.name) == Some(&TrackState::passes(0));
        tokio::time::timeout(HUNG, states.wait_for(passes)).await.unwrap().unwrap();
        std::fs::write(&path, "").unwrap();
        let fails = TrackState::Fails {
            cost: Some(5),
            priority_delta: -5,
            why: format!("{} exists", path.display()),
        };
        tokio::time::timeout(HUNG, states.wait_for(|found| found.get(&track.name) == Some(&fails)))
            .await
            .unwrap()
            .unwrap();
        std::fs::remove_file(&path).unwrap();
        tokio::time::timeout(HUNG, states.wait_for(passes)).await.unwrap().unwrap();
        shutdown.cancel();
        task.await.unwrap();
    }
}
