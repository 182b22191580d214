//! Checks that only root can change a file, or the programs of a command line.
//!
//! A path is resolved one component at a time, as the kernel does, and every directory on the way
//! is checked. So only root can replace the file between the check and its use.
//!
//! `commands` splits a command line, and `programs` finds the files that it runs.

mod commands;
mod programs;
#[cfg(test)]
mod tests;

use crate::accounts::{entries, parse_id};
use glob::Pattern;
use std::{
    fs::{self, Metadata},
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{self, Component, Path, PathBuf},
};

/// The search path of scripts and commands.
pub const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The kernel's limit (path_resolution(7)).
const MAX_LINKS: usize = 40;
const GROUP_WRITE: u32 = 0o020;
const OTHER_WRITE: u32 = 0o002;
const STICKY: u32 = 0o1000;
/// Lower IDs belong to the distribution. Red Hat's `halt` and `sync` have root's group.
const FIRST_ALLOCATED_UID: u32 = 100;

/// A way for a user other than root to change a file.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Exposure {
    #[error("{path} belongs to user {uid}, who could change it: chown root it")]
    Owner { path: PathBuf, uid: u32 },
    #[error("{0} is writable by users other than root: chmod go-w it")]
    Writable(PathBuf),
    /// The name is missing from a sticky directory, or is a hard link there.
    #[error("other users can create {0}: use a directory that only root can write")]
    Creatable(PathBuf),
    #[error("cannot access {path}: {reason}")]
    Unknown { path: PathBuf, reason: String },
}

impl Exposure {
    /// Checks the owner and mode of one file or directory.
    ///
    /// # Errors
    /// Its owner is not `trusted`, or others may write to it.
    pub fn check(path: &Path, uid: u32, mode: u32, trusted: u32) -> Result<(), Self> {
        if uid != trusted {
            return Err(Self::Owner { path: path.to_owned(), uid });
        }
        if mode & (GROUP_WRITE | OTHER_WRITE) != 0 {
            return Err(Self::Writable(path.to_owned()));
        }
        Ok(())
    }

    fn unknown(path: &Path, error: &io::Error) -> Self {
        Self::Unknown { path: path.to_owned(), reason: error.to_string() }
    }
}

/// Who may have write permission. A group counts only while no other user is a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Writers {
    /// Root alone: the rule for configuration files.
    Root,
    /// Also root's group, as with keepalived's `enable_script_security`.
    RootGroup,
    /// Also `staff` in /usr/local, as older Debian systems have it: the rule for programs.
    SystemGroups,
}

impl Writers {
    /// Checks a file. A missing one passes if only root can create it.
    ///
    /// # Errors
    /// The first exposure on the way to it.
    pub fn check_file(self, path: &Path) -> Result<(), Exposure> {
        self.resolve(path).map(drop)
    }

    /// Checks every file that matches a glob(3) pattern, and that only root can add a match.
    ///
    /// # Errors
    /// The first exposure.
    pub fn check_pattern(self, pattern: &Path) -> Result<(), Exposure> {
        let mut directory = PathBuf::new();
        let mut parts = pattern.components();
        while let Some(part) = parts.next() {
            let name = part.as_os_str().to_string_lossy();
            let wildcard = name.contains(['*', '?', '[']).then(|| Pattern::new(&name).ok());
            match wildcard.flatten() {
                Some(wildcard) => {
                    return self.check_matches(&directory, &wildcard, parts.as_path());
                }
                None => directory.push(part),
            }
        }
        self.check_file(&directory)
    }

    /// Checks the programs that `/bin/sh -c` would run for `line`, with [`Self::search_path`].
    ///
    /// # Errors
    /// The first exposure.
    pub fn check_command(self, line: &str) -> Result<(), Exposure> {
        programs::check(self, line, SEARCH_PATH)
    }

    /// [`SEARCH_PATH`] without the directories in which another user could put a program.
    pub fn search_path(self) -> String {
        self.safe_part(SEARCH_PATH)
    }

    /// Lists the reasons why [`Self::search_path`] lacks directories.
    pub fn search_path_exposures(self) -> Vec<(&'static str, Exposure)> {
        let exposure = |name| Some((name, self.check_directory(Path::new(name)).err()?));
        SEARCH_PATH.split(':').filter_map(exposure).collect()
    }

    fn safe_part(self, search_path: &str) -> String {
        let is_safe = |name: &&str| self.check_directory(Path::new(name)).is_ok();
        search_path.split(':').filter(is_safe).collect::<Vec<_>>().join(":")
    }

    /// Checks that only root can add entries.
    fn check_directory(self, path: &Path) -> Result<(), Exposure> {
        match self.resolve(path)? {
            Some(found) if found.is_shared => Err(Exposure::Creatable(found.path.join("*"))),
            Some(_) | None => Ok(()),
        }
    }

