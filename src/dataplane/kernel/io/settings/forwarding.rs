//! Switches forwarding on and off, and undoes the kernel's side effects.
//!
//! Either switch overwrites `forwarding` of every interface and of `default`. `ip_forward` also
//! inverts `all/accept_redirects` (`inet_forward_change` in net/ipv4/devinet.c), and switching IPv6
//! off clears `force_forwarding`.
//!
//! IPv4 forwards by the per-interface values, so these are recorded and restored at the end. IPv6
//! forwards by `all` alone. An interface's value only decides whether it behaves as a router, which
//! ignores router advertisements. Those values are therefore restored at once, so that every
//! interface, including later ones, keeps learning routes.

use super::{Settings, SettingsRecord, failed};
use crate::kernel::{DataPlaneError, Family, settings::forwarding::FORWARDING};
use std::{collections::BTreeMap, fs, io};

const ACCEPT_REDIRECTS: &str = "net/ipv4/conf/all/accept_redirects";
const DEFAULT_V4: &str = "net/ipv4/conf/default/forwarding";
const IPV6: &str = FORWARDING[1].1;

/// Sysctls by name.
pub(super) type Values = BTreeMap<String, String>;

/// The family whose forwarding this sysctl switches.
pub(super) fn switched_by(name: &str) -> Option<Family> {
    FORWARDING.into_iter().find(|(_, switch)| *switch == name).map(|(family, _)| family)
}

impl SettingsRecord {
    /// Returns true if the agent has left all IPv6 interfaces as routers, as an older release or a
    /// crash while switching does.
    pub(super) fn has_unwanted_routers(&self) -> bool {
        self.values.get(IPV6).is_some_and(|(former, _)| former == "0")
            && !self.side_effects.contains_key(IPV6)
    }
}

impl Settings {
    /// Reports IPv6 forwarding as not in force while interfaces remain to be turned back into hosts.
    pub(super) fn flag_unwanted_routers(&self, present: &mut Values) -> Result<(), DataPlaneError> {
        if let Some(value) = present.get_mut(IPV6).filter(|value| *value == "1")
            && self.record()?.is_some_and(|record| record.has_unwanted_routers())
        {
            "1, and no interface accepts router advertisements".clone_into(value);
        }
        Ok(())
    }

    /// Turns forwarding on. `record` has the switch's former value and is saved first.
    pub(super) fn start_forwarding(
        &self,
        family: Family,
        name: &str,
        mut record: SettingsRecord,
    ) -> Result<(), DataPlaneError> {
        let is_off = self.sysctl(name)?.as_deref() == Some("0");
        let mut affected = self.affected(family)?;
        match family {
            Family::V4 => {
                if is_off {
                    record.side_effects.entry(name.to_owned()).or_insert(affected);
                }
                self.save_record(&record)?;
                self.write_sysctl(name, "1")
            }
            // Even writing the same value would make every interface a router.
            Family::V6 if !is_off && !record.has_unwanted_routers() => self.save_record(&record),
            Family::V6 => {
                if !is_off {
                    affected.retain(|name, _| name.ends_with("/forwarding"));
                    affected.values_mut().for_each(|value| "0".clone_into(value));
                }
                record.side_effects.remove(name);
                self.switch_ipv6("1", &affected, &record)?;
                record.side_effects.insert(name.to_owned(), Values::new());
                self.save_record(&record)
            }
        }
    }

    /// Resets the switch to `former`, along with each affected sysctl that no other program has
    /// changed.
    pub(super) fn stop_forwarding(
        &self,
        family: Family,
        name: &str,
        former: &str,
        record: &SettingsRecord,
    ) -> Result<(), DataPlaneError> {
        if self.sysctl(name)?.is_none_or(|present| present == former || present == "0") {
            return Ok(());
        }
        let mut affected = self.affected(family)?;
        match (family, record.side_effects.get(name)) {
            // Recorded by an older version: the kernel's result is the best guess.
            (_, None) => self.write_sysctl(name, former),
            (Family::V6, Some(_)) => self.switch_ipv6(former, &affected, record),
            (Family::V4, Some(before)) => {
                for (name, value) in &mut affected {
                    let by_kernel = if name == ACCEPT_REDIRECTS { "0" } else { "1" };
                    // An interface that has appeared since would have inherited the default.
                    if let Some(former) =
                        before.get(name).or(before.get(DEFAULT_V4)).filter(|_| value == by_kernel)
                    {
                        value.clone_from(former);
                    }
                }
                self.write_sysctl(name, former)?;
                self.write_sysctls(&affected)
            }
        }
    }

    /// Writes the IPv6 switch and then `affected`.
    ///
    /// Each write of a 1 drops the advertised routes of all interfaces whose `accept_ra` is not 2
    /// (`rt6_purge_dflt_routers` in net/ipv6/route.c), so it is 2 for that moment. These values are
    /// in the record meanwhile, and the next pass restores them after a crash or an error.
    fn switch_ipv6(
        &self,
        value: &str,
        affected: &Values,
        record: &SettingsRecord,
    ) -> Result<(), DataPlaneError> {
        let mut accepting_ra = self.per_interface("net/ipv6/conf", "accept_ra")?;
        accepting_ra.retain(|name, value| value == "1" && !name.contains("/default/"));
        let mut interim = record.clone();
        interim.values.extend(
            accepting_ra.keys().map(|name| (name.clone(), ("1".to_owned(), "2".to_owned()))),
        );
        self.save_record(&interim)?;
        accepting_ra.keys().try_for_each(|name| self.write_sysctl(name, "2"))?;
        self.write_sysctl(IPV6, value)?;
        self.write_sysctls(affected)?;
        self.write_sysctls(&accepting_ra)
    }

    /// The present values of the sysctls that the family's switch overwrites.
    fn affected(&self, family: Family) -> Result<Values, DataPlaneError> {
        let (mut values, more) = match family {
            Family::V4 => {
                let redirects = self
                    .sysctl(ACCEPT_REDIRECTS)?
                    .map(|value| (ACCEPT_REDIRECTS.to_owned(), value));
                (self.per_interface("net/ipv4/conf", "forwarding")?, Values::from_iter(redirects))
            }
            Family::V6 => (
                self.per_interface("net/ipv6/conf", "forwarding")?,
                self.per_interface("net/ipv6/conf", "force_forwarding")?,
            ),
        };
        values.extend(more);
        Ok(values)
    }

    /// One sysctl of every interface and of `default`, but not of `all`.
    fn per_interface(&self, directory: &str, sysctl: &str) -> Result<Values, DataPlaneError> {
        let path = self.directory.join(directory);
        let mut values = Values::new();
        for entry in fs::read_dir(&path)
            .map_err(failed("list", &path))?
            .flatten()
            .filter(|entry| entry.file_name() != "all")
        {
            let name = format!("{directory}/{}/{sysctl}", entry.file_name().to_string_lossy());
            values.extend(self.sysctl(&name)?.map(|value| (name, value)));
        }
        Ok(values)
    }

    fn write_sysctls(&self, values: &Values) -> Result<(), DataPlaneError> {
        for (name, value) in values {
            if self.sysctl(name)?.is_some_and(|present| present != *value) {
                self.write_sysctl(name, value)?;
            }
        }
        Ok(())
    }

    /// Writes a sysctl, unless its interface has just disappeared.
    fn write_sysctl(&self, name: &str, value: &str) -> Result<(), DataPlaneError> {
        let path = self.directory.join(name);
        match fs::write(&path, value) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            written => written.map_err(failed("write", &path)),
        }
    }
}
