//! `capture`: writes every frame that crosses the switch to a file.

use super::{
    super::{lan::BRIDGE, probe::poller::Poller, ticks},
    pcap::{MAX_FRAME_BYTES, Writer},
};
use anyhow::{Context, Result};
use rustix::event::epoll::EventFlags;
use std::{
    ffi::CString,
    fmt,
    os::fd::{AsRawFd, FromRawFd, OwnedFd},
    path::Path,
    time::Duration,
};

/// Socket buffer size, enough for seconds of a busy LAN while other processes run.
const BUFFER_BYTES: libc::c_int = 128 * 1024 * 1024;
const ALL_PROTOCOLS: u16 = 0x0003;

#[derive(Debug, Default)]
pub struct Stats {
    frames: u64,
    bytes: u64,
    /// Frames dropped because the buffer was full.
    lost: u32,
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "frames={} bytes={} lost={}", self.frames, self.bytes, self.lost)
    }
}

/// Captures for `span`. The file is flushed whenever the LAN is idle, so the process may be killed.
pub fn run(path: &Path, span: Duration) -> Result<Stats> {
    let mut writer = Writer::create(path)?;
    writer.flush()?;
    let socket = listen(BRIDGE).with_context(|| format!("listen on {BRIDGE}"))?;
    let mut waker = Poller::new()?;
    waker.add(&socket, 0, EventFlags::IN)?;
    let mut frame = vec![0; MAX_FRAME_BYTES];
    let mut stats = Stats::default();
    let end = ticks::now() + span;
    while ticks::now() < end {
        waker.sleep_until(end)?;
        let at = ticks::now();
        while let Ok(length) = rustix::io::read(&socket, &mut frame) {
            writer.add(at, &frame[..length])?;
            stats.frames += 1;
            stats.bytes += length as u64;
        }
        writer.flush()?;
    }
    stats.lost = lost(&socket)?;
    Ok(stats)
}

/// Opens a packet socket on the bridge, which in promiscuous mode also sees forwarded frames.
fn listen(interface: &str) -> Result<OwnedFd> {
    let name = CString::new(interface)?;
    let kind = libc::SOCK_RAW | libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC;
    // SAFETY: plain system calls on an owned descriptor. The structures are valid when zeroed, and
    // each is passed with its length.
    unsafe {
        let index = i32::try_from(libc::if_nametoindex(name.as_ptr())).unwrap_or(0);
        // Protocol 0 receives nothing until the socket is bound to the interface.
        let fd = libc::socket(libc::AF_PACKET, kind, 0);
        if fd < 0 {
            return Err(std::io::Error::last_os_error()).context("open a packet socket");
        }
        let socket = OwnedFd::from_raw_fd(fd);
        set(&socket, libc::SOL_SOCKET, libc::SO_RCVBUFFORCE, &BUFFER_BYTES)?;
        let mut member: libc::packet_mreq = std::mem::zeroed();
        member.mr_ifindex = index;
        member.mr_type = libc::PACKET_MR_PROMISC as libc::c_ushort;
        set(&socket, libc::SOL_PACKET, libc::PACKET_ADD_MEMBERSHIP, &member)?;
        let mut address: libc::sockaddr_ll = std::mem::zeroed();
        address.sll_family = libc::AF_PACKET as u16;
        address.sll_protocol = ALL_PROTOCOLS.to_be();
        address.sll_ifindex = index;
        if libc::bind(fd, (&raw const address).cast(), size_of::<libc::sockaddr_ll>() as u32) != 0 {
            return Err(std::io::Error::last_os_error()).context("bind a packet socket");
        }
        Ok(socket)
    }
}

fn set<T>(socket: &OwnedFd, level: libc::c_int, option: libc::c_int, value: &T) -> Result<()> {
    // SAFETY: the value outlives the call and its length is passed.
    let done = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            option,
            std::ptr::from_ref(value).cast(),
            size_of::<T>() as libc::socklen_t,
        )
    };
    if done == 0 {
        Ok(())
    } else {
        Err(std::io::Error::last_os_error()).context("set an option of a packet socket")
    }
}

fn lost(socket: &OwnedFd) -> Result<u32> {
    let mut statistics = [0u32; 2];
    let mut length = size_of_val(&statistics) as libc::socklen_t;
    // SAFETY: `length` is the size of the buffer.
    let done = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_PACKET,
            libc::PACKET_STATISTICS,
            statistics.as_mut_ptr().cast(),
            &raw mut length,
        )
    };
    if done == 0 {
        Ok(statistics[1])
    } else {
        Err(std::io::Error::last_os_error()).context("count lost frames")
    }
}
