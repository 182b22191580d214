//! Support for tests that need a real kernel with IPVS, root, and an empty network namespace. They
//! are ignored and named `in_lab_…`, by which `cluster-tests/kernel-tests.sh` finds them. Their
//! deadlines rely on the lab's virtual time.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Prepares the lab and returns a data directory. Call it first: outside the lab it panics, before
/// the test can change the host's kernel.
pub fn lab(test: &str) -> PathBuf {
    let is_in_lab = std::env::var_os("LVS_LAB").is_some();
    assert!(is_in_lab, "this test needs the lab: see cluster-tests/kernel-tests.sh");
    let dir = std::env::temp_dir().join(format!("lvs-agent-{test}-{}", std::process::id()));
    fs::create_dir_all(&dir).unwrap();
    run("ip link set lo up"); // without a routing table the kernel rejects destinations (EINVAL)
    dir
}

/// Prints a measurement.
pub fn print_figure(line: &str) {
    println!("LAB {line}");
}

pub fn run(command: &str) -> String {
    let mut words = command.split_whitespace();
    let output = Command::new(words.next().unwrap()).args(words).output().unwrap();
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

pub fn sysctls() -> Vec<String> {
    ["conf/all/arp_ignore", "conf/lo/arp_ignore", "conf/all/arp_announce", "conf/lo/arp_announce"]
        .map(sysctl)
        .to_vec()
}

/// `expire_nodest_conn` and `conn_reuse_mode`, which exist once IPVS is loaded.
pub fn ipvs_sysctls() -> [String; 2] {
    ["vs/expire_nodest_conn", "vs/conn_reuse_mode"].map(sysctl)
}

fn sysctl(file: &str) -> String {
    fs::read_to_string(Path::new("/proc/sys/net/ipv4").join(file)).unwrap().trim().to_owned()
}
