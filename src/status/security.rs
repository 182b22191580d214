//! The status of gossip keys, CAs and their rotation.

use super::StatusInput;
use lvs_api::status::SecurityStatus;
use lvs_cluster::members::key_inventory;
use lvs_model::{
    NodeName,
    state::{Security, rotation::RotationStage},
};

/// Maximum nodes named as blocking a rotation.
const AWAITED_SHOWN: usize = 8;

/// The stage of a rotation, and the nodes that it waits for.
fn rotating(input: &StatusInput<'_>) -> Option<String> {
    let stage = RotationStage::current(&input.state.security)?;
    let live = key_inventory(input.state, input.view);
    let awaited: Vec<&NodeName> = stage.pending_members(&live).collect();
    let shown: Vec<String> = awaited.iter().take(AWAITED_SHOWN).map(ToString::to_string).collect();
    let lacks_majority = matches!(stage, RotationStage::Authority(_))
        && !input.raft.has_live_majority(input.state, input.view);
    Some(match awaited.len() - shown.len() {
        _ if lacks_majority => format!("{stage}, waiting for a majority of the voters"),
        _ if awaited.is_empty() => stage.to_string(),
        0 => format!("{stage}, waiting for {}", shown.join(", ")),
        more => format!("{stage}, waiting for {} and {more} more", shown.join(", ")),
    })
}

/// Keys and CAs, as `status` shows them.
pub(super) fn status(input: &StatusInput<'_>) -> SecurityStatus {
    let Security { authorities, keyring, barred, .. } = &input.state.security;
    SecurityStatus {
        authority: authorities.issuing,
        other_authorities: authorities
            .trusted
            .keys()
            .copied()
            .filter(|ca| authorities.issuing != Some(*ca))
            .collect(),
        key: keyring.primary,
        other_keys: keyring
            .keys
            .keys()
            .copied()
            .filter(|key| keyring.primary != Some(*key))
            .collect(),
        rotating: rotating(input),
        authority_is_ending: authorities.is_issuer_ending(),
        barred: barred.names().cloned().collect(),
    }
}
