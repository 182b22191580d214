//! Tells the processes and files of this machine's services from those that any user can create.

use std::{
    fs,
    io::{self, ErrorKind},
    ops::RangeInclusive,
    os::unix::fs::MetadataExt,
    path::{self, Path, PathBuf},
};

/// Root and the accounts of `useradd --system`, and those of systemd's `DynamicUser=`. `nobody` is
/// missing, because unrelated programs share it.
const SYSTEM_UIDS: [RangeInclusive<u32>; 2] = [0..=999, 61_184..=65_519];
/// The beginnings of the names of control groups in which users run programs of their choice.
const SESSION_GROUPS: [&str; 10] =
    ["user.slice", "user@", "ssh.", "ssh@", "sshd.", "sshd@", "cron.", "crond.", "atd.", "getty@"];
/// The same for the containers that root starts.
const CONTAINER_GROUPS: [&str; 6] = ["docker", "kubepods", "libpod", "cri-", "crio-", "lxc"];
/// The login UID of a process that descends from no login.
const NO_LOGIN: &str = "4294967295";
/// The kernel's limit (path_resolution(7)).
const MAX_LINKS: usize = 40;
const OTHER_WRITE: u32 = 0o002;

/// Returns true for root, for a daemon's own account, and for the user of this process.
pub fn is_system_account(uid: u32) -> bool {
    SYSTEM_UIDS.iter().any(|range| range.contains(&uid))
        || uid == rustix::process::geteuid().as_raw()
}

/// The kind of account that runs a process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessOwner {
    /// A system account, or any account in a system unit or in one of root's containers.
    Service,
    /// A user, who can give it any name.
    User(u32),
}

impl ProcessOwner {
    /// Returns `None` if the process has exited or is hidden.
    pub fn read(pid: u32) -> Option<Self> {
        let [status, groups, login] = ["status", "cgroup", "loginuid"].map(|name| {
            let bytes = fs::read(format!("/proc/{pid}/{name}")).unwrap_or_default();
            String::from_utf8_lossy_owned(bytes)
        });
        Self::parse(&status, &groups, &login)
    }

    /// `login` is empty on a kernel without auditing.
    fn parse(status: &str, groups: &str, login: &str) -> Option<Self> {
        let real_id = |key| -> Option<u32> {
            let ids = status.split('\n').find_map(|line| line.strip_prefix(key))?;
            ids.split_whitespace().next()?.parse().ok()
        };
        let uid = real_id("Uid:")?;
        let gid = real_id("Gid:")?;
        // A set-user-ID program may make root its real user, but still has its caller's group.
        let has_system_account = if uid == 0 { gid == 0 } else { is_system_account(uid) };
        let names = || groups.split(['/', '\n']);
        let is_in = |all: &[&str]| names().any(|name| all.iter().any(|it| name.starts_with(it)));
        let is_managed = names().any(|name| name.ends_with(".service")) || is_in(&CONTAINER_GROUPS);
        let is_in_session = is_in(&SESSION_GROUPS) || !["", NO_LOGIN].contains(&login.trim());
        let is_service = has_system_account || (is_managed && !is_in_session);
        Some(if is_service { Self::Service } else { Self::User(uid) })
    }
}

/// A user's entry in a directory in which everybody can create one.
#[derive(Debug, thiserror::Error)]
#[error(
    "{path} is ignored, since it belongs to user {uid} and any user could have created it: use a \
     directory that only its writer can write"
)]
pub struct Planted {
    path: PathBuf,
    uid: u32,
}

impl Planted {
    pub fn cause_of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }
}

/// Checks that `path` exists, and leads through no [`Planted`] entry. In a sticky directory such as
/// /dev/shm, no user can replace an entry that has passed.
///
/// # Errors
/// It cannot be reached. A planted entry gives `NotFound`, as if it had never been created.
pub fn check_not_planted(path: &Path) -> io::Result<()> {
    follow(&path::absolute(path)?, &mut 0)
}

fn follow(path: &Path, links: &mut usize) -> io::Result<()> {
    let mut directory = PathBuf::from("/");
    for part in path.components().skip(1) {
        let path = directory.join(part);
        let above = fs::metadata(&directory)?;
        let entry = fs::symlink_metadata(&path)?;
        let uid = entry.uid();
        if above.mode() & OTHER_WRITE != 0 && uid != above.uid() && !is_system_account(uid) {
            return Err(io::Error::new(ErrorKind::NotFound, Planted { path, uid }));
        }
        if entry.is_symlink() {
            *links += 1;
            if *links > MAX_LINKS {
                return Err(rustix::io::Errno::LOOP.into());
            }
            follow(&directory.join(fs::read_link(&path)?), links)?;
        }
        directory = path;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::scratch::Scratch;
    use std::os::unix::fs::{PermissionsExt, lchown, symlink};

    #[test]
    fn only_root_can_make_a_process_a_service() {
        for (uid, gid, group, login, is_service) in [
            (0, 0, "/user.slice/user-4000.slice/session-1.scope", "4000", true),
            (105, 65_534, "/", "", true),
            (4000, 4000, "/system.slice/shop.service", NO_LOGIN, true),
            (65_534, 65_534, "/../docker-1f.scope", NO_LOGIN, true),
            (65_534, 65_534, "/", NO_LOGIN, false),
            (0, 4000, "/", "4000", false),
            (4000, 4000, "/user.slice/user@4000.service/shop.service", NO_LOGIN, false),
            (4000, 4000, "/system.slice/cron.service", "", false),
            (4000, 4000, "/system.slice/telnet.service", "4000", false),
        ] {
            let status = format!("Name:\tUid: 0\nUid:\t{uid}\t0\t0\t0\nGid:\t{gid}\t0\t0\t0\n");
            let owner = ProcessOwner::parse(&status, &format!("0::{group}\n"), login).unwrap();
            // The account that runs this test stands for the agent's own.
            let is_own = uid != 0 && uid == rustix::process::geteuid().as_raw();
            assert_eq!(owner == ProcessOwner::Service, is_service || is_own, "{uid} in {group}");
        }
    }

    #[test]
    #[ignore = "needs root"]
    fn users_entry_in_a_shared_directory_is_missing() {
        let scratch = Scratch::new();
        let at = |name| scratch.path().join(name);
        fs::create_dir(at("app")).unwrap();
        fs::write(at("app/weight"), "1").unwrap();
        symlink("app/weight", at("link")).unwrap();
        for (mode, uid, counts) in [(0o755, 4000, true), (0o1777, 105, true), (0o1777, 4000, false)]
        {
            fs::set_permissions(scratch.path(), fs::Permissions::from_mode(mode)).unwrap();
            lchown(at("app"), Some(uid), None).unwrap();
            for name in ["app/weight", "link"] {
                let error = check_not_planted(&at(name)).err().map(|error| error.kind());
                assert_eq!(error, (!counts).then_some(ErrorKind::NotFound), "{name} of {uid}");
            }
        }
    }
}
