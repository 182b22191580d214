//! Watches the override files and publishes changes immediately.

use super::{
    io::file_watch::FileWatch,
    own_orders::{FILE, OwnOrder, OwnServer, file_of, own_servers, words},
    own_services::{OfRules, OwnWords},
};
use lvs_base::{io::plain_file, clock::{Clock, unix_ms}};
use lvs_model::{Event, EventKind, NodeName, state::{ClusterState, Target}, verdict::Observation};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read},
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;

/// Longer than any valid override.
const FILE_BYTES: u64 = 64;
/// Fallback polling interval, since inotify may miss changes.
const LOOK: Duration = Duration::from_secs(5);
/// Minimum time between two reads.
const PAUSE: Duration = Duration::from_millis(100);

/// Identifies this node and its override directory.
pub struct OwnMachine {
    pub node: NodeName,
    pub address: IpAddr,
    pub directory: PathBuf,
}

/// Publishes the overrides on `out`, and reports each change through `emit`.
pub async fn run(
    OwnMachine { node, address, directory }: OwnMachine,
    mut state: watch::Receiver<Arc<ClusterState>>,
    out: watch::Sender<OwnWords>,
    tell: impl Fn(Event) + Send + Sync + 'static,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    let mut servers = OfRules::<BTreeMap<Target, OwnServer>>::default();
    let mut files = FileWatch::default();
    loop {
        let current = state.borrow_and_update().clone();
        if servers.renew(&current, || own_servers(&current, address)) {
            files.set(watched(&servers.made, &directory));
        }
        let servers = &servers.made;
        let orders = if servers.is_empty() { BTreeMap::new() } else { read(&directory) };
        let former = out.borrow().orders.clone();
        let unix = clock.unix_now();
        let words = words(servers, &orders, &directory, &former, unix);
        if *former != words {
            let unix_ms = unix_ms(unix);
            for (target, text) in news(servers, &former, &words) {
                tracing::info!(service = %target.service, real_server = %target.server, text, "local override changed");
                let (id, subject) = (format!("order/{target}/{unix_ms}"), target.to_string());
                tell(Event::new(id, unix_ms, &node, EventKind::ServerMaintained, &subject, &format!("local override on {node}: {text}")));
            }
            out.send_modify(|told| told.orders = Arc::new(words));
        }
        // Rate limit a program that writes constantly. All arms are cancel-safe: the next pass
        // reads everything again.
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = sleep(PAUSE) => {}
        }
        tokio::select! {
            () = shutdown.cancelled() => return,
            changed = state.changed() => if changed.is_err() { return },
            _ = files.changed() => {}
            () = sleep(LOOK), if !servers.is_empty() => {}
        }
    }
}

fn watched(servers: &BTreeMap<Target, OwnServer>, directory: &Path) -> BTreeMap<PathBuf, BTreeSet<Target>> {
    let mut files = BTreeMap::<PathBuf, BTreeSet<Target>>::new();
    for target in servers.keys() {
        for file in [file_of(directory, None), file_of(directory, Some(&target.service))] {
            files.entry(file).or_default().insert(target.clone());
        }
    }
    files
}

/// Reads all non-empty override files. They are on a tmpfs, so this does not block.
fn read(directory: &Path) -> BTreeMap<PathBuf, Result<OwnOrder, String>> {
    let entries = fs::read_dir(directory).ok().into_iter().flatten().flatten();
    let ours = entries.filter(|entry| entry.file_name().to_str().is_some_and(|name| name.starts_with(FILE)));
    let order = |path: &Path| match text(path) {
        // An empty file may be pre-created for a program that cannot create files.
        Ok(text) if text.trim().is_empty() => None,
        Ok(text) => Some(text.parse()),
        Err(error) => Some(Err(format!("cannot be read: {error}"))),
    };
    ours.filter_map(|entry| Some((entry.path(), order(&entry.path())?))).collect()
}

fn text(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    plain_file::open(path)?.take(FILE_BYTES).read_to_string(&mut text)?;
    Ok(text)
}

/// The overrides that were added, changed or removed. A change of percentage alone is not reported,
/// since programs may write one every second.
fn news<'a>(
    servers: &'a BTreeMap<Target, OwnServer>,
    former: &'a BTreeMap<Target, Observation>,
    words: &'a BTreeMap<Target, Observation>,
) -> impl Iterator<Item = (&'a Target, String)> {
    let kind = |word: &Observation| (word.seen, word.weight.map(|weight| weight.0 == 0));
    let said = words.iter().filter(move |(target, word)| former.get(*target).is_none_or(|former| kind(former) != kind(word)));
    let unsaid = former.keys().filter(|target| !words.contains_key(*target) && servers.contains_key(*target));
    said.map(|(target, word)| (target, word.reason.to_string()))
        .chain(unsaid.map(|target| (target, "back in service".to_owned())))
}
