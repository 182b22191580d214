//! IPVS schedulers, their flags, and persistence, in ipvsadm(8)'s terms.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr, sync::Arc, time::Duration};

/// Longest scheduler or persistence engine name (`IP_VS_SCHEDNAME_MAXLEN` and
/// `IP_VS_PENAME_MAXLEN`, without the NUL).
const MAX_MODULE_NAME: usize = 15;

/// An IPVS scheduler (`net/netfilter/ipvs/ip_vs_*.c`). Unknown schedulers must be written as their
/// module name, `ip_vs_NAME`, so that typos are caught.
#[derive(
    Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
#[expect(missing_docs, reason = "the variants are the kernel's own names, described in ipvsadm(8)")]
pub enum Scheduler {
    Rr,
    Wrr,
    Lc,
    Wlc,
    Lblc,
    Lblcr,
    Dh,
    Sh,
    Mh,
    Sed,
    Nq,
    Fo,
    Ovf,
    Twos,
    /// A scheduler that this version does not know, by its kernel name.
    Other(Arc<str>),
}

impl Scheduler {
    /// Every scheduler of Linux 6.1 to 7.3.
    pub const ALL: [Scheduler; 14] = [
        Scheduler::Rr,
        Scheduler::Wrr,
        Scheduler::Lc,
        Scheduler::Wlc,
        Scheduler::Lblc,
        Scheduler::Lblcr,
        Scheduler::Dh,
        Scheduler::Sh,
        Scheduler::Mh,
        Scheduler::Sed,
        Scheduler::Nq,
        Scheduler::Fo,
        Scheduler::Ovf,
        Scheduler::Twos,
    ];

    /// The name that the kernel and ipvsadm use.
    pub fn kernel_name(&self) -> &str {
        match self {
            Scheduler::Rr => "rr",
            Scheduler::Wrr => "wrr",
            Scheduler::Lc => "lc",
            Scheduler::Wlc => "wlc",
            Scheduler::Lblc => "lblc",
            Scheduler::Lblcr => "lblcr",
            Scheduler::Dh => "dh",
            Scheduler::Sh => "sh",
            Scheduler::Mh => "mh",
            Scheduler::Sed => "sed",
            Scheduler::Nq => "nq",
            Scheduler::Fo => "fo",
            Scheduler::Ovf => "ovf",
            Scheduler::Twos => "twos",
            Scheduler::Other(name) => name,
        }
    }

    /// True if connections are spread in proportion to weight, so all weights can be scaled. `lblc`
    /// and `ovf` treat a weight as a connection count, `fo` as a priority, `sh` and `mh` remap
    /// clients when it changes, and the rest ignore it.
    pub const fn spreads_by_weight(&self) -> bool {
        match self {
            Scheduler::Wrr | Scheduler::Wlc | Scheduler::Sed | Scheduler::Nq | Scheduler::Twos => {
                true
            }
            Scheduler::Rr
            | Scheduler::Lc
            | Scheduler::Lblc
            | Scheduler::Lblcr
            | Scheduler::Dh
            | Scheduler::Sh => false,
            Scheduler::Mh | Scheduler::Fo | Scheduler::Ovf | Scheduler::Other(_) => false,
        }
    }

    /// True if the scheduler picks a server regardless of weight and then rejects the client if
    /// that weight is 0 (`ip_vs_dh_schedule` in the kernel). `sh` and `mh` would too, but the agent
    /// always sets their fallback flag.
    pub const fn rejects_clients_at_weight_zero(&self) -> bool {
        matches!(self, Scheduler::Dh)
    }

    /// The flags that IPVS gets for these configured ones.
    pub fn flags_in_kernel(&self, configured: SchedulerFlags) -> SchedulerFlags {
        match self {
            Scheduler::Sh | Scheduler::Mh => configured | SchedulerFlags::HASH_FALLBACK,
            _ => configured,
        }
    }

    pub fn module(&self) -> String {
        format!("ip_vs_{}", self.kernel_name())
    }

    /// Parses a name as the kernel reports it.
    pub fn from_kernel_name(name: &str) -> Option<Self> {
        let known = Scheduler::ALL.into_iter().find(|scheduler| scheduler.kernel_name() == name);
        known.or_else(|| is_module_name(name).then(|| Scheduler::Other(name.into())))
    }
}

