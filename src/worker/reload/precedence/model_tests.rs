//! Plays random edits, commands and faults on up to three directors, and judges each start and
//! reload by the manual's two rules.
//!
//! The judge sees only what an operator could: the files on the disks, the changes, and which
//! machines run. It reads no record, and has no notion of an outdated file.

use super::{
    tests::{By, blank, commit, compare, director, store},
    *,
};
use crate::reload::{io::memory::GuardMemory, pending::PendingLoad};
use lvs_model::state::Command;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use std::collections::BTreeSet;

#[derive(Default)]
struct Machine {
    /// `None` for an empty file.
    file: Option<u16>,
    comment: u32,
    is_running: bool,
    /// Its replica is stalled, so it neither sees nor makes a change.
    is_disk_full: bool,
    guard: GuardMemory,
    /// Every version that its /etc has had.
    backups: Vec<u16>,
    facts: Facts,
}

/// What the judge knows of one machine.
#[derive(Default)]
struct Facts {
    /// Its files that it has seen in force for good, each with its place in the history.
    loaded: Vec<(u16, usize)>,
    /// Its file that a change on trial has put in force.
    trial: Option<u16>,
    /// The files with which it has run since the last change.
    shown: BTreeSet<u16>,
    /// Its file at its last boot, until someone reloads it.
    booted_with: Option<u16>,
    /// Somebody has written its file since that was last in force.
    is_written: bool,
    /// Since its last boot, nobody has written its file or put it in force.
    is_untouched: bool,
}

impl Facts {
    fn past_file(&self, back: usize) -> Option<u16> {
        let files = self.loaded.iter().map(|(file, _)| *file).chain(self.trial);
        files.rev().nth(back)
    }

