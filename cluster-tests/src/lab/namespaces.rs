//! A host's namespaces: a named network namespace, which `ip netns` can use, and a mount namespace
//! for its disk.

use super::{disk, hosts::Host, paths};
use anyhow::{Context, Result, bail};
use rustix::{
    fs::{Mode, OFlags},
    mount::{MountFlags, MountPropagationFlags, UnmountFlags},
    thread::{
        CpuSet, LinkNameSpaceType, UnshareFlags, move_into_link_name_space, sched_getaffinity,
        sched_setaffinity,
    },
};
use std::{
    fs::File,
    os::fd::{AsFd, AsRawFd, OwnedFd},
    path::{Path, PathBuf},
};

fn open(path: &Path) -> Result<OwnedFd> {
    rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())
        .with_context(|| format!("open {}", path.display()))
}

/// Enters the namespaces of PID 1.
fn enter_root() -> Result<()> {
    let net = open(Path::new("/proc/1/ns/net"))?;
    let mnt = open(Path::new("/proc/1/ns/mnt"))?;
    move_into_link_name_space(net.as_fd(), Some(LinkNameSpaceType::Network))
        .context("enter the switch's network namespace")?;
    move_into_link_name_space(mnt.as_fd(), Some(LinkNameSpaceType::Mount))
        .context("enter the lab's mount namespace")?;
    Ok(())
}

/// Enters the lab's root namespaces, keeping the working directory.
pub fn enter_lab() -> Result<()> {
    let cwd = std::env::current_dir().unwrap_or_else(|_| PathBuf::from("/"));
    enter_root().context("this command works only inside the lab (scripts/lab run SCRIPT)")?;
    if !Path::new(paths::ROOT).join("bin/lvs-lab").exists() {
        bail!("this command works only inside the lab (scripts/lab run SCRIPT)");
    }
    let _ = std::env::set_current_dir(cwd);
    Ok(())
}

/// Open handles to the namespaces of a running host.
pub struct HostNamespaces {
    host: Host,
    net: OwnedFd,
    mnt: OwnedFd,
}

impl HostNamespaces {
    /// Opens a host's namespaces; call from the root namespaces.
    pub fn open(host: Host) -> Result<Self> {
        let (_, net) = net(host)?.with_context(|| powered_off_message(host))?;
        Ok(Self { host, net, mnt: open(&paths::mount_ns(host))? })
    }

    /// Moves the calling process into the host. Safe between fork and exec, since it only makes
    /// system calls.
    pub fn enter(&self) -> std::io::Result<()> {
        move_into_link_name_space(self.net.as_fd(), Some(LinkNameSpaceType::Network))?;
        move_into_link_name_space(self.mnt.as_fd(), Some(LinkNameSpaceType::Mount))?;
        unshare(UnshareFlags::NEWUTS)?;
        Ok(rustix::system::sethostname(self.host.name().as_bytes())?)
    }
}

/// `NSFS_MAGIC` from include/uapi/linux/magic.h.
const NSFS: i64 = 0x6e73_6673;

/// Opens a host's network namespace and returns its inode. Returns `None` if the host is off, or is
/// being powered on or off: the file is then missing or has no namespace mounted on it.
fn net(host: Host) -> Result<Option<(u64, OwnedFd)>> {
    let path = paths::netns(host);
    let fd = match rustix::fs::open(&path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty()) {
        Ok(fd) => fd,
        Err(rustix::io::Errno::NOENT) => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("open {}", path.display())),
    };
    if rustix::fs::fstatfs(&fd)?.f_type != NSFS {
        return Ok(None);
    }
    Ok(Some((rustix::fs::fstat(&fd)?.st_ino, fd)))
}

/// Runs a closure in a host's network namespace. Returns `None` if the host is powered off.
pub fn within_net_if_up<T>(host: Host, action: impl FnOnce() -> Result<T>) -> Result<Option<T>> {
    let Some((_, net)) = net(host)? else { return Ok(None) };
    let home = open(Path::new("/proc/thread-self/ns/net"))?;
    move_into_link_name_space(net.as_fd(), Some(LinkNameSpaceType::Network))
        .with_context(|| format!("enter {host}"))?;
    let result = action();
    move_into_link_name_space(home.as_fd(), Some(LinkNameSpaceType::Network))
        .context("return to the original network namespace")?;
    result.map(Some)
}

/// Like [`within_net_if_up`], but fails if the host is powered off.
pub fn within_net<T>(host: Host, action: impl FnOnce() -> Result<T>) -> Result<T> {
    within_net_if_up(host, action)?.with_context(|| powered_off_message(host))
}

