//! Finds the forwarding modules that this host lacks, so that `plan` can warn about a configuration
//! that needs one.

use lvs_model::{PersistenceEngine, Scheduler, Tunnel};
use std::{collections::BTreeSet, fs, path::PathBuf, time::SystemTime};

/// The systemd unit hides `/lib/modules`, and mounts the running kernel's directory here.
const UNIT_MODULES_DIR: &str = "/run/lvs-agent-modules";

/// Caches the missing modules until `modules.dep` changes, for example after a package install.
#[derive(Debug, Default)]
pub struct Modules {
    modified: Option<SystemTime>,
    missing: BTreeSet<String>,
}

impl Modules {
    /// The modules that are neither built in nor loadable. Empty if there is no `modules.dep`
    /// (depmod(8)), since nothing can be said about a kernel without modules.
    pub fn missing(&mut self) -> &BTreeSet<String> {
        let folder = PathBuf::from("/lib/modules")
            .join(&*rustix::system::uname().release().to_string_lossy());
        let folder = if folder.is_dir() { folder } else { UNIT_MODULES_DIR.into() };
        let list = folder.join("modules.dep");
        let modified = fs::metadata(&list).and_then(|found| found.modified()).ok();
        if modified != self.modified {
            self.modified = modified;
            let loadable = fs::read_to_string(list);
            let builtin = fs::read_to_string(folder.join("modules.builtin"));
            self.missing =
                loadable.map_or_default(|loadable| absent(&loadable, &builtin.unwrap_or_default()));
        }
        &self.missing
    }
}

/// Lines of `modules.dep` look like `kernel/net/netfilter/ipvs/ip_vs_rr.ko.xz: …`. Those of
/// `modules.builtin` have only the path.
fn absent(loadable: &str, builtin: &str) -> BTreeSet<String> {
    let module = |line: &str| {
        let path = line.split(':').next()?;
        let (name, _) = path.rsplit('/').next()?.split_once(".ko")?;
        Some(name.replace('-', "_"))
    };
    let found: BTreeSet<String> =
        loadable.lines().chain(builtin.lines()).filter_map(module).collect();
    let others = PersistenceEngine::MODULES.into_iter().chain(Tunnel::MODULES);
    let wanted = Scheduler::ALL.iter().map(Scheduler::module).chain(others.map(str::to_owned));
    wanted.filter(|name| !found.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builtin_and_loadable_modules_are_not_missing() {
        let all = Scheduler::ALL.iter().filter(|scheduler| **scheduler != Scheduler::Mh);
        let loadable: String = all
            .map(|one| {
                format!("kernel/net/netfilter/ipvs/{}.ko.xz: kernel/net/x.ko\n", one.module())
            })
            .collect();
        let builtin = "kernel/net/ipv4/ipip.ko\nkernel/net/ipv4/ip_gre.ko\nkernel/net/ipv6/sit.ko\nkernel/net/ipv6/ip6_tunnel.ko\n";
        assert_eq!(
            absent(&loadable, builtin),
            ["fou", "ip6_gre", "ip_vs_mh", "ip_vs_pe_sip"].map(str::to_owned).into()
        );
    }
}
