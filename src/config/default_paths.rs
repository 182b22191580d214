//! The default paths of the agent's own files, which health checks may not read.

pub const DEFAULT_FILE: &str = "/etc/lvs-agent/agent.toml";
pub const DEFAULT_DATA_DIR: &str = "/var/lib/lvs-agent";
