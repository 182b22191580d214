//! The worker process, which runs everything except holding VIPs and connects the other crates.
//!
//! A module uses only those that follow it in this list.
//!
//! - `process` is the main loop, and `admin` implements the admin API.
//! - `lifecycle` starts and stops the cluster member.
//! - `event_log` records events and feeds the notifications.
//! - `verdict_task` commits verdicts; `expiry` removes dead servers.
//! - `dispatch` derives each task's inputs from the replicated state, gossip and local results.
//! - `monitors` watches this machine; `bgp` announces its routes.
//! - `director` decides readiness and fitness, and relocates VIP groups.
//! - `replication` checks this node's replica of the state.
//! - `machine` serves other members' RPCs about this machine, and hands over VIPs and connections.
//! - `status` and `verify` build the output of those commands.
//! - `vip_probe` and `neighbours` watch the services and the LAN.
//! - `served` finds real clients where probes and checks are kept out.
//! - `impact` finds what a change of members takes from clients, and `withdrawal` what a withdrawn
//!   node reports. `resources` runs systemd units; `condition_board` collects local conditions.
//!
//! A failed probe reaches IPVS like this: `dispatch` gossips the result, `verdict_task` commits the
//! majority's verdict, and the reconciler removes the server.

mod admin;
mod bgp;
mod clients;
mod condition_board;
mod director;
mod dispatch;
mod event_log;
mod expiry;
mod host;
mod impact;
mod lifecycle;
mod machine;
mod monitors;
mod neighbours;
mod process;
mod replication;
mod resources;
mod served;
mod status;
mod verdict_task;
mod verify;
mod vip_probe;
mod withdrawal;

pub use lifecycle::{boot_task::add_boot_addresses, start_retry::Reread};
pub use process::{AgentError, run};

#[cfg(feature = "testing")]
pub use machine::{
    MachineQuery, counters_task::ZeroCounters, handover::message::Handover,
    local_vips_task::MoveVip,
};
