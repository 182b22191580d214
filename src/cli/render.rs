//! Pure functions that render command output as text, at most [`WIDTH`] columns wide.

mod check;
mod configure;
mod doctor;
mod event;
mod explain;
mod grid;
mod health;
mod history;
pub(super) mod ipvs;
pub(super) mod ipvs_json;
mod lifecycle;
mod list;
mod matrix;
mod notify;
mod plan;
mod security;
mod status;
mod switchover;
mod takeover;
mod text;
mod top;
mod traffic_effect;
mod verify;

pub(super) use check::{CheckResult, check_results, outcome};
pub(super) use configure::{
    ConfigureReport, ServiceOutcome, chosen_settings, configured, warning_lines,
};
pub(super) use doctor::{DoctorFinding, DoctorTopic, Grade, diagnosis};
pub(super) use event::{event, missing_events};
pub(super) use explain::{ExplainedCode, changes, explained_code, explanation};
pub(super) use health::{health_summary, plugin_line};
pub(super) use history::{history, revision_diff};
pub(super) use lifecycle::{backup_summary, recovered, recovery_effects, upgrade};
pub(super) use list::{ListedPool, pool_list, server_list, service_list, vip_list};
pub(super) use matrix::matrix;
pub(super) use notify::{ReceiverTest, receiver_tests};
pub(super) use plan::{applied, deadline, notes, plan, warnings};
pub(super) use security::{
    barred, cluster_created, director_gone, has_ca_key, identities, identity, nodes, token, tokens,
};
pub(super) use status::{StatusView, status};
pub(super) use switchover::moves;
pub(super) use takeover::{takeover_plan, takeover_result};
pub(super) use text::Palette;
pub(super) use top::{to_ascii, top};
pub(super) use traffic_effect::{traffic_effect, traffic_warnings};
pub(super) use verify::verification;

/// The terminal width that every table fits.
const WIDTH: usize = 100;