    fn check_matches(self, directory: &Path, name: &Pattern, rest: &Path) -> Result<(), Exposure> {
        let directory = if directory.as_os_str().is_empty() { Path::new(".") } else { directory };
        self.check_directory(directory)?;
        let entries = match fs::read_dir(directory) {
            Ok(entries) => entries,
            Err(error) if is_missing(&error) => return Ok(()),
            Err(error) => return Err(Exposure::unknown(directory, &error)),
        };
        for entry in entries.flatten() {
            let found = entry.file_name().to_string_lossy().into_owned();
            let is_hidden = found.starts_with('.') && !name.as_str().starts_with('.');
            if is_hidden || !name.matches(&found) {
                continue;
            }
            if rest.as_os_str().is_empty() {
                self.check_file(&entry.path())?;
            } else if !entry.file_type().is_ok_and(|kind| kind.is_file()) {
                let literal = Pattern::escape(&entry.path().to_string_lossy());
                self.check_pattern(&Path::new(&literal).join(rest))?;
            }
        }
        Ok(())
    }

    /// Follows a path. Returns `None` if it does not exist.
    fn resolve(self, path: &Path) -> Result<Option<RootOnlyPath>, Exposure> {
        let mut rest = path::absolute(path).map_err(|error| Exposure::unknown(path, &error))?;
        let mut current = RootOnlyPath::default();
        let mut links = 0;
        loop {
            let mut parts = rest.components();
            let Some(part) = parts.next() else { return Ok(Some(current)) };
            let next = match part {
                Component::CurDir => current.path.clone(),
                Component::ParentDir => current.path.parent().unwrap_or(&current.path).to_owned(),
                part => current.path.join(part),
            };
            let is_in_shared = current.is_shared && matches!(part, Component::Normal(_));
            rest = parts.as_path().to_owned();
            let found = match fs::symlink_metadata(&next) {
                Ok(found) => found,
                Err(error) if !is_missing(&error) => return Err(Exposure::unknown(&next, &error)),
                Err(_) if is_in_shared => return Err(Exposure::Creatable(next)),
                Err(_) => return Ok(None),
            };
            // Without fs.protected_hardlinks, anyone can give one of root's files another name.
            if is_in_shared && found.uid() == 0 && !found.is_dir() && found.nlink() > 1 {
                return Err(Exposure::Creatable(next));
            }
            if !found.is_symlink() {
                current = self.enter(next, &found)?;
                continue;
            }
            // Only a sticky directory lets the owner of a link replace it.
            if is_in_shared {
                Exposure::check(&next, found.uid(), 0, 0)?;
            }
            links += 1;
            if links > MAX_LINKS {
                return Err(Exposure::unknown(path, &rustix::io::Errno::LOOP.into()));
            }
            let target = fs::read_link(&next).map_err(|error| Exposure::unknown(&next, &error))?;
            rest = target.join(rest);
        }
    }

    fn enter(self, path: PathBuf, found: &Metadata) -> Result<RootOnlyPath, Exposure> {
        let mut mode = found.mode();
        if mode & (GROUP_WRITE | OTHER_WRITE) == GROUP_WRITE && self.has_group(&path, found.gid()) {
            mode &= !GROUP_WRITE;
        }
        match Exposure::check(&path, found.uid(), mode, 0) {
            Ok(()) => Ok(RootOnlyPath { path, is_shared: false }),
            Err(Exposure::Writable(_)) if found.is_dir() && mode & STICKY != 0 => {
                Ok(RootOnlyPath { path, is_shared: true })
            }
            Err(exposure) => Err(exposure),
        }
    }

    /// With an ACL, the group's bits are the limit for all named users and groups (acl(5)).
    fn has_group(self, path: &Path, gid: u32) -> bool {
        let name = match self {
            Self::RootGroup | Self::SystemGroups if gid == 0 => "root",
            Self::SystemGroups if path.starts_with("/usr/local") => "staff",
            Self::Root | Self::RootGroup | Self::SystemGroups => return false,
        };
        let has_acl = rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0]).is_ok();
        let [Ok(groups), Ok(users)] = ["/etc/group", "/etc/passwd"].map(fs::read) else {
            return false;
        };
        let groups = String::from_utf8_lossy(&groups);
        let users = String::from_utf8_lossy(&users);
        !has_acl && has_only_root(name, gid, &groups, &users)
    }
}

/// A file or directory that only root can replace.
#[derive(Default)]
struct RootOnlyPath {
    /// Without symbolic links.
    path: PathBuf,
    /// It is a sticky directory such as /tmp, in which others can create entries of their own.
    is_shared: bool,
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Returns true if `gid` is the group `name` and has no other member than root, according to the
/// texts of group(5) and passwd(5).
fn has_only_root(name: &str, gid: u32, groups: &str, users: &str) -> bool {
    let own: Vec<_> = entries(groups).filter(|[_, _, id, _]| parse_id(id) == Some(gid)).collect();
    let mut members = own.iter().flat_map(|[.., members]| members.split(','));
    // A line without a valid UID counts too: it may stand for users from NIS.
    let is_member = |[_, _, uid, primary]: [&str; 4]| {
        parse_id(primary) == Some(gid) && parse_id(uid).is_none_or(|uid| uid >= FIRST_ALLOCATED_UID)
    };
    own.iter().any(|[listed, ..]| *listed == name)
        && members.all(|member| ["", "root"].contains(&member))
        && !entries(users).any(is_member)
}
