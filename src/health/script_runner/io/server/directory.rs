//! Finds a script's file and verifies that only root can have written it.
//!
//! Every directory on the path is checked too, so that only root can swap the file between the
//! check and the exec.

use super::account::Account;
use lvs_base::io::root_only::Exposure;
use lvs_model::ScriptName;
use rustix::{
    fs::{CWD, FileType, Mode, OFlags, Stat, fstat, openat},
    io::Errno,
    process::Uid,
};
use std::{
    fmt,
    os::fd::{AsFd, OwnedFd},
    path::{Path, PathBuf},
};

/// The directory of the scripts.
#[derive(Clone, Debug)]
pub struct ScriptDirectory {
    /// The topmost directory that is checked.
    root: PathBuf,
    /// The script directory, relative to `root`.
    relative: PathBuf,
    /// The required owner of every path component.
    owner: Uid,
}

impl ScriptDirectory {
    /// Takes an absolute path. Every component must belong to root.
    pub fn new(directory: &Path) -> Self {
        let relative = directory.trim_prefix("/").to_owned();
        Self { root: "/".into(), relative, owner: Uid::ROOT }
    }

    /// Returns the path of a script that `user` may safely run.
    ///
    /// # Errors
    /// A message with the offending path and the remedy.
    pub fn find(&self, script: &ScriptName, user: &Account) -> Result<PathBuf, String> {
        let mut path = self.root.clone();
        let mut folder = self.open_checked(CWD, &path, &path, FileType::Directory)?.0;
        for part in &self.relative {
            path.push(part);
            folder = self.open_checked(&folder, Path::new(part), &path, FileType::Directory)?.0;
        }
        path.push(script.as_str());
        let (_, stat) =
            self.open_checked(&folder, Path::new(script.as_str()), &path, FileType::RegularFile)?;
        if !may_execute(stat.st_mode, stat.st_gid, user) {
            return Err(format!(
                "{} may not be executed by {}: chmod a+rx it",
                path.display(),
                user.name
            ));
        }
        Ok(path)
    }

    /// Opens `name` in `folder` without following symlinks, and checks that only the owner can
    /// modify it.
    fn open_checked(
        &self,
        folder: impl AsFd,
        name: &Path,
        path: &Path,
        wanted: FileType,
    ) -> Result<(OwnedFd, Stat), String> {
        let shown = path.display();
        let opened =
            openat(folder, name, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty());
        let opened_with_stat = opened.and_then(|fd| fstat(&fd).map(|stat| (fd, stat)));
        let (fd, stat) = opened_with_stat.map_err(|errno| match errno {
            Errno::NOENT => format!("{shown} does not exist on this node: put the script there"),
            errno => format!("cannot access {shown}: {}", std::io::Error::from(errno)),
        })?;
        match FileType::from_raw_mode(stat.st_mode) {
            is if is == wanted => {}
            FileType::Symlink => {
                return Err(format!("{shown} is a symbolic link: replace it with its target"));
            }
            _ if wanted == FileType::Directory => {
                return Err(format!(
                    "{shown} is not a directory: see [scripts] directory in agent.toml"
                ));
            }
            _ => return Err(format!("{shown} is not a regular file: put the script there")),
        }
        Exposure::check(path, stat.st_uid, stat.st_mode, self.owner.as_raw())
            .map_err(|exposure| exposure.to_string())?;
        Ok((fd, stat))
    }
}

impl fmt::Display for ScriptDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.root.join(&self.relative).display())
    }
}

