//! The job that the supervisor passes to the lab's PID 1, and its result, as files in a shared
//! directory.

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Name of the job file inside the job directory.
pub const JOB_FILE: &str = "job.json";
/// Name of the script's exit status inside the job directory.
pub const STATUS: &str = "status";
/// Name of the agent's binary inside the job directory.
pub const AGENT: &str = "lvs-agent";
/// Name of the cluster file inside the job directory; absent when no cluster is to be formed.
pub const CLUSTER: &str = "cluster.toml";

/// The scripts to run, and their environment.
#[derive(Debug, Serialize, Deserialize)]
pub struct Job {
    /// The script and its arguments or, with `each`, several scripts.
    pub script: Vec<PathBuf>,
    /// Runs each entry of `script` as a separate script in a fresh lab.
    pub each: bool,
    /// The caller's working directory.
    pub cwd: PathBuf,
    /// The caller's environment.
    pub env: BTreeMap<String, String>,
    /// Host directories that the script may write to.
    pub shared: Vec<PathBuf>,
    /// True for the default cluster file. All its servers are healthy, so a missing one is an
    /// error.
    pub default_cluster: bool,
    /// Leave the lab up with a shell once the script has ended.
    pub keep: bool,
    /// "virtual" or "real", for `$LVS_LAB_TIME`.
    pub time: String,
    pub real_servers: u16,
    /// Number of zones. With 0, agent.toml has no `zone`.
    pub zones: u8,
    /// True inside a guest kernel, false on the host kernel.
    pub guest: bool,
    /// Additions to the guest kernel's command line.
    pub kernel_args: Vec<String>,
}

impl Job {
    pub fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(JOB_FILE);
        let text = std::fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        serde_json::from_slice(&text).with_context(|| format!("parse {}", path.display()))
    }

    pub fn write(&self, folder: &Path) -> Result<()> {
        let path = folder.join(JOB_FILE);
        std::fs::write(&path, serde_json::to_vec(self)?)
            .with_context(|| format!("write {}", path.display()))
    }
}
