//! `probe flows`: the time that the kernel spends on a datagram, over many UDP flows.
//!
//! All hosts share one kernel, which carries a datagram to its destination within the system call
//! that sends it. Targets take turns batch by batch, so they share any disturbance, and the median
//! ignores the batches that were interrupted.

use anyhow::{Context, Result, ensure};
use lvs_base::clock::{BootClock, Clock};
use rustix::net::{
    AddressFamily, MMsgHdr, SendAncillaryBuffer, SendFlags, SocketType, addr::SocketAddrArg,
    ipproto, sendmmsg, socket,
};
use std::{
    io::IoSlice,
    net::{Ipv4Addr, SocketAddrV4},
    os::fd::OwnedFd,
    time::Duration,
};

const BATCH: u32 = 250;
/// Flows come from this many ports of each address, starting at `FIRST_SOURCE`.
const PORTS: u32 = 100;
const FIRST_SOURCE: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 1);
/// A prime: consecutive datagrams belong to flows that lie far apart in the kernel's memory.
const STRIDE: u64 = 104_729;

/// Opens `flows` flows to each target and times `rounds` rounds of `batches` batches. Returns one
/// line for each round, with the median nanoseconds per datagram of each target.
pub fn run(targets: &[SocketAddrV4], flows: u32, rounds: u32, batches: u32) -> Result<String> {
    let socket = socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW))
        .context("open a raw socket")?;
    for target in targets {
        for first in (0..flows).step_by(BATCH as usize) {
            send_batch(&socket, *target, first..first + BATCH, flows)?;
        }
    }
    if rounds > 0 {
        // Since Linux 7.1 IPVS resizes its table in the background.
        std::thread::sleep(Duration::from_secs(3));
    }
    let mut lines = Vec::new();
    for round in 0..rounds {
        let mut times = vec![Vec::new(); targets.len()];
        for batch in round * batches..(round + 1) * batches {
            for turn in 0..targets.len() {
                let index = (turn + batch as usize) % targets.len();
                let numbers =
                    (batch * BATCH..(batch + 1) * BATCH).map(|number| scatter(number, flows));
                times[index].push(send_batch(&socket, targets[index], numbers, flows)?);
            }
        }
        let medians: Vec<String> =
            times.into_iter().map(|times| (median(times) / BATCH).as_nanos().to_string()).collect();
        lines.push(format!("ns={}", medians.join(",")));
    }
    Ok(lines.join("\n"))
}

fn scatter(number: u32, flows: u32) -> u32 {
    u32::try_from(u64::from(number) * STRIDE % u64::from(flows))
        .expect("the remainder is below a u32")
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}

/// Only the system call is timed.
fn send_batch(
    socket: &OwnedFd,
    target: SocketAddrV4,
    numbers: impl Iterator<Item = u32>,
    flows: u32,
) -> Result<Duration> {
    let packets: Vec<[u8; 28]> = numbers.map(|number| datagram(number % flows, target)).collect();
    let slices: Vec<[IoSlice<'_>; 1]> =
        packets.iter().map(|packet| [IoSlice::new(packet)]).collect();
    let mut controls: Vec<_> = packets.iter().map(|_| SendAncillaryBuffer::default()).collect();
    let address = target.as_any();
    let mut messages: Vec<MMsgHdr<'_>> = slices
        .iter()
        .zip(&mut controls)
        .map(|(slice, control)| MMsgHdr::new_with_addr(&address, slice, control))
        .collect();
    let begun = BootClock.now();
    let sent = sendmmsg(socket, &mut messages, SendFlags::empty()).context("send a batch")?;
    let took = BootClock.now() - begun;
    ensure!(sent == packets.len(), "the kernel took {sent} of {} datagrams", packets.len());
    Ok(took)
}

/// IPv4 and UDP headers without data. The kernel fills in the IP checksum (raw(7)).
fn datagram(flow: u32, target: SocketAddrV4) -> [u8; 28] {
    let port = 10_000 + u16::try_from(flow % PORTS).expect("the remainder is small");
    let mut packet = [0; 28];
    packet[..10].copy_from_slice(&[0x45, 0, 0, 28, 0, 0, 0, 0, 64, 17]);
    packet[12..16].copy_from_slice(&(FIRST_SOURCE.to_bits() + flow / PORTS).to_be_bytes());
    packet[16..20].copy_from_slice(&target.ip().octets());
    packet[20..22].copy_from_slice(&port.to_be_bytes());
    packet[22..24].copy_from_slice(&target.port().to_be_bytes());
    packet[25] = 8;
    packet
}
