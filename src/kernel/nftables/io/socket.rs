//! A synchronous nfnetlink socket. The kernel completes each transaction within the send call.

use crate::{
    DataPlaneError,
    netlink::{
        frame::{Attributes, KernelRefusal, NLMSG_DONE, frames},
        io::exchange::receive_into,
    },
    nftables::batch::{Batch, write_message},
};
use libc::NETLINK_NETFILTER;
use netlink_packet_core::{NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_REQUEST};
use netlink_sys::{Socket as Netlink, SocketAddr};
use std::io;

/// A batch takes under 30 bytes per element. This fits four elements for each address of 1024 VIP
/// groups with a few addresses each.
const SEND_BUFFER_BYTES: usize = 1 << 20;
/// Room for an error response to every message of a batch.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
/// An acknowledgement is under 1 KiB, since it echoes only the request's header.
const ACK_BYTES: usize = 8 * 1024;
/// The largest datagram of a dump.
const DUMP_BYTES: usize = 32 * 1024;
/// The limit on datagrams read per batch or dump, stale ones included.
const MAX_RESPONSES: usize = 4096;
/// If the ruleset changes during this many dumps in a row, the last one is used.
const DUMP_ATTEMPTS: usize = 5;

/// An nftables operation failed.
#[derive(Debug, thiserror::Error)]
pub enum NftError {
    #[error("cannot {0} for nftables")]
    Socket(&'static str, #[source] io::Error),
    /// The kernel rejected the whole batch.
    #[error("the kernel rejected the agent's nftables request{}", kernel_text(.0))]
    Refused(KernelRefusal, #[source] io::Error),
    /// The response was missing or could not be parsed.
    #[error("no valid response from the kernel to an nftables request")]
    NoResponse(#[source] Option<DataPlaneError>),
}

fn kernel_text(refusal: &KernelRefusal) -> String {
    refusal.text.as_ref().map_or_default(|text| format!(" ({text})"))
}

impl NftError {
    /// The kernel's error number.
    pub fn errno(&self) -> Option<i32> {
        match self {
            NftError::Refused(refusal, _) => Some(refusal.errno),
            NftError::Socket(_, source) => source.raw_os_error(),
            NftError::NoResponse(_) => None,
        }
    }
}

pub struct NftSocket {
    inner: Netlink,
    /// The sequence number of the next message.
    sequence: u32,
    buffer: Vec<u8>,
    /// A list of more datagrams fails.
    max_list_parts: usize,
}

impl NftSocket {
    /// Opens a socket in the network namespace of the calling thread.
    pub fn open() -> Result<Self, NftError> {
        let failed = |source| NftError::Socket("open a socket", source);
        let inner = Netlink::new(NETLINK_NETFILTER).map_err(failed)?;
        inner.bind_auto().map_err(failed)?;
        inner.connect(&SocketAddr::new(0, 0)).map_err(failed)?;
        inner.set_nonblocking(true).map_err(failed)?;
        inner.set_cap_ack(true).map_err(failed)?;
        inner.set_ext_ack(true).map_err(failed)?;
        // Forcing needs CAP_NET_ADMIN, as does nftables itself. The defaults suffice for hundreds
        // of VIPs.
        rustix::net::sockopt::set_socket_send_buffer_size_force(&inner, SEND_BUFFER_BYTES).ok();
        rustix::net::sockopt::set_socket_recv_buffer_size_force(&inner, RECEIVE_BUFFER_BYTES).ok();
        let buffer = Vec::with_capacity(ACK_BYTES);
        Ok(Self { inner, sequence: 1, buffer, max_list_parts: MAX_RESPONSES })
    }

    /// Makes lists of more than about this size fail.
    #[must_use]
    pub fn with_list_limit(self, bytes: usize) -> Self {
        Self { max_list_parts: (bytes / DUMP_BYTES).min(MAX_RESPONSES), ..self }
    }

    /// Commits the messages that `fill` adds, as one transaction.
    pub fn transact(&mut self, fill: impl FnOnce(&mut Batch)) -> Result<(), NftError> {
        self.commit(|first| {
            let mut batch = Batch::begin(first);
            fill(&mut batch);
            batch.end()
        })
    }

    /// Commits the batch that `make` builds from a starting sequence number.
    ///
    /// The kernel processes it within `send`, so the responses are buffered on return. `send`
    /// blocks while another transaction runs in this network namespace.
    pub fn commit(&mut self, make: impl FnOnce(u32) -> Batch) -> Result<(), NftError> {
        let batch = make(self.sequence);
        self.sequence = batch.last.wrapping_add(2);
        let sent = self
            .inner
            .send(&batch.bytes, 0)
            .map_err(|source| NftError::Socket("send a change", source))?;
        if sent != batch.bytes.len() {
            return Err(NftError::Socket("send a change", io::ErrorKind::WriteZero.into()));
        }
        self.result(&batch)
    }

    /// Dumps objects and passes each to `visit`, without its `struct nfgenmsg`. The kernel produces
    /// each part on demand, so reads never block.
    pub fn list(
        &mut self,
        kind: u16,
        family: u8,
        attributes: &Attributes,
        mut visit: impl FnMut(&[u8]) -> Result<(), DataPlaneError>,
    ) -> Result<(), NftError> {
        let ListResponse { objects, .. } =
            ListResponse::consistent(|| self.dump(kind, family, attributes))?;
        let visited = objects.iter().try_for_each(|object| visit(object));
        visited.map_err(|error| NftError::NoResponse(Some(error)))
    }

    /// The objects in the first part of a dump. The rest is never read, so the socket is spent.
    pub fn first_objects(
        mut self,
        kind: u16,
        family: u8,
        attributes: &Attributes,
    ) -> Result<Vec<Vec<u8>>, NftError> {
        let sequence = self.request_dump(kind, family, attributes)?;
        let mut dump = ListResponse::default();
        self.read_part(&mut dump, sequence)?;
        Ok(dump.objects)
    }

    fn dump(
        &mut self,
        kind: u16,
        family: u8,
        attributes: &Attributes,
    ) -> Result<ListResponse, NftError> {
        let sequence = self.request_dump(kind, family, attributes)?;
        let mut dump = ListResponse::default();
        for _ in 0..self.max_list_parts {
            if self.read_part(&mut dump, sequence)? {
                return Ok(dump);
            }
        }
        Err(NftError::NoResponse(None))
    }

    /// Returns true after the last part.
    fn read_part(&self, dump: &mut ListResponse, sequence: u32) -> Result<bool, NftError> {
        let mut part = Vec::with_capacity(DUMP_BYTES);
        receive_into(&self.inner, &mut part)
            .map_err(|source| NftError::Socket("read a list", source))?;
        dump.add(&part, sequence)
    }

    /// Returns the sequence number.
    fn request_dump(
        &mut self,
        kind: u16,
        family: u8,
        attributes: &Attributes,
    ) -> Result<u32, NftError> {
        let mut request = Vec::new();
        let sequence = self.sequence;
        write_message(
            &mut request,
            kind,
            NLM_F_REQUEST | NLM_F_DUMP,
            sequence,
            (family, 0),
            attributes,
        );
        self.sequence = sequence.wrapping_add(1);
        self.inner
            .send(&request, 0)
            .map_err(|source| NftError::Socket("request a list", source))?;
        Ok(sequence)
    }

    /// Fetches one object and returns its attributes; `None` if it does not exist. The kernel
    /// answers within `send` and does not wait for transactions.
    pub fn get(
        &mut self,
        kind: u16,
        family: u8,
        attributes: &Attributes,
    ) -> Result<Option<&[u8]>, NftError> {
        let mut request = Vec::new();
        write_message(&mut request, kind, NLM_F_REQUEST, self.sequence, (family, 0), attributes);
        let sequence = self.sequence;
        self.sequence = sequence.wrapping_add(1);
        self.inner.send(&request, 0).map_err(|source| NftError::Socket("send a query", source))?;
        receive_into(&self.inner, &mut self.buffer)
            .map_err(|source| NftError::Socket("read a response", source))?;
        let malformed = |error| NftError::NoResponse(Some(error));
        let frame = frames(&self.buffer).next().transpose().map_err(malformed)?;
        let frame =
            frame.filter(|frame| frame.sequence == sequence).ok_or(NftError::NoResponse(None))?;
        match frame.acknowledgement().transpose().map_err(malformed)? {
            None => Ok(frame.payload.get(4..)),
            Some(Ok(())) => Err(NftError::NoResponse(None)),
            Some(Err(refused)) if refused.errno == libc::ENOENT => Ok(None),
            Some(Err(refused)) => {
                let source = io::Error::from_raw_os_error(refused.errno);
                Err(NftError::Refused(refused, source))
            }
        }
    }

    /// Returns the first error, or success if the last message was acknowledged.
    fn result(&mut self, batch: &Batch) -> Result<(), NftError> {
        let mut refusal = None;
        let mut is_done = false;
        for _ in 0..MAX_RESPONSES {
            match receive_into(&self.inner, &mut self.buffer) {
                Ok(()) => (),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(source) => return Err(NftError::Socket("receive an acknowledgement", source)),
            }
            for frame in frames(&self.buffer) {
                let frame = frame.map_err(|error| NftError::NoResponse(Some(error)))?;
                if frame.sequence.wrapping_sub(batch.first)
                    > batch.last.wrapping_sub(batch.first).wrapping_add(1)
                {
                    continue; // from an abandoned batch
                }
                match frame.acknowledgement() {
                    None => (),
                    Some(Err(error)) => return Err(NftError::NoResponse(Some(error))),
                    Some(Ok(Err(refused))) => drop(refusal.get_or_insert(refused)),
                    Some(Ok(Ok(()))) => is_done |= frame.sequence == batch.last,
                }
            }
        }
        match refusal {
            Some(refusal) => {
                let source = io::Error::from_raw_os_error(refusal.errno);
                Err(NftError::Refused(refusal, source))
            }
            None if is_done => Ok(()),
            None => Err(NftError::NoResponse(None)),
        }
    }
}

/// The response to a request for a list.
#[derive(Default)]
struct ListResponse {
    objects: Vec<Vec<u8>>,
    /// A transaction was committed meanwhile, so objects may be missing or repeated.
    is_interrupted: bool,
}

impl ListResponse {
    fn consistent(mut read: impl FnMut() -> Result<Self, NftError>) -> Result<Self, NftError> {
        for _ in 1..DUMP_ATTEMPTS {
            let dump = read()?;
            if !dump.is_interrupted {
                return Ok(dump);
            }
        }
        read()
    }

    /// Adds a datagram. Returns true if it was the last.
    fn add(&mut self, part: &[u8], sequence: u32) -> Result<bool, NftError> {
        let malformed = |error| NftError::NoResponse(Some(error));
        for frame in frames(part) {
            let frame = frame.map_err(malformed)?;
            if frame.sequence != sequence {
                continue;
            }
            self.is_interrupted |= frame.flags & NLM_F_DUMP_INTR != 0;
            match frame.acknowledgement() {
                _ if frame.kind == NLMSG_DONE => return Ok(true),
                Some(refused) => {
                    let Err(refused) = refused.map_err(malformed)? else { return Ok(true) };
                    let source = io::Error::from_raw_os_error(refused.errno);
                    return Err(NftError::Refused(refused, source));
                }
                None => self.objects.push(frame.payload.get(4..).unwrap_or(&[]).to_vec()),
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_ruleset_dump_is_repeated() {
        const NEW_RULE: u16 = 0x0a06;
        let mut responses = [vec![NLM_F_DUMP_INTR], vec![0, 0]].into_iter();
        let read = || {
            let mut dump = ListResponse::default();
            let mut part = Vec::new();
            for flags in responses.next().unwrap() {
                write_message(&mut part, NEW_RULE, flags, 1, (0, 0), &Attributes::default());
            }
            dump.add(&part, 1).map(|_| dump)
        };
        assert_eq!(ListResponse::consistent(read).unwrap().objects.len(), 2);
    }
}
