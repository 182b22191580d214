//! `probe tcp`: measures the longest stall of one long-lived echo connection.

use super::{Plan, outage::Outage, poller::Poller, sigterm, target::TcpTarget};
use crate::lab::ticks;
use anyhow::{Context, Result};
use rustix::{
    event::epoll::EventFlags,
    io::Errno,
    net::{AddressFamily, SocketFlags, SocketType, socket_with},
};
use std::{fmt, io::Write, os::fd::OwnedFd, time::Duration};

pub(super) const MESSAGE: [u8; 32] = *b"lvs-lab probe: are you there? .\n";

/// The connection's state at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Every message was echoed.
    Alive,
    /// Refused, reset or closed by the peer.
    Reset,
    /// An echo timed out.
    Timeout,
}

#[derive(Debug)]
pub struct Stats {
    sent: u64,
    echoed: u64,
    stall: Duration,
    end: End,
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = match self.end {
            End::Alive => "alive",
            End::Reset => "reset",
            End::Timeout => "timeout",
        };
        write!(
            f,
            "sent={} echoed={} stall_ms={} end={end}",
            self.sent,
            self.echoed,
            ticks::ms(self.stall)
        )
    }
}

struct Connection {
    socket: OwnedFd,
    connected: bool,
    /// Bytes written and bytes echoed.
    written: u64,
    echoed_bytes: u64,
    /// Bytes that are due but not written yet.
    pending: usize,
}

/// Sends a message every `plan.every` until the schedule ends or SIGTERM arrives. Waits for the
/// last echo.
pub fn run(TcpTarget(address): TcpTarget, plan: &Plan) -> Result<Stats> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket =
        socket_with(family, SocketType::STREAM, SocketFlags::NONBLOCK | SocketFlags::CLOEXEC, None)
            .context("create a socket")?;
    rustix::net::sockopt::set_tcp_nodelay(&socket, true)?;
    let mut log =
        plan.log.as_ref().map(std::fs::File::create).transpose().context("open the log")?;
    let mut waker = Poller::new()?;
    let mut connection =
        Connection { socket, connected: false, written: 0, echoed_bytes: 0, pending: 0 };
    let start = ticks::now();
    let mut stop = start + plan.span;
    sigterm::install()?;
    let mut outage = Outage::default();
    let mut sent = 0u64;
    let mut due = start;
    let size = MESSAGE.len() as u64;
    let begun = match rustix::net::connect(&connection.socket, &address) {
        Ok(()) | Err(Errno::INPROGRESS) => {
            waker.add(&connection.socket, 0, EventFlags::OUT | EventFlags::IN).map(|()| true)?
        }
        Err(_) => false,
    };
    let end = loop {
        if !begun {
            break End::Reset;
        }
        let now = ticks::now();
        if sigterm::received() {
            stop = stop.min(now);
        }
        let overdue = !connection.connected
            || connection.written > connection.echoed_bytes
            || connection.pending > 0;
        if now >= stop && (!overdue || now >= stop + plan.timeout) {
            break if overdue { End::Timeout } else { End::Alive };
        }
        if !connection.connected && now >= start + plan.timeout {
            break End::Timeout;
        }
        let next = match (now < stop, connection.connected) {
            (true, true) => due.min(stop),
            (true, false) => start + plan.timeout,
            (false, _) => stop + plan.timeout,
        };
        let is_ready = !waker.sleep_until(next)?.is_empty();
        let now = ticks::now();
        if is_ready && !connection.connected {
            if rustix::net::sockopt::socket_error(&connection.socket)?.is_err() {
                break End::Reset;
            }
            connection.connected = true;
            due = now;
            waker.change(&connection.socket, 0, EventFlags::IN)?;
        }
        if !connection.connected {
            continue;
        }
        let Ok(received) = connection.receive() else { break End::Reset };
        if received > 0 {
            outage.answered(now - start);
            if let Some(log) = &mut log {
                writeln!(
                    log,
                    "{:.1} {}",
                    (now - start).as_secs_f64() * 1e3,
                    connection.echoed_bytes / size
                )?;
            }
        }
        while due <= now && due < stop {
            due += plan.every;
            sent += 1;
            connection.pending += MESSAGE.len();
        }
        if !connection.send_pending() {
            break End::Reset;
        }
    };
    let over = ticks::now() - start;
    let last = if end == End::Alive { over.min(plan.span) } else { over };
    Ok(Stats { sent, echoed: connection.echoed_bytes / size, stall: outage.end(last).length, end })
}

impl Connection {
    /// Writes the pending bytes, and returns false if the connection is broken. If the socket
    /// buffer is full, the rest is written later and still counts as sent.
    fn send_pending(&mut self) -> bool {
        while self.pending > 0 {
            let part = &MESSAGE[MESSAGE.len() - ((self.pending - 1) % MESSAGE.len() + 1)..];
            match rustix::net::send(&self.socket, part, rustix::net::SendFlags::NOSIGNAL) {
                Ok(count) => {
                    self.pending -= count;
                    self.written += count as u64;
                }
                Err(Errno::AGAIN) => return true,
                Err(_) => return false,
            }
        }
        true
    }

    /// Reads the available bytes and returns their count. Fails if the peer has closed.
    fn receive(&mut self) -> Result<u64, ()> {
        let mut buffer = [0u8; 4096];
        let mut total = 0;
        loop {
            match rustix::io::read(&self.socket, &mut buffer) {
                Ok(0) => return Err(()),
                Ok(count) => total += count as u64,
                Err(Errno::AGAIN) => break,
                Err(Errno::INTR) => {}
                Err(_) => return Err(()),
            }
        }
        self.echoed_bytes += total;
        Ok(total)
    }
}
