//! Examines what a container or sandbox would withhold from the agent.

use crate::render::{DoctorFinding, DoctorTopic, Grade};
use lvs_base::io::privilege::{SCRIPT_RUNNER, missing};
use lvs_config::AgentConfig;
use lvs_kernel::io::Restriction;
use lvs_model::{Roles, Severity};

/// Returns nothing on an ordinary machine, or for another user than root, whose privileges are not
/// the agent's.
pub(super) fn diagnose_privileges(
    roles: &Roles,
    config: Option<&AgentConfig>,
) -> Vec<DoctorFinding> {
    if !rustix::process::geteuid().is_root() {
        return Vec::new();
    }
    let finding = |severity, what, fix| DoctorFinding {
        topic: DoctorTopic::Privileges,
        severity,
        what,
        fix: Some(fix),
    };
    let restricted = Restriction::find().into_iter().filter_map(|one| one.problem(roles));
    let restricted = restricted.map(|problem| {
        let is_advice = problem.severity == Severity::Info;
        finding(if is_advice { Grade::Warning } else { Grade::Error }, problem.message, problem.fix)
    });
    let has_scripts = config.is_some_and(AgentConfig::needs_script_runner);
    let for_scripts = SCRIPT_RUNNER.iter().filter(|_| has_scripts);
    let for_scripts = for_scripts.filter_map(|need| missing(&[*need]).ok()?);
    let for_scripts = for_scripts.map(|(capability, without)| {
        let what = format!("the agent will not start: without {capability}, {without}");
        finding(Grade::Error, what, "add that capability to the container".to_owned())
    });
    restricted.chain(for_scripts).collect()
}
