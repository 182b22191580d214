//! The scripts and command lines that one runner may start, according to its own copy of
//! agent.toml.

use super::{account::Account, child::Launch, directory::ScriptDirectory, error::RunnerError};
use crate::script_runner::{
    messages::{Program, SCRIPTS_DISABLED, ScriptEnd, ScriptRequest, ScriptSubject},
    reserved::Reserved,
};
use lvs_base::{
    io::root_only::{Exposure, SEARCH_PATH, Writers},
    tasks::blocking,
};
use lvs_config::AgentConfig;
use lvs_model::{CommandId, Environment, Resource, RunAs, ShellCommand, Track, TrackKind};
use std::{collections::BTreeMap, path::Path};

const SHELL: &str = "/bin/sh";
const UNKNOWN_COMMAND: &str = "agent.toml has changed since it was loaded: run `lvs-agent reload`";

#[derive(Debug, Default)]
pub struct Catalog {
    /// The script directory, and the user of its scripts.
    pub scripts: Option<(Account, ScriptDirectory)>,
    pub reserved: Reserved,
    pub commands: BTreeMap<CommandId, KnownCommand>,
    /// Their units are stopped if the agent dies.
    pub resources: Vec<Resource>,
}

/// A command whose user has been looked up.
#[derive(Debug)]
pub struct KnownCommand {
    command: ShellCommand,
    /// `None` for root in its own group.
    account: Option<Account>,
}

impl KnownCommand {
    /// # Errors
    /// Its user or group is unusable.
    pub fn look_up(command: ShellCommand) -> Result<(CommandId, Self), RunnerError> {
        let mut account = match &command.user {
            RunAs::Root => None,
            RunAs::User(user) => Some(Account::look_up(user)?),
        };
        if let Environment::Keepalived { group: Some(group) } = &command.environment {
            account = Some(account.unwrap_or_else(Account::root).in_group(group)?);
        }
        Ok((command.id(), Self { command, account }))
    }
}

impl Catalog {
    /// The scripts, and the commands that run inside the sandbox.
    ///
    /// # Errors
    /// A user does not exist.
    pub fn unprivileged(config: &AgentConfig) -> Result<Self, RunnerError> {
        let mut catalog = Self { reserved: Reserved::by(config), ..Self::default() };
        if let Some(scripts) = &config.scripts {
            let directory = ScriptDirectory::new(&scripts.directory);
            catalog.scripts = Some((Account::look_up(&scripts.user)?, directory));
        }
        let commands = config.shell_commands().filter(|command| !command.needs_root_runner());
        catalog.commands = commands.map(KnownCommand::look_up).collect::<Result<_, _>>()?;
        Ok(catalog)
    }

    /// The commands that run outside the sandbox. `file` is the source of `config`.
    ///
    /// # Errors
    /// Another user could have written them, or a user does not exist.
    pub fn root(config: &AgentConfig, file: &Path) -> Result<Self, RunnerError> {
        if !config.needs_root_runner() {
            return Ok(Self::default());
        }
        Writers::Root.check_file(file).map_err(|why| RunnerError::Untrusted(why.to_string()))?;
        let commands = config.shell_commands().filter(ShellCommand::needs_root_runner);
        Ok(Self {
            scripts: None,
            reserved: Reserved::default(),
            commands: commands.map(KnownCommand::look_up).collect::<Result<_, _>>()?,
            resources: config.resources.clone(),
        })
    }

    pub fn is_empty(&self) -> bool {
        self.scripts.is_none() && self.commands.is_empty()
    }

    pub fn knows(&self, program: &Program) -> bool {
        match program {
            Program::Script(_) => self.scripts.is_some(),
            Program::Command(id) => self.commands.contains_key(id),
            Program::Reload => false,
        }
    }

    /// Resolves a request, and checks the programs of a command for root.
    ///
    /// # Errors
    /// The reason why this runner cannot or must not run it.
    pub async fn prepare(&self, request: &ScriptRequest) -> Result<Launch<'_>, ScriptEnd> {
        let mut launch = self.find(request).map_err(ScriptEnd::Unable)?;
        if let Program::Command(id) = &request.program
            && let Some(KnownCommand { command, .. }) = self.commands.get(id)
            && command.user == RunAs::Root
        {
            // A program on a dead network file system must not hold up the other commands.
            let line = command.line.clone();
            let checked = blocking(move || check_for_root(&line)).await;
            launch.search_path = checked.map_err(ScriptEnd::Refused)?;
        }
        Ok(launch)
    }

    /// Resolves a request.
    ///
    /// # Errors
    /// The reason why this runner cannot run it.
    fn find(&self, request: &ScriptRequest) -> Result<Launch<'_>, String> {
        let search_path = SEARCH_PATH.to_owned();
        match &request.program {
            Program::Reload => Err("a reload is not a program".to_owned()),
            Program::Script(script) => {
                let (user, directory) = self.scripts.as_ref().ok_or(SCRIPTS_DISABLED)?;
                let file = directory.find(script, user)?;
                if matches!(request.subject, ScriptSubject::Server { .. }) {
                    self.reserved.admit(script, &file, &request.args)?;
                }
                let args = request.args.clone();
                Ok(Launch { file, args, user: Some(user), search_path, is_like_keepalived: false })
            }
            Program::Command(id) => {
                let KnownCommand { command, account } =
                    self.commands.get(id).ok_or(UNKNOWN_COMMAND)?;
                // The word after the line becomes `$0`.
                let mut args = vec!["-c".to_owned(), command.line.clone(), "sh".to_owned()];
                args.extend(request.subject.command_args());
                Ok(Launch {
                    file: SHELL.into(),
                    args,
                    user: account.as_ref(),
                    search_path,
                    is_like_keepalived: command.is_like_keepalived(),
                })
            }
        }
    }
}

