//! Reads the sizes and loads of IPVS's connection table and of conntrack, without listing either.

use crate::ipvs::table_size::{
    LoadedTable, PARAMETER, bits_for, is_set_at_boot, is_set_by_modprobe,
};
use std::{
    fs::{self, File},
    io::{BufRead, BufReader},
    path::{Path, PathBuf},
    str::FromStr,
};
use tokio::task::yield_now;

/// Exists in every network namespace once the module is loaded.
pub(crate) const PROC_FILE: &str = "/proc/net/ip_vs";
/// The search path of modprobe.d(5).
const MODPROBE_FOLDERS: [&str; 5] = [
    "/etc/modprobe.d",
    "/run/modprobe.d",
    "/usr/local/lib/modprobe.d",
    "/usr/lib/modprobe.d",
    "/lib/modprobe.d",
];
const COMMAND_LINE: &str = "/proc/cmdline";
const MODULE: &str = "/sys/module/ip_vs";
/// Lines read before yielding to other tasks: about a page. For each page the kernel walks all the
/// services before it, which takes milliseconds in a large table.
const LINES_PER_YIELD: usize = 100;

/// The value of `conn_tab_bits` for this machine's memory.
pub fn machine_bits() -> u32 {
    let system = rustix::system::sysinfo();
    bits_for((system.totalram as u64).saturating_mul(system.mem_unit.into()))
}

/// The file that already sets the size: the kernel's command line, or one of modprobe.d.
pub fn set_by() -> Option<PathBuf> {
    let file_sets = |path: &Path, sets: fn(&str) -> bool| {
        fs::read(path).is_ok_and(|text| sets(&String::from_utf8_lossy(&text)))
    };
    if file_sets(Path::new(COMMAND_LINE), is_set_at_boot) {
        return Some(COMMAND_LINE.into());
    }
    let files = MODPROBE_FOLDERS
        .into_iter()
        .flat_map(fs::read_dir)
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    files
        .filter(|path| path.extension().is_some_and(|end| end == "conf"))
        .find(|path| file_sets(path, is_set_by_modprobe))
}

/// The argument for `modprobe ip_vs`, unless the size is set already.
pub fn modprobe_argument() -> Option<String> {
    set_by().is_none().then(|| format!("{PARAMETER}={}", machine_bits()))
}

/// `None` where IPVS is not loaded, or /sys is hidden.
pub fn loaded() -> Option<LoadedTable> {
    let bits = number(&format!("{MODULE}/parameters/{PARAMETER}")).filter(|bits| *bits < 32)?;
    // Only a loadable module has an `initstate`.
    Some(LoadedTable { bits, built_in: !Path::new(MODULE).join("initstate").exists() })
}

/// The sum of all destinations' connection counters. Persistence templates are not in it.
pub async fn ipvs_connections() -> Option<u64> {
    let mut sum = 0;
    for (number, line) in (1..).zip(BufReader::new(File::open(PROC_FILE).ok()?).lines()) {
        sum += connections_in(&line.ok()?);
        if number % LINES_PER_YIELD == 0 {
            yield_now().await;
        }
    }
    Some(sum)
}

/// A destination's line ends with its active and inactive connections.
fn connections_in(line: &str) -> u64 {
    let Some(destination) = line.strip_prefix("  -> ") else { return 0 };
    destination.split_whitespace().rev().take(2).filter_map(|count| count.parse::<u64>().ok()).sum()
}

/// The number of conntrack entries and their limit; `None` where conntrack is not loaded.
pub fn conntrack() -> Option<(u64, u64)> {
    let sysctl = |name| number(&format!("/proc/sys/net/netfilter/nf_conntrack_{name}"));
    sysctl("count").zip(sysctl("max"))
}

fn number<T: FromStr>(path: &str) -> Option<T> {
    fs::read_to_string(path).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_destinations_count() {
        let lines = [
            "  -> RemoteAddress:Port Forward Weight ActiveConn InActConn",
            "TCP  0A000064:0050 rr persistent 300 32",
            "  -> 0A000015:0050      Route   5      12         30",
        ];
        assert_eq!(lines.map(connections_in), [0, 0, 42]);
    }
}
