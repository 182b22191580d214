//! Looks up the user that scripts run as, and the group of a command.

use lvs_base::accounts::{User, group_id, users};
use lvs_config::read_text;
use lvs_model::ScriptUser;
use rustix::process::{Gid, Uid};
use std::{fs::File, io, path::Path};

const PASSWD: &str = "/etc/passwd";
const GROUP: &str = "/etc/group";
const MAX_PASSWD_BYTES: u64 = 16 << 20;

/// A local user. Only [`Account::root`] gives root.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Account {
    pub name: String,
    pub uid: Uid,
    /// The primary group. Scripts have no supplementary groups.
    pub gid: Gid,
}

/// The user named in agent.toml is unusable.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    #[error(
        "agent.toml, `user`: {0} is not in {PASSWD}: create it with `useradd --system \
         --shell /usr/sbin/nologin NAME`, or name another user"
    )]
    Unknown(String),
    /// The user is root, or has root's group, which owns too much.
    #[error(
        "agent.toml, `user`: {0} is user or group 0: give scripts a user of their own \
         (useradd --system --shell /usr/sbin/nologin lvs-check)"
    )]
    Root(String),
    #[error("agent.toml, `user`: cannot read {PASSWD}")]
    LookUp(#[source] io::Error),
    #[error("agent.toml, `group`: {0} is not in {GROUP}: create it, or remove the key")]
    UnknownGroup(String),
    /// Members of root's group may change the programs that root runs.
    #[error("agent.toml, `group`: {0} is group 0, which only root may have: remove the key")]
    RootGroup(String),
    #[error("agent.toml, `group`: cannot read {GROUP}")]
    GroupLookUp(#[source] io::Error),
}

impl Account {
    /// Looks up a local user.
    ///
    /// # Errors
    /// The user does not exist or is root.
    pub fn look_up(user: &ScriptUser) -> Result<Self, AccountError> {
        Self::find(&read_passwd().map_err(AccountError::LookUp)?, user)
    }

    pub fn root() -> Self {
        Self { name: "root".to_owned(), uid: Uid::ROOT, gid: Gid::ROOT }
    }

    /// Replaces the primary group.
    ///
    /// # Errors
    /// The group does not exist, or is root's and the user is not.
    pub fn in_group(self, group: &str) -> Result<Self, AccountError> {
        let text = File::open(Path::new(GROUP)).and_then(|file| read_text(file, MAX_PASSWD_BYTES));
        self.find_group(&text.map_err(AccountError::GroupLookUp)?, group)
    }

    fn find_group(self, groups: &str, group: &str) -> Result<Self, AccountError> {
        match group_id(groups, group).ok_or_else(|| AccountError::UnknownGroup(group.to_owned()))? {
            0 if !self.uid.is_root() => Err(AccountError::RootGroup(group.to_owned())),
            gid => Ok(Self { gid: Gid::from_raw(gid), ..self }),
        }
    }

    /// Returns the first matching entry, as libc does. Malformed lines are skipped.
    fn find(passwd: &str, user: &ScriptUser) -> Result<Self, AccountError> {
        let found = users(passwd).find(|listed| match user {
            ScriptUser::Name(name) => listed.name == name,
            ScriptUser::Id(uid) => listed.uid == *uid,
        });
        match found.ok_or_else(|| AccountError::Unknown(user.to_string()))? {
            User { uid: 0, .. } | User { gid: 0, .. } => Err(AccountError::Root(user.to_string())),
            User { name, uid, gid } => {
                Ok(Self { name: name.to_owned(), uid: Uid::from_raw(uid), gid: Gid::from_raw(gid) })
            }
        }
    }
}

/// The name of a local user, or else its UID.
pub fn user_name(uid: u32) -> String {
    let passwd = read_passwd().unwrap_or_default();
    let found = users(&passwd).find(|user| user.uid == uid);
    found.map_or_else(|| uid.to_string(), |user| user.name.to_owned())
}

fn read_passwd() -> io::Result<String> {
    read_text(File::open(PASSWD)?, MAX_PASSWD_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    const USERS: &str = "root:x:0:0:root:/:/bin/sh\nbroken\n:x:5:5::/:\nbad:x:997\nminus:x:4294967295:4::/:\n\
                         lvs-check:x:997:996::/nonexistent:/usr/sbin/nologin\nlvs-check:x:0:0::/:\noperator:x:11:0::/:\n";

    fn find(user: ScriptUser) -> Result<Account, String> {
        Account::find(USERS, &user).map_err(|error| error.to_string())
    }

    #[test]
    fn user_is_found_by_name_or_id() {
        let account = Account {
            name: "lvs-check".to_owned(),
            uid: Uid::from_raw(997),
            gid: Gid::from_raw(996),
        };
        assert_eq!(find(ScriptUser::Name("lvs-check".to_owned())), Ok(account.clone()));
        assert_eq!(find(ScriptUser::Id(997)), Ok(account));
        assert!(
            Account::look_up(&ScriptUser::Id(0)).is_err(),
            "root is refused in the real /etc/passwd"
        );
    }

    #[test]
    fn only_root_gets_group_0() {
        let gid = |account: Account, group| {
            let found = account.find_group("wheel:x:0:\nadm:x:4:a\n", group);
            found.ok().map(|account| account.gid.as_raw())
        };
        let user = || find(ScriptUser::Id(997)).unwrap();
        assert_eq!(["adm", "wheel", "none"].map(|group| gid(user(), group)), [Some(4), None, None]);
        assert_eq!(gid(Account::root(), "wheel"), Some(0));
    }

    #[test]
    fn root_and_unknown_users_are_refused() {
        for root in [
            ScriptUser::Name("root".to_owned()),
            ScriptUser::Id(0),
            ScriptUser::Name("operator".to_owned()),
        ] {
            assert!(find(root).unwrap_err().contains("is user or group 0"));
        }
        for unknown in ["no-such-user", "broken", "bad", "minus", "x"] {
            let why = find(ScriptUser::Name(unknown.to_owned())).unwrap_err();
            assert!(
                why.contains(" is not in /etc/passwd") && why.contains("useradd --system"),
                "{why}"
            );
        }
    }
}
