//! Builds a TLS 1.3 ClientHello (RFC 8446, 4.1.2) by hand, so that it is deterministic for a seed.

use super::mutate::noise;
use crate::sim::rng::SimRng;

const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;

/// Prefixes `bytes` with a length field of `width` bytes.
fn length_prefixed(width: usize, bytes: &[u8]) -> Vec<u8> {
    let length = (bytes.len() as u32).to_be_bytes();
    [&length[4 - width..], bytes].concat()
}

fn extension(kind: u16, body: &[u8]) -> Vec<u8> {
    [&kind.to_be_bytes()[..], &length_prefixed(2, body)].concat()
}

/// A TLS record.
pub fn record(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind, 3, 3][..], &length_prefixed(2, body)].concat()
}

/// A record that contains a ClientHello.
pub fn client_hello(dice: &mut SimRng, server_name: &str) -> Vec<u8> {
    let name = [&[0][..], &length_prefixed(2, server_name.as_bytes())].concat();
    // Any 32 bytes are a valid X25519 public key.
    let share = [&[0, 0x1d][..], &length_prefixed(2, &noise(dice, 32))].concat();
    let extensions = [
        extension(0, &length_prefixed(2, &name)),
        // supported_groups: x25519
        extension(10, &length_prefixed(2, &[0, 0x1d])),
        // signature_algorithms: ed25519, ecdsa_secp256r1_sha256
        extension(13, &length_prefixed(2, &[8, 7, 4, 3])),
        // supported_versions: TLS 1.3
        extension(43, &length_prefixed(1, &[3, 4])),
        extension(51, &length_prefixed(2, &share)),
    ]
    .concat();
    let mut body = vec![3, 3];
    body.extend(noise(dice, 32));
    body.extend(length_prefixed(1, &noise(dice, 32)));
    // TLS_AES_256_GCM_SHA384, TLS_AES_128_GCM_SHA256, TLS_CHACHA20_POLY1305_SHA256
    body.extend(length_prefixed(2, &[0x13, 2, 0x13, 1, 0x13, 3]));
    // No compression.
    body.extend([1, 0]);
    body.extend(length_prefixed(2, &extensions));
    record(HANDSHAKE, &[&[CLIENT_HELLO][..], &length_prefixed(3, &body)].concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::server::Acceptor;

    #[test]
    fn rustls_accepts_the_client_hello() {
        let hello = client_hello(&mut SimRng::new(1), "node.lvs-agent");
        let mut acceptor = Acceptor::default();
        acceptor.read_tls(&mut &hello[..]).unwrap();
        let accepted =
            acceptor.accept().map_err(|(error, _)| error).unwrap().expect("a whole ClientHello");
        assert_eq!(accepted.client_hello().server_name(), Some("node.lvs-agent"));
        assert_eq!(hello, client_hello(&mut SimRng::new(1), "node.lvs-agent"));
    }
}
