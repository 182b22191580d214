//! Parses ipvsadm(8) rules: the output of `-S` or `-L`, input for `-R`, shell scripts and terminal
//! transcripts. A rule is never skipped silently: it is either parsed or reported as an error.

mod blocks;
mod line;
mod options;
mod program;
mod rules;
mod shell;
mod table;
mod transcript;
mod variables;

use blocks::Branch;
use line::{AddedRule, ParsedCommand};
pub use line::{Resolver, named_service};
use lvs_base::text::{
    Format,
    characters::{Unreadable, visible},
};
use lvs_config::cluster::{MAX_SERVERS, MAX_SERVICES};
use lvs_kernel::{Family, ServiceKey};
use lvs_model::{IpvsSettings, ipvs::TIMEOUTS};
pub use rules::{ImportOptions, rules};
use shell::ScriptCommand;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    ops::ControlFlow,
    rc::Rc,
};
pub use table::ImportedTable;
use transcript::Transcript;

/// Everything extracted from an input file.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Imported {
    pub table: ImportedTable,
    /// Global IPVS settings.
    pub settings: IpvsSettings,
    /// Addresses that the script's iptables rules mark for a firewall-mark service.
    pub marked: BTreeSet<IpAddr>,
    /// The interfaces on which a script configures addresses.
    pub interfaces: BTreeMap<IpAddr, String>,
    /// Skipped commands, each with its position and a description.
    pub skipped: Vec<String>,
    /// Those whose effect clients would miss.
    pub unsupported: Vec<String>,
    /// Caveats about information that this kind of input lacks.
    pub warnings: Vec<&'static str>,
}

/// Maximum number of errors reported, and of skipped commands listed.
const MAX_LISTED: usize = 100;
/// Bounds the time for the commands that add no rule.
const MAX_OTHER_COMMANDS: usize = 100_000;
/// Messages quote words of the input, which may be of any length.
const MAX_MESSAGE_CHARS: usize = 400;

const LIVE_TABLE: &str = "a table from a running director lacks the servers that are down, or has \
    them with weight 0: compare the result with the configuration of keepalived or ldirectord";
const TUNNEL_TYPE: &str =
    "`ipvsadm -L` does not show the type of a tunnel, so ipip is assumed: `ipvsadm -Sn` shows it";
const NO_NEIGHBOURS: &str = "the script puts a VIP on a tunnel or dummy interface, where it cannot \
    fail over: check that `interface` is the one on which clients arrive";
const STEERS_PACKETS: &str = "the cluster file lacks the effect of this command: run it at boot on \
    every director";
const CONFLICTING_SYNC: &str = "all directors of a cluster share one sync configuration, but an \
    earlier line sets a different one";

/// Parses `text`, using `file` as its name in messages. A script is not executed: the commands of
/// its `start` action are read in order, and those other than ipvsadm are skipped.
///
/// # Errors
/// Every invalid rule with its position, or that the file has no rules.
pub fn read(file: &str, text: &str, names: &Resolver<'_>) -> Result<Imported, Vec<String>> {
    if let Some((line, cause)) = Unreadable::find_line(text) {
        return Err(vec![format!("{file}:{line}: this line contains {cause}")]);
    }
    let transcript = Transcript::parse(text)
        .map_err(|(line, reason)| vec![format!("{file}:{line}: {reason}")])?;
    let mut reader = RuleReader { file, ..RuleReader::default() };
    match shell::commands(&transcript.script, &mut |command| reader.handle(&command, names)) {
        Ok(()) => reader.merge_arms(),
        Err(Some((line, reason))) => reader.add_error(line, reason),
        Err(None) => {}
    }
    if let Some(line) = transcript.commented_rule {
        reader.skip(line, "a comment: if its `#` is root's prompt, remove that from each line");
    }
    if reader.problems.is_empty() && !reader.read.table.is_empty() {
        return Ok(reader.finish(&transcript));
    }
    let is_supported = |format: &Format| {
        matches!(format, Format::IpvsListing | Format::IpvsRules | Format::Script)
    };
    Err(
        match (
            Format::guess(text).map(|(_, format)| format).filter(|format| !is_supported(format)),
            transcript.commented_rule,
        ) {
            (Some(Format::ClusterFile), _) => {
                vec![format!("{file}: this is already a cluster file: pass it to `lvs-agent plan`")]
            }
            (Some(other), _) => {
                let listing = "use the output of `ipvsadm -Sn` on the active director";
                vec![format!(
                    "{file}: this is {other}; {}",
                    other.import_advice().unwrap_or(listing)
                )]
            }
            _ if !reader.problems.is_empty() => reader.problems,
            (_, Some(line)) => {
                vec![format!(
                    "{file}:{line}: no rules found: if the `#` here is root's prompt, remove it \
                     from each line"
                )]
            }
            (_, None) => vec![format!(
                "{file}: no rules found: use the output of `ipvsadm -Sn` on the active director"
            )],
        },
    )
}

