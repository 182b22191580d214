//! Renders the plan and the result of `takeover`.

use super::{
    doctor::{Diagnosis, finding},
    text::{Palette, Tone, clean},
};
use lvs_import::Report;
use lvs_model::{NodeName, VipName, config::agent_file::short_address};
use serde::Serialize;
use std::{collections::BTreeSet, net::SocketAddr, path::PathBuf};

/// The findings and actions of a takeover. This is also its JSON.
#[derive(Clone, Serialize)]
pub(crate) struct Takeover {
    pub(crate) node: NodeName,
    pub(crate) address: SocketAddr,
    pub(crate) keepalived_pid: u32,
    pub(crate) keepalived_config: PathBuf,
    /// `None` if keepalived was started by hand.
    pub(crate) keepalived_unit: Option<String>,
    pub(crate) cluster_file: String,
    pub(crate) agent_file: String,
    pub(crate) report: Report,
    pub(crate) differences: Vec<KernelDifference>,
    /// The warnings and errors of `doctor`.
    pub(crate) findings: Vec<Diagnosis>,
    /// The VIP groups that this machine holds.
    pub(crate) master_of: BTreeSet<VipName>,
    /// Holds the report.
    pub(crate) directory: PathBuf,
    /// Set once the cluster file describes both directors.
    pub(crate) saved_cluster_file: Option<PathBuf>,
    /// Set while the cluster is too small for three voters.
    pub(crate) only_voter: Option<NodeName>,
    /// Set if the takeover has created the cluster.
    pub(crate) next_join: Option<NextJoin>,
    pub(crate) warnings: Vec<String>,
}

/// A difference between the configuration and the kernel or the running keepalived.
#[derive(Clone, Serialize)]
pub(crate) struct KernelDifference {
    pub(crate) what: String,
    pub(crate) changes_traffic: bool,
}

/// The arguments of `join` for the next director.
#[derive(Clone, Serialize)]
pub(crate) struct NextJoin {
    pub(crate) seed: SocketAddr,
    /// `None` with an external CA.
    pub(crate) token: Option<String>,
    pub(crate) role_tracks: Vec<lvs_model::TrackName>,
}

/// Renders what was found, before anything is changed.
pub(crate) fn takeover_plan(takeover: &Takeover, palette: Palette) -> String {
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
    if !takeover.findings.is_empty() {
        out += &heading("THIS MACHINE");
        out.extend(takeover.findings.iter().map(|one| finding(one, palette)));
    }
    out + "\n"
}

/// Renders the outcome and the next step. `changed` is false for a dry run.
pub(crate) fn takeover_result(takeover: &Takeover, changed: bool) -> String {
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
        let token = token.as_ref().map(|token| format!(" --token {token}")).unwrap_or_default();
        out += &format!(
            "\nNext, within an hour, on each other director:\n  lvs-agent takeover --join {}{token}{roles}\n",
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
