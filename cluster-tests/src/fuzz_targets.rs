//! Fuzz targets for `lvs-fuzz`: every parser that reads from the network or the disk. They are not
//! part of the agent.

mod chains;
mod datagram;
mod frames;
mod gossip;
mod guard;
mod health;
mod import;
mod kernel;
mod raft;
mod sample;
mod shell;
mod text;
mod tls;
mod vrrp;

use lvs_model::codec;
use serde::{Serialize, de::DeserializeOwned};

/// A parser's result. A violated invariant panics instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    Accepted,
    /// With a one-line reason.
    Rejected(String),
}

impl<T, E: std::error::Error + 'static> From<Result<T, E>> for Outcome {
    fn from(result: Result<T, E>) -> Self {
        match result {
            Ok(_) => Outcome::Accepted,
            Err(error) => Outcome::Rejected(lvs_base::errors::with_sources(&error)),
        }
    }
}

pub type Parse = dyn Fn(&[u8]) -> Outcome;

/// One parser to fuzz.
pub struct Target {
    /// The name on the command line, as `area-format`.
    pub name: &'static str,
    /// Valid inputs, produced by the matching encoder.
    pub seeds: Vec<Vec<u8>>,
    pub parse: Box<Parse>,
    /// The longest input that can reach the parser in production.
    pub max_bytes: usize,
    /// The peak memory allowed: bytes per input byte, plus a constant.
    pub memory: (usize, usize),
    /// The CPU time allowed, as a multiple of the usual.
    pub time_factor: u32,
}

impl Target {
    fn new(
        name: &'static str,
        seeds: Vec<Vec<u8>>,
        max_bytes: usize,
        parse: impl Fn(&[u8]) -> Outcome + 'static,
    ) -> Self {
        // The codec lets length fields claim 16 times a short message's limit. Double that, since
        // the value is decoded twice.
        Self {
            name,
            seeds,
            parse: Box::new(parse),
            max_bytes,
            memory: (200, 4 << 20),
            time_factor: 1,
        }
    }
}

pub fn targets() -> Vec<Target> {
    [
        chains::targets(),
        datagram::targets(),
        frames::targets(),
        gossip::targets(),
        guard::targets(),
        health::targets(),
        import::targets(),
        raft::targets(),
        kernel::targets(),
        shell::targets(),
        text::targets(),
        tls::targets(),
        vrrp::targets(),
    ]
    .into_iter()
    .flatten()
    .collect()
}

/// Decodes a value with the project's codec, and checks that it round-trips.
fn round_trip<T: Serialize + DeserializeOwned>(bytes: &[u8], limit: usize) -> Outcome {
    let value = match codec::decode::<T>(bytes, limit) {
        Ok(value) => value,
        Err(error) => return Err::<(), _>(error).into(),
    };
    let written = codec::encode(&value, usize::MAX).expect("a decoded value can be encoded");
    let again = codec::decode::<T>(&written, usize::MAX).expect("an encoded value can be decoded");
    assert_eq!(
        codec::encode(&again, usize::MAX).expect("it was encoded before"),
        written,
        "the round trip changed the value"
    );
    Outcome::Accepted
}

fn encoded(value: &impl Serialize) -> Vec<u8> {
    codec::encode(value, usize::MAX).expect("samples can be encoded")
}

fn rejected(why: &str) -> Outcome {
    Outcome::Rejected(why.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_accepted() {
        for target in targets() {
            assert!(!target.seeds.is_empty(), "{} has no seeds", target.name);
            for (at, seed) in target.seeds.iter().enumerate() {
                assert!(seed.len() <= target.max_bytes, "{} seed {at}", target.name);
                assert_eq!((target.parse)(seed), Outcome::Accepted, "{} seed {at}", target.name);
            }
        }
    }
}