#[derive(Default)]
struct RuleReader<'f> {
    file: &'f str,
    read: Imported,
    problems: Vec<String>,
    /// The rules in `case` arms other than `start`, each with its line and the arm's label.
    in_arms: Vec<(usize, Rc<str>, AddedRule)>,
    marked: BTreeSet<(u32, IpAddr)>,
    /// The addresses that the script configures, each with its line.
    configured: BTreeMap<IpAddr, usize>,
    /// The tunnels and dummy interfaces that it creates.
    without_neighbours: BTreeSet<String>,
    /// Number of rules so far, used to bound memory.
    rule_count: usize,
    command_count: usize,
    unlisted: usize,
    /// Set after an invalid line that may have added a service, to suppress follow-up errors about
    /// its servers.
    lacks_service: bool,
    /// Set if a rule appears without the program name, as in a saved table.
    has_bare_rules: bool,
    /// Set if a rule may run later than its position suggests, as in a function. Removals cannot
    /// then be applied in text order.
    has_unordered_rules: bool,
}

impl RuleReader<'_> {
    fn handle(&mut self, command: &ScriptCommand, names: &Resolver<'_>) -> ControlFlow<()> {
        let ScriptCommand { line, words, branch, .. } = command;
        self.command_count += 1;
        if self.command_count - self.rule_count > MAX_OTHER_COMMANDS {
            let reason = format!(
                "the file is over the limit of {MAX_OTHER_COMMANDS} commands that add no rule: use \
                 the output of `ipvsadm -Sn` on the active director"
            );
            self.add_error(*line, &reason);
            return ControlFlow::Break(());
        }
        match (line::read(words, names), branch) {
            (Ok(ParsedCommand::Add(addition)), _) => {
                self.rule_count += 1;
                if self.rule_count > 2 * (MAX_SERVICES + MAX_SERVERS) {
                    self.add_error(
                        *line,
                        &format!(
                            "too many rules: the limit is {MAX_SERVICES} services and \
                             {MAX_SERVERS} servers"
                        ),
                    );
                    return ControlFlow::Break(());
                }
                self.has_bare_rules |= words[0].starts_with('-');
                self.has_unordered_rules |= *branch == Branch::Maybe;
                match branch {
                    Branch::Always | Branch::Maybe => self.add(*line, addition),
                    Branch::Action(label) | Branch::Arm(label) => {
                        self.in_arms.push((*line, label.clone(), addition))
                    }
                }
            }
            (_, Branch::Action(label))
                if !program::hides_rule(words.iter().map(String::as_str)) =>
            {
                self.skip(
                    *line,
                    &format!("`{:.80}` belongs to `{label}`, not to `start`", words[0]),
                );
            }
            (Ok(ParsedCommand::Remove(removal)), Branch::Always) if !self.has_unordered_rules => {
                table::remove(&mut self.read.table, removal)
            }
            (Ok(ParsedCommand::Remove(_)), _) => self.skip(
                *line,
                "a removal whose effect depends on running the script; only its additions are used",
            ),
            (Ok(ParsedCommand::UnknownRemoval(what)), Branch::Always)
                if !self.read.table.is_empty() =>
            {
                self.refuse(*line, &what)
            }
            (Ok(ParsedCommand::UnknownRemoval(what)), _) => self.skip(*line, &what),
            (Ok(ParsedCommand::Unknown(what)), _) => self.refuse(*line, &what),
            (Ok(ParsedCommand::Other(what)), _) => self.other_command(*line, words, &what),
            // As in ipvsadm, the last setting wins.
            (Ok(ParsedCommand::Timeouts(timeouts)), _) => {
                let set = TIMEOUTS.into_iter().zip(timeouts).filter(|(_, seconds)| *seconds != 0);
                self.read
                    .settings
                    .all
                    .extend(set.map(|(name, seconds)| (name.to_owned(), seconds.to_string())));
            }
            (Ok(ParsedCommand::Synchronise(sync)), _) => {
                if *self.read.settings.sync.get_or_insert_with(|| sync.clone()) != sync {
                    self.refuse(*line, CONFLICTING_SYNC);
                }
            }
            (Err(reason), _) => {
                self.lacks_service |=
                    !words.iter().any(|word| word == "-r" || word.starts_with("--real-server"));
                self.add_error(*line, &reason);
            }
        }
        if self.problems.len() < MAX_LISTED {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    }

    fn other_command(&mut self, line: usize, words: &[String], what: &str) {
        self.marked.extend(program::marked_address(words));
        self.without_neighbours.extend(program::link_without_neighbours(words).map(str::to_owned));
        if let Some((address, interface)) = program::configured_address(words) {
            self.configured.insert(address, line);
            if !program::lacks_neighbours(&interface)
                && !self.without_neighbours.contains(&interface)
            {
                self.read.interfaces.insert(address, interface);
            }
        }
        if program::steers_packets(words) {
            self.refuse(line, STEERS_PACKETS);
        } else {
            self.skip(line, what);
        }
    }

    /// Reports the script's addresses that the cluster file lacks, or has elsewhere.
    fn check_addresses(&mut self) {
        let mut vips = self.read.marked.clone();
        vips.extend(self.read.table.keys().filter_map(ServiceKey::address));
        let mut has_moved = false;
        for (address, line) in std::mem::take(&mut self.configured) {
            if vips.contains(&address) {
                has_moved |= !self.read.interfaces.contains_key(&address);
            } else {
                let what = format!(
                    "no service uses {address}: if it must fail over, like a gateway for NAT, list \
                     it in `addresses`; otherwise configure it at boot"
                );
                self.refuse(line, &what);
            }
        }
        self.read.warnings.extend(has_moved.then_some(NO_NEIGHBOURS));
    }

    fn add(&mut self, line: usize, addition: AddedRule) {
        let is_orphan =
            matches!(&addition, AddedRule::Dest(key, ..) if !self.read.table.contains_key(key));
        if !(is_orphan && self.lacks_service)
            && let Err(reason) = table::add(&mut self.read.table, addition)
        {
            self.add_error(line, &reason);
        }
    }

    /// Other `case` arms may repeat the rules. If only such arms have rules, the first arm's are
    /// used.
    fn merge_arms(&mut self) {
        let in_arms = std::mem::take(&mut self.in_arms);
        let chosen = in_arms
            .first()
            .filter(|_| self.read.table.is_empty())
            .map(|(_, label, _)| label.clone());
        for (line, label, addition) in in_arms {
            if chosen.as_ref() == Some(&label) {
                self.add(line, addition);
            } else if !self.lacks_service && !table::has(&self.read.table, &addition) {
                let reason = format!(
                    "this rule under `{label}` differs from the script's other rules: remove the \
                     ones that do not apply"
                );
                self.add_error(line, &reason);
            }
        }
    }

    fn finish(mut self, transcript: &Transcript) -> Imported {
        let Imported { table, settings, .. } = &self.read;
        // Scripts also mark packets for other purposes.
        let has_service = |(mark, address): &(u32, IpAddr)| {
            table.contains_key(&ServiceKey::Mark {
                mark: *mark,
                family: Family::from_address(address),
            })
        };
        // ipvsadm does not save settings, so a file that has any was written by hand.
        let is_live = self.has_bare_rules && *settings == IpvsSettings::default();
        self.read.marked =
            self.marked.iter().copied().filter(has_service).map(|(_, address)| address).collect();
        self.check_addresses();
        self.read.warnings.extend(is_live.then_some(LIVE_TABLE));
        self.read.warnings.extend(transcript.hides_tunnel_type.then_some(TUNNEL_TYPE));
        self.read
            .skipped
            .extend((self.unlisted > 0).then(|| format!("{} more commands", self.unlisted)));
        self.read
    }

    fn add_error(&mut self, line: usize, reason: &str) {
        if self.problems.len() < MAX_LISTED {
            self.problems.push(self.with_position(line, reason));
        }
    }

    fn skip(&mut self, line: usize, what: &str) {
        if self.read.skipped.len() < MAX_LISTED {
            self.read.skipped.push(self.with_position(line, what));
        } else {
            self.unlisted += 1;
        }
    }

    fn refuse(&mut self, line: usize, what: &str) {
        if self.read.unsupported.len() < MAX_LISTED {
            self.read.unsupported.push(self.with_position(line, what));
        }
    }

    fn with_position(&self, line: usize, message: &str) -> String {
        format!("{}:{line}: {}", self.file, visible(&format!("{message:.MAX_MESSAGE_CHARS$}")))
    }
}

#[cfg(test)]
mod tests;
