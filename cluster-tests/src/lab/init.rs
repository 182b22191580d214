//! PID 1 of the lab: sets it up, runs the script, records its exit status and shuts down.

use super::{
    cli, cluster, disk, each,
    hosts::{Host, REAL_SERVERS, VIP},
    job::{self, Job},
    lan,
    marks::{self, Mark},
    mounts, namespaces, paths, power, report, run, wall_clock,
};
use anyhow::{Context, Result};
use rustix::{
    process::{Pid, WaitOptions},
    system::RebootCommand,
};
use std::{
    fs::{File, OpenOptions},
    os::{
        fd::AsRawFd,
        unix::{
            fs::{PermissionsExt, symlink},
            process::CommandExt,
        },
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Exit status of a lab that could not be set up.
pub const SETUP_FAILED: i32 = 98;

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

/// Entry point for PID 1 of a guest kernel.
pub fn guest(job_folder: &Path) -> ! {
    let status = match console()
        .and_then(|()| mounts::guest(job_folder))
        .and_then(|()| run_job(Path::new(paths::JOB)))
    {
        Ok(status) => status,
        Err(error) => {
            report::note(format!("lab: {error:#}"));
            SETUP_FAILED
        }
    };
    let _ = std::fs::write(Path::new(paths::JOB).join(job::STATUS), status.to_string());
    for fd in [1, 2] {
        // SAFETY: waits for the console to drain. The kernel rejects a descriptor that is not a
        // terminal.
        let _ = unsafe { libc::tcdrain(fd) };
    }
    rustix::fs::sync();
    let _ = rustix::system::reboot(RebootCommand::PowerOff);
    std::process::exit(status)
}

/// Entry point for PID 1 of a private PID namespace on the host kernel.
pub fn on_host_kernel(job_folder: &Path) -> Result<i32> {
    wall_clock::protect_host()?;
    mounts::host(job_folder)?;
    run_job(Path::new(paths::JOB))
}

fn run_job(job_folder: &Path) -> Result<i32> {
    let job = Job::read(job_folder)?;
    if job.each {
        return each::run(job, job_folder);
    }
    set_up(&job, job_folder).context("the lab could not be set up")?;
    let status = run_script(&job, &job.script, None)?;
    if job.keep {
        report::note(format!(
            "lab: the script exited with status {status}; the lab stays up until this shell exits"
        ));
        shell(&job)?;
    }
    Ok(status)
}

/// Connects stdout and stderr to two consoles, in raw mode so that no byte is altered.
fn console() -> Result<()> {
    let null = OpenOptions::new().read(true).open("/dev/null").context("open /dev/null")?;
    let out = OpenOptions::new().write(true).open("/dev/tty1").context("open /dev/tty1")?;
    let err = OpenOptions::new().write(true).open("/dev/tty2").context("open /dev/tty2")?;
    for (file, fd) in [(null, 0), (out, 1), (err, 2)] {
        // SAFETY: plain system calls on descriptors we own; termios is plain data, for which zeroes are valid.
        unsafe {
            let mut mode: libc::termios = std::mem::zeroed();
            if libc::tcgetattr(file.as_raw_fd(), &raw mut mode) == 0 {
                libc::cfmakeraw(&raw mut mode);
                libc::tcsetattr(file.as_raw_fd(), libc::TCSANOW, &raw const mode);
            }
            libc::dup2(file.as_raw_fd(), fd);
        }
    }
    Ok(())
}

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
    for verb in cli::command_names() {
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
        std::fs::write(&setting, "16384").with_context(|| format!("write {setting}"))?;
    }
    Ok(())
}

/// Runs a script with its arguments and returns its exit status. Its output goes to `output`, or to
/// the lab's.
pub fn run_script(job: &Job, script: &[PathBuf], output: Option<File>) -> Result<i32> {
    let mut command = Command::new("/bin/bash");
    command.args(script).current_dir(&job.cwd);
    if job.guest {
        command.stdin(Stdio::null());
    }
    if let Some(output) = output {
        command.stderr(output.try_clone().context("duplicate the script's output")?).stdout(output);
    }
    let script = command.spawn().with_context(|| format!("start bash in {}", job.cwd.display()))?;
    reap_until(script.id())
}

/// Reaps all children, which must already be exiting.
pub fn reap_all() -> Result<()> {
    loop {
        match rustix::process::wait(WaitOptions::empty()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(rustix::io::Errno::CHILD) => return Ok(()),
            Err(error) => return Err(error).context("wait for killed processes"),
        }
    }
}

/// Reaps children, as PID 1 must, until `child` has exited.
pub fn reap_until(child: u32) -> Result<i32> {
    let child = i32::try_from(child).ok().and_then(Pid::from_raw).context("invalid child PID")?;
    loop {
        match rustix::process::wait(WaitOptions::empty()) {
            Ok(Some((pid, status))) if pid == child => {
                let signal = status.terminating_signal().map(|signal| 128 + signal);
                return Ok(status.exit_status().or(signal).unwrap_or(SETUP_FAILED));
            }
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error).context("wait for the script"),
        }
    }
}

fn shell(job: &Job) -> Result<()> {
    let mut command = Command::new("/bin/bash");
    command.args(["--norc", "-i"]).env("PS1", "lab:\\w\\$ ").current_dir(&job.cwd);
    if job.guest {
        let tty = || {
            OpenOptions::new().read(true).write(true).open("/dev/tty1").context("open /dev/tty1")
        };
        command.stdin(tty()?).stdout(tty()?).stderr(tty()?);
        // SAFETY: system calls only; zeroed termios is overwritten by tcgetattr before it is used.
        unsafe {
            command.pre_exec(|| {
                rustix::process::setsid()?;
                libc::ioctl(0, libc::TIOCSCTTY, 0);
                let mut mode: libc::termios = std::mem::zeroed();
                if libc::tcgetattr(0, &raw mut mode) == 0 {
                    mode.c_iflag |= libc::ICRNL;
                    mode.c_oflag |= libc::OPOST | libc::ONLCR;
                    mode.c_lflag |= libc::ISIG
                        | libc::ICANON
                        | libc::ECHO
                        | libc::ECHOE
                        | libc::ECHOK
                        | libc::IEXTEN;
                    libc::tcsetattr(0, libc::TCSANOW, &raw const mode);
                }
                Ok(())
            });
        }
    }
    let shell = command.spawn().context("start a shell")?;
    reap_until(shell.id()).map(drop)
}
