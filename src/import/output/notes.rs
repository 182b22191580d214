//! The report's advice on what to know and do before applying the result.

use crate::{
    FileAccess,
    ledger::Ledger,
    plan::{ElectionDraft, Host, Plan},
    table::OutputTable,
};
use lvs_base::io::root_only::Writers;
use lvs_config::AgentConfig;
use lvs_model::RunAs;

/// `agent_file` is the root table of the director's agent.toml.
pub(super) fn about_director(host: &Host, agent_file: &OutputTable, ledger: &Ledger) {
    let name = host.name();
    if host.address.is_none() {
        ledger.note(&format!(
            "Set `address` in the agent.toml of {name}, or import with --node {name}=ADDRESS."
        ));
    }
    if !agent_file.tables().is_empty() {
        ledger.note(
            "Commands, tracks, hooks and receivers are in each director's agent.toml, which \
             --output-dir writes. The cluster file alone lacks them.",
        );
    }
    if agent_file.tables().iter().any(|table| table.get("user").is_some()) {
        ledger.note(
            "Scripts are not copied: they run from their present paths, as the `user` in \
             agent.toml. That is root unless the original uses another.",
        );
    }
    if !host.secrets.is_empty() {
        ledger.note(
            "Copy the directory check-secrets that --output-dir writes to /etc/lvs-agent on every \
             node, with its modes.",
        );
    }
}

/// Names the programs that the agent would refuse to run as root on this machine.
pub(super) fn about_commands(config: &AgentConfig, files: &dyn FileAccess, ledger: &Ledger) {
    for command in config.shell_commands().filter(|command| command.user == RunAs::Root) {
        if let Some(exposure) = files.exposure(&command.line, Writers::SystemGroups) {
            ledger.note(&format!("A command will not run as root while {exposure}."));
        }
    }
}

pub(super) fn about_cluster(plan: &Plan, ledger: &Ledger) {
    let has_vrrp = plan.groups.iter().any(|group| group.vrrp().is_some());
    if has_vrrp && plan.hosts.len() == 1 {
        ledger.note(&format!(
            "Only {}'s priority is known. Import all directors' files together, or add the others \
             to `priorities`. The names must be those of the nodes: see --node.",
            plan.hosts[0].name()
        ));
    }
    if plan.groups.iter().any(|group| matches!(group.election, ElectionDraft::Lease { .. })) {
        ledger.note(
            "A lease needs a majority of the voters. With two directors, join a real server or a \
             witness as the third.",
        );
    }
    if plan.services.iter().any(|service| service.checks().next().is_some()) {
        ledger.note(
            "A majority of the checking nodes decides on a server's health, not each director for \
             itself. A new server gets traffic after its first passed check.",
        );
    }
}
