//! Turns keepalived's script lines into command lines for `/bin/sh`.
//!
//! keepalived 2 splits a line into words and runs it without a shell, so each word is quoted.
//! keepalived 1 used a shell, and its one-liners of system tools stay as they are. The arguments of
//! any other program are never code, and neither is anything that a running keepalived 2 has read.
//!
//! `inspect` finds the `calls` that depend on keepalived in a line and its scripts, which `shell`
//! parses and `machine` reads. `advice` reports them.

mod advice;
mod calls;
mod inspect;
mod machine;
mod shell;

use super::{node::Node, words::quoted_words};
use crate::command::{self, ImportedCommand, ROOT};
use advice::ScriptPurpose;
use lvs_base::io::root_only::Writers;
pub(super) use machine::ScriptHost;

/// Words that authors put behind an unquoted script as its argument.
const STATES: [&str; 9] =
    ["master", "backup", "slave", "fault", "stop", "start", "restart", "up", "down"];

/// Without `script_user`, keepalived runs scripts as this user if it exists.
const DEFAULT_USER: &str = "keepalived_script";
const SYSTEM_DIRECTORIES: [&str; 4] = ["/bin", "/sbin", "/usr/bin", "/usr/sbin"];

/// A user, and the group that replaces its own.
#[derive(Clone, Copy)]
struct UserAndGroup<'a> {
    user: &'a str,
    group: Option<&'a str>,
}

impl<'a> UserAndGroup<'a> {
    /// Reads `USER [GROUP]`.
    fn parse(words: &'a [String]) -> Option<Self> {
        let user = words.first()?.as_str();
        let group = words.get(1).map(String::as_str).filter(|group| (user, *group) != (ROOT, ROOT));
        Some(Self { user, group })
    }

    fn read(block: Node<'a>, keyword: &'static str) -> Option<Self> {
        block.value(keyword, |node| Self::parse(node.args())).map(|found| found.value)
    }
}

/// The settings that apply to all scripts of a file.
#[derive(Clone, Copy)]
pub(super) struct Scripts<'a> {
    machine: ScriptHost<'a>,
    account: Option<UserAndGroup<'a>>,
    /// `enable_script_security`
    is_secured: bool,
    /// Replaces keepalived's default, which the agent sets too.
    umask: Option<u32>,
}

impl<'a> Scripts<'a> {
    pub fn read(defs: Node<'a>, machine: ScriptHost<'a>) -> Self {
        let account = UserAndGroup::read(defs, "script_user");
        let umask = defs.value("umask", |node| umask(&node.args().concat())).map(|it| it.value);
        Self { machine, account, is_secured: defs.has("enable_script_security"), umask }
    }

    /// The user of a script that names none. With script security, keepalived does not fall back to
    /// root, but disables the script.
    fn default_account(self, node: Node<'_>) -> Option<UserAndGroup<'a>> {
        if self.account.is_some() {
            return self.account;
        }
        let has_default_user = self.machine.user(DEFAULT_USER).is_some();
        if self.is_secured && !has_default_user && self.machine.is_director() {
            node.refuse(format!(
                "keepalived disables this script, because there is no user {DEFAULT_USER}: remove \
                 the line, or set `script_user`"
            ));
            return None;
        }
        let user = if has_default_user || self.is_secured { DEFAULT_USER } else { ROOT };
        Some(UserAndGroup { user, group: None })
    }

    /// Says why the agent, or keepalived, would not run a line.
    fn obstacle(self, line: &str, program: &str, account: UserAndGroup<'_>) -> Option<String> {
        let UserAndGroup { user, group } = account;
        let writers = if self.is_secured { Writers::RootGroup } else { Writers::SystemGroups };
        if user == ROOT
            && let Some(exposure) = self.machine.exposure(line, writers)
        {
            return Some(format!("it must not run as root: {exposure}, or name another user"));
        }
        if !self.machine.is_director() {
            return None;
        }
        let Some((uid, own_gid)) = self.machine.user(user) else {
            return Some(format!(
                "{user} is not in /etc/passwd: create that user, or name another"
            ));
        };
        let gid = match group.map(|group| self.machine.group(group).ok_or(group)) {
            Some(Ok(gid)) => gid,
            Some(Err(group)) => {
                return Some(format!("{group} is not in /etc/group: create it, or name another"));
            }
            None => own_gid,
        };
        if user != ROOT && [uid, own_gid, gid].contains(&0) {
            return Some(format!(
                "{user} would have root's group or ID: name root, or another user"
            ));
        }
        // It may have been there when keepalived last read its file, so it is not just left out.
        (!program.starts_with('<') && !self.machine.can_run(program, uid, gid)).then(|| {
            format!(
                "keepalived disregards this script, because {program} is missing or not \
                 executable for {user}: install it, `chmod +x` it or give its full path, or remove \
                 the line"
            )
        })
    }
}

/// Reads `notify_master COMMAND [USER [GROUP]]` and the like. The command of `notify` also gets the
/// state of its `subject`, which is an instance or a sync group.
pub(super) fn notification(
    node: Node<'_>,
    scripts: Scripts<'_>,
    subject: Option<Node<'_>>,
) -> Option<ImportedCommand> {
    let (line, rest) = split(node)?;
    let account = UserAndGroup::parse(&rest).or_else(|| scripts.default_account(node))?;
    let user = account.user;
    if !rest.is_empty() && (STATES.contains(&user.to_ascii_lowercase().as_str()) || !is_user(user))
    {
        node.ignore(format!(
            "keepalived takes `{user}` for a user name, and skips the line without such a user. If \
             it is an argument, quote the whole command"
        ));
        return None;
    }
    // The cluster may have another name for it, and has no sync group of one instance.
    let arguments = subject.map(|block| {
        let name = command::quote(block.arg().unwrap_or_default());
        match block.keyword() {
            "vrrp_sync_group" => format!(" GROUP {name} \"$3\" 0"),
            _ => format!(" INSTANCE {name} \"$3\" \"$4\""),
        }
    });
    command(
        node,
        &line,
        &arguments.unwrap_or_default(),
        account,
        ScriptPurpose::Notification,
        scripts,
    )
}

/// Reads `script COMMAND` or `misc_path COMMAND`, and the `user` in the same block.
pub(super) fn probe(
    block: Node<'_>,
    keyword: &'static str,
    scripts: Scripts<'_>,
) -> Option<ImportedCommand> {
    let account = UserAndGroup::read(block, "user");
    let node = block.last(keyword)?;
    let account = account.or_else(|| scripts.default_account(node))?;
    let (line, rest) = split(node)?;
    if !rest.is_empty() {
        node.change("as in keepalived, the words after the first are dropped: they need quotes");
    }
    let purpose = if keyword == "script" { ScriptPurpose::Track } else { ScriptPurpose::Check };
    command(node, &line, "", account, purpose, scripts)
}

/// Returns the word after the keyword, and the words after that.
fn split(node: Node<'_>) -> Option<(String, Vec<String>)> {
    let mut words = quoted_words(node.text()).unwrap_or_default().into_iter().skip(1);
    let line = words.next();
    if line.is_none() {
        node.ignore("the command is missing, or its quotes do not pair");
    }
    Some((line?, words.collect()))
}

/// Reads a number as strtol(3) does, or names such as `IWGRP|IWOTH`.
fn umask(text: &str) -> Option<u32> {
    const BITS: [&str; 9] =
        ["IXOTH", "IWOTH", "IROTH", "IXGRP", "IWGRP", "IRGRP", "IXUSR", "IWUSR", "IRUSR"];
    let bits = |name: &str| match name {
        "IRWXO" => Some(0o7),
        "IRWXG" => Some(0o70),
        "IRWXU" => Some(0o700),
        _ => BITS.iter().position(|bit| *bit == name).map(|shift| 1 << shift),
    };
    let mask = match text.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None if text.starts_with('0') => u32::from_str_radix(text, 8).ok(),
        None if text.starts_with('I') => {
            text.split('|').try_fold(0, |all, it| Some(all | bits(it)?))
        }
        None => text.parse().ok(),
    };
    mask.filter(|mask| *mask <= 0o777)
}

