//! Which kernel modules for forwarding this machine has not, so that rules which need one are warned of before they are applied.

use crate::model::{PersistenceEngine, Scheduler, Tunnel};
use std::{collections::BTreeSet, fs, path::PathBuf, time::SystemTime};

/// The systemd unit hides `/lib/modules`, and mounts the running kernel's directory here.
const UNDER_UNIT: &str = "/run/lvs-agent-modules";

/// See the file's first line. Looks again only when the list of modules has changed, as it does when a package brings some.
#[derive(Debug, Default)]
pub struct Modules {
    listed: Option<SystemTime>,
    missing: BTreeSet<String>,
}

impl Modules {
    /// The names of those that are neither in the kernel nor to be loaded. None where the machine has no list of them (`modules.dep`, depmod(8)): a kernel without
    /// modules has everything or nothing.
    pub fn missing(&mut self) -> &BTreeSet<String> {
        let folder = PathBuf::from("/lib/modules").join(&*rustix::system::uname().release().to_string_lossy());
        let folder = if folder.is_dir() { folder } else { UNDER_UNIT.into() };
        let list = folder.join("modules.dep");
        let listed = fs::metadata(&list).and_then(|found| found.modified()).ok();
        if listed != self.listed {
            self.listed = listed;
            let (loadable, builtin) = (fs::read_to_string(list), fs::read_to_string(folder.join("modules.builtin")));
            self.missing = loadable.map(|loadable| absent(&loadable, &builtin.unwrap_or_default())).unwrap_or_default();
        }
        &self.missing
    }
}

/// Lines are `kernel/net/netfilter/ipvs/ip_vs_rr.ko.xz: …` in the one, and the same without what follows the path in the other.
fn absent(loadable: &str, builtin: &str) -> BTreeSet<String> {
    let module = |line: &str| {
        let path = line.split(':').next()?;
        let (name, _) = path.rsplit('/').next()?.split_once(".ko")?;
        Some(name.replace('-', "_"))
    };
    let found: BTreeSet<String> = loadable.lines().chain(builtin.lines()).filter_map(module).collect();
    let others = PersistenceEngine::MODULES.into_iter().chain(Tunnel::MODULES);
    let wanted = Scheduler::ALL.iter().map(Scheduler::module).chain(others.map(str::to_owned));
    wanted.filter(|name| !found.contains(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_built_in_or_can_be_loaded_is_not_missing() {
        let all = Scheduler::ALL.iter().filter(|scheduler| **scheduler != Scheduler::Mh);
        let loadable: String =
            all.map(|one| format!("kernel/net/netfilter/ipvs/{}.ko.xz: kernel/net/x.ko\n", one.module())).collect();
        let builtin =
            "kernel/net/ipv4/ipip.ko\nkernel/net/ipv4/ip_gre.ko\nkernel/net/ipv6/sit.ko\nkernel/net/ipv6/ip6_tunnel.ko\n";
        assert_eq!(absent(&loadable, builtin), ["fou", "ip6_gre", "ip_vs_mh", "ip_vs_pe_sip"].map(str::to_owned).into());
    }
}
