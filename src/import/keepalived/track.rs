//! Translates the scripts, files, processes and interfaces that instances track.

use super::{
    globals::{self, Globals},
    node::Node,
    script, words,
};
use crate::{
    command::{self, ROOT},
    ledger::{Found, Ledger},
    plan::{Group, Track},
    table::OutputTable,
};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The longest process name that the kernel stores.
const MAX_PROCESS_NAME_BYTES: usize = 15;
const LINK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TrackedKind {
    Script,
    File,
    Process,
    Interface,
}

impl TrackedKind {
    const ALL: [TrackedKind; 4] =
        [TrackedKind::Script, TrackedKind::File, TrackedKind::Process, TrackedKind::Interface];

    /// The keywords of the list that refers to it, and of the block that defines it.
    fn keywords(self) -> (&'static str, &'static str) {
        match self {
            TrackedKind::Script => ("track_script", "vrrp_script"),
            TrackedKind::File => ("track_file", "track_file vrrp_track_file"),
            TrackedKind::Process => ("track_process", "vrrp_track_process"),
            TrackedKind::Interface => ("track_interface", ""),
        }
    }
}

/// Whether an instance's tracks may have weights.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Weights {
    Allowed,
    InSyncGroup,
    Owner,
}

#[derive(Clone, Copy)]
pub(super) struct TrackWeight {
    pub value: i64,
    pub is_reversed: bool,
}

impl TrackWeight {
    /// Reads `N [reverse|noreverse]`.
    fn parse(self, node: Node<'_>, words: &[String], limit: i64) -> Option<Self> {
        let value = node.integer(words.first()?, -limit..=limit)?;
        let is_reversed = match words.get(1).map(String::as_str) {
            Some("reverse") => true,
            Some("noreverse" | "no_reverse") => false,
            _ => self.is_reversed,
        };
        Some(Self { value, is_reversed })
    }

    /// Applies the `weight` line of a block.
    pub fn in_block(self, block: Node<'_>, limit: i64) -> Self {
        let found = block.value("weight", |node| self.parse(node, node.args(), limit));
        found.map_or(self, |found| found.value)
    }

    /// The weight that a definition gives.
    pub fn from_definition(kind: TrackedKind, definition: Option<Node<'_>>) -> Self {
        // keepalived's manual says 1 for a process too, but the program uses 0.
        let value = i64::from(kind == TrackedKind::File);
        let default = Self { value, is_reversed: false };
        let limit = if kind == TrackedKind::File { i64::from(i32::MAX) } else { 254 };
        definition.map_or(default, |block| default.in_block(block, limit))
    }
}

