//! Asks a running keepalived for the state of its VRRP instances, and parses the answer.
//!
//! On SIGUSR1 each of its processes writes a file such as /tmp/keepalived.data (keepalived(8)).

use super::keepalived::Keepalived;
use crate::kernel::AddressForm;
use lvs_kernel::io::process_control::ListedProcess;
use lvs_model::{IpPrefix, host_prefix};
use rustix::{
    fs::{CWD, Mode, OFlags, RenameFlags, renameat_with},
    process::Signal,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    fs::{self, File, Metadata},
    io::Read,
    net::IpAddr,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const ANSWER_LIMIT: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(20);
const MAX_DUMP_BYTES: u64 = 64 << 20;

/// A VRRP instance as keepalived runs it, whatever its file says now.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct RunningInstance {
    pub(super) name: String,
    pub(super) vrid: u8,
    pub(super) is_ipv6: bool,
    /// With a virtual MAC, the interface below it.
    pub(super) interface: String,
    pub(super) state: InstanceState,
    pub(super) addresses: BTreeMap<IpAddr, AddressForm>,
    /// `None` if keepalived has not answered, and the other fields are inferred.
    pub(super) details: Option<Details>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum InstanceState {
    Master,
    Backup,
    /// Also an instance that is still starting.
    #[default]
    Fault,
}

/// The parts of an instance that only keepalived knows.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Details {
    pub(super) priority: u8,
    /// The priority with the weights of tracks.
    pub(super) effective_priority: u8,
    pub(super) preempts: bool,
    pub(super) routes: BTreeSet<InstanceRoute>,
    /// The tables that its rules select.
    pub(super) rule_tables: BTreeSet<u32>,
    /// The names of the scripts that it tracks.
    pub(super) scripts: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct InstanceRoute {
    /// `None` for a default route.
    pub(super) to: Option<IpPrefix>,
    pub(super) via: Option<IpAddr>,
    pub(super) source: Option<IpAddr>,
}

impl fmt::Display for InstanceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Master => "MASTER",
            Self::Backup => "BACKUP",
            Self::Fault => "FAULT",
        })
    }
}

impl fmt::Display for InstanceRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.to {
            Some(to) => write!(f, "the route to {to}")?,
            None => f.write_str("the default route")?,
        }
        self.via.iter().try_for_each(|via| write!(f, " via {via}"))?;
        self.source.iter().try_for_each(|source| write!(f, " src {source}"))
    }
}

/// Returns `None` if keepalived does not answer, is older than 2.0, or runs no VRRP. Removes the
/// files that the question has created, since they hold passwords.
pub(super) async fn ask(pid: u32) -> Option<Vec<RunningInstance>> {
    let mut children = Keepalived::children(pid).ok()?;
    children.retain(|child| !child.is_stopped && survives_the_signal(child));
    let environment = children.first()?.strings("environ");
    let given = environment.iter().find_map(|entry| entry.strip_prefix("TMPDIR="));
    let given = given.filter(|directory| directory.starts_with('/'));
    // The unit may have its own /tmp.
    let directories: BTreeSet<PathBuf> = (given.into_iter().chain(["/tmp"]))
        .map(|directory| format!("/proc/{pid}/root{directory}").into())
        .collect();
    let of_users = dumps(&directories).into_iter().filter(|(_, file)| file.uid() != 0);
    let _aside: Vec<SetAside> = of_users.filter_map(|(path, _)| SetAside::new(path)).collect();
    let before = dumps(&directories);
    // Old versions would write through another user's symbolic link (CVE-2018-19044).
    if !before.values().all(is_roots_file) {
        return None;
    }
    children.iter().try_for_each(|child| child.signal(Signal::USR1)).ok()?;
    let deadline = Instant::now() + ANSWER_LIMIT;
    let version = |file: &Metadata| (file.ino(), file.mtime(), file.mtime_nsec());
    let written = loop {
        sleep(POLL).await;
        let mut written = dumps(&directories);
        written.retain(|path, file| {
            let is_new = before.get(path).map(version) != Some(version(file));
            is_new && is_roots_file(file) && !children.iter().any(|child| has_open(child, file))
        });
        if written.len() >= children.len() || Instant::now() >= deadline {
            break written;
        }
    };
    let instances = written.keys().find_map(|path| parse(&read(path)?));
    for path in written.keys().filter(|path| !before.contains_key(*path)) {
        fs::remove_file(path).ok();
    }
    instances
}

