//! The size of IPVS's connection table, and warnings about overloaded kernel tables. Pure.
//!
//! IPVS looks up every packet in a hash table of `2^conn_tab_bits` buckets. The module parameter
//! is fixed at load time. Since Linux 7.1 the table grows on demand, with that size as its limit.

use lvs_model::{Code, Fault, Subject};

/// The module parameter.
pub const PARAMETER: &str = "conn_tab_bits";
/// The file that `configure` writes. It sorts first, so any other file overrides it.
pub const MODPROBE_FILE: &str = "/etc/modprobe.d/00-lvs-agent.conf";

/// The default of `CONFIG_IP_VS_TAB_BITS`.
const STOCK_BITS: u32 = 12;
/// Linux 6.1 falls back to its default for larger values (`ip_vs_conn_init`).
const PORTABLE_BITS: u32 = 20;
/// A bucket takes 8 bytes, so the table takes less than 1% of the memory.
const MEMORY_PER_BUCKET: u64 = 2048;
/// Each entry in a bucket costs a packet one cache miss.
const OVERLOADED_PER_BUCKET: u64 = 4;
const NEARLY_FULL_PERCENT: u64 = 80;
/// Entries keep expiring, so the count of a full table stays just below its limit.
const FULL_PERCENT: u64 = 99;

/// The value of `conn_tab_bits` for a machine with this much memory.
pub fn bits_for(memory_bytes: u64) -> u32 {
    (memory_bytes / MEMORY_PER_BUCKET).next_power_of_two().ilog2().clamp(STOCK_BITS, PORTABLE_BITS)
}

/// Whether a file of modprobe.d(5) sets the size.
pub fn is_set_by_modprobe(file: &str) -> bool {
    file.replace("\\\n", " ").lines().any(|line| {
        let mut words = line.split_whitespace().map(|word| word.replace('-', "_"));
        matches!(words.next().as_deref(), Some("options" | "install"))
            && words.next().as_deref() == Some("ip_vs")
            && words.any(|word| is_assignment(&word))
    })
}

/// Whether the kernel's command line sets the size.
pub fn is_set_at_boot(command_line: &str) -> bool {
    command_line
        .replace('-', "_")
        .split_whitespace()
        .any(|word| word.strip_prefix("ip_vs.").is_some_and(is_assignment))
}

fn is_assignment(word: &str) -> bool {
    word.split_once('=').is_some_and(|(name, _)| name == PARAMETER)
}

/// The IPVS of the running kernel.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LoadedTable {
    /// The table has at most `2^bits` buckets.
    pub bits: u32,
    /// IPVS is part of the kernel, so modprobe.d has no effect on it.
    pub built_in: bool,
}

/// A kernel table that is too small for its load.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableProblem {
    /// IPVS has long chains in its buckets.
    IpvsOverloaded {
        table: LoadedTable,
        /// The suggested size.
        better_bits: u32,
    },
    /// Connection tracking is close to `nf_conntrack_max`.
    ConntrackNearlyFull {
        /// `nf_conntrack_max`
        limit: u64,
        /// New connections are being dropped.
        is_full: bool,
    },
}

impl TableProblem {
    /// Checks the IPVS table. `reported` is true if the last check found it overloaded.
    pub fn check_ipvs(
        table: LoadedTable,
        connections: u64,
        machine_bits: u32,
        reported: bool,
    ) -> Option<Self> {
        let larger = table.bits + OVERLOADED_PER_BUCKET.ilog2();
        let better_bits = if table.bits < PORTABLE_BITS {
            larger.max(machine_bits).min(PORTABLE_BITS)
        } else {
            larger
        };
        exceeds(connections, OVERLOADED_PER_BUCKET << table.bits, reported)
            .then_some(Self::IpvsOverloaded { table, better_bits })
    }

    /// Checks the conntrack table. A limit of 0 means unlimited.
    pub fn check_conntrack(entries: u64, limit: u64, before: Option<Self>) -> Option<Self> {
        let was_full = matches!(before, Some(Self::ConntrackNearlyFull { is_full: true, .. }));
        let is_full = exceeds(entries, limit * FULL_PERCENT / 100, was_full);
        (limit > 0 && exceeds(entries, limit * NEARLY_FULL_PERCENT / 100, before.is_some()))
            .then_some(Self::ConntrackNearlyFull { limit, is_full })
    }
}

/// A reported problem ends only an eighth below its threshold, so that it does not flap.
fn exceeds(value: u64, threshold: u64, reported: bool) -> bool {
    value > if reported { threshold - threshold / 8 } else { threshold }
}