    fn load(&mut self, file: u16, place: usize) {
        self.loaded.pop_if(|(last, _)| *last == file);
        self.loaded.push((file, place));
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Outcome {
    Applied,
    /// A reload exits with 0.
    Quiet,
    /// A reload fails, and a start warns.
    Refused,
}

#[derive(Default)]
struct Site {
    state: ClusterState,
    machines: Vec<Machine>,
    history: Vec<(u16, By)>,
    /// The place in the history of the last configuration that a file has had.
    filed: usize,
    fresh: u16,
    starts_applied: usize,
    steps: Vec<String>,
}

/// The agents.
impl Site {
    fn is_active(&self, index: usize) -> bool {
        self.machines[index].is_running && !self.machines[index].is_disk_full
    }

    fn compare(&mut self, index: usize) -> Option<Comparison> {
        self.observe(index);
        let Machine { file, comment, .. } = &self.machines[index];
        let Some(file) = *file else {
            let stored = self.state.files.get(&director(index)).cloned().unwrap_or_default();
            store(&mut self.state, index, FileRecord { heard: None, ..stored });
            return None;
        };
        Some(compare(&mut self.state, index, file, &comment.to_string()))
    }

    fn load(&mut self, index: usize, occasion: Occasion) -> Outcome {
        let Some(compared) = self.compare(index) else { return Outcome::Refused };
        let file = self.machines[index].file.unwrap();
        let is_blocked = self.is_on_trial() && self.history[self.history.len() - 2].0 != file;
        match compared.result {
            FileState::InForce | FileState::Unedited => Outcome::Quiet,
            _ if is_blocked || compared.obstacle(occasion).is_some() => Outcome::Refused,
            _ => Outcome::Applied,
        }
    }

    fn digest(&self, index: usize) -> Option<String> {
        let Machine { file, comment, .. } = &self.machines[index];
        file.map(|file| format!("{file} {comment}"))
    }

    fn start_worker(&mut self, index: usize) {
        let memory = &self.machines[index].guard;
        PendingLoad::bequeath(PendingLoad::inherit(memory, self.digest(index)).as_ref(), memory);
    }

    fn boot(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        machine.is_running = true;
        machine.guard = GuardMemory::for_test();
        machine.facts.booted_with = machine.file;
        machine.facts.is_untouched = true;
        self.start_worker(index);
        self.settle();
    }

    /// Every agent looks at its file, and goes on with its start, until nothing changes.
    fn settle(&mut self) {
        loop {
            let before = (self.state.revision, self.state.files.clone());
            for index in 0..self.machines.len() {
                if self.is_active(index) {
                    self.compare(index);
                    self.continue_start(index);
                }
            }
            if before == (self.state.revision, self.state.files.clone()) {
                return;
            }
        }
    }

    fn continue_start(&mut self, index: usize) {
        let memory = self.machines[index].guard.clone();
        let load = PendingLoad::inherit(&memory, None);
        let Some(mut load) = load.filter(|load| load.digest == self.digest(index)) else {
            return PendingLoad::bequeath(None, &memory);
        };
        let outcome = self.load(index, load.attempt(self.state.revision));
        PendingLoad::bequeath((outcome == Outcome::Refused).then_some(&load), &memory);
        if outcome == Outcome::Applied {
            self.judge_start(index);
            self.starts_applied += 1;
            self.change(self.machines[index].file.unwrap(), By::Load(index));
        }
    }

    fn reload(&mut self, index: usize) {
        self.settle();
        let start = PendingLoad::inherit(&self.machines[index].guard, None);
        let occasion = if start.is_some() { Occasion::ReloadAfterStart } else { Occasion::Reload };
        let outcome = self.load(index, occasion);
        self.judge_reload(index, outcome);
        if outcome != Outcome::Refused {
            PendingLoad::bequeath(None, &self.machines[index].guard);
            self.machines[index].facts.booted_with = None;
        }
        if outcome == Outcome::Applied {
            self.change(self.machines[index].file.unwrap(), By::Load(index));
        }
    }
}

/// The judge.
impl Site {
    fn in_force(&self) -> Option<u16> {
        self.history.last().map(|(number, _)| *number)
    }

    fn is_on_trial(&self) -> bool {
        self.state.revisions.unconfirmed.is_some()
    }

    fn require(&self, holds: bool, rule: &str) {
        assert!(holds, "{rule}: {}", self.steps.join("; "));
    }

    fn observe(&mut self, index: usize) {
        let Some(file) = self.machines[index].file else { return };
        let (in_force, is_on_trial) = (self.in_force(), self.is_on_trial());
        let facts = &mut self.machines[index].facts;
        facts.shown.insert(file);
        if in_force != Some(file) {
            return;
        }
        facts.is_untouched = false;
        let place = self.history.len() - 1;
        let is_new = facts.loaded.last().is_none_or(|(last, _)| *last != file);
        if is_new && is_on_trial {
            facts.trial = Some(file);
        } else if is_new || std::mem::take(&mut facts.is_written) {
            facts.load(file, place);
            self.filed = place;
        } else if matches!(self.history[place].1, By::Load(_)) {
            facts.load(file, place);
        }
    }

    fn change(&mut self, number: u16, by: By) {
        if self.in_force() == Some(number) {
            return;
        }
        commit(&mut self.state, number, by);
        self.history.push((number, by));
        for machine in &mut self.machines {
            machine.facts.shown.clear();
            machine.facts.trial = None;
        }
        if let By::Load(index) = by {
            self.filed = self.history.len() - 1;
            self.machines[index].facts.load(number, self.filed);
        }
    }

    fn confirm(&mut self) {
        self.state.apply(&Command::Confirm { revision: self.state.revision }).unwrap();
        for machine in &mut self.machines {
            if let Some(file) = machine.facts.trial.take() {
                self.filed = self.history.len() - 1;
                machine.facts.load(file, self.filed);
            }
        }
    }

    /// Judges a start that applies its file.
    fn judge_start(&self, index: usize) {
        let Machine { file, facts, .. } = &self.machines[index];
        self.require(facts.booted_with == *file, "only a start applies a file unasked");
        if self.history.is_empty() {
            return;
        }
        let is_everywhere = self.machines.iter().all(|it| it.facts.shown.contains(&file.unwrap()));
        self.require(is_everywhere, "every director has been heard with the file");
        self.require(facts.past_file(0) != *file, "a start applies only an edited file");
        let unfiled = &self.history[self.filed + 1..];
        self.require(
            unfiled.iter().all(|(_, by)| *by != By::Rollback),
            "a start undoes no rollback",
        );
        self.require(
            self.in_force() == Some(self.history[self.filed].0),
            "a start undoes no command",
        );
    }

    fn judge_reload(&self, index: usize, outcome: Outcome) {
        let Machine { file, facts, .. } = &self.machines[index];
        let Some(number) = *file else {
            return self.require(outcome == Outcome::Refused, "an empty file is refused");
        };
        if self.in_force() == *file || facts.past_file(0) == *file {
            return self.require(outcome == Outcome::Quiet, "an unedited file changes nothing");
        }
        self.require(outcome != Outcome::Quiet, "a reload is never silent about an edit");
        let since = facts.loaded.last().map_or(0, |(_, place)| *place);
        let is_repeated = self.machines.iter().any(|other| {
            other.facts.loaded.last().is_some_and(|(had, place)| *had == number && *place > since)
        });
        let is_revert = facts.past_file(1) == *file;
        let is_new = self.history.iter().all(|(had, _)| *had != number);
        if outcome == Outcome::Refused && !self.is_on_trial() {
            self.require(!is_new, "a reload applies a new file");
            let is_excused = is_repeated || facts.booted_with == *file;
            self.require(!is_revert || is_excused, "a revert works");
        }
        if outcome == Outcome::Applied && !is_new && facts.is_untouched {
            let is_everywhere = self.machines.iter().all(|it| it.facts.shown.contains(&number));
            self.require(is_everywhere, "one old disk does not take the cluster back");
        }
    }
}

/// The operator, and the faults.
impl Site {
    fn write(&mut self, index: usize, file: Option<u16>) {
        let machine = &mut self.machines[index];
        machine.file = file;
        machine.backups.extend(file);
        machine.facts.is_written = true;
        machine.facts.is_untouched = false;
    }

    /// Gives each director a new file and restarts it, which must roll the file out.
    fn roll_out(&mut self) {
        let count = self.machines.len();
        if self.is_on_trial() || !(0..count).all(|index| self.is_active(index)) {
            return;
        }
        let is_plain = matches!(self.history.last(), Some((_, By::Load(_))));
        self.fresh += 1;
        let number = 1100 + self.fresh;
        for index in 0..count {
            self.write(index, Some(number));
            self.boot(index);
        }
        self.require(!is_plain || self.in_force() == Some(number), "restarts roll an edit out");
    }

    fn step(&mut self, random: &mut StdRng) {
        let steps = "edit edit-all edit-all revert comment reload reload reload reload-and-die apply \
                     command rollback trial confirm fail-verification stop boot boot crash \
                     roll-out old-etc empty cut fill free wait wait";
        let steps: Vec<&str> = steps.split(' ').collect();
        let step = steps[random.random_range(0..steps.len())];
        let index = random.random_range(0..self.machines.len());
        let number = 1000 + random.random_range(1..=6);
        self.steps.push(format!("{step} {} {number}", director(index)));
        let file = self.machines[index].file;
        let may_change = !self.is_on_trial();
        let revision = self.state.revision;
        match (step, file) {
            ("edit", _) => self.write(index, Some(number)),
            ("edit-all", _) => (0..self.machines.len()).for_each(|it| self.write(it, Some(number))),
            ("revert", _) => self.write(index, self.machines[index].facts.past_file(1).or(file)),
            ("comment", _) => {
                self.machines[index].comment += 1;
                self.machines[index].facts.is_untouched = false;
            }
            ("reload" | "reload-and-die", _) if self.is_active(index) => self.reload(index),
            ("apply", Some(file)) if may_change => self.change(file, By::Command),
            ("command", _) if may_change => self.change(number, By::Command),
            ("trial" | "fail-verification", Some(file)) if may_change => {
                self.change(file, By::Trial)
            }
            ("confirm", _) => self.confirm(),
            ("stop", _) => self.machines[index].is_running = false,
            ("crash", _) if self.machines[index].is_running => self.start_worker(index),
            ("roll-out", _) => self.roll_out(),
            ("old-etc", _) => {
                let backups = &self.machines[index].backups;
                self.write(index, Some(backups[random.random_range(0..backups.len())]));
            }
            ("empty", _) => self.write(index, None),
            ("cut", _) => self.write(index, file.map(|whole| whole % 1000)),
            ("fill" | "free", _) => self.machines[index].is_disk_full = step == "fill",
            _ => {}
        }
        if step == "reload-and-die" {
            self.machines[index].is_running = false;
        }
        if matches!(step, "boot" | "old-etc" | "empty" | "cut") {
            self.boot(index);
        }
        if self.state.revision != revision || matches!(step, "wait" | "crash" | "confirm") {
            self.settle();
        }
        let is_rollback = step == "rollback" || (step == "fail-verification" && self.is_on_trial());
        if is_rollback && self.history.len() > 1 {
            self.change(self.history[self.history.len() - 2].0, By::Rollback);
            self.settle();
        }
    }
}

#[test]
fn both_rules_hold_after_any_steps() {
    let mut starts_applied = 0;
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let count = random.random_range(1..=3);
        let mut site =
            Site { state: blank(count), steps: vec![format!("seed {seed}")], ..Site::default() };
        site.machines.resize_with(count, Machine::default);
        for index in 0..count {
            site.write(index, Some(1001));
            site.boot(index);
        }
        for _ in 0..50 {
            site.step(&mut random);
        }
        starts_applied += site.starts_applied - 1;
    }
    assert!(starts_applied > 100, "only {starts_applied} starts have applied an edit");
}
