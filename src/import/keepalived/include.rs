//! Finds the files of an `include` line.

use crate::{
    FileAccess, Options,
    ledger::{At, Ledger},
};
use glob::Pattern;
use std::path::{Path, PathBuf};

/// The most patterns that the braces of one line may expand to.
const MAX_ALTERNATIVES: usize = 256;
const DEFAULT_DIRECTORY: &str = "/etc/keepalived/";

/// Returns the pattern of an `include` line, or of a variant such as `includer`.
pub(super) fn pattern(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("include")?;
    let rest = rest.strip_prefix(['r', 'm', 'w', 'b', 'a']).unwrap_or(rest);
    rest.starts_with([' ', '\t']).then(|| rest.trim())
}

pub(super) struct Includes<'a> {
    pub files: &'a dyn FileAccess,
    pub options: &'a Options,
    pub ledger: &'a Ledger,
    /// The directory of the main file.
    pub main: &'a Path,
}

impl Includes<'_> {
    /// Lists the files to read. Relative patterns start in `directory`.
    pub fn find(&self, at: At, pattern: &str, directory: &Path) -> Vec<PathBuf> {
        let Some(patterns) = alternatives(pattern) else {
            let note = format!("the braces give more than {MAX_ALTERNATIVES} patterns: use `*`");
            self.ledger.refuse(at, note);
            return Vec::new();
        };
        self.ledger.carry(at);
        let mut found: Vec<PathBuf> =
            patterns.iter().flat_map(|pattern| self.matches(at, pattern, directory)).collect();
        found.retain(|path| {
            let is_executable = self.files.is_executable(path);
            if is_executable {
                let note = format!("keepalived skips {}, which is executable", path.display());
                self.ledger.ignore(at, note);
            }
            !is_executable
        });
        found
    }

    fn matches(&self, at: At, pattern: &str, directory: &Path) -> Vec<PathBuf> {
        let (base, relative) = match pattern.strip_prefix('/') {
            Some(rest) => (self.options.root.as_deref().unwrap_or(Path::new("/")), rest),
            None => (directory, pattern),
        };
        let found = self.glob(base, relative);
        if !found.is_empty() {
            return found;
        }
        // The input may be a copy of /etc/keepalived.
        let beside = pattern.strip_prefix(DEFAULT_DIRECTORY);
        let copies = beside.map_or_default(|rest| self.glob(self.main, rest));
        let is_empty_directory = |base: &Path, pattern: &str| {
            pattern.contains(['*', '?', '['])
                && base.join(pattern).parent().is_some_and(|parent| {
                    parent.as_os_str().is_empty() || self.files.is_directory(parent)
                })
        };
        if !copies.is_empty() {
            self.ledger.change(at, "the files are read from the main file's directory instead");
        } else if is_empty_directory(base, relative)
            || beside.is_some_and(|rest| is_empty_directory(self.main, rest))
        {
            self.ledger.ignore(at, "no file matches");
        } else {
            let note = "no such file here. If the director has it, copy it and pass --root; \
                otherwise remove the line";
            self.ledger.refuse(at, note);
        }
        copies
    }

    fn glob(&self, base: &Path, pattern: &str) -> Vec<PathBuf> {
        // glob(3) has no recursive wildcard.
        let mut chars: Vec<char> = pattern.chars().collect();
        chars.dedup_by(|one, other| *one == '*' && *other == '*');
        let base = PathBuf::from(Pattern::escape(&base.to_string_lossy()));
        let pattern = String::from_iter(chars);
        let pattern = pattern.trim_start_matches("./").trim_start_matches('/');
        self.files.glob(&base.join(pattern).to_string_lossy())
    }
}

/// Expands braces as csh does: `a{b,c}` gives `ab` and `ac`.
fn alternatives(pattern: &str) -> Option<Vec<String>> {
    let mut done = Vec::new();
    let mut pending = vec![pattern.to_owned()];
    for _ in 0..4 * MAX_ALTERNATIVES {
        let Some(pattern) = pending.pop() else { return Some(done) };
        // The first `}` closes an innermost group.
        let group = pattern.split_once('}').and_then(|(head, after)| {
            head.rsplit_once('{').map(|(before, choices)| (before, choices, after))
        });
        match group {
            Some((before, choices, after)) => {
                let choices = choices.rsplit(',').take(MAX_ALTERNATIVES + 1);
                pending.extend(choices.map(|choice| [before, choice, after].concat()));
            }
            None if done.contains(&pattern) => {}
            None => done.push(pattern),
        }
        if done.len() + pending.len() > MAX_ALTERNATIVES {
            break;
        }
    }
    None
}