fn powered_off_message(host: Host) -> String {
    format!("{host} is powered off (run `power-on {host}`)")
}

/// True while the host has power.
pub fn is_up(host: Host) -> bool {
    inode(host).is_some()
}

/// Inode of the host's network namespace, which changes on every boot.
pub fn inode(host: Host) -> Option<u64> {
    net(host).ok().flatten().map(|(inode, _)| inode)
}

/// Leaves the shared namespaces named by `flags`.
pub fn unshare(flags: UnshareFlags) -> std::io::Result<()> {
    // A mount namespace can be pinned in another only if its ID is higher (`mnt_ns_loop` in
    // fs/namespace.c). Linux 6.18 allocates IDs per CPU, so create them all on one CPU.
    let processors =
        if flags.contains(UnshareFlags::NEWNS) { Some(sched_getaffinity(None)?) } else { None };
    if let Some(first) =
        processors.as_ref().and_then(|all| (0..CpuSet::MAX_CPU).find(|cpu| all.is_set(*cpu)))
    {
        let mut one = CpuSet::new();
        one.set(first);
        sched_setaffinity(None, &one)?;
    }
    // SAFETY: the lab is single-threaded, and file descriptors (CLONE_FILES) are never unshared.
    let unshared = unsafe { rustix::thread::unshare_unsafe(flags) };
    if let Some(all) = processors {
        sched_setaffinity(None, &all)?;
    }
    Ok(unshared?)
}

/// Makes `/run/netns` a shared mount that propagates to every host, as `ip netns add` does.
pub fn prepare() -> Result<()> {
    std::fs::create_dir_all(paths::NETNS)?;
    rustix::mount::mount_bind(paths::NETNS, paths::NETNS)
        .context("mount /run/netns onto itself")?;
    rustix::mount::mount_change(paths::NETNS, MountPropagationFlags::SHARED)
        .context("share /run/netns")?;
    Ok(())
}

fn pin(namespace: &Path, at: &Path) -> Result<()> {
    if let Some(parent) = at.parent() {
        std::fs::create_dir_all(parent)?;
    }
    File::create(at).with_context(|| format!("create {}", at.display()))?;
    rustix::mount::mount_bind(namespace, at)
        .with_context(|| format!("pin a namespace at {}", at.display()))
}

/// Creates both namespaces of a host whose disk exists. Call from the root namespaces.
pub fn create(host: Host) -> Result<()> {
    let home_net = open(Path::new("/proc/self/ns/net"))?;
    let home_mnt = open(Path::new("/proc/self/ns/mnt"))?;
    let cwd = std::env::current_dir().unwrap_or_else(|_| PathBuf::from("/"));

    unshare(UnshareFlags::NEWNET).context("create a network namespace")?;
    pin(Path::new("/proc/thread-self/ns/net"), &paths::netns(host))?;
    unshare(UnshareFlags::NEWNS).context("create a mount namespace")?;
    let mounted = mount_host_files(host);
    let mnt = open(Path::new("/proc/thread-self/ns/mnt"))?;

    move_into_link_name_space(home_mnt.as_fd(), Some(LinkNameSpaceType::Mount))
        .context("return to the lab's mount namespace")?;
    move_into_link_name_space(home_net.as_fd(), Some(LinkNameSpaceType::Network))
        .context("return to the switch's network namespace")?;
    let _ = std::env::set_current_dir(cwd);
    mounted?;
    let fd = PathBuf::from(format!("/proc/self/fd/{}", mnt.as_raw_fd()));
    pin(&fd, &paths::mount_ns(host))
}

/// Mounts the host's /sys and disk inside its new namespaces.
fn mount_host_files(host: Host) -> Result<()> {
    let _ = rustix::mount::unmount("/sys", UnmountFlags::DETACH);
    rustix::mount::mount("sysfs", "/sys", "sysfs", MountFlags::empty(), None)
        .context("mount the host's /sys")?;
    for (from, to) in disk::bindings(host) {
        rustix::mount::mount_bind(&from, to)
            .with_context(|| format!("mount {} at {to}", from.display()))?;
    }
    Ok(())
}

/// Unpins both namespaces of a host. They disappear with their last process.
pub fn destroy(host: Host) -> Result<()> {
    for pinned in [paths::mount_ns(host), paths::netns(host)] {
        rustix::mount::unmount(&pinned, UnmountFlags::DETACH)
            .with_context(|| format!("unpin {}", pinned.display()))?;
        std::fs::remove_file(&pinned).with_context(|| format!("remove {}", pinned.display()))?;
    }
    Ok(())
}
