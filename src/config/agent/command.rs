//! Parses command lines with their `user`, and the `[[command]]` tables that health checks refer to.

use crate::{
    account::{is_account_name, run_as},
    document::{Decoded, TableReader, boolean, clip, parsed, text},
    problem::ProblemCollector,
};
use lvs_model::{Environment, RunAs, ScriptName, ScriptUser, ShellCommand};
use std::collections::BTreeMap;

const MAX_COMMANDS: usize = 1024;
const MAX_LINE_BYTES: usize = 4096;

/// The user of commands that name none.
#[derive(Clone, Copy)]
pub(super) enum DefaultUser<'a> {
    /// The file has no `[scripts]`.
    Missing,
    /// `[scripts]` has an error, which has been reported.
    Invalid,
    Scripts(&'a ScriptUser),
}

pub(super) fn read(
    table: &mut TableReader<'_>,
    default_user: DefaultUser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> BTreeMap<ScriptName, ShellCommand> {
    let mut commands = BTreeMap::new();
    for (number, mut table) in
        table.tables("command", "[[command]]", problems).into_iter().enumerate()
    {
        let at = table.at;
        if number == MAX_COMMANDS {
            problems.add(at, format!("[[command]]: at most {MAX_COMMANDS}"));
        }
        let name = table.required("name", parsed::<ScriptName>, problems);
        let line = table.required("command", text(line), problems);
        let user = user(&mut table, default_user, problems);
        let environment = environment(&mut table, problems);
        table.finish(problems);
        let (Some(name), Some(line), Some(user)) = (name, line, user) else { continue };
        let command = ShellCommand { line: line.value, user, environment };
        if commands.insert(name.value.clone(), command).is_some() {
            problems.add(
                at,
                format!("[[command]] `{}` appears twice: names must be unique", name.value),
            );
        }
    }
    commands
}

/// Reads `user`, the only way to choose root.
pub(super) fn user(
    table: &mut TableReader<'_>,
    default_user: DefaultUser<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<RunAs> {
    let named = table.optional("user", run_as, problems);
    match default_user {
        _ if table.has("user") => named.map(|user| user.value),
        DefaultUser::Scripts(user) => Some(RunAs::User(user.clone())),
        DefaultUser::Invalid => None,
        DefaultUser::Missing => {
            let title = table.title;
            problems.add(
                table.at,
                format!("{title} needs `user`, such as \"root\", or [scripts] with a default user"),
            );
            None
        }
    }
}

/// Reads `like_keepalived` and `group`.
pub(super) fn environment(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Environment {
    let is_like_keepalived = table.with_default("like_keepalived", boolean, false, problems);
    let group = table.optional("group", text(group), problems);
    if is_like_keepalived == Some(true) {
        return Environment::Keepalived { group: group.map(|group| group.value) };
    }
    if let Some(group) = group {
        problems.add(group.at, "`group` needs `like_keepalived = true`");
    }
    Environment::Agent
}

fn group(name: &str) -> Decoded<String> {
    let invalid = || format!("`{}` is not a valid group name", clip(name));
    is_account_name(name).then(|| name.to_owned()).ok_or_else(invalid)
}

/// Errors do not quote the line, which may hold a password.
pub(super) fn line(text: &str) -> Decoded<String> {
    // The shell would take the carriage return for part of the last word.
    let text = text.replace("\r\n", "\n");
    if text.trim().is_empty() {
        Err("the command is empty".to_owned())
    } else if text.len() > MAX_LINE_BYTES {
        Err(format!("a command has at most {MAX_LINE_BYTES} bytes: put it into a script"))
    } else if text.chars().any(|c| c.is_control() && !matches!(c, '\n' | '\t')) {
        Err("the command has a control character: use single quotes to keep backslashes".to_owned())
    } else {
        Ok(text)
    }
}
