//! Typed messages between two local processes over a `SOCK_SEQPACKET` socket pair (unix(7)).

use lvs_model::codec::{self, CodecError};
use rustix::{
    io::Errno,
    net::{RecvFlags, SendFlags, recv, send},
};
use serde::{Serialize, de::DeserializeOwned};
use std::{io, os::fd::OwnedFd};
use tokio::io::unix::AsyncFd;

#[derive(Debug, thiserror::Error)]
pub enum PacketError {
    /// The socket failed and is unusable.
    #[error("socket failed")]
    Socket(#[source] io::Error),
    /// The packet is malformed or too long. The socket remains usable.
    #[error("invalid packet")]
    Codec(#[from] CodecError),
}

/// One end of a pair, registered with the current runtime. Other processes may use the same end
/// concurrently; each packet goes to one reader.
#[derive(Debug)]
pub struct SeqpacketSocket {
    fd: AsyncFd<OwnedFd>,
}

impl SeqpacketSocket {
    /// Registers one end with the runtime.
    ///
    /// # Errors
    /// The registration failed.
    pub fn new(fd: OwnedFd) -> io::Result<Self> {
        // SAFETY: an `OwnedFd` keeps the same descriptor open for its whole lifetime.
        let fd = unsafe { AsyncFd::register(fd) }?;
        Ok(Self { fd })
    }

    /// Sends one value atomically. Cancel-safe. Waits while the socket is full, so the caller must
    /// set a deadline.
    pub async fn send<T: Serialize>(&self, value: &T, limit: usize) -> Result<(), PacketError> {
        let bytes = codec::encode(value, limit)?;
        loop {
            let mut ready = self.fd.writable().await.map_err(PacketError::Socket)?;
            match ready
                .try_io(|fd| Ok(send(fd, &bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL)?))
            {
                Ok(sent) => return sent.map(drop).map_err(PacketError::Socket),
                Err(_would_block) => {}
            }
        }
    }

    /// Receives the next value, or `None` once the peer has closed. Cancel-safe.
    pub async fn receive<T: DeserializeOwned>(
        &self,
        limit: usize,
    ) -> Result<Option<T>, PacketError> {
        // One extra byte detects an oversized packet.
        let mut buffer = vec![0; limit + 1];
        loop {
            let mut ready = self.fd.readable().await.map_err(PacketError::Socket)?;
            match ready.try_io(|fd| Ok(recv(fd, &mut buffer[..], RecvFlags::DONTWAIT)?.0)) {
                Ok(Ok(0)) => return Ok(None),
                // The peer closed with packets unread.
                Ok(Err(error)) if error.raw_os_error() == Some(Errno::CONNRESET.raw_os_error()) => {
                    return Ok(None);
                }
                Ok(Ok(length)) => return Ok(Some(codec::decode(&buffer[..length], limit)?)),
                Ok(Err(error)) => return Err(PacketError::Socket(error)),
                Err(_would_block) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::runner_channel::{is_packet_socket, pair};
    use std::assert_matches;

    #[tokio::test]
    async fn values_arrive_whole_and_close_is_detected() {
        let (one, other) = pair().unwrap();
        assert!(is_packet_socket(&one) && !is_packet_socket(io::stdin()));
        let one = SeqpacketSocket::new(one).unwrap();
        let other = SeqpacketSocket::new(other).unwrap();
        one.send(&"a".to_owned(), 100).await.unwrap();
        one.send(&"b".repeat(300), 400).await.unwrap();
        one.send(&"c".to_owned(), 100).await.unwrap();
        assert_eq!(other.receive::<String>(100).await.unwrap().as_deref(), Some("a"));
        assert_matches!(other.receive::<String>(100).await, Err(PacketError::Codec(_)));
        assert_eq!(other.receive::<String>(100).await.unwrap().as_deref(), Some("c"));
        assert_matches!(one.send(&"d".repeat(300), 100).await, Err(PacketError::Codec(_)));
        other.send(&7_u32, 100).await.unwrap();
        drop(other);
        assert_eq!(one.receive::<u32>(100).await.unwrap(), Some(7));
        assert_eq!(one.receive::<u32>(100).await.unwrap(), None);
        assert_matches!(one.send(&7_u32, 100).await, Err(PacketError::Socket(_)));
    }
}
