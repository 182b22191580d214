//! A connection table for tests, whose clients use port 80 of the fixture's VIP.

use super::{ConnectionSample, Members, TableHistory};
use lvs_base::clock::BootInstant;
use lvs_kernel::Connection;
use lvs_model::state::fixture::host;
use std::time::Duration;

pub fn connection(client: u8, port: u16, state: &str) -> Connection {
    Connection {
        protocol: "TCP".to_owned(),
        expires_s: 58,
        state: state.to_owned(),
        ends: [(host(client), port).into(), (host(100), 80).into(), (host(21), 80).into()],
        engine: None,
    }
}

/// A table whose entries never expire.
#[derive(Default)]
pub struct Table {
    pub connections: Vec<Connection>,
    history: TableHistory,
    seconds: u64,
}

impl Table {
    pub fn members() -> Members {
        [host(12)].into()
    }

    /// Adds one connection for each letter, and returns the sample of the next second.
    ///
    /// `a` to `h` are served clients, and `A` to `H` their stuck handshakes. `r` is client `a` ending
    /// by a reset. `m` is a served member, and `R` a refused one. After `2`, they go to server r2.
    pub fn second(&mut self, letters: &str) -> ConnectionSample {
        let mut server = host(21);
        for letter in letters.bytes() {
            let (client, state) = match letter {
                b'2' => {
                    server = host(22);
                    continue;
                }
                b'r' => (200, "CLOSE"),
                b'm' => (12, "FIN_WAIT"),
                b'R' => (12, "CLOSE"),
                b'a'.. => (200 + (letter - b'a'), "FIN_WAIT"),
                _ => (200 + (letter - b'A'), "SYN_RECV"),
            };
            let port = u16::try_from(10_000 + self.connections.len()).expect("tests are short");
            let mut added = connection(client, port, state);
            added.ends[2].set_ip(server);
            self.connections.push(added);
        }
        self.seconds += 1;
        let listed = self.connections.iter().map(|entry| (entry.clone(), false)).collect();
        let at = BootInstant::from_boot(Duration::from_secs(self.seconds));
        self.history.date(ConnectionSample::new(listed, at))
    }
}
