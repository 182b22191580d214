//! Inputs and effects of the VRRP state machine.

use lvs_base::clock::BootInstant;
use lvs_model::vrrp_router::Advertisement;
use std::net::IpAddr;

/// A virtual router's state, in keepalived's terms.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum RouterState {
    /// Not participating (FAULT or STOP; `Initialize` in the RFCs).
    Down,
    /// Monitoring the Master (BACKUP).
    Backup,
    /// Holding the addresses (MASTER; `Active` in RFC 9568).
    Master,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RouterEvent {
    /// Start participating.
    Startup {
        /// Skip the preemption delay if the first Master seen has a lower priority.
        preempt_now: bool,
    },
    /// Start participating as Master, in place of another program on this machine.
    StartAsMaster,
    /// Stop participating: the agent is stopping, the interface is down, or a track failed.
    Shutdown,
    /// An advertisement was received and decoded.
    Received { advertisement: Advertisement, source: IpAddr },
    /// The deadline passed. Deliver advertisements that arrived earlier first.
    Tick,
    /// Sets the effective priority. As in keepalived, it is clamped to 1..=254 and an owner keeps
    /// 255.
    SetPriority(u8),
    /// Sets the source address of sent packets.
    SetSource(IpAddr),
    /// The kernel rejected the addresses.
    InstallFailed,
    /// Another router in the same sync group is not Master.
    StepBack,
    /// An operator or a fitter director requested a switchover.
    GiveWay,
    /// Another director reports that it has just resigned, and no longer answers for the addresses.
    HandedOver,
    /// A better Backup offers to take over from that director.
    Outranked,
    /// A Master that was away returns at this time, unless another has advertised by then.
    ReturnAt(BootInstant),
    /// Sending to these unicast or multicast destinations failed.
    SendFailed(Vec<IpAddr>),
}

/// An action for the driver. Effects are applied in order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RouterEffect {
    /// Send `RouterSettings::advertisement` with this priority.
    Send {
        /// 0 resigns.
        priority: u8,
    },
    /// Add or keep the addresses, with a kernel lifetime so that they do not outlive the agent.
    Hold {
        /// Time by which even the lowest-priority Backup takes over if advertisements stop.
        until: BootInstant,
        /// True for a new Master: announce by gratuitous ARP or neighbour advertisement.
        fresh: bool,
    },
    /// Re-announce the addresses. Another router had them too, and hosts may have cached its MAC.
    Announce,
    /// Remove the addresses.
    Remove {
        /// One-line reason for the log.
        why: &'static str,
    },
    /// Count a discarded advertisement.
    Discard { why: DiscardReason },
}

/// Reason to discard a well-formed advertisement (RFC 3768 §7.1, RFC 9568 §7.1).
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum DiscardReason {
    /// Different virtual router id.
    Vrid,
    /// Different address family, which has separate virtual routers.
    Family,
    /// Different protocol version.
    Version,
    /// Different authentication type or password.
    Authentication,
    /// Different interval, which version 2 forbids.
    Interval,
    /// Sent from this router's own address: the network looped it back, or the address is
    /// duplicated.
    OwnAddress,
    /// It lists addresses, and none is this router's: another site uses the same id.
    OtherAddresses,
}