/// A user's file with the name of a dump. It would keep keepalived from answering, so it has
/// another name until this is dropped.
struct SetAside {
    path: PathBuf,
    aside: PathBuf,
}

impl SetAside {
    fn new(path: PathBuf) -> Option<Self> {
        let aside = path.with_file_name(format!("lvs-agent-aside-{:x}", rand::random::<u64>()));
        fs::rename(&path, &aside).ok()?;
        Some(Self { path, aside })
    }
}

impl Drop for SetAside {
    fn drop(&mut self) {
        renameat_with(CWD, &self.aside, CWD, &self.path, RenameFlags::NOREPLACE).ok();
    }
}

/// Returns true if the process catches, blocks or ignores SIGUSR1, which would otherwise end it.
fn survives_the_signal(process: &ListedProcess) -> bool {
    let status = fs::read_to_string(format!("/proc/{}/status", process.pid)).unwrap_or_default();
    let masks = status.lines().filter_map(|line| match line.split_once(":\t")? {
        ("SigCgt" | "SigBlk" | "SigIgn", mask) => u128::from_str_radix(mask, 16).ok(),
        _ => None,
    });
    masks.fold(0, |all, mask| all | mask) >> (Signal::USR1.as_raw() - 1) & 1 == 1
}

fn dumps(directories: &BTreeSet<PathBuf>) -> BTreeMap<PathBuf, Metadata> {
    let entries = directories.iter().flat_map(fs::read_dir).flatten().flatten();
    let named = entries.filter(|entry| {
        let name = entry.file_name();
        name.to_str().is_some_and(|name| name.starts_with("keepalived") && name.ends_with(".data"))
    });
    named.filter_map(|entry| Some((entry.path(), entry.metadata().ok()?))).collect()
}

fn is_roots_file(file: &Metadata) -> bool {
    file.is_file() && file.uid() == 0 && file.nlink() == 1 && file.mode() & 0o022 == 0
}

fn has_open(process: &ListedProcess, file: &Metadata) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", process.pid)).into_iter().flatten();
    let mut open = descriptors.flatten().filter_map(|entry| fs::metadata(entry.path()).ok());
    open.any(|open| (open.dev(), open.ino()) == (file.dev(), file.ino()))
}

fn read(path: &Path) -> Option<String> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let file = File::from(rustix::fs::open(path, flags, Mode::empty()).ok()?);
    file.metadata().ok().filter(is_roots_file)?;
    let mut bytes = Vec::new();
    file.take(MAX_DUMP_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy_owned(bytes))
}

/// Returns `None` unless every instance has the lines that keepalived 2 writes.
pub(super) fn parse(dump: &str) -> Option<Vec<RunningInstance>> {
    let section = dump.split_once("< VRRP Topology >")?.1.split("------<").next()?;
    section.split("\n VRRP Instance = ").skip(1).map(instance).collect()
}

