//! SIP's OPTIONS (RFC 3261 §11). Any final response passes unless it blames the server (5xx, 6xx).

use super::{
    NAME, Occasion,
    conversation::{Conversation, Reaction, begins, last_line, through_line},
};
use lvs_model::check::{protocol::ProtocolCheck, steps::Transport};

const VERSION: &str = "SIP/2.0 ";

pub(super) struct Sip {
    request: String,
}

impl Sip {
    pub(super) fn new(check: &ProtocolCheck, occasion: &Occasion<'_>) -> Self {
        let via = match (check.transport, &check.tls) {
            (Transport::Udp, _) => "UDP",
            (Transport::Tcp, None) => "TCP",
            (Transport::Tcp, Some(_)) => "TLS",
        };
        let (local, server, id) = (occasion.local, occasion.server, u128::from_be_bytes(occasion.chance));
        // A server without `rport` (RFC 3581) responds to the port in `Via` (RFC 3261 §18.2.2).
        let request = format!(
            "OPTIONS sip:{server} SIP/2.0\r\nVia: SIP/2.0/{via} {local};branch=z9hG4bK{id:032x};rport\r\nMax-Forwards: 70\r\n\
             From: <sip:{NAME}@{NAME}.invalid>;tag={id:032x}\r\nTo: <sip:{server}>\r\nCall-ID: {id:032x}\r\nCSeq: 1 OPTIONS\r\n\
             Contact: <sip:{NAME}@{local}>\r\nAccept: application/sdp\r\nContent-Length: 0\r\n\r\n"
        );
        Self { request }
    }
}

impl Conversation for Sip {
    fn begin(&mut self) -> Reaction {
        Reaction::Say(self.request.clone().into_bytes())
    }

    fn length(&self, received: &[u8]) -> Option<usize> {
        through_line(received, |line| begins(line, VERSION))
    }

    fn hear(&mut self, message: &[u8]) -> Reaction {
        let line = last_line(message);
        match line.get(VERSION.len()) {
            Some(b'1') => Reaction::Listen,
            Some(b'2'..=b'4') => Reaction::Pass(Vec::new()),
            _ => Reaction::Refused(line.to_vec()),
        }
    }
}
