//! Examines the programs of the commands that agent.toml gives to root.

use crate::render::{DoctorFinding, DoctorTopic, Grade};
use lvs_base::io::root_only::Writers;
use lvs_config::AgentConfig;
use lvs_health::script_runner::refused_commands;

/// Returns nothing without such commands.
pub(in crate::commands) fn diagnose_commands(config: &AgentConfig) -> Vec<DoctorFinding> {
    if !config.needs_root_runner() {
        return Vec::new();
    }
    let finding =
        |severity, what, fix| DoctorFinding { topic: DoctorTopic::Commands, severity, what, fix };
    let refused = refused_commands(config).into_iter().map(|(line, exposure)| {
        let fix = format!("{exposure}, or set another `user`");
        finding(Grade::Error, format!("`{line}` will not run as root"), Some(fix))
    });
    let left_out = Writers::SystemGroups.search_path_exposures().into_iter().map(|(name, why)| {
        let what = format!("the PATH of root's commands lacks {name}");
        finding(Grade::Warning, what, Some(why.to_string()))
    });
    let mut findings: Vec<DoctorFinding> = refused.chain(left_out).collect();
    if findings.is_empty() {
        let what = "only root can change the programs that run as root".to_owned();
        findings.push(finding(Grade::Ok, what, None));
    }
    findings
}
