//! Sends SYNs into this director's own network stack, as if a client's had arrived. They pass its
//! firewall and IPVS, and a real server replies.

use super::reply_socket::ReplySocket;
use crate::path_probe::packets::{SOURCE_PORT, Segment, frame};
use lvs_kernel::io::{address::interface_index, link_address};
use lvs_model::{
    Mac,
    bgp::{PROBE_INTERFACE, SERVING_INTERFACE},
};
use std::{collections::BTreeSet, fs, io, time::Duration};
use tokio::time::{Instant, timeout_at};

/// Differs from the port of the in-path checks, so that the two never meet in one connection.
const PORT: u16 = SOURCE_PORT + 1;
const SENDER: Mac = Mac([2, 0, 0, 0, 0, 1]);

/// Probes a director's forwarding from the director itself.
#[derive(Debug)]
pub struct IngressProber(ReplySocket);

impl IngressProber {
    /// # Errors
    /// Any socket error. This needs `CAP_NET_RAW`.
    pub fn open() -> io::Result<Self> {
        ReplySocket::open_on(PORT).map(Self)
    }

    /// Sends the SYNs, and returns the sequence numbers of those that a server has answered in
    /// time. A refusal counts, since it has come all the way too.
    ///
    /// # Errors
    /// The interfaces are missing, or the socket has failed.
    pub async fn probe(self, syns: &[Segment], time_limit: Duration) -> io::Result<BTreeSet<u32>> {
        let index = interface_index(PROBE_INTERFACE).map_err(io::Error::other)?;
        let receiver = fs::read_to_string(format!("/sys/class/net/{SERVING_INTERFACE}/address"))?;
        let receiver: Mac = receiver.trim().parse().map_err(io::Error::other)?;
        let send = |packet: Option<Vec<u8>>| {
            let packet = packet.ok_or(io::ErrorKind::InvalidInput)?;
            let frame = frame(SENDER, receiver, &packet);
            self.0.socket().send_to(&frame, &link_address(index, 0)?).map(drop)
        };
        syns.iter().try_for_each(|syn| send(syn.packet_from(PORT, 0)))?;
        let deadline = Instant::now() + time_limit;
        let mut answered = BTreeSet::new();
        while answered.len() < syns.len()
            && let Ok(reply) = timeout_at(deadline, self.0.receive()).await
        {
            let sequence = reply?.sequence;
            answered.extend(syns.iter().map(|syn| syn.sequence).find(|sent| *sent == sequence));
        }
        for syn in syns {
            // IPVS ignores a reset in SYN_RECV. The entry would count as an active connection, and
            // keep its server and forwarding method. After an ACK, the reset closes it.
            send(syn.acknowledgement_from(PORT))?;
            // Also without a reply, which the server may have sent elsewhere.
            let reset = Segment { sequence: syn.sequence.wrapping_add(1), is_reset: true, ..*syn };
            send(reset.packet_from(PORT, 0))?;
        }
        Ok(answered)
    }
}
