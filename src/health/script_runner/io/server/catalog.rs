//! The scripts and command lines that one runner may start, according to its own copy of
//! agent.toml.

use super::{account::Account, child::Launch, directory::ScriptDirectory, error::RunnerError};
use crate::script_runner::messages::{Program, SCRIPTS_DISABLED, ScriptRequest};
use lvs_model::{CommandId, Resource, RunAs, config::AgentConfig};
use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{self, Path},
};

const SHELL: &str = "/bin/sh";
const UNKNOWN_COMMAND: &str = "agent.toml has changed since the agent started: restart the agent";

#[derive(Debug, Default)]
pub struct Catalog {
    /// The script directory, and the user of its scripts.
    pub scripts: Option<(Account, ScriptDirectory)>,
    /// Each command line with its user; `None` for root.
    pub commands: BTreeMap<CommandId, (String, Option<Account>)>,
    /// Their units are stopped if the agent dies.
    pub resources: Vec<Resource>,
}

impl Catalog {
    /// The scripts, and the commands of users other than root.
    ///
    /// # Errors
    /// There are none, or a user does not exist.
    pub fn unprivileged(config: &AgentConfig) -> Result<Self, RunnerError> {
        if !config.needs_script_runner() {
            return Err(RunnerError::NotConfigured);
        }
        let mut catalog = Self::default();
        if let Some(scripts) = &config.scripts {
            let directory = ScriptDirectory::new(&scripts.directory);
            catalog.scripts = Some((Account::look_up(&scripts.user)?, directory));
        }
        for command in config.shell_commands() {
            if let RunAs::User(user) = &command.user {
                let account = Account::look_up(user)?;
                catalog.commands.insert(command.id(), (command.line, Some(account)));
            }
        }
        Ok(catalog)
    }

    /// The commands of root. `file` is the source of `config`.
    ///
    /// # Errors
    /// There are none, or another user could have written them.
    pub fn root(config: &AgentConfig, file: &Path) -> Result<Self, RunnerError> {
        if !config.needs_root_runner() {
            return Err(RunnerError::NoRootCommands(file.to_owned()));
        }
        check_only_root_writes(file).map_err(RunnerError::Untrusted)?;
        let commands = config.shell_commands().filter(|command| command.user == RunAs::Root);
        Ok(Self {
            scripts: None,
            commands: commands.map(|command| (command.id(), (command.line, None))).collect(),
            resources: config.resources.clone(),
        })
    }

    /// Resolves a request.
    ///
    /// # Errors
    /// The reason why this runner cannot run it.
    pub fn find(&self, request: &ScriptRequest) -> Result<Launch<'_>, String> {
        match &request.program {
            Program::Script(script) => {
                let (user, directory) = self.scripts.as_ref().ok_or(SCRIPTS_DISABLED)?;
                let file = directory.find(script, user)?;
                Ok(Launch { file, args: request.args.clone(), user: Some(user) })
            }
            Program::Command(id) => {
                let (line, user) = self.commands.get(id).ok_or(UNKNOWN_COMMAND)?;
                // The word after the line becomes `$0`.
                let mut args = vec!["-c".to_owned(), line.clone(), "sh".to_owned()];
                args.extend(request.subject.command_args());
                Ok(Launch { file: SHELL.into(), args, user: user.as_ref() })
            }
        }
    }
}

/// Checks the file and every directory above it, both as named and with symbolic links resolved.
fn check_only_root_writes(file: &Path) -> Result<(), String> {
    let unreadable = |error| format!("cannot access {}: {error}", file.display());
    let paths =
        [path::absolute(file).map_err(unreadable)?, fs::canonicalize(file).map_err(unreadable)?];
    for path in paths.iter().flat_map(|path| path.ancestors()) {
        let found = fs::symlink_metadata(path).map_err(unreadable)?;
        // In a sticky directory, only its owner can replace an entry.
        let is_protected = found.is_symlink() || found.is_dir() && found.mode() & 0o1000 != 0;
        if found.uid() != 0 {
            return Err(format!(
                "{} belongs to user {}: chown root it",
                path.display(),
                found.uid()
            ));
        }
        if found.mode() & 0o022 != 0 && !is_protected {
            return Err(format!("{} is writable by other users: chmod go-w it", path.display()));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::script_runner::messages::{RunId, ScriptSubject};
    use lvs_base::io::scratch::Scratch;
    use std::{os::unix::fs::PermissionsExt, time::Duration};

    #[test]
    fn file_that_others_can_write_is_refused() {
        let scratch = Scratch::new();
        let file = scratch.path().join("agent.toml");
        fs::write(&file, "").unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o666)).unwrap();
        assert!(check_only_root_writes(&file).unwrap_err().starts_with(file.to_str().unwrap()));
        assert_eq!(check_only_root_writes(Path::new("/etc/passwd")), Ok(()));
    }

    #[test]
    fn each_runner_knows_only_its_own_commands() {
        let text = "roles = ['director']\naddress = '10.0.0.11'\ncommand = [\
             { name = 'a', command = 'id', user = 'root' }, \
             { name = 'b', command = 'id', user = 'nobody' }]";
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
        assert_eq!(known(Catalog::unprivileged(&config).unwrap()), [false, true]);
        assert_eq!(known(Catalog::root(&config, Path::new("/etc/passwd")).unwrap()), [true, false]);
    }
}