impl fmt::Display for Scheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scheduler::Other(name) => f.pad(&format!("ip_vs_{name}")),
            known => f.pad(known.kernel_name()),
        }
    }
}

impl FromStr for Scheduler {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let known = Scheduler::ALL.into_iter().find(|scheduler| scheduler.kernel_name() == text);
        let from_module = || Scheduler::from_kernel_name(text.strip_prefix("ip_vs_")?);
        known.or_else(from_module).ok_or_else(|| {
            let known: Vec<&str> = Scheduler::ALL.iter().map(Scheduler::kernel_name).collect();
            let text: String = text.chars().take(80).collect();
            format!(
                "`{text}` is not a scheduler: use one of {} (for a newer scheduler, give its \
                 module name: `ip_vs_NAME`)",
                known.join(", ")
            )
        })
    }
}

impl TryFrom<String> for Scheduler {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Scheduler> for String {
    fn from(scheduler: Scheduler) -> String {
        scheduler.to_string()
    }
}

fn is_module_name(name: &str) -> bool {
    let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || matches!(c, '_' | '-');
    (1..=MAX_MODULE_NAME).contains(&name.len()) && name.chars().all(legal)
}

/// The scheduler-specific flags (`IP_VS_SVC_F_SCHED1` to `3`; `ipvsadm -b`), as bits 0 to 2.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
pub struct SchedulerFlags(u8);

/// Flag names of `sh` and `mh`.
const HASH_FLAG_NAMES: [&str; 2] = ["fallback", "port"];

impl SchedulerFlags {
    /// `sh-fallback` or `mh-fallback`.
    pub const HASH_FALLBACK: Self = Self(1);
    /// `sh-port` or `mh-port`.
    pub const HASH_PORT: Self = Self(2);

    pub const fn hashes_port(self) -> bool {
        self.0 & Self::HASH_PORT.0 != 0
    }

    /// Keeps the lowest three bits.
    pub const fn new(bits: u8) -> Self {
        Self(bits & 7)
    }

    pub const fn bits(self) -> u8 {
        self.0
    }

    /// Parses one flag: `sh-fallback`, `sh-port`, `mh-fallback`, `mh-port`, or `flag-1` to
    /// `flag-3`.
    ///
    /// # Errors
    /// The scheduler has no such flag.
    pub fn parse_flag(text: &str, scheduler: &Scheduler) -> Result<Self, String> {
        let numbered = ["flag-1", "flag-2", "flag-3"].iter().position(|flag| *flag == text);
        let named = || Self::names(scheduler).iter().position(|flag| flag == text);
        match numbered.or_else(named) {
            Some(bit) => Ok(Self(1 << bit)),
            None => {
                let names = Self::names(scheduler);
                let known = if names.is_empty() {
                    String::new()
                } else {
                    format!("{}, or by number ", names.join(", "))
                };
                let text: String = text.chars().take(80).collect();
                Err(format!(
                    "`{text}` is not a flag of scheduler {scheduler}: use {known}flag-1, flag-2, \
                     flag-3"
                ))
            }
        }
    }

    /// The flag names that ipvsadm prints for this scheduler.
    pub fn to_names(self, scheduler: &Scheduler) -> Vec<String> {
        let names = Self::names(scheduler);
        let text =
            |bit: usize| names.get(bit).cloned().unwrap_or_else(|| format!("flag-{}", bit + 1));
        (0..3).filter(|bit| self.0 & (1 << bit) != 0).map(text).collect()
    }

    fn names(scheduler: &Scheduler) -> Vec<String> {
        match scheduler {
            Scheduler::Sh | Scheduler::Mh => {
                HASH_FLAG_NAMES.iter().map(|name| format!("{scheduler}-{name}")).collect()
            }
            _ => Vec::new(),
        }
    }
}

impl std::ops::BitOr for SchedulerFlags {
    type Output = Self;
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// Sends a returning client to the same server (`ipvsadm -p`).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Persistence {
    /// Counted from the end of the client's last connection, in whole seconds.
    pub timeout: Duration,
    /// IPv4 clients within this prefix length count as one (`ipvsadm -M`).
    pub ipv4_prefix: u8,
    /// IPv6 clients within this prefix length count as one.
    pub ipv6_prefix: u8,
    /// Identifies clients by payload (`ipvsadm --pe`): `sip` uses the Call-ID.
    pub engine: Option<PersistenceEngine>,
}

impl fmt::Display for Persistence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "persistent {} s", self.timeout.as_secs())?;
        if self.ipv4_prefix != 32 || self.ipv6_prefix != 128 {
            write!(f, " by networks /{} and /{}", self.ipv4_prefix, self.ipv6_prefix)?;
        }
        self.engine.as_ref().map_or(Ok(()), |engine| write!(f, " by {engine}"))
    }
}

