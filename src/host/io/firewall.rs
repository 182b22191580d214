//! Traces packets through this machine's nftables rules.

use lvs_kernel::io::{
    Block, Packet, Ruleset,
    cpu_deadline::{CpuDeadline, TIME_LIMIT},
};

/// For each packet, the rule or policy that is certain to drop it. The last ones are missing if the
/// time runs out. Blocking.
pub fn certain_blocks(packets: &[Packet]) -> Vec<Option<Block>> {
    let Ok(rules) = Ruleset::read_small() else { return Vec::new() };
    let deadline = CpuDeadline::after(TIME_LIMIT);
    let in_time = packets.iter().take_while(|_| !deadline.has_passed());
    in_time.map(|packet| rules.certain_block(packet)).collect()
}
