//! The layout of help texts, and those that belong to no group of commands.
//!
//! A command's help is one text, given as its `after_help`: a description, then `Examples:`, then
//! any details and exit codes.

use super::CliCommand;
use crate::Exit;
use clap::{Command, Subcommand, builder::StyledStr};
use std::fmt::Write;

/// The commands by task, as `lvs-agent help` lists them.
pub const GROUPS: [(&str, &[&str]); 9] = [
    ("See what is happening", &["status", "top", "explain", "events", "health", "stats", "verify"]),
    (
        "Take servers and nodes in and out of service",
        &["drain", "enable", "disable", "weight", "switchover", "maintenance", "withdraw"],
    ),
    ("Change the cluster file", &["validate", "check", "plan", "apply", "export", "schema"]),
    ("List or change single items", &["server", "service", "pool", "vip", "node"]),
    ("Review or undo changes", &["history", "diff", "rollback", "confirm"]),
    (
        "Set up a node",
        &["doctor", "configure", "init", "join", "realserver-script", "bgp-config", "notify"],
    ),
    ("Migrate from keepalived or ipvsadm", &["takeover", "import", "ipvs"]),
    (
        "Run, upgrade and recover",
        &["run", "reload", "restart", "version", "upgrade", "timing", "backup", "recover", "leave"],
    ),
    ("Control access", &["token", "identity", "keys", "ca"]),
];

/// The text of `lvs-agent --help`. With the next prompt, it fits 80 columns and 24 lines.
pub(super) const EVERYDAY: &str = "\
Cluster agent for Linux Virtual Server (IPVS) load balancers

Usage: lvs-agent [OPTIONS] <COMMAND>

First steps:
  configure      Write agent.toml and start the service, on every node
  init, join     Create a cluster on one director, and add the other nodes
  plan, apply    Preview a cluster file, and put it in force

Every day:
  status, top    Show nodes, VIPs, services and servers, once or live
  explain        Say why a server, VIP, service or node is in its state
  events         Show what has happened
  drain, enable  Take a real server out of rotation, and put it back
  switchover     Move VIPs to another director
  maintenance    Take a node out of service, and put it back
  reload         Load this node's edited files
  rollback       Undo a change of the cluster configuration
  doctor         Check this machine's kernel, firewall and ports

All commands, options and exit codes:  lvs-agent help
One command, with examples:            lvs-agent help COMMAND";

pub(super) const FIRST_STEPS: &str = "\
First steps:
  lvs-agent configure --roles director         on every node, with that node's roles
  lvs-agent init                               on one director; prints the join command
  lvs-agent join SEED --token-file FILE        on every other node
  lvs-agent apply cluster.toml --wait          on a director
  lvs-agent status                             on any node";

const OVERVIEW: &str = "\
The agent runs on directors, which hold the VIPs and forward traffic with IPVS, and on real \
servers. Most commands talk to the agent on this node, or to a remote one with --server. Wherever \
they take a name, they also take an address as `status` prints it. `lvs-agent help COMMAND` has \
examples.";

const FILES: &str = "\
Files:
  /etc/lvs-agent/agent.toml   this node's configuration
  /var/lib/lvs-agent          its state and keys
  /run/lvs-agent/agent.sock   the admin socket (root, or `socket_group` read-only)";

pub(super) const RUN_HELP: &str = "\
Runs the agent in the foreground, for a service manager. Needs root.

Examples:
  lvs-agent run
  LVS_AGENT_LOG=debug lvs-agent run
  lvs-agent run --log-format json

The agent listens on `address` from agent.toml, on the next port for leases, on the admin socket, \
and on `[api] listen` if set. SIGTERM and SIGINT stop it. SIGHUP acts like `lvs-agent reload`.

Minimal agent.toml:
  roles = [\"director\"]
  address = \"10.0.0.11\"";

/// The end of `lvs-agent help`.
pub(super) fn overview_help() -> String {
    let codes = Exit::ALL.iter().map(|(exit, meaning, _)| format!("  {:<4}{meaning}", *exit as u8));
    format!("{OVERVIEW}\n\nExit codes:\n{}\n\n{FILES}", codes.collect::<Vec<_>>().join("\n"))
}

/// The layout of `lvs-agent help`. clap can list commands only under one heading.
pub(super) fn overview_template() -> StyledStr {
    let root = CliCommand::augment_subcommands(Command::new("lvs-agent"));
    let heading = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let names = GROUPS.iter().flat_map(|(_, names)| *names);
    let width = names.map(|name| name.len()).max().unwrap_or_default();
    let mut text = String::from("{about}\n\n{before-help}{usage-heading} {usage}\n");
    for (title, names) in GROUPS {
        let _ = writeln!(text, "\n{heading}{title}:{heading:#}");
        for command in names.iter().filter_map(|name| root.find_subcommand(name)) {
            let name = command.get_name();
            let about = command.get_about().cloned().unwrap_or_default();
            let aliases: String =
                command.get_visible_aliases().map(|alias| format!(" [alias: {alias}]")).collect();
            let _ = writeln!(text, "  {literal}{name:width$}{literal:#}  {about}{aliases}");
        }
    }
    format!("{text}\n{heading}Global options:{heading:#}\n{{options}}{{after-help}}").into()
}

/// Moves the description and examples of `command` and its subcommands above the usage line. The
/// details stay below the options, and the one-line summary appears only in the parent's list.
pub(super) fn lead_with_examples(command: Command) -> Command {
    let command = command.mut_subcommands(lead_with_examples);
    let text = command.get_after_help().map_or_default(ToString::to_string);
    let Some((description, rest)) = text.split_once("\n\nExample") else { return command };
    let (examples, details) = rest.split_once("\n\n").unwrap_or((rest, ""));
    let command = command
        .help_template("{before-help}{usage-heading} {usage}\n\n{all-args}{after-help}")
        .before_help(format!("{description}\n\nExample{examples}"));
    match details {
        "" => command.after_help(None::<&str>),
        details => command.after_help(details.to_owned()),
    }
}
