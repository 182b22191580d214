//! The users and programs of the machine on which the scripts would run.

use super::{
    inspect::{ScriptUse, inspect},
    is_system_tool,
};
use crate::{FileAccess, Options, ledger::Ledger};
use lvs_base::{
    accounts,
    io::root_only::{Exposure, SEARCH_PATH, Writers},
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

const NOT_EXAMINED: &str = "Some scripts cannot be read here, so they were not examined for \
    commands that stop keepalived or run ipvsadm. Import on a director, or pass --root.";

#[derive(Clone, Copy)]
pub(crate) struct ScriptHost<'a> {
    files: &'a dyn FileAccess,
    /// The directory with a copy of its files, whose owners say nothing.
    copy: Option<&'a Path>,
}

impl<'a> ScriptHost<'a> {
    pub fn new(options: &'a Options, files: &'a dyn FileAccess) -> Self {
        Self { files, copy: options.root.as_deref() }
    }

    pub fn is_director(self) -> bool {
        self.files.is_director()
    }

    /// Returns a user's ID and primary group.
    pub fn user(self, name: &str) -> Option<(u32, u32)> {
        let passwd = self.text("/etc/passwd")?;
        let user = accounts::users(&passwd).find(|user| user.name == name)?;
        Some((user.uid, user.gid))
    }

    pub fn group(self, name: &str) -> Option<u32> {
        accounts::group_id(&self.text("/etc/group")?, name)
    }

    fn text(self, file: &str) -> Option<String> {
        self.files.read(&self.local(Path::new(file))).ok().map(String::from_utf8_lossy_owned)
    }

    /// Finds a way for another user to change the programs of a line.
    pub fn exposure(self, line: &str, writers: Writers) -> Option<Exposure> {
        if self.copy.is_some() { None } else { self.files.exposure(line, writers) }
    }

    pub fn can_run(self, program: &str, uid: u32, gid: u32) -> bool {
        candidates(program).iter().any(|path| self.files.may_run(&self.local(path), uid, gid))
    }

    /// Examines a line and its scripts, and notes if one that it names cannot be read.
    pub(super) fn inspect(self, line: &str, ledger: &Ledger) -> BTreeSet<ScriptUse> {
        inspect(line, &|program| {
            let script = self.script(program);
            if script.is_none() && !self.is_director() && !is_system_tool(program) {
                ledger.note(NOT_EXAMINED);
            }
            script
        })
    }

    fn script(self, program: &str) -> Option<(PathBuf, Vec<u8>)> {
        let read = |path: PathBuf| self.files.script(&self.local(&path)).ok().map(|it| (path, it));
        candidates(program).into_iter().find_map(read)
    }

    fn local(self, path: &Path) -> PathBuf {
        self.copy.unwrap_or(Path::new("/")).join(path.trim_prefix("/"))
    }
}

/// Lists the paths that a command's name may stand for. Commands start in `/`.
fn candidates(program: &str) -> Vec<PathBuf> {
    let directories = if program.contains('/') { "/" } else { SEARCH_PATH };
    directories.split(':').map(|directory| Path::new(directory).join(program)).collect()
}
