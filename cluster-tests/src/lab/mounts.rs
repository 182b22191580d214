//! The lab's mounts: the host's files read-only, and a few writable directories.

use super::{disk, job, namespaces, paths};
use anyhow::{Context, Result};
use rustix::{
    mount::{MountFlags, MountPropagationFlags, mount},
    thread::UnshareFlags,
};
use std::{ffi::CString, os::unix::fs::symlink, path::Path};

fn tmpfs(at: &str) -> Result<()> {
    mount("lab", at, "tmpfs", MountFlags::empty(), None)
        .with_context(|| format!("mount a tmpfs at {at}"))
}

/// Mounts a host directory read-write.
fn hostfs(folder: &Path, at: &Path) -> Result<()> {
    std::fs::create_dir_all(at).with_context(|| format!("create {}", at.display()))?;
    let option = CString::new(folder.as_os_str().as_encoded_bytes())?;
    mount("host", at, "hostfs", MountFlags::empty(), Some(option.as_c_str()))
        .with_context(|| format!("mount the host's {}", folder.display()))
}

/// Sets up a guest's base mounts, with the job directory at [`paths::JOB`].
pub fn guest(job_folder: &Path) -> Result<()> {
    mount("proc", "/proc", "proc", MountFlags::empty(), None).context("mount /proc")?;
    mount("sys", "/sys", "sysfs", MountFlags::empty(), None).context("mount /sys")?;
    for at in ["/run", "/tmp", "/var/lib", "/var/log"] {
        tmpfs(at)?;
    }
    for (at, kind) in [("/dev/pts", "devpts"), ("/dev/shm", "tmpfs")] {
        std::fs::create_dir_all(at)?;
        mount("lab", at, kind, MountFlags::empty(), None).with_context(|| format!("mount {at}"))?;
    }
    // udev would create these links. bash needs the first for <(…).
    for (link, to) in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")] {
        symlink(format!("/proc/self/fd{to}"), Path::new("/dev").join(link))?;
    }
    hostfs(job_folder, Path::new(paths::JOB))
}

/// Sets up private namespaces on the host kernel, so that labs are isolated from each other and
/// from the host.
pub fn host(job_folder: &Path) -> Result<()> {
    namespaces::unshare(UnshareFlags::NEWNS | UnshareFlags::NEWNET | UnshareFlags::NEWUTS)
        .context("leave the host's namespaces")?;
    rustix::mount::mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)
        .context("make mounts private")?;
    mount("proc", "/proc", "proc", MountFlags::empty(), None).context("mount /proc")?;
    let _ = rustix::mount::unmount("/sys", rustix::mount::UnmountFlags::DETACH);
    mount("sys", "/sys", "sysfs", MountFlags::empty(), None).context("mount /sys")?;
    // The next mount may hide the job directory, so keep a descriptor to it.
    let held = std::fs::File::open(job_folder)?;
    tmpfs("/run")?;
    std::fs::create_dir_all(paths::JOB)?;
    use std::os::fd::AsRawFd;
    rustix::mount::mount_bind(format!("/proc/self/fd/{}", held.as_raw_fd()), paths::JOB)
        .context("mount the job directory")?;
    tmpfs("/var/lib")
}

/// Mounts the directories that the script shares with the host. In a guest the rest is read-only.
pub fn share(job_spec: &job::Job) -> Result<()> {
    if job_spec.guest {
        for folder in &job_spec.shared {
            hostfs(folder, folder)?;
        }
    }
    Ok(())
}

/// Makes `/etc` writable in memory, because the agent's mount point must be created there.
pub fn etc() -> Result<()> {
    let folder = Path::new(paths::ROOT).join("etc");
    for part in ["upper", "work"] {
        std::fs::create_dir_all(folder.join(part))?;
    }
    let options = format!("lowerdir=/etc,upperdir={0}/upper,workdir={0}/work", folder.display());
    let options = CString::new(options)?;
    let overlaid = mount("etc", "/etc", "overlay", MountFlags::empty(), Some(options.as_c_str()));
    if overlaid.is_err() {
        link_etc(&folder)?;
    }
    disk::create_mount_points()
}

/// Fallback without overlayfs: a tmpfs with links to the real `/etc`.
fn link_etc(folder: &Path) -> Result<()> {
    let lower = folder.join("lower");
    std::fs::create_dir_all(&lower)?;
    rustix::mount::mount_bind("/etc", &lower).context("bind-mount the real /etc")?;
    tmpfs("/etc")?;
    for entry in std::fs::read_dir(&lower)?.flatten() {
        symlink(entry.path(), Path::new("/etc").join(entry.file_name()))?;
    }
    Ok(())
}
