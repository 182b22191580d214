//! Turns keepalived's script lines into command lines for `/bin/sh`.
//!
//! keepalived 2 splits a line into words and runs it without a shell, so each word is quoted. Lines
//! that only make sense to a shell were written for keepalived 1, which used one, and stay as they
//! are.

use super::{node::Node, words::quoted_words};
use crate::{
    Files, Options,
    command::{self, Command, ROOT},
};
use std::path::Path;

/// Words that authors put behind an unquoted script as its argument.
const STATES: [&str; 9] =
    ["master", "backup", "slave", "fault", "stop", "start", "restart", "up", "down"];

/// Without `script_user`, keepalived runs scripts as keepalived_script if that user exists.
pub(super) fn default_user(options: &Options, files: &dyn Files) -> &'static str {
    let passwd = options.root.as_deref().unwrap_or(Path::new("/")).join("etc/passwd");
    let passwd = files.read(&passwd).unwrap_or_default();
    let mut users = passwd.split(|byte| *byte == b'\n');
    if users.any(|line| line.starts_with(b"keepalived_script:")) {
        "keepalived_script"
    } else {
        ROOT
    }
}

/// Reads `notify_master COMMAND [USER [GROUP]]` and the like. With `passes_arguments`, the command
/// gets the hook's arguments after its own.
pub(super) fn notification(
    node: Node<'_>,
    default_user: &str,
    passes_arguments: bool,
) -> Option<Command> {
    let (line, rest) = split(node)?;
    let user = rest.first().map_or(default_user, String::as_str);
    if !rest.is_empty() && (STATES.contains(&user.to_ascii_lowercase().as_str()) || !is_user(user))
    {
        node.ignore(format!(
            "keepalived takes `{user}` for a user name, and skips the line without such a user. If \
             it is an argument, quote the whole command"
        ));
        return None;
    }
    if rest.len() > 1 && rest[1] != user {
        node.change("the command runs with its user's own group");
    }
    command(node, &line, user, passes_arguments)
}

/// Reads `script COMMAND` or `misc_path COMMAND`, and the `user` in the same block.
pub(super) fn probe(block: Node<'_>, keyword: &'static str, default_user: &str) -> Option<Command> {
    let user = block.word("user").map_or(default_user, |user| user.value);
    let node = block.last(keyword)?;
    let (line, rest) = split(node)?;
    if !rest.is_empty() {
        node.change("as in keepalived, the words after the first are dropped: they need quotes");
    }
    command(node, &line, user, false)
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

fn is_user(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && word.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c))
}

fn command(node: Node<'_>, line: &str, user: &str, passes_arguments: bool) -> Option<Command> {
    let Some(words) = quoted_words(line).filter(|words| !words.is_empty()) else {
        node.ignore("the command is empty, or its quotes do not pair");
        return None;
    };
    let arguments = if passes_arguments { " \"$@\"" } else { "" };
    let bare = without_quoted_text(line);
    let line = if needs_shell(&bare) {
        if !bare.starts_with('<') {
            node.change("a shell runs this line, as in keepalived 1; keepalived 2 uses none");
        }
        let line = format!("{}{arguments}", line.trim());
        match needs_bash(&bare) {
            true if passes_arguments => format!("bash -c {} bash \"$@\"", command::quote(&line)),
            true => format!("bash -c {}", command::quote(&line)),
            false => line,
        }
    } else {
        format!("{}{arguments}", command::join(&words))
    };
    if user != ROOT {
        node.change(format!(
            "it runs as {user}, who must exist, in the agent's sandbox: the file system is \
             read-only, without home directories"
        ));
    }
    Some(Command { line, user: user.to_owned() })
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

/// An operator inside a word, as in `a->b`, is taken as text.
fn needs_shell(bare: &str) -> bool {
    let is_syntax = |word: &str| {
        let operator = word.trim_start_matches(['1', '2']);
        operator.starts_with(['|', '&', '<', '>'])
            || word.ends_with(';')
            || word.contains(['`', '|'])
            || ["$(", "&&", ">/"].iter().any(|mark| word.contains(mark))
    };
    bare.starts_with("[[") || bare.split_whitespace().any(is_syntax)
}

/// These work where `/bin/sh` is bash, as on the systems that most such lines were written for.
fn needs_bash(bare: &str) -> bool {
    ["[[", "&>", ">& ", "/dev/tcp/", "/dev/udp/", " == "].iter().any(|mark| bare.contains(mark))
}