/// Checks the programs of a line for root, and returns its search path. This precedes every run,
/// because owners and modes change.
fn check_for_root(line: &str) -> Result<String, String> {
    let refusal = |exposure| format!("not run as root: {exposure}, or set another `user`");
    Writers::SystemGroups.check_command(line).map_err(refusal)?;
    Ok(Writers::SystemGroups.search_path())
}

/// Checks that both runners would accept `config`, which was read from `file`.
///
/// # Errors
/// A user does not exist, or another user could have written the commands for root.
pub fn check_commands(config: &AgentConfig, file: &Path) -> Result<(), RunnerError> {
    Catalog::unprivileged(config)?;
    Catalog::root(config, file).map(drop)
}

/// Checks that the scripts of the tracks that `edited` adds or changes can run, and all of them if
/// `[scripts]` changes.
///
/// # Errors
/// The first track whose script cannot, with the remedy.
pub fn check_new_track_scripts(loaded: &AgentConfig, edited: &AgentConfig) -> Result<(), String> {
    let Ok(Catalog { scripts: Some((user, directory)), .. }) = Catalog::unprivileged(edited) else {
        return Ok(());
    };
    let is_new =
        |track: &&Track| loaded.scripts != edited.scripts || !loaded.tracks.contains(track);
    for track in edited.tracks.iter().filter(is_new) {
        if let TrackKind::Script { script, .. } = &track.kind {
            directory.find(script, &user).map_err(|why| format!("track {}: {why}", track.name))?;
        }
    }
    Ok(())
}

/// Lists the command lines that the root runner would refuse now, each with the reason.
pub fn refused_commands(config: &AgentConfig) -> BTreeMap<String, Exposure> {
    let is_root = rustix::process::geteuid().is_root();
    let refused = |command: ShellCommand| match Writers::SystemGroups.check_command(&command.line) {
        // Root may be able to read what this user cannot.
        Err(Exposure::Unknown { .. }) if !is_root => None,
        checked => Some((command.line, checked.err()?)),
    };
    config.shell_commands().filter(|it| it.user == RunAs::Root).filter_map(refused).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script_runner::messages::RunId;
    use lvs_base::io::scratch::Scratch;
    use std::{fs, os::unix::fs::PermissionsExt, time::Duration};

    #[test]
    fn file_that_others_can_write_is_refused() {
        let scratch = Scratch::new();
        let file = scratch.path().join("agent.toml");
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        let error = Catalog::root(&root_command("id"), &file).unwrap_err();
        assert!(matches!(error, RunnerError::Untrusted(_)), "{error}");
    }

    fn root_command(line: &str) -> AgentConfig {
        let text = format!(
            "roles = ['director']\naddress = '10.0.0.11'\n\
             command = [{{ name = 'a', command = '{line}', user = 'root' }}]"
        );
        AgentConfig::parse("a", &text, "d1").unwrap()
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn program_is_checked_before_each_run() {
        let scratch = Scratch::new();
        let file = scratch.path().join("hook");
        fs::write(&file, "").unwrap();
        let config = root_command(&format!("true; sh {}", file.display()));
        let catalog = Catalog::root(&config, Path::new("/etc/passwd")).unwrap();
        let request = ScriptRequest {
            id: RunId { life: 0, number: 0 },
            program: Program::Command(config.shell_commands().next().unwrap().id()),
            args: Vec::new(),
            timeout: Duration::ZERO,
            subject: ScriptSubject::Unit,
        };
        for (mode, is_refused) in [(0o755, false), (0o757, true), (0o755, false)] {
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
            let ended = catalog.prepare(&request).await.err();
            assert_eq!(matches!(ended, Some(ScriptEnd::Refused(_))), is_refused, "{ended:?}");
            assert_eq!(refused_commands(&config).len(), usize::from(is_refused));
        }
    }

    #[test]
    fn each_runner_knows_only_its_own_commands() {
        let text = "roles = ['director']\naddress = '10.0.0.11'\ncommand = [\
             { name = 'a', command = 'id', user = 'root' }, \
             { name = 'b', command = 'id', user = 'nobody' }, \
             { name = 'c', command = 'id', user = 'nobody', like_keepalived = true }]";
        let config = AgentConfig::parse("a", text, "d1").unwrap();
        let known = |catalog: Catalog| -> Vec<bool> {
            let request = |id| ScriptRequest {
                id: RunId { life: 0, number: 0 },
                program: Program::Command(id),
                args: Vec::new(),
                timeout: Duration::ZERO,
                subject: ScriptSubject::Unit,
            };
            config
                .commands
                .values()
                .map(|command| catalog.find(&request(command.id())).is_ok())
                .collect()
        };
        assert_eq!(known(Catalog::unprivileged(&config).unwrap()), [false, true, false]);
        assert_eq!(
            known(Catalog::root(&config, Path::new("/etc/passwd")).unwrap()),
            [true, false, true]
        );
    }
}
