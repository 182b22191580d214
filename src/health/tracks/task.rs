//! Polls each of this node's tracks when it is due or asked for, and publishes their states.

use super::{
    io::poller::TrackPoller,
    rounds::{TrackPoll, TrackRounds},
    tracker::{TrackState, TrackStates},
};
use crate::script_runner::io::client::ScriptRunner;
use lvs_base::{
    clock::{BootClock, Clock},
    io::follow::for_each_item,
};
use lvs_config::AgentConfig;
use lvs_model::Track;
use std::{net::IpAddr, sync::Arc};
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval},
};
use tokio_util::sync::CancellationToken;

/// The part of the cluster's state that tracks depend on.
pub trait TrackContext: Sync {
    /// True if the track fails on all other directors too.
    fn is_shared(&self, track: &Track) -> bool;

    /// True if this director holds one of the track's groups.
    fn is_holder(&self, track: &Track) -> bool;

    /// The highest round of the track on the other directors.
    fn latest_round(&self, track: &Track) -> u64;

    /// Waits until that is above `round`. Cancel-safe.
    fn round_after(&self, track: &Track, round: u64) -> impl Future<Output = ()> + Send;

    /// The addresses of the track's groups that this node holds, and IPVS does not forward.
    fn own_vips(&self, track: &Track) -> Vec<IpAddr>;
}

/// Runs until `shutdown`. A track that a reload edits keeps its state until it has a new one.
pub async fn watch_tracks(
    config: watch::Receiver<Arc<AgentConfig>>,
    scripts: ScriptRunner,
    context: impl TrackContext,
    out: watch::Sender<Arc<TrackStates>>,
    shutdown: CancellationToken,
) {
    let retire = |track: &Track, tracks: &[Track]| {
        if !tracks.iter().any(|kept| kept.name == track.name) {
            out.send_if_modified(|states| Arc::make_mut(states).remove(&track.name).is_some());
        }
    };
    let task = |track| follow(track, scripts.clone(), &context, &out);
    let followed = for_each_item(config, |config| config.tracks.clone(), task, retire, &shutdown);
    // Polls have no side effects, so they may be cancelled at any point.
    shutdown.run_until_cancelled(followed).await;
}

async fn follow(
    track: Track,
    scripts: ScriptRunner,
    context: &impl TrackContext,
    out: &watch::Sender<Arc<TrackStates>>,
) {
    let track = &track;
    let mut poller = TrackPoller::new(scripts);
    let mut rounds = TrackRounds::new(track.clone());
    let mut due = interval(track.interval);
    due.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        // Both arms are cancel-safe.
        let is_extra = tokio::select! {
            biased;
            _ = due.tick() => false,
            () = context.round_after(track, rounds.round()) => true,
        };
        let round = context.latest_round(track);
        let start = BootClock.now();
        let result = poller.poll(track, || context.own_vips(track)).await;
        let end = BootClock.now();
        let is_holder = context.is_holder(track);
        let poll = TrackPoll { result, during: start..end, round, is_extra, is_holder };
        if rounds.step(poll, context.is_shared(track)) {
            due.reset_after(track.interval.saturating_sub(end.saturating_since(start)));
        }
        let Some(status) = rounds.status() else { continue };
        out.send_if_modified(|states| {
            let before = states.get(&track.name);
            if before == Some(status) {
                return false;
            }
            match (&status.state, before.map(|before| &before.state)) {
                (state, Some(before)) if state == before => {}
                (TrackState::Fails { why, .. }, _) if track.selects_role && !status.no_answer => {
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
            Arc::make_mut(states).insert(track.name.clone(), status.clone());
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

        fn is_holder(&self, _: &Track) -> bool {
            false
        }

        fn latest_round(&self, _: &Track) -> u64 {
            0
        }

        async fn round_after(&self, _: &Track, _: u64) {
            std::future::pending().await
        }

        fn own_vips(&self, _: &Track) -> Vec<IpAddr> {
            Vec::new()
        }
    }

    #[tokio::test]
    async fn tracked_file_changes_are_published() {
        let path = std::env::temp_dir().join(format!("lvs-track-task-{}", std::process::id()));
        let kind = TrackKind::File { path: path.clone(), expects: FileExpectation::Absent };
        let every = Duration::from_millis(10);
        let vips = Default::default();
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
        let text = "roles = ['director']\naddress = '10.0.0.11'";
        let without_tracks = AgentConfig::parse("a", text, "d1").unwrap();
        let with_track = AgentConfig { tracks: vec![track.clone()], ..without_tracks.clone() };
        let config = watch::Sender::new(Arc::new(with_track));
        let task = tokio::spawn(watch_tracks(
            config.subscribe(),
            ScriptRunner::off(),
            Alone,
            out,
            shutdown.clone(),
        ));
        let state = |states: &TrackStates| Some(states.get(&track.name)?.state.clone());
        let passes = |states: &Arc<TrackStates>| state(states) == Some(TrackState::passes(0));
        tokio::time::timeout(HUNG, states.wait_for(passes)).await.unwrap().unwrap();
        std::fs::write(&path, "").unwrap();
        let fails = TrackState::Fails {
            cost: Some(5),
            priority_delta: -5,
            why: format!("{} exists", path.display()),
        };
        tokio::time::timeout(HUNG, states.wait_for(|found| state(found).as_ref() == Some(&fails)))
            .await
            .unwrap()
            .unwrap();
        std::fs::remove_file(&path).unwrap();
        tokio::time::timeout(HUNG, states.wait_for(passes)).await.unwrap().unwrap();
        config.send_replace(Arc::new(without_tracks));
        tokio::time::timeout(HUNG, states.wait_for(|found| found.is_empty()))
            .await
            .unwrap()
            .unwrap();
        shutdown.cancel();
        task.await.unwrap();
    }
}
