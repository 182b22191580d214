//! Provides the data of the `[http]` listener.

use super::Agent;
use crate::lifecycle::member::Member;
use futures_util::future::BoxFuture;
use lvs_api::Status;
use lvs_base::{
    clock::{BootClock, Clock},
    tasks::blocking,
};
use lvs_events::EventHistory;
use lvs_kernel::{Listing, io::Ipvs};
use lvs_model::{NodeName, Role};
use lvs_status::{TableResult, TrafficTotals, add_share, add_table};
use lvs_web::{CheckTimes, NodeReadings, Scrape, TableLoad, WebSource};
use std::sync::{Arc, Mutex, PoisonError};

/// Above this many servers, a status is too costly to build for charts that no one may look at.
const MAX_SAMPLED_SERVERS: usize = 10_000;

impl Agent {
    /// Makes the traffic counters of `/metrics` start at zero. Call this before the first scrape.
    pub async fn start_counting(&self) {
        if self.config.roles.has(Role::Director)
            && let Ok(Some(table)) = Ipvs::default().list().await
        {
            let totals =
                blocking(move || TrafficTotals::starting_at(&table, BootClock.now())).await;
            *self.totals.lock().unwrap_or_else(PoisonError::into_inner) = totals;
        }
    }
}

impl WebSource for Agent {
    fn is_member(&self) -> bool {
        self.member().is_ok()
    }

    fn status(&self) -> BoxFuture<'_, Status> {
        Box::pin(async move { self.status_with_traffic(Member::complete_status).await })
    }

    fn check_times(&self) -> BoxFuture<'_, CheckTimes> {
        Box::pin(async move {
            let Ok(member) = self.member() else { return CheckTimes::new() };
            blocking(move || member.readings().probes.latest).await
        })
    }

    fn scrape(&self) -> BoxFuture<'_, Scrape> {
        Box::pin(async move {
            let mut scrape = match self.member() {
                Ok(member) => scrape(member, &self.config.node, self.totals.clone()).await,
                Err(why) => Scrape {
                    status: Status::without_member(self.config.node.clone(), &why),
                    readings: None,
                },
            };
            self.add_own_state(&mut scrape.status);
            scrape
        })
    }

    fn events(&self, since_unix_ms: u64) -> BoxFuture<'_, EventHistory> {
        Box::pin(async move {
            match self.member() {
                Ok(member) => member.events(since_unix_ms).await,
                Err(_) => EventHistory::default(),
            }
        })
    }

    /// Only directors sample, so that their load does not grow with the number of nodes.
    fn samples_traffic(&self) -> bool {
        let Ok(member) = self.member() else { return false };
        let state = member.state();
        let servers: usize = state.rules.services.values().map(|of| of.servers.len()).sum();
        state.is_director(&self.config.node) && (1..=MAX_SAMPLED_SERVERS).contains(&servers)
    }
}

async fn scrape(member: Arc<Member>, me: &NodeName, totals: Arc<Mutex<TrafficTotals>>) -> Scrape {
    let state = member.state();
    let directors = state.is_director(me).then(|| me.clone()).into_iter().collect();
    let builder = member.clone();
    let (mut status, mut tables) = tokio::join!(
        blocking(move || builder.complete_status()),
        member.tables(&directors, BootClock.now())
    );
    let table = tables.remove(me).and_then(TableResult::ok).map(|sample| sample.table);
    blocking(move || {
        if let Some(table) = &table {
            status.services.iter_mut().for_each(|service| add_table(service, &state, table));
            let mut totals = totals.lock().unwrap_or_else(PoisonError::into_inner);
            totals.apply(&mut status.services, &state, table, BootClock.now());
            let me = status.this.clone();
            add_share(&mut status, &state, &me, table);
        }
        let ipvs = table.as_deref().filter(|table| table.table_size > 0).map(table_load);
        Scrape { status, readings: Some(NodeReadings { ipvs, ..member.readings() }) }
    })
    .await
}

fn table_load(table: &Listing) -> TableLoad {
    let dests = table.services.iter().flat_map(|service| &service.dests);
    let entries = dests.map(|dest| u64::from(dest.active) + u64::from(dest.inactive)).sum();
    TableLoad { entries, size: table.table_size.into() }
}