/// A persistence engine (`net/netfilter/ipvs/ip_vs_pe_*.c`). Unknown engines must be written as
/// their module name, `ip_vs_pe_NAME`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PersistenceEngine(Arc<str>);

impl PersistenceEngine {
    /// The modules of all engines in mainline Linux.
    pub const MODULES: [&str; 1] = ["ip_vs_pe_sip"];

    pub fn module(&self) -> String {
        format!("ip_vs_pe_{}", self.0)
    }

    /// The name that the kernel and ipvsadm use.
    pub fn kernel_name(&self) -> &str {
        &self.0
    }

    /// Parses a name as the kernel reports it.
    pub fn from_kernel_name(name: &str) -> Option<Self> {
        is_module_name(name).then(|| Self(name.into()))
    }
}

impl fmt::Display for PersistenceEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if &*self.0 == "sip" { f.pad("sip") } else { f.pad(&format!("ip_vs_pe_{}", self.0)) }
    }
}

impl FromStr for PersistenceEngine {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let name = if text == "sip" { Some(text) } else { text.strip_prefix("ip_vs_pe_") };
        name.and_then(Self::from_kernel_name).ok_or_else(|| {
            let text: String = text.chars().take(80).collect();
            format!(
                "`{text}` is not a persistence engine: use sip (for a newer engine, give its \
                 module name: `ip_vs_pe_NAME`)"
            )
        })
    }
}

impl TryFrom<String> for PersistenceEngine {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<PersistenceEngine> for String {
    fn from(engine: PersistenceEngine) -> String {
        engine.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schedulers_round_trip() {
        let other = Scheduler::from_kernel_name("maglev2").unwrap();
        for scheduler in Scheduler::ALL.into_iter().chain([other.clone()]) {
            assert_eq!(scheduler.to_string().parse(), Ok(scheduler.clone()));
            assert_eq!(Scheduler::from_kernel_name(scheduler.kernel_name()), Some(scheduler));
        }
        assert_eq!((other.to_string().as_str(), other.kernel_name()), ("ip_vs_maglev2", "maglev2"));
        for bad in ["wlcc", "ip_vs_", "ip_vs_a-name-of-17-byt", "ip_vs_RR", ""] {
            assert!(bad.parse::<Scheduler>().is_err(), "{bad}");
        }
        assert_eq!(
            "ip_vs_wlc".parse(),
            Ok(Scheduler::Wlc),
            "a module name maps to the known scheduler"
        );
    }

    #[test]
    fn flag_names_match_ipvsadm() {
        let flag = |text| SchedulerFlags::parse_flag(text, &Scheduler::Sh);
        let both = flag("sh-fallback").unwrap() | flag("flag-3").unwrap();
        assert_eq!(
            (both.bits(), both.to_names(&Scheduler::Sh)),
            (5, vec!["sh-fallback".to_owned(), "flag-3".to_owned()])
        );
        assert_eq!(both.to_names(&Scheduler::Mh), ["mh-fallback", "flag-3"]);
        assert_eq!(both.to_names(&Scheduler::Rr), ["flag-1", "flag-3"]);
        assert!(
            flag("mh-port").unwrap_err().contains("use sh-fallback, sh-port, or by number flag-1")
        );
        assert!(
            SchedulerFlags::parse_flag("sh-port", &Scheduler::Wlc)
                .unwrap_err()
                .ends_with("use flag-1, flag-2, flag-3")
        );
    }

    #[test]
    fn engine_is_sip_or_a_module_name() {
        let engine: PersistenceEngine = "sip".parse().unwrap();
        assert_eq!((engine.to_string().as_str(), engine.kernel_name()), ("sip", "sip"));
        assert_eq!("ip_vs_pe_dns".parse::<PersistenceEngine>().unwrap().kernel_name(), "dns");
        assert!("spi".parse::<PersistenceEngine>().is_err());
    }
}
