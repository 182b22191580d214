//! Health checks of real servers, tracks of the local machine, and the script runner.
//!
//! | module | job |
//! |---|---|
//! | `observer` | schedules this node's probes and turns their results into votes |
//! | `probes` | one probe of each check type: TCP, HTTP, DNS, databases, scripts, … |
//! | [`path_probe`] | tests that a server also responds on the VIP, or its NAT return path |
//! | `local` | a real server's reports on itself: sockets, processes, override files |
//! | `tracks` | local conditions that lower a director's fitness |
//! | [`script_runner`] | runs scripts and command lines, in separate processes |
//! | `result`, `hysteresis` | probe results, and `fall` and `rise` |
//!
//! A failed probe removes a server in four steps. The server's `Observer` publishes "down" after
//! `fall` failures, gossip carries that vote, the Raft leader commits the majority's verdict
//! (`lvs_model::verdict`), and `lvs_reconcile` updates IPVS.

mod hysteresis;
mod local;
mod observer;
pub mod path_probe;
mod probes;
mod result;
pub mod script_runner;
mod tracks;

pub use local::{
    LocalNode, SelfReports, drain_reports, io::process_table::ignored_process,
    processes::IgnoredProcess, watch_listeners, watch_overrides, watch_processes,
};
pub use observer::{
    Abstention, AbstentionInputs, Alarm, Assignment, Assignments, HealthInputs, NetworkProber,
    PROBE_BUCKETS_S, ProbeCounts, ProbeStats, ServicePort, ServiceProbeStats, assignments,
    peer_alarms, run,
};
pub use probes::io::{
    check_files::restrict_check_files,
    denials::check_refusals,
    ping,
    post::{Deadline, PostConnection, read_file},
    probe::probe,
    reach::{Reach, reach},
};
pub use result::{ProbeOutcome, ProbeResult};
pub use script_runner::io::client::{RunnerChannelError, ScriptRunner};
pub use tracks::reports::track_reports;
pub use tracks::{
    TrackCaveat, TrackContext, TrackState, TrackStates, TrackStatus, fitness_by_group,
    priority_delta_of, watch_tracks,
};

/// Internals for the simulations and fuzz targets.
#[cfg(feature = "testing")]
pub mod testing {
    pub use crate::{
        observer::state_machine::{Observer, ObserverEffect, ObserverEvent},
        path_probe::packets::reply as path_reply,
        probes::{
            io::{dns, http::head::HeadParser, tls::verify_unsigned},
            protocols::{self, ProbeParams, conversation::Action},
        },
        script_runner::messages::{
            MAX_RUN_BYTES, Program, RunId, ScriptEnd, ScriptReport, ScriptRequest, ScriptSubject,
        },
        tracks::{
            rounds::{TrackPoll, TrackRounds},
            tracker::TrackResult,
        },
    };
}
