//! Reports the changes that this node has discarded, until they are made again or given up.

use lvs_base::{errors::with_sources, tasks::blocking};
use lvs_cluster::raft::Discarded;
use lvs_host::ConditionBoard;
use lvs_model::{
    Code, Fault, Subject,
    state::{ClusterState, join_abbreviated},
};
use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// The interval at which a reported loss is checked again.
const POLL: Duration = Duration::from_secs(2);

fn changes_discarded(discarded: &Discarded, state: &ClusterState, data_dir: &Path) -> Fault {
    let revisions = match &discarded.revisions[..] {
        [] => None,
        [one] => Some(format!("revision {one}")),
        [first, _, _, _, .., last] => Some(format!("revisions {first} to {last}")),
        few => Some(format!("revisions {}", join_abbreviated(few))),
    };
    let overrides = Some(join_abbreviated(&discarded.overrides)).filter(|all| !all.is_empty());
    let lost = revisions.into_iter().chain(overrides).collect::<Vec<_>>().join(", and ");
    let message = format!(
        "committed changes are no longer in force: a recovery or a restored disk discarded {lost}"
    );
    let path = Discarded::config_file(data_dir);
    let file = path.display();
    let fix = match discarded.revisions.last() {
        // The last revision can be exported, unless the cluster has used its number again.
        Some(&last) if !state.has_revision(last) => format!(
            "on that node, see `lvs-agent export --revision {last}`; make the changes again, or \
             delete {file} to accept the loss"
        ),
        _ => format!(
            "on that node, see {file}; make the changes again, or delete it to accept the loss"
        ),
    };
    Fault::warning(Code::ChangesDiscarded, Subject::ThisNode, message, fix)
}

/// Runs until `shutdown`.
pub async fn run(
    data_dir: PathBuf,
    mut states: watch::Receiver<Arc<ClusterState>>,
    board: ConditionBoard,
    shutdown: CancellationToken,
) {
    let mut loaded_at = None;
    let mut loaded = None;
    loop {
        let state = states.borrow_and_update().clone();
        let saved_at =
            fs::metadata(Discarded::config_file(&data_dir)).and_then(|file| file.modified()).ok();
        if std::mem::replace(&mut loaded_at, saved_at) != saved_at {
            let dir = data_dir.clone();
            loaded = blocking(move || saved_at.and_then(|_| Discarded::load(&dir))).await;
        }
        if loaded.take_if(|discarded| discarded.is_restored_in(&state)).is_some()
            && let Err(error) = Discarded::dismiss(&data_dir)
        {
            tracing::warn!(
                error = with_sources(&error),
                "cannot remove the discarded configuration"
            );
        }
        let fault = loaded.as_ref().map(|lost| changes_discarded(lost, &state, &data_dir));
        board.set("discarded", fault);
        drop(state);
        tokio::select! {
            // All arms are cancel-safe. The files are saved before the new state is published.
            () = shutdown.cancelled() => return,
            () = sleep(POLL), if loaded.is_some() => {}
            Ok(()) = states.changed(), if loaded.is_none() => {}
        }
    }
}
