//! `probe flows`: the time that the kernel spends on a packet, over many flows.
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

const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
/// Flows come from this many ports of each address, starting at `FIRST_SOURCE`.
const PORTS: u32 = 100;
const FIRST_SOURCE: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 1);
/// A prime: consecutive datagrams belong to flows that lie far apart in the kernel's memory.
const STRIDE: u64 = 104_729;

/// The packets to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// Empty UDP datagrams.
    Datagrams,
    /// A SYN, and then ACKs. The server's kernel answers each with a reset from the service's port,
    /// so the time includes a response.
    RoundTrips,
}

impl Traffic {
    /// A batch takes about a millisecond, so that most are not interrupted.
    const fn batch_size(self) -> u32 {
        match self {
            Self::Datagrams => 250,
            Self::RoundTrips => 50,
        }
    }
}

/// Opens `flows` flows to each target and times `rounds` rounds of `batches` batches. Returns one
/// line for each round, with the median nanoseconds per datagram of each target.
pub fn run(
    targets: &[SocketAddrV4],
    traffic: Traffic,
    flows: u32,
    (rounds, batches): (u32, u32),
    settle: Duration,
) -> Result<String> {
    let socket = socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW))
        .context("open a raw socket")?;
    let size = traffic.batch_size();
    let send = |target, numbers: &mut dyn Iterator<Item = u32>, tcp_flags| {
        let packets = numbers.map(|number| packet(traffic, number % flows, target, tcp_flags));
        send_batch(&socket, target, &packets.collect::<Vec<_>>())
    };
    for target in targets {
        for first in (0..flows).step_by(size as usize) {
            send(*target, &mut (first..first + size), SYN)?;
        }
    }
    if rounds > 0 {
        std::thread::sleep(settle);
    }
    let mut lines = Vec::new();
    for round in 0..rounds {
        let mut times = vec![Vec::new(); targets.len()];
        for batch in round * batches..(round + 1) * batches {
            for turn in 0..targets.len() {
                let index = (turn + batch as usize) % targets.len();
                let mut numbers =
                    (batch * size..(batch + 1) * size).map(|number| scatter(number, flows));
                times[index].push(send(targets[index], &mut numbers, ACK)?);
            }
        }
        let medians: Vec<String> =
            times.into_iter().map(|times| (median(times) / size).as_nanos().to_string()).collect();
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
fn send_batch(socket: &OwnedFd, target: SocketAddrV4, packets: &[Vec<u8>]) -> Result<Duration> {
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

/// Headers without data. The kernel fills in the IP header's length and checksum (raw(7)).
fn packet(traffic: Traffic, flow: u32, target: SocketAddrV4, tcp_flags: u8) -> Vec<u8> {
    let port = 10_000 + u16::try_from(flow % PORTS).expect("the remainder is small");
    let (protocol, length) = if traffic == Traffic::Datagrams { (17, 8) } else { (6, 20) };
    let mut packet = vec![0; 20 + usize::from(length)];
    packet[..10].copy_from_slice(&[0x45, 0, 0, 20 + length, 0, 0, 0, 0, 64, protocol]);
    packet[12..16].copy_from_slice(&(FIRST_SOURCE.to_bits() + flow / PORTS).to_be_bytes());
    packet[16..20].copy_from_slice(&target.ip().octets());
    packet[20..22].copy_from_slice(&port.to_be_bytes());
    packet[22..24].copy_from_slice(&target.port().to_be_bytes());
    match traffic {
        Traffic::Datagrams => packet[25] = length,
        Traffic::RoundTrips => {
            packet[32..34].copy_from_slice(&[0x50, tcp_flags]);
            // The addresses, protocol and length are the pseudo-header (RFC 9293 §3.1).
            let words = packet[12..].as_chunks().0.iter().map(|word| u16::from_be_bytes(*word));
            let sum = words.fold(u16::from(protocol + length), |sum, word| {
                let (sum, carry) = sum.overflowing_add(word);
                sum + u16::from(carry)
            });
            packet[36..38].copy_from_slice(&(!sum).to_be_bytes());
        }
    }
    packet
}
