//! Finds and checks the files that a shell line runs: each command's program, the interpreter in
//! its `#!` line, the script of an interpreter, and the command behind a wrapper such as `timeout`.
//!
//! Other arguments are data. Checking them too would refuse `test -e /run/app/ready`, and would let
//! the owner of such a file stop the command.

use super::{
    Exposure, Writers,
    commands::{self, UNKNOWN, UnquotedCommand, VARIABLE},
};
use crate::{
    io::plain_file,
    shell::{Runner, Syntax},
};
use std::{
    collections::BTreeMap,
    io::Read,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// Words that may precede a command.
const KEYWORDS: &str = "! { if then elif else while until do";
/// Commands of the shell that run no file.
const BUILT_IN: &str = ": [ [[ } case done echo esac exit false fi kill printf read set test true";
/// These take their script file behind an option.
const FILTERS: &str = "awk gawk mawk sed make java";
/// The kernel reads this much of a `#!` line.
const MAX_HEADER_BYTES: u64 = 256;
/// The limit on commands within commands, which also ends a loop of interpreters.
const MAX_DEPTH: usize = 16;
/// The limit on the text that variables add to a word.
const MAX_VALUE_BYTES: usize = 4096;

/// Checks the line in both syntaxes. The basic one also finds the programs in text that looks like
/// data. That of bash finds those behind such text, as after a here-document with an apostrophe.
pub(super) fn check(writers: Writers, line: &str, search_path: &str) -> Result<(), Exposure> {
    writers.check_file(Path::new("/bin/sh"))?;
    let safe_path = writers.safe_part(search_path);
    for syntax in [Syntax::Basic, Syntax::Bash] {
        let mut shell = Shell {
            writers,
            syntax,
            search_path,
            variables: [("PATH".to_owned(), safe_path.clone())].into(),
            loops: BTreeMap::new(),
            directory: PathBuf::from("/"),
            piped: Vec::new(),
            depth: 0,
        };
        shell.line(line)?;
    }
    Ok(())
}

fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|listed| listed == word)
}

fn assignment(word: &str) -> Option<(&str, &str)> {
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    word.split_once('=').filter(|(name, _)| !name.is_empty() && is_name(name))
}

/// Returns true for a group of short options that has one of `letters`.
fn has_option(word: &str, letters: &[char]) -> bool {
    let group = word.strip_prefix('-').filter(|group| group.chars().all(char::is_alphanumeric));
    group.is_some_and(|group| group.contains(letters))
}

/// What the line has set up so far.
struct Shell<'a> {
    writers: Writers,
    syntax: Syntax,
    /// Includes the directories that `PATH` lacks.
    search_path: &'a str,
    variables: BTreeMap<String, String>,
    /// The values of each `for` loop's variable.
    loops: BTreeMap<String, Vec<String>>,
    directory: PathBuf,
    /// The files that the current command may get as its input.
    piped: Vec<String>,
    depth: usize,
}

