//! Loads configuration files from disk, and finds the node's default name and address.

mod own_address;

use super::{
    agent::{AgentConfig, DEFAULT_FILE},
    agent_file, decode_file,
    problem::Problems,
};
use lvs_base::text::Format;
use lvs_model::NodeName;
use serde::Deserialize;
use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

const MAX_AGENT_FILE_BYTES: u64 = 1 << 20;
/// The file in the data directory that holds a member's identity, including its name.
const IDENTITY_FILE: &str = "identity.json";

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("{} does not exist: run `{}`, or create it with `roles` and `address`", path.display(), configure_command(path))]
    Missing { path: PathBuf },
    /// The file sets neither `roles` nor `address`, like the package's template, and is otherwise
    /// valid.
    #[error("{} is not configured yet: run `{}`, or set `roles` and `address` in it", path.display(), configure_command(path))]
    Unconfigured { path: PathBuf },
    /// The file is valid, but the machine may be another one or still lack its address.
    #[error(
        "{}: this machine must have exactly one of the addresses in `directors`: correct the \
         list, or set `address`",
        path.display()
    )]
    NotListed { path: PathBuf, first_director: Box<AgentConfig> },
    #[error("cannot read {}", path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Invalid(#[from] Problems),
}

/// The command that writes the file at `path`.
fn configure_command(path: &Path) -> String {
    let config = if path == Path::new(DEFAULT_FILE) {
        String::new()
    } else {
        format!("--config {} ", path.display())
    };
    format!("lvs-agent {config}configure --roles director")
}

/// Loads this node's `agent.toml`.
///
/// # Errors
/// The file is unreadable or invalid.
pub fn load_agent(path: &Path) -> Result<AgentConfig, LoadError> {
    parse_agent(
        path,
        &decode_file(&path.display().to_string(), read_agent(path)?, Format::AgentFile)?,
    )
}

/// Reads the bytes of an `agent.toml`.
///
/// # Errors
/// The file is missing or unreadable.
pub fn read_agent(path: &Path) -> Result<Vec<u8>, LoadError> {
    read_agent_from(path, File::open(path))
}

/// Like [`read_agent`], for a file that is already open or in memory.
///
/// # Errors
/// The file is missing, unreadable or too long.
pub fn read_agent_from(path: &Path, file: io::Result<impl Read>) -> Result<Vec<u8>, LoadError> {
    file.and_then(|file| read_bytes(file, MAX_AGENT_FILE_BYTES)).map_err(|source| {
        match source.kind() {
            io::ErrorKind::NotFound => LoadError::Missing { path: path.to_owned() },
            _ => LoadError::Read { path: path.to_owned(), source },
        }
    })
}

/// Parses `text` as this machine's `agent.toml` at `path`.
///
/// # Errors
/// All problems in the file.
pub fn parse_agent(path: &Path, text: &str) -> Result<AgentConfig, LoadError> {
    let config = parse_with_own_name(path, text)?;
    let Some(enrol) = &config.enrol else { return Ok(config) };
    if agent_file::keys(text).is_some_and(|keys| keys.contains("address")) {
        return Ok(config);
    }
    match own_address::find(&enrol.directors, &config.data_dir) {
        Some(address) => Ok(AgentConfig { address, ..config }),
        None => Err(LoadError::NotListed { path: path.to_owned(), first_director: config.into() }),
    }
}

/// The name that a new node on this machine would take from the host name.
pub fn default_node_name() -> Option<NodeName> {
    super::agent::short_name(&rustix::system::uname().nodename().to_string_lossy()).parse().ok()
}

fn parse_with_own_name(path: &Path, text: &str) -> Result<AgentConfig, LoadError> {
    let host = rustix::system::uname();
    let hostname = host.nodename().to_string_lossy();
    AgentConfig::parse_on_node(&path.display().to_string(), text, &hostname, &member_name).map_err(
        |problems| {
            let sets_neither = agent_file::keys(text).is_some_and(|keys| {
                !["roles", "address", "enrol"].iter().any(|key| keys.contains(*key))
            });
            // Exactly the two missing keys. Any further problem must be shown.
            if sets_neither && problems.list.len() == 2 {
                return LoadError::Unconfigured { path: path.to_owned() };
            }
            problems.into()
        },
    )
}

/// The name under which this node joined its cluster, which outlives a change of the host name.
///
/// A file that is damaged or unreadable gives `None`: the agent reports that when it loads the
/// whole identity, and commands must still find the agent's socket.
fn member_name(data_dir: &Path) -> Option<NodeName> {
    #[derive(Deserialize)]
    struct Identity {
        name: NodeName,
    }
    let text =
        read_text(File::open(data_dir.join(IDENTITY_FILE)).ok()?, MAX_AGENT_FILE_BYTES).ok()?;
    serde_json::from_str(&text).ok().map(|identity: Identity| identity.name)
}

/// Reads up to `max_bytes` of UTF-8 text.
///
/// # Errors
/// The input is unreadable, too long or not UTF-8.
pub fn read_text(from: impl Read, max_bytes: u64) -> io::Result<String> {
    String::from_utf8(read_bytes(from, max_bytes)?).map_err(|_| io::Error::other("not valid UTF-8"))
}

/// Reads up to `max_bytes`.
///
/// # Errors
/// The input is unreadable or too long.
pub fn read_bytes(from: impl Read, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        return Err(io::Error::other(format!("longer than {max_bytes} bytes")));
    }
    Ok(bytes)
}
