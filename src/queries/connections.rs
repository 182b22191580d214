//! Compresses a director's connection table for transfer. With hundreds of thousands of entries,
//! packing and unpacking are slow.

use lvs_kernel::SyncedConnection;
use lvs_model::{codec::CodecError, packed};
use serde::{Deserialize, Serialize};

/// Slightly below the RPC size limit, to leave room for the frame.
const MAX_PACKED_BYTES: usize = 31 << 20;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PackedConnections(#[serde(with = "serde_bytes")] Vec<u8>);

impl PackedConnections {
    /// Fails if the connections exceed the size limit.
    pub fn pack(connections: &[SyncedConnection]) -> Result<Self, CodecError> {
        packed::pack(&connections, MAX_PACKED_BYTES).map(Self)
    }

    /// Fails if the bytes are malformed.
    pub fn unpack(&self) -> Result<Vec<SyncedConnection>, CodecError> {
        packed::unpack(&self.0, MAX_PACKED_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::Protocol;
    use std::net::{Ipv4Addr, SocketAddr};

    #[test]
    fn pack_and_unpack_round_trip() {
        let end = |ip: [u8; 4], port| SocketAddr::new(Ipv4Addr::from(ip).into(), port);
        let connection = |nth: u16| {
            let [high, low] = nth.to_be_bytes();
            let ends = [
                end([10, 1, high, low], 1024 + nth),
                end([10, 0, 0, 100], 80),
                end([10, 0, 0, 21 + low % 3], 80),
            ];
            SyncedConnection {
                protocol: Protocol::Tcp,
                ends,
                state: 1,
                is_active: true,
                expires_s: 900,
            }
        };
        let connections: Vec<SyncedConnection> = (0..20_000).map(connection).collect();
        let packed = PackedConnections::pack(&connections).unwrap();
        assert_eq!(packed.unpack().unwrap(), connections);
        assert!(PackedConnections(vec![1, 2, 3]).unpack().is_err());
    }
}
