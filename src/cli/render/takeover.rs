//! Renders the plan and the result of `takeover`.

use super::{
    doctor::{DoctorFinding, finding},
    text::{Palette, Tone, clean},
};
use lvs_config::agent_file::short_address;
use lvs_model::VipName;
use lvs_takeover::{KernelDifference, NextJoin, TakeoverReport};
use std::collections::BTreeSet;

/// Renders what was found, before anything is changed.
pub(crate) fn takeover_plan(
    takeover: &TakeoverReport,
    findings: &[DoctorFinding],
    palette: Palette,
) -> String {
    let heading = |text: &str| format!("\n{}\n", palette.paint(Tone::Strong, text));
    let started = takeover.keepalived_unit.as_deref().unwrap_or("started by hand");
    let mut out = format!(
        "keepalived (process {}, {}) reads {} and is {}\n",
        takeover.keepalived_pid,
        clean(started),
        clean(&takeover.keepalived_config.display().to_string()),
        role(&takeover.master_of)
    );
    out += &format!("this node will be {} at {}\n", takeover.node, short_address(takeover.address));
    out += &format!("{}{}\n", heading("IMPORT"), takeover.report.to_string().trim_end());
    out += &heading("DIFFERENCES FROM THE KERNEL AND THE RUNNING KEEPALIVED");
    for KernelDifference { what, changes_traffic } in &takeover.differences {
        let tone = if *changes_traffic { Tone::Bad } else { Tone::Plain };
        out += &format!("  {}\n", palette.paint(tone, &clean(what)));
    }
    if takeover.differences.is_empty() {
        out += "  none\n";
    }
    if !findings.is_empty() {
        out += &heading("THIS MACHINE");
        out.extend(findings.iter().map(|one| finding(one, palette)));
    }
    out + "\n"
}

/// Renders the outcome and the next step. `changed` is false for a dry run.
pub(crate) fn takeover_result(takeover: &TakeoverReport, changed: bool) -> String {
    let mut out: String =
        takeover.warnings.iter().map(|line| format!("warning: {}\n", clean(line))).collect();
    if !changed {
        return out + "dry run: nothing was changed, and nothing prevents the takeover\n";
    }
    let cluster_file = match &takeover.saved_cluster_file {
        Some(path) => format!("the cluster file is {}", path.display()),
        None => "once every director is taken over, `lvs-agent export` prints the cluster file"
            .to_owned(),
    };
    out += &format!(
        "{} has taken over from keepalived and is {}\nthe report is in {}\n{cluster_file}\n\
         to go back, run `lvs-agent takeover --undo`\n",
        takeover.node,
        role(&takeover.master_of),
        takeover.directory.display()
    );
    if let Some(voter) = &takeover.only_voter {
        out += &format!(
            "\nTwo nodes have one voter, now {voter}. The vote moves before a planned stop. If the \
             voter\ncrashes, the other node serves, and `lvs-agent recover` lets it make changes \
             alone.\n"
        );
    }
    if let Some(NextJoin { seed, token, role_tracks }) = &takeover.next_join {
        let roles: String =
            role_tracks.iter().map(|name| format!(" --role-track {name}")).collect();
        let (input, option) = match token {
            Some(token) => (format!("echo {token} | "), " --token-file -"),
            None => (String::new(), ""),
        };
        out += &format!(
            "\nNext, within an hour, on the other director:\n  \
             {input}lvs-agent takeover --join {}{option}{roles}\n\
             Each further director needs a token from `lvs-agent token create --roles director`.\n",
            short_address(*seed)
        );
    }
    out
}

fn role(master_of: &BTreeSet<VipName>) -> String {
    let names: Vec<&str> = master_of.iter().map(VipName::as_str).collect();
    if names.is_empty() {
        "MASTER of no VIP group".to_owned()
    } else {
        format!("MASTER of {}", names.join(", "))
    }
}
