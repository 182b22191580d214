//! A generic netlink socket with pipelined requests, matched acknowledgements and timeouts.

use crate::{
    DataPlaneError,
    netlink::frame::{Frame, KernelRefusal, NLMSG_DONE, Request, frames},
};
use libc::NETLINK_GENERIC;
use lvs_base::errors::with_sources;
use netlink_packet_core::NLM_F_DUMP_INTR;
use netlink_sys::{AsyncSocket, AsyncSocketExt, SocketAddr, TokioSocket};
use std::{collections::BTreeMap, io, time::Duration};
use tokio::time::timeout;

/// The kernel responds within the send call, but may have to load a scheduler module from disk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum bytes per `send`.
const BATCH_BYTES: usize = 64 * 1024;
/// An acknowledgement takes under 1 KiB, so those of a batch fit even the default 208 KiB receive
/// buffer.
const BATCH_REQUESTS: usize = 200;
/// Large enough that acknowledgements never overflow it.
const RECEIVE_BUFFER_BYTES: usize = 4 << 20;
/// Dump datagrams are at most 32 KiB. One that exceeded this buffer would be truncated and reported
/// as malformed.
const DATAGRAM_BYTES: usize = 64 * 1024;

/// The result of a request in a pipeline.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestResult {
    Done,
    Refused(KernelRefusal),
    /// No acknowledgement: it was dropped or timed out, or the request could not be sent.
    Unknown(String),
}

/// The consistency of a dump.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DumpStatus {
    Complete,
    /// The table changed during the dump (`NLM_F_DUMP_INTR`) and must be read again.
    Interrupted,
}

/// Discard the socket after an error: it may hold late responses.
pub struct Socket {
    inner: TokioSocket,
    sequence: u32,
    buffer: Vec<u8>,
}

fn failed(action: &'static str) -> impl FnOnce(io::Error) -> DataPlaneError {
    move |source| DataPlaneError::Netlink { action, source }
}

impl Socket {
    /// Opens a socket in the network namespace of the calling thread.
    pub fn open() -> Result<Self, DataPlaneError> {
        let inner = TokioSocket::new(NETLINK_GENERIC).map_err(failed("open a socket"))?;
        let socket = inner.socket_ref();
        socket.bind_auto().map_err(failed("bind a socket"))?;
        socket.connect(&SocketAddr::new(0, 0)).map_err(failed("connect to the kernel"))?;
        socket.set_cap_ack(true).map_err(failed("enable capped acknowledgements"))?;
        socket.set_ext_ack(true).map_err(failed("enable extended acknowledgements"))?;
        // Exceeding rmem_max needs CAP_NET_ADMIN. Without it the batch size keeps us within the
        // default.
        rustix::net::sockopt::set_socket_recv_buffer_size_force(socket, RECEIVE_BUFFER_BYTES).ok();
        Ok(Self { inner, sequence: 0, buffer: vec![0; DATAGRAM_BYTES] })
    }