/// The blocks that define what can be tracked.
pub(super) struct TrackDefinitions<'a> {
    blocks: BTreeMap<(TrackedKind, &'a str), Node<'a>>,
    used: RefCell<BTreeSet<(TrackedKind, &'a str)>>,
}

impl<'a> TrackDefinitions<'a> {
    pub fn read(root: Node<'a>) -> Self {
        let mut blocks = BTreeMap::new();
        for kind in [TrackedKind::Script, TrackedKind::File, TrackedKind::Process] {
            for block in root.all(kind.keywords().1) {
                match block.arg().filter(|name| !blocks.contains_key(&(kind, *name))) {
                    Some(name) => {
                        blocks.insert((kind, name), block);
                    }
                    None => block.ignore("its name is missing, or an earlier block has it"),
                }
            }
        }
        Self { blocks, used: RefCell::default() }
    }

    /// Finds a definition, which must come before the line that uses it.
    pub fn find(&self, kind: TrackedKind, name: &'a str, user: Node<'a>) -> Option<Node<'a>> {
        let block = self.blocks.get(&(kind, name)).copied().filter(|block| block.is_before(user));
        match block {
            Some(_) => {
                self.used.borrow_mut().insert((kind, name));
            }
            None => user.ignore(format!("`{name}` is not defined above this line")),
        }
        block
    }

    pub fn report_unused(&self) {
        let used = self.used.borrow();
        for (_, block) in self.blocks.iter().filter(|(key, _)| !used.contains(*key)) {
            block.ignore("nothing tracks it");
        }
    }

    /// Translates the tracks of an instance or sync group. An unweighted track of `implied`, the
    /// instance's own interface, needs no table.
    pub fn tracks(
        &self,
        block: Node<'a>,
        weights: Weights,
        implied: Option<&str>,
        globals: &Globals<'_>,
    ) -> Vec<Track> {
        let mut tracks = Vec::new();
        for kind in TrackedKind::ALL {
            let mut seen = BTreeSet::new();
            for entry in block.entries(kind.keywords().0) {
                let name = entry.keyword();
                if !seen.insert(name) {
                    entry.ignore("an earlier line already tracks it");
                } else if let Some(keys) = self.track(kind, entry, weights, globals) {
                    let is_plain = keys.get("weight").or(keys.get("reverse")).is_none();
                    if kind == TrackedKind::Interface && is_plain && implied == Some(name) {
                        continue;
                    }
                    let director = Some(globals.director);
                    tracks.push(Track { director, name: name.to_owned(), keys });
                }
            }
        }
        tracks
    }

    fn track(
        &self,
        kind: TrackedKind,
        entry: Node<'a>,
        weights: Weights,
        globals: &Globals<'_>,
    ) -> Option<OutputTable> {
        let (mut keys, definition) = if kind == TrackedKind::Interface {
            (interface_track(entry, entry.keyword()), None)
        } else {
            let block = self.find(kind, entry.keyword(), entry)?;
            let keys = match kind {
                TrackedKind::Script => command_track(block, globals.scripts),
                TrackedKind::File => file_track(block),
                TrackedKind::Process | TrackedKind::Interface => process_track(block),
            };
            let Some(keys) = keys else {
                if block.ledger.has_refusal(block.at()) {
                    block.lines().for_each(drop);
                    entry.refuse("the track is left out, because its definition is unsupported");
                } else {
                    block.ignore("it has nothing that can be run or watched");
                    entry.ignore("its definition is incomplete");
                }
                return None;
            };
            (keys, Some(block))
        };
        if let Some(block) = definition.filter(|_| kind == TrackedKind::Process) {
            keys.put("fall", results_spanning(block, "delay terminate_delay"));
            keys.put("rise", results_spanning(block, "delay fork_delay"));
        }
        let mut weight = TrackWeight::from_definition(kind, definition);
        match entry.args().split_first() {
            None => {}
            Some((word, rest)) if word == "weight" && !rest.is_empty() => {
                weight = weight.parse(entry, rest, 254).unwrap_or(weight);
            }
            Some(_) => {
                entry.ignore("only `weight N` may follow the name");
                return None;
            }
        }
        let weight = allowed_weight(kind, weight, weights, entry)?;
        if weight.value != 0 {
            keys.set("weight", weight.value);
        }
        if weight.is_reversed {
            keys.set("reverse", true);
        }
        Some(keys)
    }
}

/// Adds the tracks of a sync group to those of an instance. What both track counts once. If their
/// weights differ, keepalived logs a complaint, and its choice depends on further settings.
pub(super) fn add_shared(own: &mut Vec<Track>, shared: Vec<Track>, ledger: &Ledger) {
    let subject = |track: &Track| {
        let mut keys = track.keys.clone();
        keys.remove("weight");
        keys.remove("reverse");
        (track.name.clone(), keys.to_value())
    };
    for track in shared {
        match own.iter().find(|other| subject(other) == subject(&track)) {
            None => own.push(track),
            Some(other) if other.keys.to_value() == track.keys.to_value() => {}
            Some(_) => ledger.refuse(
                track.keys.at.first_line(),
                "an instance and its sync group track this with different weights: keep only one \
                 of those lines",
            ),
        }
    }
}

/// Refuses weighted tracks that only some instances of a sync group have. In keepalived such a
/// weight changes one priority, and here it would change all of them.
pub(super) fn refuse_uneven_weights(members: &[&Group], ledger: &Ledger) {
    let has = |group: &&Group, track: &Track| {
        group.tracks.iter().any(|other| other.keys.to_value() == track.keys.to_value())
    };
    for track in members.iter().flat_map(|group| &group.tracks) {
        if track.keys.get("weight").is_some()
            && let Some(without) = members.iter().find(|group| !has(group, track))
        {
            let note = format!(
                "the weight would also change the priority of {}: track it only in the \
                 vrrp_sync_group, or alike in all its instances",
                without.name
            );
            ledger.refuse(track.keys.at.first_line(), note);
        }
    }
}

/// Applies keepalived's rules for weights that would tear a sync group apart or demote an owner.
fn allowed_weight(
    kind: TrackedKind,
    weight: TrackWeight,
    weights: Weights,
    entry: Node<'_>,
) -> Option<TrackWeight> {
    if weight.value == 0 || weights == Weights::Allowed {
        return Some(weight);
    }
    let is_default = matches!(kind, TrackedKind::File | TrackedKind::Process) && weight.value == 1;
    if is_default || (kind == TrackedKind::Interface && weights == Weights::InSyncGroup) {
        entry.change("as in keepalived, the weight does not count here: a failure is a FAULT");
        return Some(TrackWeight { value: 0, ..weight });
    }
    entry.ignore(match weights {
        Weights::Owner => "an instance with priority 255 cannot have weighted tracks",
        Weights::InSyncGroup | Weights::Allowed => {
            "an instance in a sync group has weighted tracks only with sync_group_tracking_weight"
        }
    });
    None
}

