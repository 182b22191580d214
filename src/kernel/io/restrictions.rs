//! Finds what a container or sandbox withholds from this process, and rates it for a node's roles.

use crate::links::io::packet::PacketSocket;
use lvs_model::{Code, Fault, GroupMode, Role, Roles, Severity, Subject, VipGroup};
use rustix::{
    fs::{Access, access},
    io::Errno,
    thread::{CapabilitySet, capabilities},
};
use std::io::ErrorKind;

/// Something that the agent normally may do, and here may not.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Restriction {
    #[error("the agent lacks CAP_NET_ADMIN")]
    NoNetAdmin,
    #[error("the agent lacks CAP_NET_RAW")]
    NoNetRaw,
    #[error("/proc/sys is read-only")]
    ReadOnlySysctls,
}

impl Restriction {
    /// Those of the calling thread.
    pub fn find() -> Vec<Self> {
        let is_admin =
            capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::NET_ADMIN));
        // A rootless container has the capability, but not for the host's network.
        let is_mute =
            PacketSocket::open().is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        let is_read_only =
            access("/proc/sys/net/ipv4/ip_forward", Access::WRITE_OK) == Err(Errno::ROFS);
        let all = [
            (!is_admin).then_some(Self::NoNetAdmin),
            is_mute.then_some(Self::NoNetRaw),
            is_read_only.then_some(Self::ReadOnlySysctls),
        ];
        all.into_iter().flatten().collect()
    }

    /// True if a director with this restriction could not add or announce the group's addresses.
    pub fn rules_out(self, group: &VipGroup) -> bool {
        match self {
            Self::NoNetAdmin => !group.is_external() && !group.addresses.is_empty(),
            Self::NoNetRaw => group.mode == GroupMode::Failover && !group.addresses.is_empty(),
            // Its interface is new each time, so it cannot be set up in advance.
            Self::ReadOnlySysctls => group.virtual_mac().is_some(),
        }
    }

    /// Returns the problem that this causes on a node with these roles, if any.
    pub fn problem(self, roles: &Roles) -> Option<Fault> {
        let is_director = roles.has(Role::Director);
        let is_server = roles.has(Role::RealServer);
        let (severity, effect) = match self {
            Self::NoNetAdmin if is_director => (Severity::Warning, "cannot hold a VIP"),
            Self::NoNetAdmin if is_server => (Severity::Warning, "cannot set itself up for a VIP"),
            Self::NoNetRaw if is_director => {
                (Severity::Warning, "cannot announce a VIP, and so takes none")
            }
            Self::NoNetRaw => (Severity::Info, "cannot probe with ping, ARP or raw packets"),
            Self::ReadOnlySysctls if is_director || is_server => {
                (Severity::Info, "depends on the host to set its sysctls")
            }
            Self::NoNetAdmin | Self::ReadOnlySysctls => return None,
        };
        let (code, fix) = match self {
            Self::NoNetAdmin => (Code::CapabilityMissing, capability_fix("NET_ADMIN")),
            Self::NoNetRaw => (Code::CapabilityMissing, capability_fix("NET_RAW")),
            Self::ReadOnlySysctls => (
                Code::SysctlsReadOnly,
                "make it writable in the container (docs/install.md), or set on the host each \
                 sysctl that `lvs-agent status` asks for"
                    .to_owned(),
            ),
        };
        let message = format!("this node {effect}: {self}");
        Some(Fault::new(severity, code, Subject::ThisNode, message, fix))
    }
}

fn capability_fix(name: &str) -> String {
    format!("run it as root, or in a container that is not rootless with `--cap-add {name}`")
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::fixture::vip;
    use rustix::thread::set_capabilities;

    #[test]
    fn dropped_capabilities_are_found() {
        let mut sets = capabilities(None).unwrap();
        sets.effective -= CapabilitySet::NET_ADMIN | CapabilitySet::NET_RAW;
        set_capabilities(None, sets).unwrap();
        assert_eq!(Restriction::find()[..2], [Restriction::NoNetAdmin, Restriction::NoNetRaw]);
    }

    #[test]
    fn only_groups_that_are_announced_on_the_lan_need_raw_sockets() {
        for mode in GroupMode::ALL {
            let group = VipGroup { mode: *mode, ..vip("web", 100) };
            assert_eq!(Restriction::NoNetRaw.rules_out(&group), *mode == GroupMode::Failover);
            assert!(!Restriction::ReadOnlySysctls.rules_out(&group));
        }
    }

    #[test]
    fn severity_depends_on_the_role() {
        let severities = |restriction: Restriction| {
            [Role::Director, Role::RealServer, Role::Witness]
                .map(|role| Some(restriction.problem(&Roles::new([role]).unwrap())?.severity))
        };
        let warning = Some(Severity::Warning);
        let info = Some(Severity::Info);
        assert_eq!(severities(Restriction::NoNetAdmin), [warning, warning, None]);
        assert_eq!(severities(Restriction::NoNetRaw), [warning, info, info]);
        assert_eq!(severities(Restriction::ReadOnlySysctls), [info, info, None]);
    }
}
