//! The scripts that agent.toml uses for something else than health checks.
//!
//! Whoever may change the cluster file chooses a check's script and arguments. That right does
//! not extend to a script that moves an address.

use lvs_config::AgentConfig;
use lvs_model::{EventReceiver, MoveReceiver, ScriptName, TrackKind};
use std::path::{Path, PathBuf};

#[derive(Debug, Default)]
pub(crate) struct Reserved {
    of_notify: Vec<ScriptName>,
    /// Each with its arguments.
    of_tracks: Vec<(ScriptName, Vec<String>)>,
    /// The absolute paths in the command lines of hooks and tracks, and in tracks' arguments.
    paths: Vec<PathBuf>,
}

impl Reserved {
    pub fn by(config: &AgentConfig) -> Self {
        let of_events = config.notify.iter().filter_map(|target| match &target.receiver {
            EventReceiver::Script(script) => Some(script.clone()),
            EventReceiver::Webhook(_) | EventReceiver::Email(_) => None,
        });
        let of_moves = config.moves.iter().filter_map(|target| match &target.receiver {
            MoveReceiver::Script(script, _) => Some(script.clone()),
            MoveReceiver::Fifo(..) => None,
        });
        let hooks = config.hooks.iter().flat_map(|hook| hook.commands.values());
        let mut texts: Vec<&String> = hooks.map(|command| &command.line).collect();
        let mut of_tracks = Vec::new();
        for track in &config.tracks {
            if let TrackKind::Script { script, args } = &track.kind {
                of_tracks.push((script.clone(), args.clone()));
                texts.extend(args);
            } else if let TrackKind::Command(command) = &track.kind {
                texts.push(&command.line);
            }
        }
        // Also finds a path inside a word, as in `--token-file=/a` and `-H @/a`.
        let is_boundary = |it: char| it.is_whitespace() || "'\"`=@<>|&;()".contains(it);
        let words = texts.into_iter().flat_map(|text| text.split(is_boundary));
        let paths = words.filter(|word| word.starts_with('/')).map(PathBuf::from).collect();
        Self { of_notify: of_events.chain(of_moves).collect(), of_tracks, paths }
    }

    /// Checks that a health check may run `script`, which is `file`. It may repeat a track's run.
    pub fn admit(&self, script: &ScriptName, file: &Path, args: &[String]) -> Result<(), String> {
        let mut tracks = self.of_tracks.iter().filter(|(name, _)| name == script).peekable();
        let purpose = if self.of_notify.contains(script) {
            "[[notify]]"
        } else if self.paths.iter().any(|path| path == file) {
            "a hook or track"
        } else if tracks.peek().is_some() && tracks.all(|(_, own)| own != args) {
            "a track with other arguments"
        } else {
            return Ok(());
        };
        Err(format!("agent.toml uses {script} for {purpose}: give the check a script of its own"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_cannot_run_a_script_with_another_purpose() {
        let text = "roles = ['director']\naddress = '10.0.0.11'\nscripts = { user = 'nobody' }\n\
             notify = [{ script = 'page' }, { move_script = 'move' }]\n\
             track = [{ name = 'a', type = 'script', script = 'disk', args = ['var'] }, \
             { name = 'b', type = 'command', command = 'true;/checks/fence now' }]";
        let reserved = Reserved::by(&AgentConfig::parse("a", text, "d1").unwrap());
        let admits = |name: &str, arg: &str| {
            let file = Path::new("/checks").join(name);
            reserved.admit(&name.parse().unwrap(), &file, &[arg.to_owned()]).is_ok()
        };
        assert_eq!(["page", "move", "disk", "fence"].map(|name| admits(name, "x")), [false; 4]);
        assert!(admits("disk", "var") && admits("web", "x"));
    }
}
