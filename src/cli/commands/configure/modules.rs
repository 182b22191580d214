//! The kernel modules that a node needs and the agent may not load: loaded now, and at each boot by modules-load.d(5).

use crate::{
    base::{errors::with_sources, io::durable},
    model::{Role, Roles},
};
use std::{
    path::Path,
    process::{Command, Stdio},
};

/// What systemd-modules-load reads at boot. The package's purge removes it.
const FILE: &str = "/etc/modules-load.d/lvs-agent.conf";
const TEXT: &str = "# Written by `lvs-agent configure`: this node is one of a Linux Virtual Server cluster.\n";
/// Is there once ip_vs is loaded, or built in.
const LOADED: &str = "/proc/net/ip_vs";
/// Real servers need fou for GUE, and the others for the return path of NAT. Loading `nft_ct`
/// does not turn connection tracking on.
const OF_REAL_SERVERS: [&str; 3] = ["fou", "nf_tables", "nft_ct"];

/// Has them loaded. Returns a message if that fails on a director: the kernel may still load ip_vs
/// when the agent asks for IPVS. `plan` and `status` report a real server's missing modules once a
/// service needs them.
pub(super) fn load(roles: &Roles) -> Option<String> {
    let directs = roles.has(Role::Director);
    let serving = OF_REAL_SERVERS.into_iter().filter(|module| roles.has(Role::RealServer) && modprobe(module).is_ok());
    let names: String = directs.then_some("ip_vs").into_iter().chain(serving).map(|module| format!("{module}\n")).collect();
    if names.is_empty() {
        return None;
    }
    if let Err(error) = durable::write_for_all(Path::new(FILE), [TEXT, &names].concat().as_bytes()) {
        return Some(format!("cannot write {FILE}, by which kernel modules are loaded at boot: {}", with_sources(&error)));
    }
    if !directs || Path::new(LOADED).exists() {
        return None;
    }
    let failed = modprobe("ip_vs").err();
    failed.map(|why| format!("`modprobe ip_vs` fails, and without it this director forwards nothing: {why}"))
}

/// `Err` says why it is not loaded.
fn modprobe(module: &str) -> Result<(), String> {
    match Command::new("modprobe").args(["--", module]).stdin(Stdio::null()).output() {
        Ok(output) if output.status.success() => Ok(()),
        Ok(output) => {
            let said = String::from_utf8_lossy(&output.stderr);
            Err(said.trim().lines().next().unwrap_or("it does not say why").to_owned())
        }
        Err(error) => Err(error.to_string()),
    }
}
