//! Tests of the adapters, using an old and a new version of the same types.

use super::*;
use crate::{
    codec::{self, CodecError},
    level::is_default,
};
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use std::{assert_matches, collections::BTreeMap};

mod old {
    use super::*;

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub struct Pool {
        pub port: u16,
        pub modes: BTreeMap<String, Option<Mode>>,
    }

    #[derive(PartialEq, Debug, Serialize, Deserialize)]
    pub enum Mode {
        Direct,
        Tunnel { port: u16 },
    }
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
struct Pool {
    port: u16,
    #[serde(default, skip_serializing_if = "is_default")]
    timeout: u32,
    modes: BTreeMap<String, Option<Mode>>,
}

#[derive(PartialEq, Debug, Serialize, Deserialize)]
enum Mode {
    Direct,
    Tunnel {
        #[serde(default, skip_serializing_if = "is_default")]
        checksum: bool,
        port: u16,
    },
    Anycast,
}

const ADDED: &[Addition] = &[
    added(2, &["Pool"], "timeout", "timeout"),
    added(2, &["Mode"], "Anycast", "anycast"),
    added(3, &["Mode::Tunnel"], "checksum", "checksum"),
];

fn schema(level: u16) -> Schema {
    static INDEX: LazyLock<AdditionIndex> = LazyLock::new(|| AdditionIndex::new(ADDED));
    Schema { additions: &INDEX, ..Schema::at(Level(level)) }
}

fn encode(pool: &Pool, level: u16) -> Result<Vec<u8>, &'static str> {
    let schema = schema(level);
    bincode::serde::encode_to_vec(Writer(pool, &schema), bincode::config::standard())
        .map_err(|_| schema.refused().unwrap().key)
}

fn decode(bytes: &[u8], level: u16) -> Option<Pool> {
    let schema = schema(level);
    let seed = Reader(std::marker::PhantomData, &schema);
    let (pool, used) =
        bincode::serde::seed_decode_from_slice(seed, bytes, bincode::config::standard()).ok()?;
    (used == bytes.len()).then_some(pool)
}

fn pool(timeout: u32, mode: Mode) -> Pool {
    Pool { port: 80, timeout, modes: BTreeMap::from([("a".to_owned(), Some(mode))]) }
}

proptest! {
    #[test]
    fn level_1_has_the_bytes_of_the_old_types(port: u16) {
        let old = old::Pool { port: 80, modes: BTreeMap::from([("a".to_owned(), Some(old::Mode::Tunnel { port }))]) };
        let bytes = bincode::serde::encode_to_vec(&old, bincode::config::standard()).unwrap();
        let new = pool(0, Mode::Tunnel { checksum: false, port });
        prop_assert_eq!(&encode(&new, 1).unwrap(), &bytes);
        prop_assert_eq!(decode(&bytes, 1), Some(new));
    }

    #[test]
    fn a_value_round_trips_from_its_level_on(timeout in 0_u32..3, checksum: bool, level in 1_u16..=4) {
        let value = pool(timeout, Mode::Tunnel { checksum, port: 7 });
        match encode(&value, level) {
            Ok(bytes) => prop_assert_eq!(decode(&bytes, level), Some(value)),
            Err("timeout") => prop_assert!(timeout > 0 && level < 2),
            Err(key) => prop_assert!(key == "checksum" && checksum && level < 3),
        }
    }
}

#[test]
fn a_newer_variant_is_refused_both_ways() {
    let anycast = pool(0, Mode::Anycast);
    assert_eq!(encode(&anycast, 1), Err("anycast"));
    assert_eq!(decode(&encode(&anycast, 2).unwrap(), 2), Some(anycast));
    let mut bytes = encode(&pool(0, Mode::Direct), 1).unwrap();
    *bytes.last_mut().unwrap() = 2;
    assert_eq!(decode(&bytes, 1), None);
}

#[test]
fn an_optional_field_without_a_level_is_an_error() {
    assert_matches!(codec::encode(&pool(0, Mode::Direct), 100), Err(CodecError::Encode(_)));
}

#[test]
fn every_addition_has_a_supported_level_above_the_first() {
    assert!(ADDITIONS.iter().all(|added| added.level > Level::FIRST && added.level.is_supported()));
}
