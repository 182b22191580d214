//! Reads which of its own checks a server names in an error response. Pure.
//!
//! Kubernetes' `/readyz` and `/livez` list one check in each line: `[+]ping ok`, or
//! `[-]etcd failed: reason withheld`. Only the names are kept, since every new reason is gossiped.

use crate::probes::secrets::masked;

const MAX_BYTES: usize = 16 << 10;
/// A server that is starting fails a dozen checks.
const MAX_NAMES: usize = 3;

/// The start of a response's body.
#[derive(Default)]
pub(super) struct CheckList(Vec<u8>);

impl CheckList {
    /// Whether a response with this status may have a list.
    pub(super) fn is_possible(status: u16) -> bool {
        matches!(status, 500 | 503)
    }

    /// Returns false once the rest of the body is of no use.
    pub(super) fn feed(&mut self, part: &[u8]) -> bool {
        self.0.extend_from_slice(part);
        self.0.len() < MAX_BYTES && self.0.first().is_none_or(|first| *first == b'[')
    }

    /// The names of the first checks that fail. The server may have echoed the request's `secrets`.
    pub(super) fn failed(&self, secrets: &[&[u8]]) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.0);
        let names = text.lines().filter_map(failed_check).take(MAX_NAMES);
        names.map(|name| String::from_utf8_lossy_owned(masked(name.as_bytes(), secrets))).collect()
    }
}

fn failed_check(line: &str) -> Option<&str> {
    let (name, _) = line.strip_prefix("[-]")?.split_once(" failed")?;
    let is_plain = name.bytes().all(|byte| byte.is_ascii_graphic());
    (is_plain && (1..=80).contains(&name.len())).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(body: &str) -> Vec<String> {
        let mut list = CheckList::default();
        list.feed(body.as_bytes());
        list.failed(&[b"hunter2"])
    }

    #[test]
    fn only_a_few_plain_names_are_kept() {
        assert_eq!(failed("[+]ping ok\n[-]a/b failed: at 12:00\nreadyz check failed\n"), ["a/b"]);
        assert!(!failed("[-]hunter2 failed")[0].contains("hunter2"));
        assert_eq!(failed(&"[-]etcd failed\n".repeat(9)).len(), MAX_NAMES);
        assert_eq!(failed("[-]\x1b[2J failed\n[-] failed\n[-]etc"), [""; 0]);
    }

    #[test]
    fn other_bodies_are_not_read_on() {
        let mut list = CheckList::default();
        assert!(list.feed(b"") && !list.feed(b"<html>"));
        assert!(!CheckList::default().feed(&[b'['; MAX_BYTES]));
    }
}
