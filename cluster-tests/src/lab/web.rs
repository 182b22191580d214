//! A real server's web server: one epoll loop that answers `GET` with its name and echoes
//! everything else.
//!
//! A connection that starts with `GET ` is HTTP/1.0. Any other is an echo connection until the
//! client closes it. The server does not log or fork, and sleeps when idle.

use super::open_files;
use anyhow::{Context, Result};
use rustix::event::epoll;
use std::{
    collections::HashMap,
    io::{ErrorKind, Read, Write},
    net::{Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    os::fd::{AsFd, OwnedFd},
};

/// Maximum number of concurrent clients.
const CLIENTS: u64 = 200_000;
/// Longer requests are dropped without a response.
const REQUEST_MAX: usize = 16 * 1024;

enum State {
    /// The protocol is not known yet, or the request headers are incomplete.
    Listening(Vec<u8>),
    Echo,
    /// Answered; waiting for the client to close.
    Answered,
}

struct Client {
    stream: TcpStream,
    state: State,
}

/// The next step for a connection after a read.
#[derive(PartialEq, Eq)]
enum Next {
    Keep,
    Close,
}

/// Serves until the process is killed.
pub fn serve(name: &str, ports: &[u16]) -> Result<()> {
    let body = format!("{name}\n");
    let response = format!(
        "HTTP/1.0 200 OK\r\nServer: lvs-lab\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{body}",
        body.len()
    );
    open_files::allow(CLIENTS);
    let poll = epoll::create(epoll::CreateFlags::CLOEXEC).context("create an epoll")?;
    let mut listeners = Vec::new();
    for &port in ports {
        let address = SocketAddr::from((Ipv6Addr::UNSPECIFIED, port));
        let listener =
            TcpListener::bind(address).with_context(|| format!("listen on port {port}"))?;
        // std listens with a backlog of 128, which a probe's burst would overflow.
        rustix::net::listen(&listener, 4096).context("enlarge the backlog")?;
        listener.set_nonblocking(true)?;
        let key = u64::try_from(listeners.len())?;
        epoll::add(&poll, &listener, epoll::EventData::new_u64(key), epoll::EventFlags::IN)?;
        listeners.push(listener);
    }
    let first_client = u64::try_from(listeners.len())?;
    let mut clients: HashMap<u64, Client> = HashMap::new();
    let mut next_key = first_client;
    let mut events = Vec::with_capacity(256);
    loop {
        events.clear();
        match epoll::wait(&poll, rustix::buffer::spare_capacity(&mut events), None) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error).context("wait for clients"),
        }
        for event in &events {
            let key = event.data.u64();
            if key < first_client {
                let listener = &listeners[usize::try_from(key)?];
                accept_all(listener, &poll, &mut clients, &mut next_key);
            } else if let Some(client) = clients.get_mut(&key)
                && client.on_readable(response.as_bytes()) == Next::Close
            {
                clients.remove(&key);
            }
        }
    }
}

fn accept_all(
    listener: &TcpListener,
    poll: &OwnedFd,
    clients: &mut HashMap<u64, Client>,
    next_key: &mut u64,
) {
    while let Ok((stream, _)) = listener.accept() {
        let ready = stream.set_nonblocking(true).is_ok() && stream.set_nodelay(true).is_ok();
        let data = epoll::EventData::new_u64(*next_key);
        if ready && epoll::add(poll.as_fd(), &stream, data, epoll::EventFlags::IN).is_ok() {
            clients.insert(*next_key, Client { stream, state: State::Listening(Vec::new()) });
            *next_key += 1;
        }
    }
}

impl Client {
    fn on_readable(&mut self, response: &[u8]) -> Next {
        let mut buffer = [0u8; 16 * 1024];
        let received = match self.stream.read(&mut buffer) {
            Ok(0) => return Next::Close,
            Ok(count) => &buffer[..count],
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                return Next::Keep;
            }
            Err(_) => return Next::Close,
        };
        match &mut self.state {
            State::Echo => self.send(received),
            State::Answered => Next::Keep,
            State::Listening(so_far) => {
                so_far.extend_from_slice(received);
                if !so_far.starts_with(&b"GET "[..so_far.len().min(4)]) {
                    let buffered = std::mem::take(so_far);
                    self.state = State::Echo;
                    return self.send(&buffered);
                }
                if so_far.windows(4).any(|end| end == b"\r\n\r\n") {
                    self.state = State::Answered;
                    let next = self.send(response);
                    return if self.stream.shutdown(Shutdown::Write).is_ok() {
                        next
                    } else {
                        Next::Close
                    };
                }
                if so_far.len() > REQUEST_MAX { Next::Close } else { Next::Keep }
            }
        }
    }

    /// Closes the connection if the socket buffer is full, so that no output queue is needed.
    fn send(&mut self, bytes: &[u8]) -> Next {
        match self.stream.write_all(bytes) {
            Ok(()) => Next::Keep,
            Err(_) => Next::Close,
        }
    }
}
