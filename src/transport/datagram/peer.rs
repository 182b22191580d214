//! Per-peer datagram state: its session, the replay window and the last message sent to it.

use super::{
    cipher::Cipher,
    header::{Form, Header},
    rejection::Rejected,
    session_key::PairSecret,
    size::PUBLIC_BYTES,
    window::ReplayWindow,
};
use lvs_base::{allowance::Allowance, clock::BootInstant};
use lvs_model::{KeyId, PublicKey, state::security::MAX_KEYS};
use std::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Burst of notices per peer. One more is allowed every [`NOTICE_INTERVAL`].
const NOTICE_BURST: u32 = 10;
const NOTICE_INTERVAL: Duration = Duration::from_millis(100);

/// A socket address in canonical form: no IPv4-mapped IPv6, no flow label.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct CanonicalAddr(IpAddr, u16);

impl From<SocketAddr> for CanonicalAddr {
    fn from(addr: SocketAddr) -> Self {
        Self(addr.ip().to_canonical(), addr.port())
    }
}

/// State of one peer, bounded in size.
pub(super) struct Peer {
    pub addr: CanonicalAddr,
    pub key: PublicKey,
    /// The latest authenticated session. Session numbers only increase.
    pub session: Option<Session>,
    last_sent: Option<SentMessage>,
    notices: Allowance,
    /// Limits the signatures that are verified.
    pub signatures: Allowance,
}

/// A peer's session and the secrets shared with it.
pub(super) struct Session {
    /// Never 0.
    pub number: u64,
    /// The peer's X25519 public key.
    pub public: [u8; PUBLIC_BYTES],
    shared: PairSecret,
    window: ReplayWindow,
    /// The peer's latest datagram named this node's current session, so it has our session key.
    has_our_session: bool,
    /// Derived on demand, per ring key.
    ciphers: Vec<(KeyId, PairCiphers)>,
}

/// The ciphers for both directions.
pub(super) struct PairCiphers {
    pub outbound: Cipher,
    pub inbound: Cipher,
}

/// The last message sent, kept for retransmission.
struct SentMessage {
    body: Vec<u8>,
    to_session: u64,
    form: Form,
}

impl Session {
    /// Creates a session from an authenticated datagram.
    pub fn new(number: u64, public: [u8; PUBLIC_BYTES], shared: PairSecret) -> Self {
        let (window, has_our_session, ciphers) = Default::default();
        Self { number, public, shared, window, has_our_session, ciphers }
    }

    /// Records an authenticated datagram and whether it named this node's current session. The
    /// highest sequence number wins.
    pub fn record_received(&mut self, sequence: u64, for_us: bool) {
        if self.window.is_latest(sequence) {
            self.has_our_session = for_us;
        }
        self.window.mark(sequence);
    }

    /// Returns the ciphers for a ring key, calling `derive` on first use.
    pub fn ciphers(
        &mut self,
        key: KeyId,
        derive: impl FnOnce(&PairSecret) -> PairCiphers,
    ) -> &PairCiphers {
        let known = self.ciphers.iter().position(|(id, _)| *id == key).unwrap_or_else(|| {
            if self.ciphers.len() >= MAX_KEYS {
                self.ciphers.clear();
            }
            self.ciphers.push((key, derive(&self.shared)));
            self.ciphers.len() - 1
        });
        &self.ciphers[known].1
    }
}

impl Peer {
    pub fn new(canonical: CanonicalAddr, key: PublicKey) -> Self {
        Self {
            addr: canonical,
            key,
            session: None,
            last_sent: None,
            notices: Allowance::default(),
            signatures: Allowance::default(),
        }
    }

    /// The current session number, or 0 before the first datagram.
    pub fn session(&self) -> u64 {
        self.session.as_ref().map_or(0, |session| session.number)
    }

    /// Rejects replays before decryption, so that a flood of recorded datagrams is cheap.
    ///
    /// # Errors
    /// The datagram is from an old session or was already received.
    pub fn check_replay(&self, header: &Header) -> Result<(), Rejected> {
        match &self.session {
            Some(present) if header.session < present.number => {
                Err(Rejected::OldSession(header.sender))
            }
            Some(present)
                if header.session == present.number && !present.window.is_new(header.sequence) =>
            {
                Err(Rejected::Replayed(header.sender))
            }
            // 0 means "unknown" and is never a real session.
            None if header.session == 0 => Err(Rejected::OldSession(header.sender)),
            Some(_) | None => Ok(()),
        }
    }

    /// True if the datagram is newer than all received from this peer.
    pub fn is_latest(&self, header: &Header) -> bool {
        self.session.as_ref().is_none_or(|present| {
            header.session > present.number
                || (header.session == present.number && present.window.is_latest(header.sequence))
        })
    }

    /// The form to use for the next message.
    pub fn form(&self) -> Form {
        if self.session.as_ref().is_some_and(|session| session.has_our_session) {
            Form::Paired
        } else {
            Form::Signed
        }
    }

    /// Drops cached ciphers after the key ring has changed.
    pub fn clear_ciphers(&mut self) {
        self.session.iter_mut().for_each(|session| session.ciphers.clear());
    }

    /// Keeps a sent message for retransmission.
    pub fn record_sent(&mut self, body: &[u8], form: Form) {
        let to_session = self.session();
        let last = self.last_sent.get_or_insert_with(|| SentMessage {
            body: Vec::new(),
            to_session,
            form,
        });
        last.to_session = to_session;
        last.form = form;
        last.body.clear();
        last.body.extend_from_slice(body);
    }

    /// After a notice, returns the last message if the peer cannot have read it: it was for an
    /// earlier session, or used a pair key that the peer lacks. It is returned once, and must be
    /// resent in signed form.
    pub fn take_retransmission(&mut self) -> Option<&[u8]> {
        let present = self.session.as_ref()?;
        let unread = |last: &SentMessage| last.form == Form::Paired && !present.has_our_session;
        let last = self
            .last_sent
            .as_mut()
            .filter(|last| last.to_session != present.number || unread(last))?;
        last.to_session = present.number;
        last.form = Form::Signed;
        Some(&last.body)
    }

    /// Takes one notice from the rate limit.
    pub fn may_notify(&mut self, now: BootInstant) -> bool {
        self.notices.spend_within(NOTICE_INTERVAL, NOTICE_INTERVAL * NOTICE_BURST, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notices_allow_burst_of_ten_then_ten_per_second() {
        let at = |millis| BootInstant::from_boot(Duration::from_millis(millis));
        let mut peer =
            Peer::new(SocketAddr::from(([192, 0, 2, 1], 7400)).into(), PublicKey([1; 32]));
        let count = |peer: &mut Peer, now| (0..100).filter(|_| peer.may_notify(now)).count();
        assert_eq!(count(&mut peer, at(5000)), 10);
        assert_eq!(count(&mut peer, at(5099)), 0);
        assert_eq!(count(&mut peer, at(5100)), 1);
        assert_eq!((5101..=6100).filter(|now| peer.may_notify(at(*now))).count(), 10);
        assert_eq!(count(&mut peer, at(60_000)), 10);
    }

    #[test]
    fn ipv4_mapped_address_is_canonicalised() {
        let canonical = |text: &str| CanonicalAddr::from(text.parse::<SocketAddr>().unwrap());
        assert_eq!(canonical("[::ffff:192.0.2.1]:7400"), canonical("192.0.2.1:7400"));
        assert_ne!(canonical("192.0.2.1:7401"), canonical("192.0.2.1:7400"));
    }
}
