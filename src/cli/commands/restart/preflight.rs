//! Checks that a new agent could start, before the working one is stopped.

use crate::{Args, CommandFailure};
use lvs_api::Status;
use lvs_base::errors::with_sources;
use lvs_cluster::members::{NodeIdentity, renewal_task};
use lvs_config::{AgentConfig, LoadError, load_agent};
use lvs_health::script_runner::check_commands;
use lvs_kernel::io::{address::is_local_address, process_control::ListedProcess, read_tcp_tables};
use lvs_model::guard_addr;
use std::{
    fs, io,
    net::{SocketAddr, TcpListener, UdpSocket},
    path::PathBuf,
};

/// Returns the reasons why a successor of the worker `pid` could not start, one line each.
pub(super) fn obstacles(args: &Args, pid: Option<u32>, status: &Status) -> Vec<String> {
    let worker = pid.and_then(ListedProcess::read);
    let own_file = worker.as_ref().and_then(config_path);
    // `--socket` alone may name an agent whose file is elsewhere.
    let is_guessed = own_file.is_none() && args.config.is_none() && args.socket.is_some();
    let file = own_file.unwrap_or_else(|| args.config_path());
    match load_agent(&file) {
        Ok(config) => {
            let of_runners = check_commands(&config, &file).err().map(|why| with_sources(&why));
            let of_member = check_member(&config, worker.as_ref(), status).err();
            of_runners.into_iter().chain(of_member).collect()
        }
        Err(LoadError::Missing { .. }) if is_guessed => Vec::new(),
        // The agent refuses such a user itself.
        Err(LoadError::Read { source, .. }) if source.kind() == io::ErrorKind::PermissionDenied => {
            Vec::new()
        }
        Err(error) => CommandFailure::from(error).lines,
    }
}

/// The file that the guard passes to its workers, which need not be the one that this command reads.
pub(super) fn config_path(worker: &ListedProcess) -> Option<PathBuf> {
    match worker.strings("cmdline").as_slice() {
        [_, process, option, path, ..] if process == "worker" && option == "--config" => {
            Some(worker.link("cwd").unwrap_or_default().join(path))
        }
        _ => None,
    }
}

/// Repeats the steps of a member's start that depend on agent.toml.
fn check_member(
    config: &AgentConfig,
    worker: Option<&ListedProcess>,
    status: &Status,
) -> Result<(), String> {
    let Some(cluster) = &status.cluster else { return Ok(()) };
    let me = &status.this;
    let address = config.address;
    let identity = NodeIdentity::load(&config.data_dir).map_err(|error| with_sources(&error))?;
    let Some(identity) = identity else {
        let dir = config.data_dir.display();
        return Err(format!("`data_dir` is {dir}, which does not have the identity of {me}"));
    };
    if config.node != identity.name {
        return Err(format!("`node` is {}, but its cluster knows it as {me}", config.node));
    }
    if !is_local_address(address.ip()) {
        return Err(format!("`address` is {}, which this machine does not have", address.ip()));
    }
    if let Some(own) = status.nodes.iter().find(|node| node.name == *me) {
        if config.tls.is_none() && cluster.security.authority.is_none() {
            return Err("[tls] is missing, but the cluster uses an external CA".to_owned());
        }
        if own.address != address {
            check_listener("`address`", address, worker)?;
            let running = [own.address, guard_addr(own.address)];
            for new in [address, guard_addr(address)].iter().filter(|new| !running.contains(new)) {
                UdpSocket::bind(new)
                    .map_err(|error| format!("`address` needs {new} (UDP): {error}"))?;
            }
        }
    }
    // Loading the built-in credentials would create a key that is missing.
    if config.tls.is_some() {
        renewal_task::load(config)?;
    }
    config.api_listen.map_or(Ok(()), |listen| check_listener("[api] listen", listen, worker))
}

/// Checks that `address` can be bound once `worker` has exited.
fn check_listener(
    key: &str,
    address: SocketAddr,
    worker: Option<&ListedProcess>,
) -> Result<(), String> {
    let Err(error) = TcpListener::bind(address) else { return Ok(()) };
    let may_be_own = || worker.and_then(|of| listens_on(of, address.port())) != Some(false);
    if error.kind() == io::ErrorKind::AddrInUse && may_be_own() {
        return Ok(());
    }
    Err(format!("{key} needs {address} (TCP): {error}"))
}

/// Whether the process listens on this TCP port; `None` if /proc does not tell (proc_pid_net(5)).
fn listens_on(process: &ListedProcess, port: u16) -> Option<bool> {
    const LISTEN: &str = "0A";
    let dir = PathBuf::from(format!("/proc/{}", process.pid));
    let descriptors = fs::read_dir(dir.join("fd")).ok()?.flatten();
    let open: Vec<PathBuf> = descriptors.filter_map(|fd| fs::read_link(fd.path()).ok()).collect();
    let suffix = format!(":{port:04X}");
    let is_own = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [_, local, _, LISTEN, _, _, _, _, _, inode, ..] if local.ends_with(&suffix) => {
            open.contains(&PathBuf::from(format!("socket:[{inode}]")))
        }
        _ => false,
    };
    let own = read_tcp_tables(&dir, is_own).ok()?;
    (!open.is_empty()).then_some(!own.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};

    #[test]
    fn port_in_use_is_an_obstacle_unless_the_worker_has_it() {
        let mut other = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let check = |pid| {
            let worker = ListedProcess::read(pid);
            check_listener("[api] listen", listener.local_addr().unwrap(), worker.as_ref())
        };
        assert_eq!(check(std::process::id()), Ok(()));
        let with_other_worker = check(other.id());
        other.wait().unwrap();
        assert!(with_other_worker.unwrap_err().starts_with("[api] listen needs 127.0.0.1:"));
    }
}
