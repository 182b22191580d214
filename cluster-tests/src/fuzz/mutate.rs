//! Format-agnostic input mutations.

use crate::sim::rng::SimRng;

/// Boundary values for lengths and counts.
const EDGES: [u64; 14] = [
    0,
    1,
    2,
    0x7f,
    0x80,
    0xff,
    0xfb,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0xffff_ffff,
    0x7fff_ffff_ffff_ffff,
    0xffff_ffff_ffff_fffe,
    0xffff_ffff_ffff_ffff,
];
/// Tokens that tend to break text parsers.
const WORDS: [&[u8]; 16] = [
    b"\"",
    b"[",
    b"]",
    b"{",
    b"}",
    b"[[[[[[[[[[[[[[[[",
    b"{\"a\":{\"a\":{\"a\":",
    b"\\u0000",
    b"\xff\xfe",
    b"-",
    b"1e999",
    b"\n",
    b"=",
    b"\0",
    b"99999999999999999999",
    b"\xe2\x80\xae",
];

/// Applies a few mutations to `input`, possibly splicing it with `other`. The result is at most
/// `max_bytes` long.
pub fn mutate(input: &[u8], other: &[u8], max_bytes: usize, rng: &mut SimRng) -> Vec<u8> {
    let mut bytes = input.to_vec();
    // Usually one mutation, so that most of the input stays valid and deeper code is reached.
    for _ in 0..=rng.below(4).saturating_mul(rng.below(3)) {
        change(&mut bytes, other, rng);
    }
    bytes.truncate(max_bytes);
    bytes
}

fn change(bytes: &mut Vec<u8>, other: &[u8], rng: &mut SimRng) {
    let at = random_index(bytes.len() + 1, rng);
    match rng.below(11) {
        0 | 1 if at < bytes.len() => bytes[at] ^= 1 << rng.below(8),
        2 if at < bytes.len() => bytes[at] = byte(rng),
        3 if at < bytes.len() => {
            bytes[at] = bytes[at].wrapping_add(if rng.chance(500) { 1 } else { 255 })
        }
        4 => bytes.truncate(at),
        5 => {
            let end = at + random_index(bytes.len() - at + 1, rng);
            bytes.drain(at..end);
        }
        6 => {
            let piece: Vec<u8> = (0..=rng.below(8)).map(|_| byte(rng)).collect();
            bytes.splice(at..at, piece);
        }
        7 => number(bytes, at, rng),
        8 => {
            let word = rng.pick(&WORDS).unwrap_or_default();
            bytes.splice(at..at, word.iter().copied());
        }
        9 => {
            // Repeat a slice, sometimes many times.
            let end = (at + 1 + random_index(64, rng)).min(bytes.len());
            let times = if rng.chance(50) { 1000 } else { 1 + rng.below(4) as usize };
            let piece = bytes[at.min(end)..end].repeat(times);
            bytes.splice(end..end, piece);
        }
        // Splice the start of one input to the end of another.
        10 => {
            let from = random_index(other.len() + 1, rng);
            bytes.truncate(at);
            bytes.extend_from_slice(&other[from..]);
        }
        _ => bytes.push(byte(rng)),
    }
}

fn random_index(below: usize, rng: &mut SimRng) -> usize {
    rng.below(below as u64) as usize
}

fn byte(rng: &mut SimRng) -> u8 {
    rng.below(256) as u8
}

/// Writes a boundary value at `at`, in a random width and byte order or as a bincode varint.
fn number(bytes: &mut Vec<u8>, at: usize, rng: &mut SimRng) {
    let edge = rng.pick(&EDGES).unwrap_or_default().wrapping_add(rng.below(3)).wrapping_sub(1);
    let width = 1 << rng.below(4);
    let little = edge.to_le_bytes();
    let mut piece = little[..width].to_vec();
    match rng.below(3) {
        0 => piece.reverse(),
        1 => {}
        // bincode's varint: 251, 252, 253 announce two, four, eight bytes.
        _ if width > 1 => piece.insert(0, 250 + width.trailing_zeros() as u8),
        _ => {}
    }
    let end = (at + piece.len()).min(bytes.len());
    bytes.splice(at..end, piece);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutations_depend_only_on_the_seed() {
        let made = |seed| {
            let mut rng = SimRng::new(seed);
            (0..1000).map(|_| mutate(b"hello world", b"another", 100, &mut rng)).collect::<Vec<_>>()
        };
        assert_eq!(made(1), made(1));
        assert_ne!(made(1), made(2));
    }

    #[test]
    fn mutations_respect_the_length_limit() {
        let mut rng = SimRng::new(7);
        for round in 0..100_000 {
            let input: &[u8] = if round % 3 == 0 { b"" } else { b"0123456789" };
            assert!(mutate(input, b"", 12, &mut rng).len() <= 12);
        }
    }
}