/// Returns true if `user` may execute the file. The owner bits do not apply, because the owner is
/// root.
fn may_execute(mode: u32, group: u32, user: &Account) -> bool {
    mode & if group == user.gid.as_raw() { 0o010 } else { 0o001 } != 0
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::local::io::test_support::write_and_close;
    use rustix::process::{Gid, geteuid};
    use std::{
        fs::{self, Permissions},
        os::unix::fs::{PermissionsExt, symlink},
        sync::atomic::{AtomicU32, Ordering},
    };

    /// A script directory owned by the test user, below the world-writable temporary directory.
    pub(in super::super) struct Scratch {
        base: PathBuf,
    }

    impl Scratch {
        pub(in super::super) fn new() -> Self {
            static NUMBER: AtomicU32 = AtomicU32::new(0);
            let name = format!(
                "lvs-scripts-{}-{}",
                std::process::id(),
                NUMBER.fetch_add(1, Ordering::Relaxed)
            );
            let base = std::env::temp_dir().join(name);
            fs::create_dir_all(base.join("etc/checks")).unwrap();
            let scratch = Self { base };
            ["", "etc", "etc/checks"].iter().for_each(|folder| scratch.mode(folder, 0o755));
            scratch
        }

        pub(in super::super) fn write(&self, script: &str, text: &str) {
            let path = self.path(&format!("etc/checks/{script}"));
            write_and_close(&path, text);
            self.mode(&format!("etc/checks/{script}"), 0o755);
        }

        pub(in super::super) fn path(&self, path: &str) -> PathBuf {
            self.base.join(path)
        }

        fn mode(&self, path: &str, mode: u32) {
            fs::set_permissions(self.path(path), Permissions::from_mode(mode)).unwrap();
        }

        pub(in super::super) fn directory(&self) -> ScriptDirectory {
            ScriptDirectory {
                root: self.base.clone(),
                relative: "etc/checks".into(),
                owner: geteuid(),
            }
        }

        fn find(&self, script: &str) -> Result<PathBuf, String> {
            self.directory().find(&script.parse().unwrap(), &checker())
        }
    }

    impl Drop for Scratch {
        fn drop(&mut self) {
            let _ = fs::remove_dir_all(&self.base);
        }
    }

    /// An account that need not exist in the user database.
    pub(in super::super) fn checker() -> Account {
        Account {
            name: "lvs-check".to_owned(),
            uid: Uid::from_raw(54_321),
            gid: Gid::from_raw(54_322),
        }
    }

    #[test]
    fn owner_only_script_is_found() {
        let scratch = Scratch::new();
        scratch.write("up", "");
        assert_eq!(scratch.find("up"), Ok(scratch.path("etc/checks/up")));
    }

    #[test]
    fn missing_or_wrong_file_is_reported_with_its_path() {
        let scratch = Scratch::new();
        let assert_error = |script: &str, what: &str| {
            let why = scratch.find(script).unwrap_err();
            assert!(why.contains(&format!("etc/checks/{script}")) && why.contains(what), "{why}");
        };
        assert_error("gone", "put the script there");
        scratch.write("up", "");
        symlink("up", scratch.path("etc/checks/link")).unwrap();
        assert_error("link", "is a symbolic link");
        fs::create_dir(scratch.path("etc/checks/folder")).unwrap();
        assert_error("folder", "is not a regular file");
        for (mode, what) in [
            (0o775, "chmod go-w"),
            (0o757, "chmod go-w"),
            (0o644, "may not be executed by lvs-check: chmod a+rx"),
            (0o750, "chmod a+rx"),
        ] {
            scratch.mode("etc/checks/up", mode);
            assert_error("up", what);
        }
        scratch.mode("etc/checks/up", 0o755);
        assert!(scratch.find("up").is_ok());
    }

    #[test]
    fn writable_ancestor_is_refused() {
        let scratch = Scratch::new();
        scratch.write("up", "");
        for folder in ["", "etc", "etc/checks"] {
            for mode in [0o775, 0o757, 0o1777] {
                scratch.mode(folder, mode);
                let why = scratch.find("up").unwrap_err();
                assert!(
                    why.contains("is writable by users other than root: chmod go-w"),
                    "{folder} {mode:o}: {why}"
                );
            }
            scratch.mode(folder, 0o755);
        }
        fs::rename(scratch.path("etc"), scratch.path("etc2")).unwrap();
        symlink("etc2", scratch.path("etc")).unwrap();
        assert!(scratch.find("up").unwrap_err().contains("etc is a symbolic link"));
        // The temporary directory is world-writable.
        let all = ScriptDirectory {
            owner: geteuid(),
            ..ScriptDirectory::new(&scratch.path("etc2/checks"))
        };
        assert!(all.find(&"up".parse().unwrap(), &checker()).is_err());
    }

    #[test]
    fn foreign_owner_is_refused() {
        let scratch = Scratch::new();
        scratch.write("up", "");
        let directory =
            ScriptDirectory { owner: Uid::from_raw(geteuid().as_raw() + 1), ..scratch.directory() };
        assert!(
            directory
                .find(&"up".parse().unwrap(), &checker())
                .unwrap_err()
                .contains("who could change it: chown root")
        );
    }

    #[test]
    fn group_bit_applies_to_the_users_group() {
        let user = checker();
        let group = checker().gid.as_raw();
        assert!(may_execute(0o750, group, &user) && !may_execute(0o745, group, &user));
        assert!(may_execute(0o705, group + 1, &user) && !may_execute(0o774, group + 1, &user));
    }
}
