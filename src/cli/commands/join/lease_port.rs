//! Looks for the lease port in this node's firewall. Only the guard uses that port, and perhaps not
//! before the next failover, so the traffic of a join does not test it.

use crate::{CommandFailure, Exit};
use lvs_api::Status;
use lvs_kernel::io::{
    Block, ConntrackState, Device, Packet, Ruleset, address::Addresses, protocol_byte,
};
use lvs_model::{Protocol, guard_addr};
use std::net::SocketAddr;

/// Fails if the firewall drops another member's lease messages.
pub(super) async fn check(status: &Status) -> Result<(), CommandFailure> {
    let own = status.nodes.iter().find(|node| node.name == status.this);
    let peer = status.nodes.iter().find(|node| node.name != status.this);
    let Some((own, peer)) = own.zip(peer) else { return Ok(()) };
    let to = guard_addr(own.address);
    let Some(Block { chain, .. }) = find_block(guard_addr(peer.address), to).await else {
        return Ok(());
    };
    let line = format!(
        "this node has joined, but failovers need UDP to {to}, which chain `{chain}` of its \
         firewall drops: allow UDP port {}; `lvs-agent doctor` prints the command",
        to.port()
    );
    Err(CommandFailure::new(Exit::NoQuorum, line))
}

/// Also `None` if the firewall cannot be read.
async fn find_block(from: SocketAddr, to: SocketAddr) -> Option<Block> {
    let rules = Ruleset::read().ok()?;
    let addresses = Addresses::open().ok()?.list().await.ok()?;
    // Packets for an address on `lo` arrive on an unknown interface.
    let own = addresses.into_iter().find(|own| own.address == to.ip() && own.interface != "lo")?;
    let packet = Packet {
        is_ipv4: to.is_ipv4(),
        protocol: protocol_byte(Protocol::Udp),
        source: Some(from.ip()),
        source_port: Some(from.port()),
        destination: Some(to.ip()),
        port: Some(to.port()),
        tcp_flags: 0,
        state: ConntrackState::New,
        input: Device { name: own.interface, index: own.index },
        output: None,
        has_reverse_path: true,
    };
    rules.blocks(&packet).into_iter().next()
}
