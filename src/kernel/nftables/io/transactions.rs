//! Notices nftables transactions, such as the `flush ruleset` of a firewall's reload.
//!
//! A subscriber makes the kernel describe every change, which slows down the loading of large sets.
//! So only a host whose clients depend on the agent's tables subscribes.

use libc::NETLINK_NETFILTER;
use netlink_sys::Socket;
use std::io;
use tokio::io::{Interest, unix::AsyncFd};

/// `NFNLGRP_NFTABLES`.
const GROUP: u32 = 7;
/// More datagrams than the default receive buffer holds. A busy firewall thus cannot keep the
/// caller reading.
const MAX_DATAGRAMS: usize = 1024;

#[derive(Debug)]
pub struct Transactions(AsyncFd<Socket>);

impl Transactions {
    /// Subscribes in the calling thread's network namespace, on the current runtime.
    pub fn open() -> io::Result<Self> {
        let socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.add_membership(GROUP)?;
        socket.set_nonblocking(true)?;
        // SAFETY: a `Socket` keeps its descriptor open, and the same, for as long as it lives.
        Ok(Self(unsafe { AsyncFd::register_with_interest(socket, Interest::READABLE) }?))
    }

    /// Waits until a transaction has been committed since the last call. Cancel-safe.
    pub async fn next(&self) -> io::Result<()> {
        self.0.readable().await?.clear_ready();
        // The contents do not matter, and neither does an overflow.
        for _ in 0..MAX_DATAGRAMS {
            let received = self.0.get_ref().recv(&mut [0], 0);
            if received.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                break;
            }
        }
        Ok(())
    }
}
