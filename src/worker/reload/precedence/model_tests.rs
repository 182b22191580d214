//! Plays random edits, commands, restarts and lost disks on up to three directors. Each reload and
//! start is judged by what the operator has done, without a look at the record.

use super::{
    tests::{blank, commit, version},
    *,
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

#[derive(Clone, Default)]
struct Disk {
    record: Option<FileRecord>,
    /// For the judge: the director's files that were in force, each with its place in the history.
    files: Vec<(u16, usize)>,
}

#[derive(Clone, Default)]
struct Director {
    file: u16,
    comment: u32,
    is_running: bool,
    disk: Disk,
    backup: Disk,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Outcome {
    Applied,
    Quiet,
    /// A reload fails, and a start warns.
    Refused,
}

impl Director {
    /// What the agent does after each revision.
    fn compare(&mut self, state: &ClusterState) -> FileState {
        let text = format!("{} {}", self.file, self.comment);
        let file = CandidateFile::new(state, version(self.file), text);
        let result = file.compare(state, self.disk.record.as_ref());
        if matches!(result, FileState::InForce | FileState::Unedited) {
            self.disk.record = Some(file.record(state, self.disk.record.as_ref(), state.revision));
        }
        result
    }

    fn load(&mut self, state: &ClusterState, is_start: bool) -> Outcome {
        match self.compare(state) {
            FileState::InForce | FileState::Unedited => Outcome::Quiet,
            FileState::Diverged if is_start => Outcome::Refused,
            FileState::Edited | FileState::Diverged => Outcome::Applied,
            FileState::Outdated(_) => Outcome::Refused,
        }
    }

    fn past_file(&self, back: usize) -> Option<u16> {
        self.disk.files.iter().nth_back(back).map(|(file, _)| *file)
    }

    fn note_if_in_force(&mut self, history: &[u16]) {
        if history.last() == Some(&self.file) && self.past_file(0) != Some(self.file) {
            self.disk.files.push((self.file, history.len() - 1));
        }
    }
}

struct Site {
    state: ClusterState,
    directors: Vec<Director>,
    history: Vec<u16>,
    /// The versions of `history` that came from a director's file.
    loaded: Vec<Option<u16>>,
    steps: Vec<String>,
}

impl Site {
    fn change(&mut self, number: u16, source: ChangeSource, is_loaded: bool) {
        if self.history.last() == Some(&number) {
            return;
        }
        commit(&mut self.state, number, source, is_loaded);
        self.history.push(number);
        self.loaded.push(is_loaded.then_some(number));
        for director in self.directors.iter_mut().filter(|director| director.is_running) {
            director.compare(&self.state);
            director.note_if_in_force(&self.history);
        }
    }

    fn load(&mut self, index: usize, is_start: bool) {
        let director = &mut self.directors[index];
        director.is_running = true;
        director.note_if_in_force(&self.history);
        let outcome = director.load(&self.state, is_start);
        let file = director.file;
        if let Some(rule) = self.broken_rule(&self.directors[index], outcome, is_start) {
            panic!("{rule}, but the outcome is {outcome:?}: {}", self.steps.join("; "));
        }
        if outcome == Outcome::Applied {
            self.change(file, ChangeSource::File, true);
        }
    }

    fn broken_rule(&self, director: &Director, outcome: Outcome, is_start: bool) -> Option<&str> {
        let is_edited = director.past_file(0) != Some(director.file);
        let is_revert = director.past_file(1) == Some(director.file);
        let is_reinstalled = director.disk.files.is_empty();
        let is_current = director.past_file(0) == self.history.last().copied();
        let since = director.disk.files.last().map_or(0, |(_, place)| *place);
        let is_late = self.history[since..].contains(&director.file);
        let was_obeyed = self.loaded[since..].contains(&Some(director.file));
        let undoes_command = self.loaded.last() == Some(&None) && (is_late || !is_current);
        let rules = match outcome {
            Outcome::Quiet => vec![(is_edited, "an edit is never ignored")],
            Outcome::Applied => vec![
                (!is_edited, "an unedited file never overrides the cluster"),
                (is_start && undoes_command, "a start undoes no command"),
                (is_start && !is_current && !is_reinstalled, "a start undoes no other file"),
                (is_late && !is_current && !is_revert, "a late file undoes nothing"),
            ],
            Outcome::Refused => vec![
                (!is_edited, "an unedited file is no fault"),
                (!is_start && is_revert && !was_obeyed, "the way back is never blocked"),
                (!is_start && !is_late, "a reload applies a new file"),
                (is_current && since + 1 == self.history.len(), "a start applies a plain edit"),
            ],
        };
        rules.into_iter().find(|(is_broken, _)| *is_broken).map(|(_, rule)| rule)
    }

    fn step(&mut self, random: &mut StdRng) {
        let steps = "edit edit-all revert comment reload reload reload apply command rollback stop \
                     start reinstall backup restore";
        let steps: Vec<&str> = steps.split(' ').collect();
        let step = steps[random.random_range(0..steps.len())];
        let index = random.random_range(0..self.directors.len());
        let number = random.random_range(1..=6);
        self.steps.push(format!("{step} d{index} {number}"));
        let director = &mut self.directors[index];
        let file = director.file;
        match step {
            "edit" => director.file = number,
            "edit-all" => self.directors.iter_mut().for_each(|director| director.file = number),
            "revert" => director.file = director.past_file(1).unwrap_or(file),
            "comment" => director.comment += 1,
            "reload" if director.is_running => self.load(index, false),
            "apply" => self.change(file, ChangeSource::File, false),
            "command" => self.change(number, ChangeSource::Edit { what: String::new() }, false),
            "rollback" if self.history.len() > 1 => {
                let source = ChangeSource::Rollback { to: self.state.revision - 1 };
                self.change(self.history[self.history.len() - 2], source, false);
            }
            "stop" => director.is_running = false,
            "reinstall" => director.disk = Disk::default(),
            "backup" => director.backup = director.disk.clone(),
            "restore" => director.disk = director.backup.clone(),
            _ => {}
        }
        if matches!(step, "start" | "reinstall" | "restore") {
            self.load(index, true);
        }
    }
}

#[test]
fn rule_holds_after_any_steps() {
    for seed in 0..200 {
        let mut random = StdRng::seed_from_u64(seed);
        let count = random.random_range(1..=3);
        let mut site = Site {
            state: blank(),
            directors: vec![Director { file: 1, ..Director::default() }; count],
            history: Vec::new(),
            loaded: Vec::new(),
            steps: vec![format!("seed {seed}")],
        };
        for index in 0..count {
            site.load(index, true);
        }
        for _ in 0..50 {
            site.step(&mut random);
        }
    }
}