fn instance(text: &str) -> Option<RunningInstance> {
    let value = |key: &str| {
        text.lines().find_map(|line| line.trim_start().strip_prefix(key)?.strip_prefix(" = "))
    };
    let number = |key: &str| value(key)?.parse::<u8>().ok();
    let mut details = Details {
        priority: number("Priority")?,
        effective_priority: number("Effective priority")?,
        preempts: value("Preempt")? == "enabled",
        ..Details::default()
    };
    let mut addresses = BTreeMap::new();
    let mut heading = "";
    for line in text.lines().skip(1) {
        if !line.starts_with("     ") {
            heading = line.trim_start();
            continue;
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        let after = |keyword| words.iter().skip_while(move |word| **word != keyword).skip(1);
        if heading.starts_with("Virtual IP") {
            let (address, prefix) = with_prefix(words.first()?)?;
            addresses.insert(address, AddressForm::new(address, prefix, &words));
        } else if heading.starts_with("Virtual Routes") {
            let is_destination =
                |word: &&&str| word.starts_with("default") || network(word).is_some();
            let to = network(words.iter().find(is_destination)?).filter(|to| to.length > 0);
            // The family may precede the address.
            let address = |keyword| after(keyword).take(2).find_map(|word| with_prefix(word));
            let [via, source] = ["via", "src"].map(|keyword| address(keyword).map(|(ip, _)| ip));
            details.routes.insert(InstanceRoute { to, via, source });
        } else if heading.starts_with("Virtual Rules") {
            details
                .rule_tables
                .extend(after("lookup").next().and_then(|it| it.parse::<u32>().ok()));
        } else if heading.starts_with("Tracked scripts") {
            details
                .scripts
                .extend(line.rsplit_once(" weight ").map(|(name, _)| name.trim().into()));
        }
    }
    // "eth0", or "vrrp.51, vmac on eth0, xmit base i/f"
    let interface = value("Interface").unwrap_or_default();
    let interface = interface.split_once(" on ").map_or(interface, |(_, below)| below);
    Some(RunningInstance {
        name: text.lines().next()?.to_owned(),
        vrid: number("Virtual Router ID")?,
        is_ipv6: text.contains("Using Native IPv6"),
        interface: interface.split([',', ' ']).next()?.to_owned(),
        state: match value("State")? {
            "MASTER" => InstanceState::Master,
            "BACKUP" => InstanceState::Backup,
            _ => InstanceState::Fault,
        },
        addresses,
        details: Some(details),
    })
}

fn with_prefix(word: &str) -> Option<(IpAddr, Option<u8>)> {
    let (address, prefix) = word.split_once('/').unwrap_or((word, ""));
    Some((address.parse().ok()?, prefix.parse().ok()))
}

fn network(word: &str) -> Option<IpPrefix> {
    let (address, prefix) = with_prefix(word)?;
    IpPrefix::new(address, prefix.unwrap_or(host_prefix(&address)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Shortened from keepalived 2.2.7.
    const DUMP: &str = "------< VRRP Topology >------
 VRRP Instance = A
   State = BACKUP
   Master priority = 120
   Interface = vrrp.51, vmac on eth0, xmit base i/f
   Virtual Router ID = 51
   Priority = 110
   Effective priority = 95
   Preempt = disabled
   Virtual IP (1):
     192.0.2.100/24 dev vrrp.51@eth0 scope global label eth0:1
   Virtual IP Excluded :
     2001:db8:1::1 dev eth0 scope global deprecated
   Unicast Peer :
     192.0.2.2 min_ttl 0 max_ttl 255
   Virtual Routes :
     prepend 10.2.0.0/16 via inet 192.0.2.9 dev eth0 proto 18
     prepend default src 192.0.2.100 dev eth0 proto 18
   Virtual Rules :
     from 192.0.2.100 priority 16384 tos 0x0 protocol 18 lookup 100
   Tracked scripts :
     proxy weight -20
------< VRRP Sync groups >------
   Tracked scripts :
     other weight 0
";

    #[test]
    fn dump_gives_state_priorities_addresses_routes_and_tracks() {
        let [found] = &parse(DUMP).unwrap()[..] else { panic!() };
        let RunningInstance { name, vrid, interface, state, .. } = found;
        assert_eq!(format!("{name} {vrid} {interface} {state}"), "A 51 eth0 BACKUP");
        let prefixes = found.addresses.iter().map(|(ip, form)| format!("{ip}/{}", form.prefix));
        assert_eq!(prefixes.collect::<Vec<_>>(), ["192.0.2.100/24", "2001:db8:1::1/128"]);
        let details = found.details.clone().unwrap();
        assert_eq!((details.priority, details.effective_priority), (110, 95));
        assert_eq!(
            details.routes.iter().map(ToString::to_string).collect::<Vec<_>>(),
            ["the default route src 192.0.2.100", "the route to 10.2.0.0/16 via 192.0.2.9"]
        );
        assert_eq!((details.preempts, details.rule_tables), (false, [100].into()));
        assert_eq!(details.scripts, ["proxy".to_owned()].into());
    }

    #[test]
    fn old_or_foreign_dump_is_no_answer() {
        assert_eq!(parse(&DUMP.replace("Effective", "Other")), None);
        assert_eq!(parse("------< LVS Topology >------\n"), None);
    }
}