    /// Sends the requests in batches and returns their results in order. The kernel processes every
    /// request even if others fail.
    pub async fn pipeline(&mut self, requests: &[Request]) -> Vec<RequestResult> {
        let mut results = Vec::with_capacity(requests.len());
        let mut rest = requests;
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(batch_length(rest));
            results.extend(self.send_batch(batch).await);
            rest = later;
        }
        results
    }

    /// Each acknowledgement costs a system call, so only the last request asks for one. The kernel
    /// reports every failure before it.
    async fn send_batch(&mut self, batch: &[Request]) -> Vec<RequestResult> {
        let first = self.sequence.wrapping_add(1);
        let mut bytes = Vec::with_capacity(batch.iter().map(Request::len).sum());
        for (index, request) in batch.iter().enumerate() {
            self.sequence = self.sequence.wrapping_add(1);
            if index + 1 < batch.len() {
                bytes.extend(request.without_acknowledgement().with_sequence(self.sequence));
            } else {
                bytes.extend(request.with_sequence(self.sequence));
            }
        }
        let mut received = BTreeMap::new();
        let outcome = match self.send(&bytes).await {
            Ok(()) => self.collect(first, batch.len(), &mut received).await,
            Err(error) => Err(error),
        };
        let without_response = match outcome {
            Ok(()) => RequestResult::Done,
            Err(error) => RequestResult::Unknown(with_sources(&error)),
        };
        (0..batch.len())
            .map(|index| received.remove(&index).unwrap_or_else(|| without_response.clone()))
            .collect()
    }

    /// Reads responses up to that of the last request. Fails if any may have been lost.
    async fn collect(
        &mut self,
        first: u32,
        wanted: usize,
        into: &mut BTreeMap<usize, RequestResult>,
    ) -> Result<(), DataPlaneError> {
        let mut overflowed = None;
        while !into.contains_key(&(wanted - 1)) {
            // After an overflow, all surviving acknowledgements are already buffered.
            let wait = if overflowed.is_some() { Duration::ZERO } else { RESPONSE_TIMEOUT };
            let datagram =
                match (self.receive(wait, "receive an acknowledgement").await, overflowed.take()) {
                    (Ok(datagram), overflow) => {
                        overflowed = overflow;
                        datagram
                    }
                    (Err(DataPlaneError::Netlink { source, .. }), _)
                        if source.raw_os_error() == Some(libc::ENOBUFS) =>
                    {
                        overflowed = Some(DataPlaneError::Netlink {
                            action: "keep up with acknowledgements",
                            source,
                        });
                        continue;
                    }
                    (Err(_), Some(overflow)) => return Err(overflow),
                    (Err(error), None) => return Err(error),
                };
            for frame in frames(datagram) {
                let frame = frame?;
                // Late responses to an earlier batch fall outside this batch's range.
                let index = frame.sequence.wrapping_sub(first) as usize;
                if let Some(response) = frame.acknowledgement().filter(|_| index < wanted) {
                    into.insert(
                        index,
                        response?.map_or_else(RequestResult::Refused, |()| RequestResult::Done),
                    );
                }
            }
        }
        overflowed.map_or(Ok(()), Err)
    }

    /// Sends a request that has at most one response. Yields `None` if it is acknowledged without
    /// one.
    pub async fn request<T>(
        &mut self,
        request: &Request,
        read: impl Fn(&[u8]) -> Result<T, DataPlaneError> + Send,
    ) -> Result<Result<Option<T>, KernelRefusal>, DataPlaneError>
    where
        T: Send,
    {
        let sequence = self.send_one(request).await?;
        let mut response = None;
        loop {
            let datagram = self.receive(RESPONSE_TIMEOUT, "receive a response").await?;
            for frame in frames_for(datagram, sequence) {
                let frame = frame?;
                match frame.acknowledgement() {
                    Some(acknowledged) => return Ok(acknowledged?.map(|()| response)),
                    None => response = Some(read(frame.payload)?),
                }
            }
        }
    }

    /// Dumps a table, calling `entry` for each message.
    pub async fn dump(
        &mut self,
        request: &Request,
        mut entry: impl FnMut(&[u8]) -> Result<(), DataPlaneError> + Send,
    ) -> Result<DumpStatus, DataPlaneError> {
        let sequence = self.send_one(request).await?;
        let mut status = DumpStatus::Complete;
        loop {
            let datagram = self.receive(RESPONSE_TIMEOUT, "read a table").await?;
            for frame in frames_for(datagram, sequence) {
                let frame = frame?;
                if frame.flags & NLM_F_DUMP_INTR != 0 {
                    status = DumpStatus::Interrupted;
                }
                match frame.acknowledgement() {
                    Some(acknowledged) => {
                        return match acknowledged? {
                            Ok(()) => Ok(status),
                            Err(refusal) => Err(failed("read a table")(
                                io::Error::from_raw_os_error(refusal.errno),
                            )),
                        };
                    }
                    None if frame.kind == NLMSG_DONE => return Ok(status),
                    None => entry(frame.payload)?,
                }
            }
        }
    }

    async fn send_one(&mut self, request: &Request) -> Result<u32, DataPlaneError> {
        self.sequence = self.sequence.wrapping_add(1);
        let bytes: Vec<u8> = request.with_sequence(self.sequence).collect();
        self.send(&bytes).await?;
        Ok(self.sequence)
    }

    async fn send(&mut self, bytes: &[u8]) -> Result<(), DataPlaneError> {
        const ACTION: &str = "send a request";
        let sending = self.inner.send(bytes);
        match timeout(RESPONSE_TIMEOUT, sending).await {
            Ok(Ok(sent)) if sent == bytes.len() => Ok(()),
            Ok(Ok(_)) => Err(failed(ACTION)(io::ErrorKind::WriteZero.into())),
            Ok(Err(source)) => Err(failed(ACTION)(source)),
            Err(_) => Err(DataPlaneError::Timeout(RESPONSE_TIMEOUT, ACTION)),
        }
    }

    async fn receive(
        &mut self,
        wait: Duration,
        action: &'static str,
    ) -> Result<&[u8], DataPlaneError> {
        match timeout(wait, self.inner.recv(&mut self.buffer)).await {
            Ok(received) => Ok(&self.buffer[..received.map_err(failed(action))?]),
            Err(_) => Err(DataPlaneError::Timeout(wait, action)),
        }
    }
}

/// The number of `requests` that fit one `send`, at least one.
fn batch_length(requests: &[Request]) -> usize {
    let mut bytes = 0;
    let fitting = requests.iter().take(BATCH_REQUESTS).take_while(|request| {
        bytes += request.len();
        bytes <= BATCH_BYTES
    });
    fitting.count().max(1)
}

/// The frames that respond to request `sequence`. Late responses to abandoned requests are skipped.
fn frames_for(
    datagram: &[u8],
    sequence: u32,
) -> impl Iterator<Item = Result<Frame<'_>, DataPlaneError>> {
    frames(datagram).filter(move |frame| !matches!(frame, Ok(frame) if frame.sequence != sequence))
}