/// keepalived reacts to a link at once, so this track is polled often and has no `fall` or `rise`.
pub(super) fn interface_track(node: Node<'_>, name: &str) -> OutputTable {
    let mut keys = OutputTable::new(node.at());
    keys.set("type", "interface").set("interface", name);
    keys.set("interval", LINK_INTERVAL).set("fall", 1).set("rise", 1);
    keys
}

fn command_track(block: Node<'_>, scripts: script::Scripts<'_>) -> Option<OutputTable> {
    let command = script::probe(block, "script", scripts)?;
    let seconds = |name| {
        let found = block.number(name, 0..=i64::from(u32::MAX))?;
        Some(Duration::from_secs(found.value.clamp(1, 3600).unsigned_abs()))
    };
    let count =
        |name| block.number(name, 1..=i64::from(i32::MAX)).map_or(1, |it| it.value.min(255));
    let interval = seconds("interval").unwrap_or(Duration::from_secs(1));
    let mut keys = OutputTable::new(block.at());
    command.set_environment(keys.set("type", "command").set("command", &command.line));
    keys.set("interval", interval).set("timeout", seconds("timeout").unwrap_or(interval));
    keys.set("fall", count("fall")).set("rise", count("rise"));
    Some(keys)
}

/// The number of results, a second apart, that span the last of these delays.
fn results_spanning(block: Node<'_>, delays: &'static str) -> Option<Found<i64>> {
    let node = block.last(delays)?;
    let Some(delay) = node.arg().and_then(words::leading_seconds) else {
        node.ignore("the value is invalid");
        return None;
    };
    Some(node.found(i64::try_from(delay.as_millis().div_ceil(1000) + 1).unwrap_or(i64::MAX)))
}

/// Returns the path in a `track_file` block.
pub(super) fn tracked_file(block: Node<'_>) -> Option<&str> {
    for init in block.all("init_file") {
        if init.args().iter().any(|word| word.parse::<i64>().is_ok_and(|value| value != 0)) {
            init.refuse("lvs-agent does not create the file: write it with tmpfiles.d(5)")
        } else if init.args().iter().any(|word| word == "overwrite") {
            init.refuse("an old value would outlast a restart: reset it with tmpfiles.d(5)")
        } else {
            init.change("the file is not created, but a missing file counts as 0")
        }
    }
    block.word("file").map(|path| path.value)
}

fn file_track(block: Node<'_>) -> Option<OutputTable> {
    let path = tracked_file(block)?;
    if globals::is_hidden(path) {
        let note = "the systemd unit hides this directory: move the file to /run";
        block.ledger.refuse(block.at().first_line(), note);
    }
    let mut keys = OutputTable::new(block.at());
    keys.set("type", "file").set("path", path).set("fall", 1).set("rise", 1);
    Some(keys)
}

/// A track of type `process` knows only names, so pgrep(1) handles arguments and counts.
fn process_track(block: Node<'_>) -> Option<OutputTable> {
    let process = block.first("process")?;
    let words = process.args();
    let name = words.first()?;
    if name.rsplit('/').next() == Some("keepalived") {
        process
            .refuse("the track would always fail, since keepalived will not be running: remove it");
        return None;
    }
    let matching = block.last("param_match");
    let is_full = block.has("full_command") || matching.is_some() || words.len() > 1;
    let most = block.number("quorum_max", 0..=65535).map(|most| most.value);
    let least = block.number("quorum", 1..=65535).map(|least| least.value);
    let least = least.unwrap_or(i64::from(most != Some(0)));
    let mut keys = OutputTable::new(block.at());
    if !is_full && (least, most) == (1, None) && name.len() <= MAX_PROCESS_NAME_BYTES {
        keys.set("type", "process").set("process", name);
        return Some(keys);
    }
    let escape = |c: char| {
        let backslash = r"\.^$|?*+()[]{}".contains(c).then_some('\\');
        backslash.into_iter().chain([c])
    };
    let literal: String = words.join(" ").chars().flat_map(escape).collect();
    let end = match matching.map(Node::arg) {
        Some(Some("initial")) => "",
        Some(Some("partial")) => "( |$)",
        None if is_full && words.len() == 1 => "( |$)",
        _ => "$",
    };
    let pattern = command::quote(&format!("^{literal}{end}"));
    let upper = most.map_or_default(|most| format!(" && [ $n -le {most} ]"));
    let flags = if is_full { "-cf" } else { "-c" };
    block.change("pgrep counts these processes once a second");
    keys.set("type", "command");
    keys.set("command", format!("n=$(pgrep {flags} {pattern}); [ $n -ge {least} ]{upper}"));
    keys.set("user", ROOT);
    Some(keys)
}
