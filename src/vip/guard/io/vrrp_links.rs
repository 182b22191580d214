//! Non-blocking VRRP I/O. Raw sockets are open on an interface only while a virtual router takes
//! part there.

mod raw;

use lvs_base::{clock::{BootClock, BootInstant, Clock}, repeats::Repeats};
use crate::{guard::{group_state::HeardAdvertisement, leases::VrrpInterest}, vrrp::{ChecksumForm, SignedMessage, Trailer, WireError, check_hop_limit, decode, encode_signed, vrid}};
use lvs_model::vrrp_router::Advertisement;
use raw::{Packet, RawEar, RawVoice};
use std::{collections::BTreeMap, future::poll_fn, io, net::IpAddr, sync::Arc, task::Poll};
use tokio::sync::Notify;

/// Packets read per interface and turn.
const MOST_PACKETS: usize = 64;

/// The open VRRP sockets.
#[derive(Debug, Default)]
pub struct VrrpLinks {
    ears: BTreeMap<(String, bool), RawEar>,
    /// Notified when a listener has joined the multicast group or failed to.
    joined: Arc<Notify>,
    /// By interface and source address.
    voices: BTreeMap<(String, IpAddr), RawVoice>,
    failing: Repeats<String>,
    /// Throttles log lines about malformed packets, by interface.
    refusing: Repeats<String>,
}

impl VrrpLinks {
    /// Listens on exactly these interfaces.
    pub fn listen(&mut self, interest: &VrrpInterest) {
        if interest.is_empty() && self.ears.is_empty() {
            return;
        }
        let now = BootClock.now();
        self.ears.retain(|ear, opened| interest.contains(ear) && !opened.has_failed(now));
        self.voices.retain(|(interface, source), _| interest.contains(&(interface.clone(), source.is_ipv4())));
        for (interface, is_ipv4) in interest {
            let ear = (interface.clone(), *is_ipv4);
            if self.ears.contains_key(&ear) {
                continue;
            }
            match RawEar::open(interface, *is_ipv4, self.joined.clone()) {
                Ok(opened) => drop(self.ears.insert(ear, opened)),
                Err(error) => self.failed(interface, "listen", &error),
            }
        }
    }

    /// The listeners that have joined the multicast group.
    pub fn ears(&self) -> VrrpInterest {
        self.ears.iter().filter(|(_, opened)| opened.has_joined()).map(|(ear, _)| ear.clone()).collect()
    }

    /// Sends without blocking or retrying, since the next advertisement follows soon. On failure
    /// returns the failed destinations and the kernel's error.
    pub fn send(
        &mut self,
        interface: String,
        source: IpAddr,
        to: &[IpAddr],
        what: (&Advertisement, Option<&Trailer>, ChecksumForm),
    ) -> Option<(Vec<IpAddr>, String)> {
        let (advertisement, trailer, form) = what;
        let mut unsent = Vec::new();
        for to in to {
            let message = encode_signed(advertisement, trailer, source, *to, form);
            // One unreachable peer must not block the others.
            if let Err(error) = self.voice(&interface, source).and_then(|voice| voice.send(&message, *to)) {
                unsent.push((*to, error));
            }
        }
        let Some((_, error)) = unsent.first() else {
            self.failing.over(&interface);
            return None;
        };
        self.voices.remove(&(interface.clone(), source));
        self.failed(&interface, "send", error);
        let why = error.to_string();
        Some((unsent.into_iter().map(|(to, _)| to).collect(), why))
    }

    /// Returns true if any listener is open.
    pub fn is_open(&self) -> bool {
        !self.ears.is_empty()
    }

    /// Waits for a packet or a change of [`VrrpSockets::listeners`]; forever if nothing is open.
    /// Cancel-safe.
    pub async fn readable(&self) {
        let heard = poll_fn(|context| {
            // Not `any`: every socket must register the waker.
            let ready = self.ears.values().filter(|ear| ear.is_ready(context)).count();
            if ready > 0 { Poll::Ready(()) } else { Poll::Pending }
        });
        // Both arms are cancel-safe: an unconsumed notification stays for the next wait.
        tokio::select! {
            () = heard => {}
            () = self.joined.notified() => {}
        }
    }

    /// Returns the received advertisements, in order per interface. Malformed ones are included,
    /// and logged with throttling.
    pub fn take(&mut self) -> Vec<HeardAdvertisement> {
        let (mut heard, mut broken) = (Vec::new(), Vec::new());
        for (ear, socket) in &self.ears {
            for _ in 0..MOST_PACKETS {
                match socket.next() {
                    Ok(Some(packet)) => heard.push(read(&ear.0, &packet)),
                    Ok(None) => {}
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) => {
                        broken.push((ear.clone(), error));
                        break;
                    }
                }
            }
        }
        let now = BootClock.now();
        for HeardAdvertisement { interface, source, said, .. } in &heard {
            if let Err(why) = said {
                self.refused(interface, *source, *why, now);
            }
        }
        for (ear, error) in broken {
            self.ears.remove(&ear);
            self.failed(&ear.0, "receive", &error);
        }
        heard
    }

    /// Logs mismatched routers, with throttling.
    pub fn tell_of(&mut self, strangers: impl Iterator<Item = String>) {
        let now = BootClock.now();
        for why in strangers {
            if let Some(times) = self.failing.due(&String::new(), &why, now) {
                tracing::warn!(why, times, "another VRRP router has incompatible settings");
            }
        }
    }

    fn voice(&mut self, interface: &str, source: IpAddr) -> io::Result<&RawVoice> {
        let voice = (interface.to_owned(), source);
        if !self.voices.contains_key(&voice) {
            self.voices.insert(voice.clone(), RawVoice::open(interface, source)?);
        }
        Ok(&self.voices[&voice])
    }

    fn refused(&mut self, interface: &str, source: IpAddr, why: WireError, now: BootInstant) {
        // Throttle by interface only: the sender controls the source and the error.
        if let Some(times) = self.refusing.due(&interface.to_owned(), "", now) {
            tracing::warn!(interface, %source, %why, times, "discarded an invalid VRRP packet");
        }
    }

    fn failed(&mut self, interface: &str, what: &'static str, error: &io::Error) {
        if let Some(times) = self.failing.due(&interface.to_owned(), &error.to_string(), BootClock.now()) {
            tracing::warn!(interface, what, %error, times, "VRRP socket error; retrying");
        }
    }
}

/// Checks the hop limit only for multicast, since unicast peers may be routed.
fn read(interface: &str, Packet { source, destination, hop_limit, payload }: &Packet) -> HeardAdvertisement {
    let (source, to_all) = (*source, destination.is_multicast());
    let is_near = if to_all { check_hop_limit(*hop_limit) } else { Ok(()) };
    let said = is_near.and_then(|()| decode(payload, source, *destination));
    let said = said.map(|advertisement| (advertisement, SignedMessage::of(payload, source)));
    HeardAdvertisement { interface: interface.to_owned(), source, to_all, vrid: vrid(payload), said }
}
