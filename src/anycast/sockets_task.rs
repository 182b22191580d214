//! Polls the TCP sockets on the BGP port.
//!
//! To find connections the kernel walks all sockets, of which a proxy may have millions. So known
//! connections are looked up one by one, and searches are rare while no session is missing.

use super::{
    io::{read_listeners, read_sockets_from_proc},
    sessions::{BGP_PORT, Sockets},
};
use lvs_base::{
    budget::CpuBudget,
    tasks::{blocking, cpu_time_of},
};
use lvs_kernel::io::{tcp_sockets, tcp_sockets::TcpSocket};
use std::{io, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

const INTERVAL: Duration = Duration::from_millis(500);
const BUDGET: CpuBudget = CpuBudget::one_part_in(20);
const ROUTINE_SEARCH_BUDGET: CpuBudget = CpuBudget::one_part_in(2000);

/// How keenly new connections are searched for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SearchRate {
    /// The node has no BGP group.
    Never,
    Routine,
    /// A session may be missing.
    Eager,
}

/// The result of the last poll.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SocketPoll {
    NotYet,
    Unreadable,
    Found(Sockets),
}

/// Runs until `search` is closed.
pub async fn run(mut search: watch::Receiver<SearchRate>, results: watch::Sender<SocketPoll>) {
    while search.wait_for(|search| *search != SearchRate::Never).await.is_ok() {
        poll_while_needed(&search, &results).await;
        results.send_replace(SocketPoll::NotYet);
    }
}

async fn poll_while_needed(
    search: &watch::Receiver<SearchRate>,
    results: &watch::Sender<SocketPoll>,
) {
    let mut known = Vec::new();
    let mut searched_at = Instant::now();
    let mut search_cost = Duration::ZERO;
    loop {
        let budget = match *search.borrow() {
            SearchRate::Never => return,
            SearchRate::Routine => ROUTINE_SEARCH_BUDGET,
            SearchRate::Eager => BUDGET,
        };
        let is_search = searched_at.elapsed() >= budget.pause_after(search_cost);
        let to_look_up = (!is_search).then(|| known.clone());
        let (result, cost) = blocking(|| cpu_time_of(|| read(to_look_up))).await;
        match result {
            Ok((sockets, connections)) => {
                known = connections;
                publish(Ok(sockets), results);
            }
            Err(_) => {
                let (result, proc_cost) = blocking(|| cpu_time_of(read_sockets_from_proc)).await;
                publish(result, results);
                // The known connections may not be all, so the next poll must search.
                search_cost = Duration::ZERO;
                sleep(INTERVAL.max(BUDGET.pause_after(cost + proc_cost))).await;
                continue;
            }
        }
        if is_search {
            searched_at = Instant::now();
            search_cost = cost;
        }
        sleep(INTERVAL).await;
    }
}

fn publish(result: io::Result<Sockets>, results: &watch::Sender<SocketPoll>) {
    match result {
        Ok(sockets) => drop(results.send_replace(SocketPoll::Found(sockets))),
        Err(error) => {
            if results.send_replace(SocketPoll::Unreadable) != SocketPoll::Unreadable {
                tracing::warn!(%error, "cannot list BGP sockets; relying on the routing daemon");
            }
        }
    }
}

/// Searches if `known` is `None`.
fn read(known: Option<Vec<TcpSocket>>) -> io::Result<(Sockets, Vec<TcpSocket>)> {
    let connections = match known {
        Some(known) => tcp_sockets::still_established(&known)?,
        None => tcp_sockets::established(BGP_PORT)?,
    };
    let mut sockets = read_listeners()?;
    for TcpSocket { ends, uid, .. } in &connections {
        sockets.connections.insert((ends.local, ends.peer), *uid);
    }
    Ok((sockets, connections))
}
