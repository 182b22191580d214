//! Finds out whether a new worker is enough to load an edited agent.toml. The VIPs then stay, and so
//! do the connections that end on this node.

use super::{super::processes::Process, preflight::config_path};
use lvs_base::io::runner_channel::{ROOT_RUNNER_FD, RUNNER_FD};
use lvs_model::config::{AgentConfig, load_agent};
use lvs_vip::guard::runner::ROOT_SOCKET;
use std::{
    collections::BTreeMap,
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    path::Path,
};

/// A variable for the environment of a guard's workers. Its value is a digest of the settings that
/// the guard and the runners read only at their start, and is comparable only within one build.
pub fn guard_settings(config: &AgentConfig) -> (&'static str, String) {
    // Only keys that are known to be loaded with each worker are left out.
    let fixed = AgentConfig {
        api_listen: None,
        http: None,
        scripts: None,
        commands: BTreeMap::new(),
        hooks: Vec::new(),
        tracks: Vec::new(),
        notify: Vec::new(),
        moves: Vec::new(),
        ..config.clone()
    };
    let mut hasher = DefaultHasher::new();
    format!("{fixed:?}").hash(&mut hasher);
    ("LVS_AGENT_GUARD_SETTINGS", format!("{:x}", hasher.finish()))
}

/// Whether agent.toml was edited since the worker `pid` started, and its guard has both this
/// program and the present settings. `None` if that cannot be told.
pub(super) fn is_edit_for_worker(pid: u32) -> Option<bool> {
    let worker = Process::read(pid)?;
    let file = config_path(&worker)?;
    let config = load_agent(&file).ok()?;
    let modified = |path: &Path| fs::metadata(path).and_then(|of| of.modified()).ok();
    // Each worker creates the socket anew.
    let is_edited = modified(&file)? > modified(&config.socket)?;
    // The link to a program that has been replaced ends in "(deleted)".
    let is_current = Process::read(worker.parent)?.link("exe")? == std::env::current_exe().ok()?;
    Some(is_edited && is_current && guard_fits(&config, &worker.strings("environ")))
}

/// Whether the guard that gave a worker this `environment` has the settings of `config`, and has or
/// can get its runners.
fn guard_fits(config: &AgentConfig, environment: &[String]) -> bool {
    let value =
        |name: &str| environment.iter().find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    let (name, digest) = guard_settings(config);
    value(name) == Some(&digest)
        && (!config.needs_script_runner() || value(RUNNER_FD).is_some())
        && (!config.needs_root_runner() || value(ROOT_RUNNER_FD).or(value(ROOT_SOCKET)).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a guard with this environment variable can stay after `added` is added to its file.
    fn fits(added: &str, variable: &str) -> bool {
        let parse = |more| {
            let text = format!("roles = ['director']\naddress = '192.0.2.11'\n{more}");
            AgentConfig::parse("a", &text, "d1").unwrap()
        };
        let (name, digest) = guard_settings(&parse(""));
        guard_fits(&parse(added), &[format!("{name}={digest}"), format!("{variable}=3")])
    }

    #[test]
    fn guard_stays_unless_it_lacks_a_setting_or_a_runner() {
        let hook = |user| format!("[[hook]]\nvip = 'web'\nuser = '{user}'\non_master = 'true'");
        assert!(fits("[[track]]\nname = 'a'\ntype = 'tcp'\nport = 80", "OTHER"));
        assert!(!fits("log = 'debug'", "OTHER"));
        for (variable, is_for_root) in
            [(ROOT_RUNNER_FD, true), (ROOT_SOCKET, true), (RUNNER_FD, false)]
        {
            assert_eq!(fits(&hook("root"), variable), is_for_root, "{variable}");
            assert_eq!(fits(&hook("nobody"), variable), !is_for_root, "{variable}");
        }
    }
}