impl From<TableProblem> for Fault {
    fn from(problem: TableProblem) -> Self {
        match problem {
            TableProblem::IpvsOverloaded { table, better_bits } => {
                let buckets = 1_u64 << table.bits;
                let connections = OVERLOADED_PER_BUCKET << table.bits;
                Self::warning(
                    Code::IpvsTableOverloaded,
                    Subject::ThisNode,
                    format!(
                        "the IPVS connection table has reached {connections} entries in {buckets} \
                         buckets, which slows every packet"
                    ),
                    resize_fix(table, better_bits),
                )
            }
            TableProblem::ConntrackNearlyFull { limit, is_full } => Self::warning(
                Code::ConntrackNearlyFull,
                Subject::ThisNode,
                if is_full {
                    format!(
                        "new connections are dropped: the conntrack table is full, with {limit} \
                         entries"
                    )
                } else {
                    format!(
                        "the conntrack table has reached {NEARLY_FULL_PERCENT}% of its {limit} \
                         entries; when it is full, new connections are dropped"
                    )
                },
                format!(
                    "run `sysctl -w net.netfilter.nf_conntrack_max={}` and add it to /etc/sysctl.d",
                    2 * limit
                ),
            ),
        }
    }
}

fn resize_fix(table: LoadedTable, bits: u32) -> String {
    let limit = if bits > PORTABLE_BITS { " (needs a kernel newer than Linux 6.1)" } else { "" };
    if table.built_in {
        format!("add `ip_vs.{PARAMETER}={bits}` to the kernel command line{limit} and reboot")
    } else {
        format!("set `options ip_vs {PARAMETER}={bits}` in /etc/modprobe.d{limit} and reboot")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_follows_memory_within_limits() {
        assert_eq!(
            [0, 240, 970, 1950, 256_000].map(|mib| bits_for(mib << 20)),
            [12, 17, 19, 20, 20]
        );
    }

    #[test]
    fn finds_an_administrators_setting() {
        for set in [
            "options ip_vs conn_tab_bits=16",
            "#\n options ip-vs \\\n conn-tab-bits=9",
            "install ip_vs x conn_tab_bits=9",
        ] {
            assert!(is_set_by_modprobe(set), "{set}");
        }
        for unset in [
            "# options ip_vs conn_tab_bits=16",
            "options ip_vs_ftp conn_tab_bits=1",
            "options ip_vs",
            "",
        ] {
            assert!(!is_set_by_modprobe(unset), "{unset}");
        }
        assert_eq!(
            ["ro ip_vs.conn_tab_bits=14\n", "ro conn_tab_bits=14"].map(is_set_at_boot),
            [true, false]
        );
    }

    #[test]
    fn warnings_have_hysteresis() {
        let table = LoadedTable { bits: 12, built_in: false };
        let ipvs = |(connections, reported)| {
            TableProblem::check_ipvs(table, connections, 20, reported).is_some()
        };
        assert_eq!(
            [(16_384, false), (16_385, false), (15_000, true), (14_000, true)].map(ipvs),
            [false, true, true, false]
        );
        let conntrack = |(entries, limit, reported): (u64, u64, bool)| {
            let before = TableProblem::ConntrackNearlyFull { limit, is_full: false };
            TableProblem::check_conntrack(entries, limit, reported.then_some(before)).is_some()
        };
        let cases = [
            (800, 1000, false),
            (801, 1000, false),
            (701, 1000, true),
            (700, 1000, true),
            (5, 0, false),
        ];
        assert_eq!(cases.map(conntrack), [false, true, true, false, false]);
    }

    #[test]
    fn full_conntrack_table_stays_full_until_it_has_room() {
        let mut problem = None;
        let is_full = |entries| {
            problem = TableProblem::check_conntrack(entries, 1000, problem);
            Fault::from(problem.unwrap()).message.starts_with("new connections are dropped")
        };
        assert_eq!([980, 998, 980, 850].map(is_full), [false, true, true, false]);
    }

    #[test]
    fn fix_suits_the_kernel() {
        let fix = |bits, built_in| {
            let table = LoadedTable { bits, built_in };
            Fault::from(TableProblem::check_ipvs(table, u64::MAX, 19, false).unwrap()).fix
        };
        assert_eq!(
            fix(12, false),
            "set `options ip_vs conn_tab_bits=19` in /etc/modprobe.d and reboot"
        );
        assert_eq!(
            fix(19, true),
            "add `ip_vs.conn_tab_bits=20` to the kernel command line and reboot"
        );
        assert!(fix(20, false).contains("=22` in /etc/modprobe.d (needs a kernel newer"));
    }
}
