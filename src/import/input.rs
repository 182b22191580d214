//! The arguments of an import, and the errors that end one.

use lvs_base::text::characters::Unreadable;
use lvs_config::Problems;
use lvs_model::NodeName;
use std::{io, net::IpAddr, path::PathBuf};

/// One director's configuration.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Source {
    pub path: PathBuf,
    /// The director's node name. The default comes from the file, or is `d1`, `d2` and so on.
    pub node: Option<NodeName>,
    /// The director's address. The default comes from the file, or is a marked placeholder.
    pub address: Option<IpAddr>,
    /// The name that keepalived's `@host` lines are matched with. The default is `node`. Without
    /// either, each host that the file mentions becomes a director.
    pub config_id: Option<String>,
}

impl Source {
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into(), ..Self::default() }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// The interface of VIPs for which the files name none.
    pub interface: Option<String>,
    /// The destinations of the packets that firewall-mark services match.
    pub vips: Vec<IpAddr>,
    /// Apply the report's suggestions.
    pub modernize: bool,
    /// Look up host names.
    pub resolve: bool,
    /// The directory that stands for `/` in absolute paths within the files.
    pub root: Option<PathBuf>,
    /// A lower limit on the expanded input than the default, in bytes.
    pub max_expanded_bytes: Option<usize>,
}

/// Why an import has no result.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    #[error("cannot read {file}")]
    Read {
        file: String,
        #[source]
        source: io::Error,
    },
    #[error("{file}:{line}: this line contains {cause}")]
    Unreadable { file: String, line: usize, cause: Unreadable },
    #[error("{file}: found no {tool} configuration: {hint}")]
    Unrecognised { file: String, tool: &'static str, hint: String },
    #[error("{place}: {limit}")]
    Limit { place: String, limit: String },
    #[error("{0}")]
    Directors(String),
    /// The result is invalid even without the parts that validation objects to.
    #[error("the result cannot be expressed in lvs-agent's configuration")]
    Inexpressible(#[source] Problems),
}
