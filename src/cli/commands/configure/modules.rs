//! Loads the kernel modules that a node needs, now and at every boot through modules-load.d(5). The
//! agent itself is not allowed to load modules.

use lvs_base::{errors::with_sources, io::durable};
use lvs_model::{Role, Roles};
use std::{
    path::Path,
    process::{Command, Stdio},
};

/// Read by systemd-modules-load at boot. Purging the package removes it.
const FILE: &str = "/etc/modules-load.d/lvs-agent.conf";
const HEADER: &str =
    "# Written by `lvs-agent configure`: modules for a Linux Virtual Server node.\n";
/// Exists once ip_vs is loaded or built in.
const LOADED: &str = "/proc/net/ip_vs";
/// Real servers need fou for GUE, and the others for the return path of NAT. Loading `nft_ct`
/// does not turn connection tracking on.
const REAL_SERVER_MODULES: [&str; 3] = ["fou", "nf_tables", "nft_ct"];

/// Loads the modules. Returns a warning if that fails on a director, where the kernel may still
/// autoload ip_vs later. `plan` and `status` report a real server's missing modules once a service
/// needs them.
pub(super) fn load(roles: &Roles) -> Option<String> {
    let is_director = roles.has(Role::Director);
    let real_server_modules = REAL_SERVER_MODULES
        .into_iter()
        .filter(|module| roles.has(Role::RealServer) && modprobe(module).is_ok());
    let names: String = is_director
        .then_some("ip_vs")
        .into_iter()
        .chain(real_server_modules)
        .map(|module| format!("{module}\n"))
        .collect();
    if names.is_empty() {
        return None;
    }
    if let Err(error) =
        durable::write_world_readable(Path::new(FILE), [HEADER, &names].concat().as_bytes())
    {
        return Some(format!(
            "cannot write {FILE}, which loads the kernel modules at boot: {}",
            with_sources(&error)
        ));
    }
    if !is_director || Path::new(LOADED).exists() {
        return None;
    }
    let failed = modprobe("ip_vs").err();
    failed.map(|reason| {
        format!("`modprobe ip_vs` failed, so this director cannot forward traffic: {reason}")
    })
}

fn modprobe(module: &str) -> Result<(), String> {
    match Command::new("modprobe").args(["--", module]).stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => {
            let stderr = String::from_utf8_lossy(&output.stderr);
            Err(stderr.trim().lines().next().unwrap_or("no error message").to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}