impl Shell<'_> {
    fn line(&mut self, line: &str) -> Result<(), Exposure> {
        for command in commands::split(line, self.syntax) {
            let mut used = command.words.iter().flat_map(|word| word.split(VARIABLE).skip(1));
            let Some((name, values)) = used.find_map(|name| self.loops.get_key_value(name)) else {
                self.simple(&command)?;
                continue;
            };
            let name = name.clone();
            for value in values.clone() {
                self.variables.insert(name.clone(), value);
                self.simple(&command)?;
            }
        }
        Ok(())
    }

    fn simple(
        &mut self,
        UnquotedCommand { words, input }: &UnquotedCommand,
    ) -> Result<(), Exposure> {
        let words: Vec<String> = words.iter().flat_map(|word| self.expand(word)).collect();
        let input = input.as_ref().map_or_default(|word| self.expand(word));
        self.piped.extend(input.iter().cloned());
        self.command(&words)?;
        self.piped.clear();
        if words.first().is_some_and(|name| name.rsplit('/').next() == Some("cat")) {
            self.piped.extend(words.into_iter().skip(1).chain(input));
        }
        Ok(())
    }

    /// Replaces the variables that the line has set. A word that is only a variable is split.
    fn expand(&self, word: &str) -> Vec<String> {
        let parts: Vec<&str> = word.split(VARIABLE).collect();
        let mut text = String::new();
        for (index, part) in parts.iter().enumerate() {
            match self.variables.get(*part) {
                _ if index % 2 == 0 => text.push_str(part),
                Some(value) if text.len() < MAX_VALUE_BYTES => text.push_str(value),
                Some(_) | None => match part.split_once(":-").filter(|_| text.is_empty()) {
                    Some((name, default)) => {
                        text.push_str(self.variables.get(name).map_or(default, String::as_str));
                    }
                    None => text.push(UNKNOWN),
                },
            }
        }
        match parts[..] {
            ["", _, ""] => text.split_whitespace().map(str::to_owned).collect(),
            _ => vec![text],
        }
    }

    fn command(&mut self, words: &[String]) -> Result<(), Exposure> {
        if self.depth == MAX_DEPTH {
            let path = words.first().map_or_default(PathBuf::from);
            return Err(Exposure::Unknown { path, reason: "commands nest too deeply".to_owned() });
        }
        let is_prefix = |word: &&String| is_in(KEYWORDS, word) || assignment(word).is_some();
        let (prefix, words) = words.split_at(words.iter().take_while(is_prefix).count());
        self.assign(prefix);
        let Some((name, args)) = words.split_first() else { return Ok(()) };
        self.depth += 1;
        let checked = self.named(name, args);
        self.depth -= 1;
        checked
    }

    fn assign(&mut self, words: &[String]) {
        for (name, value) in words.iter().filter_map(|word| assignment(word)) {
            self.variables.insert(name.to_owned(), value.to_owned());
        }
    }

    fn named(&mut self, name: &str, args: &[String]) -> Result<(), Exposure> {
        match (name, args) {
            ("cd", [.., directory]) => self.directory.push(directory),
            ("export" | "readonly" | "local", _) => self.assign(args),
            ("for", [name, _, values @ ..]) => {
                self.loops.insert(name.clone(), values.to_vec());
            }
            ("eval", _) => self.line(&args.join(" "))?,
            ("trap", [action, ..]) => self.line(action)?,
            _ if is_in(BUILT_IN, name) => {}
            _ => {
                if let Some(program) = self.find(name)? {
                    self.interpreter_of(&program)?;
                }
                let file = name.rsplit('/').next().unwrap_or(name);
                self.arguments(file, args)?;
            }
        }
        Ok(())
    }

    fn arguments(&mut self, name: &str, args: &[String]) -> Result<(), Exposure> {
        match Runner::from_name(name) {
            Some(Runner::Shell | Runner::Source) => self.script(args, None),
            Some(Runner::Interpreter { inline_options }) => self.script(args, Some(inline_options)),
            // A shell such as dash lacks `builtin`, so the command behind it sets no variable.
            Some(Runner::Wrapper { .. }) if name == "builtin" && self.syntax == Syntax::Basic => {
                Ok(())
            }
            Some(Runner::Wrapper { is_local: true, .. }) => self.wrapped(name, args),
            Some(Runner::Wrapper { is_local: false, .. }) => Ok(()),
            None => self.tool_arguments(name, args),
        }
    }

    /// Checks the arguments of the tools that run code in a way of their own.
    fn tool_arguments(&mut self, name: &str, args: &[String]) -> Result<(), Exposure> {
        match name {
            _ if is_in(FILTERS, name) => {
                let mut files =
                    args.array_windows().filter(|[flag, _]| is_in("-f --file -jar", flag));
                files.try_for_each(|[_, file]| self.file(file))
            }
            "run-parts" => {
                let mut operands = args.iter().filter(|word| !word.starts_with('-'));
                operands.try_for_each(|directory| self.file(&format!("{directory}/*")))
            }
            "find" => {
                let mut starts = (0..args.len()).filter(|at| is_in("-exec -execdir", &args[*at]));
                starts.try_for_each(|at| self.command(&args[at + 1..]))
            }
            // `ip netns exec NAME COMMAND` and `ip vrf exec NAME COMMAND`
            "ip" => match args.iter().position(|word| word == "exec") {
                Some(at) => self.command(args.get(at + 2..).unwrap_or_default()),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Checks a path. An unknown part of it may be any name, and an unknown start any file at all.
    fn file(&self, word: &str) -> Result<(), Exposure> {
        if word.starts_with(UNKNOWN) {
            return Ok(());
        }
        if word.starts_with('~') {
            let reason = "write the home directory out".to_owned();
            return Err(Exposure::Unknown { path: word.into(), reason });
        }
        let path = self.directory.join(word);
        let mut pattern: Vec<char> = path.to_string_lossy().replace(UNKNOWN, "*").chars().collect();
        pattern.dedup_by(|one, other| *one == '*' && *other == '*');
        self.writers.check_pattern(Path::new(&String::from_iter(pattern)))?;
        // Quotes may have made the wildcards plain text.
        if word.contains('[') && !word.contains(UNKNOWN) {
            self.writers.check_file(&path)?;
        }
        Ok(())
    }

    /// Checks the program of that name, and returns it if it exists.
    fn find(&self, name: &str) -> Result<Option<PathBuf>, Exposure> {
        let is_program = |path: &Path| {
            let found = path.metadata();
            found.is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
        };
        if name.contains('/') {
            self.file(name)?;
            return Ok(Some(self.directory.join(name)).filter(|path| is_program(path)));
        }
        if name.is_empty() || name.contains([UNKNOWN, '*', '?']) {
            return Ok(None);
        }
        for directory in self.variables.get("PATH").map_or("", String::as_str).split(':') {
            let candidate = Path::new(directory).join(name);
            self.file(&candidate.to_string_lossy())?;
            let candidate = self.directory.join(candidate);
            if is_program(&candidate) {
                return Ok(Some(candidate));
            }
        }
        // The shell would only say "not found" for a program in a directory that `PATH` lacks.
        for directory in self.search_path.split(':').map(Path::new) {
            if is_program(&directory.join(name)) {
                self.writers.check_directory(directory)?;
            }
        }
        Ok(None)
    }

    fn interpreter_of(&mut self, program: &Path) -> Result<(), Exposure> {
        let mut header = Vec::new();
        // The check of an unreadable program is repeated by root, before it runs.
        let _ = plain_file::open(program)
            .and_then(|file| file.take(MAX_HEADER_BYTES).read_to_end(&mut header));
        let Some(header) = header.strip_prefix(b"#!") else { return Ok(()) };
        let header = String::from_utf8_lossy(header);
        let words = header.lines().next().unwrap_or_default().split_whitespace().map(str::to_owned);
        let words: Vec<String> = words.chain([program.to_string_lossy().into_owned()]).collect();
        self.command(&words)
    }

    /// Checks what an interpreter runs: a line behind `-c`, a file, or its input. `inline` has the
    /// options for code in another language, and is `None` for a shell.
    fn script(&mut self, args: &[String], inline: Option<&[char]>) -> Result<(), Exposure> {
        let is_shell = inline.is_none();
        for (index, word) in args.iter().enumerate() {
            let rest = &args[index + 1..];
            if is_shell && has_option(word, &['c']) {
                let line = rest.iter().find(|word| !word.starts_with('-'));
                return line.map_or(Ok(()), |line| self.line(line));
            }
            // A longer word is an option with its value attached, such as `-Wignore`.
            if word.len() <= 5 && inline.is_some_and(|letters| has_option(word, letters)) {
                return Ok(());
            }
            if is_shell && word == "-s" {
                break;
            }
            if word.starts_with(['-', '+']) {
                continue;
            }
            // The word may also be the value of an option, as in `-o pipefail` or `-I DIRECTORY`.
            self.file(word)?;
            let path = self.directory.join(word);
            if path.is_file() || word.contains(['/', UNKNOWN]) && !path.is_dir() {
                return Ok(());
            }
            // Shells search `PATH` for a script too.
            if is_shell && !word.contains('/') && self.find(word)?.is_some() {
                return Ok(());
            }
        }
        self.piped.iter().try_for_each(|word| self.file(word))
    }

    /// Checks the command behind a wrapper. The wrapper's options are not known one by one, so the
    /// command starts at the first operand that names a program.
    fn wrapped(&mut self, wrapper: &str, args: &[String]) -> Result<(), Exposure> {
        let only_looks_up =
            wrapper == "command" && args.first().is_some_and(|word| has_option(word, &['v', 'V']));
        if only_looks_up {
            return Ok(());
        }
        let mut expects_lock_file = wrapper == "flock";
        for (index, word) in args.iter().enumerate() {
            let rest = &args[index..];
            match WrapperArgument::classify(wrapper, args, index) {
                WrapperArgument::OtherUser => return Ok(()),
                WrapperArgument::Line => return self.line(&rest.join(" ")),
                WrapperArgument::Setting => {}
                WrapperArgument::Assignment => self.assign(&rest[..1]),
                WrapperArgument::Operand if expects_lock_file => expects_lock_file = false,
                WrapperArgument::Operand if self.names_directory(word) => {
                    // `env -C DIRECTORY`
                    if wrapper == "env" {
                        self.directory.push(word);
                    }
                }
                WrapperArgument::Operand if self.names_program(word)? => return self.command(rest),
                // The value of an option, as in `timeout -s KILL`.
                WrapperArgument::Operand => {}
            }
        }
        Ok(())
    }

    fn names_directory(&self, word: &str) -> bool {
        word.contains('/') && self.directory.join(word).is_dir()
    }

    /// A path counts even if it is missing, since another user might create it.
    fn names_program(&self, word: &str) -> Result<bool, Exposure> {
        Ok(word.contains('/') || is_in(BUILT_IN, word) || self.find(word)?.is_some())
    }
}

/// The meaning of a wrapper's argument, as far as the text shows it.
enum WrapperArgument {
    /// The command does not run as root, as in `sudo -u ann`.
    OtherUser,
    /// The start of a shell line, as in `su -c LINE`.
    Line,
    /// An option or a number, as in `nice -n 5`.
    Setting,
    /// `NAME=VALUE`
    Assignment,
    /// Any other word. It may be the command.
    Operand,
}

impl WrapperArgument {
    fn classify(wrapper: &str, args: &[String], index: usize) -> Self {
        let before = args[..index].last().map_or("", String::as_str);
        let word = &args[index];
        let is_line = match wrapper {
            "flock" | "runuser" | "su" => is_in("-c --command", before),
            "env" => before == "-S",
            _ => false,
        };
        if is_other_user(wrapper, before, word, args) {
            Self::OtherUser
        } else if is_line {
            Self::Line
        } else if word.starts_with('-') || word.parse::<f64>().is_ok() {
            Self::Setting
        } else if assignment(word).is_some() {
            Self::Assignment
        } else {
            Self::Operand
        }
    }
}

/// Returns true if `word` makes a wrapper run its command as another user than root.
fn is_other_user(wrapper: &str, before: &str, word: &str, args: &[String]) -> bool {
    let is_option = |option: &str| match wrapper {
        "sudo" | "doas" | "runuser" => {
            option == "--user" || has_option(option, &['u']) && option.ends_with('u')
        }
        "setpriv" => option == "--reuid",
        "systemd-run" => option == "--uid",
        "daemonize" => option == "-u",
        _ => false,
    };
    let is_other = |user: &str| !is_in("root 0 #0", user);
    let is_su = wrapper == "su" || wrapper == "runuser" && !args.iter().any(|it| it == "-u");
    match word.split_once('=') {
        Some((option, user)) if is_option(option) => is_other(user),
        _ if is_option(before) => is_other(word),
        // The user of su(1) is its first operand, which may follow the command.
        _ if is_su => {
            let is_value =
                |at: usize| at > 0 && is_in("-c -s -g -G --command --shell", &args[at - 1]);
            let user = (0..args.len()).find(|at| !args[*at].starts_with('-') && !is_value(*at));
            user.is_some_and(|at| is_other(&args[at]))
        }
        _ => false,
    }
}
