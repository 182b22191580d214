//! Handles an existing agent.toml: decides whether to replace it, backs it up and replaces it.

use crate::{CommandFailure, Exit};
use lvs_base::{errors::with_sources, io::durable, text::decode};
use lvs_config::{
    AgentConfig, LoadError,
    agent_file::{AgentFile, FileOrigin, TEMPLATE, keys},
    load_agent, read_agent,
};
use std::{
    fs,
    io::ErrorKind,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};
use time::{OffsetDateTime, macros::format_description};

/// The agent.toml found on disk.
pub(super) struct ExistingFile {
    /// The raw bytes, so that the backup keeps the encoding.
    bytes: Vec<u8>,
    /// `None` if there was no file.
    text: Option<String>,
    /// The parsed file, if it is valid.
    pub(super) config: Option<AgentConfig>,
}

/// A planned replacement of the file.
pub(super) struct FileReplacement {
    /// The backup path. `None` if there is nothing worth keeping.
    pub(super) backup: Option<PathBuf>,
}

impl ExistingFile {
    pub(super) fn read(path: &Path) -> Result<Self, CommandFailure> {
        match read_agent(path) {
            Ok(bytes) => Ok(Self {
                config: load_agent(path).ok(),
                text: Some(decode(&bytes).content),
                bytes,
            }),
            Err(LoadError::Missing { .. }) => {
                Ok(Self { bytes: Vec::new(), text: None, config: None })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Plans the replacement. Returns `None` if the file already has the wanted settings. A
    /// hand-edited file is replaced only with `force`.
    pub(super) fn change(
        &self,
        path: &Path,
        wanted: &AgentFile,
        force: bool,
    ) -> Result<Option<FileReplacement>, CommandFailure> {
        let Some(text) = &self.text else { return Ok(Some(FileReplacement { backup: None })) };
        let origin = FileOrigin::detect(text);
        let is_up_to_date =
            self.config.as_ref().is_some_and(|config| wanted.is_satisfied_by(config));
        if is_up_to_date && !(force && origin == FileOrigin::Edited) {
            return Ok(None);
        }
        if origin == FileOrigin::Edited && !force {
            return Err(hand_edited_error(path, wanted));
        }
        Ok(Some(FileReplacement { backup: (text != TEMPLATE).then(|| backup_path(path)) }))
    }

    /// Returns a warning if the old file set keys that the new one does not.
    pub(super) fn dropped_keys(&self, new: &str, change: &FileReplacement) -> Option<String> {
        let backup = change.backup.as_ref()?;
        let former = keys(self.text.as_ref()?)?;
        let now = keys(new)?;
        let dropped_keys: Vec<&str> = former.difference(&now).map(String::as_str).collect();
        let kept = backup.display();
        (!dropped_keys.is_empty()).then(|| {
            format!(
                "the previous file also set {}, which the new one omits: see {kept}",
                dropped_keys.join(", ")
            )
        })
    }

    /// Writes the backup and the new file.
    pub(super) fn replace(
        &self,
        path: &Path,
        text: &str,
        change: &FileReplacement,
    ) -> Result<(), CommandFailure> {
        let failed = |line: String| {
            let mut failure = CommandFailure::new(Exit::Failed, line);
            if !rustix::process::geteuid().is_root() {
                failure.lines.push("run it as root".to_owned());
            }
            failure
        };
        create_parent_dir(path).map_err(|error| {
            failed(format!("cannot create the directory for {}: {error}", path.display()))
        })?;
        if let Some(backup) = &change.backup {
            durable::write(backup, &self.bytes).map_err(|fault| failed(with_sources(&fault)))?;
        }
        // If the path is a symlink, replace its target.
        let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        // It may come to hold a receiver's token.
        durable::write(&target, text.as_bytes()).map_err(|fault| failed(with_sources(&fault)))
    }
}

/// Creates the world-readable parent directory if it is missing.
fn create_parent_dir(path: &Path) -> std::io::Result<()> {
    let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty() && !dir.exists()) else {
        return Ok(());
    };
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
    durable::sync_parent(dir)
}

fn hand_edited_error(path: &Path, wanted: &AgentFile) -> CommandFailure {
    let lines = wanted.text();
    let settings = lines
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(|line| format!("  {line}"));
    let mut lines = vec![format!(
        "{} was edited by hand and has not been changed. Either add these settings to it:",
        path.display()
    )];
    lines.extend(settings);
    lines.push(
        "and run `systemctl restart lvs-agent`, or pass --force to replace it and keep a backup"
            .to_owned(),
    );
    CommandFailure { exit: Exit::Refused, lines }
}

/// Returns an unused backup path: the UTC time, plus a counter if needed.
fn backup_path(path: &Path) -> PathBuf {
    let suffix = format_description!(".bak-[year][month][day]-[hour][minute][second]");
    let mut name = path.as_os_str().to_owned();
    name.push(OffsetDateTime::now_utc().format(suffix).expect("a time has all of these parts"));
    let numbered = |number: u32| {
        let mut name = name.clone();
        if number > 0 {
            name.push(format!("-{number}"));
        }
        PathBuf::from(name)
    };
    let taken = |name: &PathBuf| {
        !fs::symlink_metadata(name).is_err_and(|error| error.kind() == ErrorKind::NotFound)
    };
    (0..1000).map(numbered).find(|name| !taken(name)).unwrap_or_else(|| numbered(1000))
}
