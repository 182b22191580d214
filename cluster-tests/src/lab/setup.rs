//! Sets up the lab for a script: mounts, commands, environment, hosts and the cluster.

use super::{
    args, cluster, disk,
    hosts::{Host, REAL_SERVERS, VIP},
    job::{self, Job},
    lan,
    marks::{self, Mark},
    mounts, namespaces, paths, power, report, run,
};
use anyhow::{Context, Result};
use std::{
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

/// Modules to preload in a modular guest kernel. The others load on demand.
const MODULES: [&str; 12] = [
    "ip_vs",
    "ip_vs_rr",
    "ip_vs_wrr",
    "ip_vs_lc",
    "ip_vs_wlc",
    "ip_vs_sh",
    "ip_vs_mh",
    "veth",
    "bridge",
    "sch_ingress",
    "cls_flower",
    "sch_netem",
];

/// Sets up mounts, hosts and the cluster.
pub fn set_up(job: &Job, job_folder: &Path) -> Result<()> {
    mounts::share(job)?;
    for folder in ["bin", "mnt", "disk", "runtime", "log"] {
        std::fs::create_dir_all(Path::new(paths::ROOT).join(folder))?;
    }
    mounts::etc()?;
    install(job_folder)?;
    adopt_environment(job);
    load_modules()?;
    if job.guest {
        enlarge_neighbour_table()?;
    }
    namespaces::prepare()?;
    lan::create_switch()?;
    let hosts: Vec<Host> = Host::all().collect();
    hosts.iter().try_for_each(|&host| disk::create(host))?;
    power::on(&hosts)?;
    marks::set(&Mark::Booted);
    let Some(file) = cluster_file(job_folder)? else {
        return Ok(());
    };
    let members: Vec<Host> = Host::nodes().collect();
    cluster::form(&file, &members, job.default_cluster).context("form the cluster")
}

/// Installs the cluster file where scripts expect it, and returns its path. If the script forms the
/// cluster itself, installs the default file and returns `None`.
pub fn cluster_file(job_folder: &Path) -> Result<Option<PathBuf>> {
    let given = job_folder.join(job::CLUSTER);
    if !given.exists() {
        std::fs::write(paths::CLUSTER, cluster::DEFAULT).context("write the cluster file")?;
        return Ok(None);
    }
    std::fs::copy(&given, paths::CLUSTER).context("copy the cluster file")?;
    Ok(Some(paths::CLUSTER.into()))
}

/// Applies the job's environment to this process, and so to everything in the lab.
pub fn adopt_environment(job: &Job) {
    let environment = environment(job);
    // SAFETY: the lab is single-threaded.
    unsafe {
        for (name, value) in &environment {
            std::env::set_var(name, value);
        }
        // The lab cannot reach this machine's proxy.
        for name in ["http_proxy", "https_proxy", "all_proxy", "no_proxy"] {
            std::env::remove_var(name);
            std::env::remove_var(name.to_uppercase());
        }
        // Set this last, because the host table is built from the environment.
        std::env::set_var("HOSTS", Host::names());
    }
}

/// Copies this binary and the agent into memory, where they start quickly, and links each command
/// name.
fn install(job_folder: &Path) -> Result<()> {
    let bin = Path::new(paths::BIN);
    let own = bin.join("lvs-lab");
    std::fs::copy("/proc/self/exe", &own).context("copy the lab's binary")?;
    std::fs::set_permissions(&own, std::fs::Permissions::from_mode(0o755))?;
    for verb in args::command_names() {
        symlink("lvs-lab", bin.join(verb))?;
    }
    let given = job_folder.join(job::AGENT);
    if !given.exists() {
        return Ok(());
    }
    let agent = bin.join("lvs-agent");
    std::fs::copy(&given, &agent).context("copy the agent")?;
    std::fs::set_permissions(&agent, std::fs::Permissions::from_mode(0o755))?;
    Ok(())
}

fn environment(job: &Job) -> Vec<(String, String)> {
    let mut environment: Vec<(String, String)> =
        job.env.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
    // Read it from the job: this process's own environment comes from the kernel.
    let out_dir =
        job.env.iter().find(|(name, _)| *name == "LVS_LAB_OUT").map(|(_, folder)| folder.clone());
    let logs = out_dir.unwrap_or_else(|| paths::logs().to_string_lossy().into_owned());
    let path =
        format!("{}:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", paths::BIN);
    for (name, value) in [
        ("PATH", path),
        ("HOME", "/root".into()),
        ("VIP", VIP.to_string()),
        (REAL_SERVERS, job.real_servers.to_string()),
        (disk::ZONES, job.zones.to_string()),
        ("LVS_LAB_CLUSTER", paths::CLUSTER.into()),
        ("LVS_LAB_LOG", logs),
        ("LVS_LAB_TIME", job.time.clone()),
        ("LVS_LAB_GUEST", if job.guest { "yes" } else { "no" }.into()),
        // stderr is a console in the guest, even if it is redirected outside.
        ("NO_COLOR", "1".into()),
    ] {
        environment.push((name.to_owned(), value));
    }
    environment
}

/// Loads the modules of Debian's guest kernel, which are outside modprobe's default path.
fn load_modules() -> Result<()> {
    if !Path::new("/proc/modules").exists() {
        return Ok(());
    }
    let release = rustix::system::uname().release().to_string_lossy().into_owned();
    let stored = format!("/usr/lib/uml/modules/{release}");
    if Path::new(&stored).is_dir() {
        let root = Path::new(paths::ROOT).join("modules");
        std::fs::create_dir_all(root.join("lib/modules"))?;
        symlink(&stored, root.join("lib/modules").join(&release))?;
        let wrapper = Path::new(paths::BIN).join("modprobe");
        std::fs::write(
            &wrapper,
            format!("#!/bin/sh\nexec /sbin/modprobe -d {} \"$@\"\n", root.display()),
        )?;
        std::fs::set_permissions(&wrapper, std::fs::Permissions::from_mode(0o755))?;
        std::fs::write("/proc/sys/kernel/modprobe", wrapper.as_os_str().as_encoded_bytes())
            .context("set kernel.modprobe")?;
    }
    let mut args = vec!["-a", "-q"];
    args.extend(MODULES);
    // A built-in or absent module is not an error here. A missing feature fails later, with its
    // name.
    if let Err(error) = run::quiet("modprobe", &args) {
        report::note(format!("lab: {error:#}"));
    }
    Ok(())
}

/// Enlarges the neighbour table, which all hosts share. Its default of 1024 entries is too small
/// for 30 hosts.
fn enlarge_neighbour_table() -> Result<()> {
    for threshold in 1..=3 {
        let setting = format!("/proc/sys/net/ipv4/neigh/default/gc_thresh{threshold}");
        std::fs::write(&setting, "65536").with_context(|| format!("write {setting}"))?;
    }
    Ok(())
}
