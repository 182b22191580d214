//! Protects an interface's secondary addresses while a primary one is removed.
//!
//! Without `promote_secondaries` (ip-sysctl.rst), removing an address also removes all later ones
//! in its subnet, which may include the host's own. systemd enables it, but the kernel's default is
//! off.

use super::address::AddressError;
use std::{fs, io, path::PathBuf};

/// Keeps `promote_secondaries` enabled on an interface until dropped.
#[derive(Debug)]
pub struct PromoteSecondaries {
    /// The sysctl to restore.
    changed: Option<PathBuf>,
}

impl PromoteSecondaries {
    pub fn enable(interface: &str) -> Result<Self, AddressError> {
        // An interface name cannot contain a slash.
        let path =
            PathBuf::from(format!("/proc/sys/net/ipv4/conf/{interface}/promote_secondaries"));
        let changed = match turn_on(&path) {
            // The interface is gone or has no IPv4, so there is nothing to protect.
            Err(error) if error.kind() == io::ErrorKind::NotFound => false,
            Err(source) => {
                let what = format!("enable promote_secondaries on {interface}");
                return Err(AddressError::Kernel { what, interface: interface.to_owned(), source });
            }
            Ok(changed) => changed,
        };
        Ok(Self { changed: changed.then_some(path) })
    }
}

/// Returns true if it was off.
fn turn_on(path: &PathBuf) -> io::Result<bool> {
    let is_off = fs::read_to_string(path)?.trim() == "0";
    if is_off {
        fs::write(path, "1")?;
    }
    Ok(is_off)
}

impl Drop for PromoteSecondaries {
    fn drop(&mut self) {
        if let Some(path) = &self.changed {
            // Fails only if the interface is gone.
            fs::write(path, "0").ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_interface_is_not_an_error() {
        assert!(PromoteSecondaries::enable("no-such-if").unwrap().changed.is_none());
    }

    #[test]
    fn sysctl_is_enabled_until_drop() {
        let path = std::env::temp_dir().join(format!("lvs-agent-promote-{}", std::process::id()));
        for (before, meanwhile, after) in [("0\n", "1", "0"), ("1\n", "1\n", "1\n")] {
            fs::write(&path, before).unwrap();
            let kept =
                PromoteSecondaries { changed: turn_on(&path).unwrap().then(|| path.clone()) };
            assert_eq!(fs::read_to_string(&path).unwrap(), meanwhile);
            drop(kept);
            assert_eq!(fs::read_to_string(&path).unwrap(), after);
        }
        fs::remove_file(path).unwrap();
    }
}