fn is_user(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
}

fn command(
    node: Node<'_>,
    line: &str,
    arguments: &str,
    account: UserAndGroup<'_>,
    purpose: ScriptPurpose,
    scripts: Scripts<'_>,
) -> Option<ImportedCommand> {
    let Some(words) = quoted_words(line).filter(|words| !words.is_empty()) else {
        node.ignore("the command is empty, or its quotes do not pair");
        return None;
    };
    let bare = without_quoted_text(line);
    // keepalived 2 itself gives a line that starts with `<` to a shell.
    let may_be_version_1 = !scripts.machine.is_director() && is_system_tool(&words[0]);
    let line = if bare.starts_with('<') || may_be_version_1 && needs_shell(&bare) {
        if !bare.starts_with('<') {
            node.change("a shell runs this line, as in keepalived 1; keepalived 2 uses none");
        }
        let line = format!("{}{arguments}", line.trim());
        if !needs_bash(&bare) {
            line
        } else if arguments.is_empty() {
            format!("bash -c {}", command::quote(&line))
        } else {
            format!("bash -c {} bash \"$@\"", command::quote(&line))
        }
    } else {
        if needs_shell(&bare) || bare.contains('|') {
            node.change(
                "as in keepalived 2, shell syntax is passed to the program as text. If a shell \
                 should run it, as in keepalived 1, write /bin/sh -c '…'",
            );
        }
        format!("{}{arguments}", command::join(&words))
    };
    if let Some(obstacle) = scripts.obstacle(&line, &words[0], account) {
        node.refuse(obstacle);
        return None;
    }
    if !advice::report(node, purpose, &scripts.machine.inspect(&line, node.ledger)) {
        return None;
    }
    let line = scripts.umask.map_or_default(|mask| format!("umask {mask:03o}; ")) + &line;
    let user = account.user.to_owned();
    let group = account.group.map(str::to_owned);
    Some(ImportedCommand { line, user, group, is_like_keepalived: true })
}

fn without_quoted_text(line: &str) -> String {
    let mut quote = None;
    let is_bare = |c: &char| {
        let was_bare = quote.is_none();
        if matches!(c, '"' | '\'') && quote.is_none_or(|open| open == *c) {
            quote = quote.xor(Some(*c));
        }
        was_bare
    };
    line.trim().chars().filter(is_bare).collect()
}

fn is_system_tool(program: &str) -> bool {
    program.rsplit_once('/').is_none_or(|(directory, _)| SYSTEM_DIRECTORIES.contains(&directory))
}

/// An operator inside a word, as in `a->b` or `a|b`, is taken as text.
fn needs_shell(bare: &str) -> bool {
    let is_syntax = |word: &str| {
        let operator = word.trim_start_matches(['1', '2']);
        operator.starts_with(['|', '&', '<', '>'])
            || word.ends_with(';')
            || word.ends_with('|')
            || word.contains('`')
            || ["$(", "&&", ">/"].iter().any(|mark| word.contains(mark))
    };
    bare.starts_with("[[") || bare.split_whitespace().any(is_syntax)
}

/// These work where `/bin/sh` is bash, as on the systems that most such lines were written for.
fn needs_bash(bare: &str) -> bool {
    ["[[", "&>", ">& ", "/dev/tcp/", "/dev/udp/", " == "].iter().any(|mark| bare.contains(mark))
}
