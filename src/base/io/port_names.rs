//! Names of ports, from `/etc/services` (services(5)).

use std::{collections::BTreeMap, fs};

const FILE: &str = "/etc/services";

/// This machine's port names. Empty if `/etc/services` is missing.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PortNames {
    /// Name by protocol and port.
    names: BTreeMap<(String, u16), String>,
    /// Port by protocol and name or alias.
    ports: BTreeMap<(String, String), u16>,
}

impl PortNames {
    pub fn load() -> Self {
        fs::read_to_string(FILE).map_or_else(|_| Self::default(), |text| Self::read(&text))
    }

    fn read(text: &str) -> Self {
        let mut read = Self::default();
        for line in text.lines() {
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
            let (Some(name), Some((port, protocol))) =
                (words.next(), words.next().and_then(|word| word.split_once('/')))
            else {
                continue;
            };
            let Ok(port) = port.parse::<u16>() else { continue };
            read.names.entry((protocol.to_owned(), port)).or_insert_with(|| name.to_owned());
            for name in [name].into_iter().chain(words) {
                read.ports.entry((protocol.to_owned(), name.to_owned())).or_insert(port);
            }
        }
        read
    }

    pub fn name(&self, protocol: &str, port: u16) -> Option<&str> {
        self.names.get(&(protocol.to_owned(), port)).map(String::as_str)
    }

    /// Looks up a port by name or alias.
    pub fn port(&self, protocol: &str, name: &str) -> Option<u16> {
        self.ports.get(&(protocol.to_owned(), name.to_owned())).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_resolve_and_first_name_wins() {
        let read = PortNames::read(
            "# a comment\nhttp\t80/tcp\twww # WorldWideWeb\nwww-old 80/tcp\ndomain 53/udp\nodd\nodd2 x/tcp\n",
        );
        assert_eq!((read.name("tcp", 80), read.name("udp", 80)), (Some("http"), None));
        assert_eq!(
            (read.port("tcp", "www"), read.port("udp", "domain"), read.port("tcp", "domain")),
            (Some(80), Some(53), None)
        );
    }
}
