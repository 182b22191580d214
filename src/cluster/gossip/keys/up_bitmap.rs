//! The bitmap of healthy servers as gossip keys: `up` identifies the target index, and each
//! `up/BLOCK` holds one block of bits.

use data_encoding::BASE64_NOPAD;
use lvs_model::verdict::{BLOCK_BITS, UpBitmap};

/// Yields nothing for an empty bitmap.
pub(super) fn entries(bitmap: &UpBitmap) -> impl Iterator<Item = (String, String)> {
    let numbering =
        (bitmap.index_id != 0).then(|| ("up".to_owned(), format!("{:016x}", bitmap.index_id)));
    let blocks = bitmap
        .blocks
        .iter()
        .map(|(block, bits)| (format!("up/{block}"), BASE64_NOPAD.encode(bits)));
    numbering.into_iter().chain(blocks)
}

/// Parses the value of `up`.
pub(super) fn read_index_id(value: &str) -> Option<u64> {
    u64::from_str_radix(value, 16).ok()
}

/// Parses the value of `up/BLOCK`.
pub(super) fn read_block(value: &str) -> Option<Vec<u8>> {
    BASE64_NOPAD.decode(value.as_bytes()).ok().filter(|bits| bits.len() == BLOCK_BITS / 8)
}

/// Generates arbitrary bitmaps, including inconsistent ones.
#[cfg(test)]
pub(super) fn any_bitmap() -> impl proptest::strategy::Strategy<Value = UpBitmap> {
    use proptest::prelude::*;
    let block = prop::collection::vec(any::<u8>(), BLOCK_BITS / 8);
    let blocks = prop::collection::btree_map(any::<usize>(), block, 0..3);
    (any::<u64>(), blocks).prop_map(|(numbering, blocks)| UpBitmap { index_id: numbering, blocks })
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_config::cluster::MAX_CHECKED;
    use lvs_model::{
        RealServer,
        state::fixture::{name, server, service, web},
        verdict::{HealthState, Observation, TargetIndex, compact, fingerprint_or_zero},
    };
    use std::collections::BTreeMap;

    #[test]
    fn maximum_healthy_servers_take_three_kilobytes() {
        let mut rules = web();
        let servers =
            (0..MAX_CHECKED).map(|n| RealServer { name: name(&format!("s{n}")), ..server(9) });
        service(&mut rules).servers = servers.map(|server| (server.name.clone(), server)).collect();
        let numbering = TargetIndex::from_rules(&rules);
        let encode = |down: Option<usize>| {
            let found =
                rules.checked_targets().enumerate().map(|(number, (target, service, server))| {
                    let seen =
                        if Some(number) == down { HealthState::Down } else { HealthState::Up };
                    let reason = "connected in 1 ms".to_owned();
                    let fingerprint = fingerprint_or_zero(service, server);
                    (
                        target,
                        Observation {
                            state: seen,
                            reason: reason.into(),
                            weight: None,
                            since_unix_ms: 7,
                            fingerprint,
                        },
                    )
                });
            let (records, bitmap) = compact(found, &numbering);
            (records.len(), bitmap.count(), entries(&bitmap).collect::<BTreeMap<_, _>>())
        };
        let (records, bits, at_rest) = encode(None);
        assert_eq!((records, bits), (0, MAX_CHECKED));
        let bytes: usize = at_rest.iter().map(|(key, value)| key.len() + value.len()).sum();
        assert!(bytes < 3000, "{bytes} bytes");
        // A failing server adds one full record and changes one block.
        let (records, bits, now) = encode(Some(77));
        assert_eq!((records, bits), (1, MAX_CHECKED - 1));
        assert_eq!(now.iter().filter(|(key, value)| at_rest.get(*key) != Some(*value)).count(), 1);
    }
}
