//! Formats connection counts and rates.

use crate::status::{DirectorTraffic, Traffic};

/// Formats a number in at most five columns: `9999`, `12.3k`, `123k`, `1.2M`.
pub fn count(number: u64) -> String {
    if number < 10_000 { number.to_string() } else { scaled(number, "") }
}

/// Formats a number of bytes with a decimal unit: `999 B`, `1.2 kB`.
pub fn bytes(number: u64) -> String {
    if number < 1000 { format!("{number} B") } else { scaled(number, " ") + "B" }
}

/// Rounds down, so that the result never needs another digit.
fn scaled(number: u64, gap: &str) -> String {
    let power = number.ilog10() / 3;
    let unit = ["", "k", "M", "G", "T", "P", "E"][power as usize];
    let tenths = number / (1000_u64.pow(power) / 10);
    match tenths {
        0..1000 => format!("{}.{}{gap}{unit}", tenths / 10, tenths % 10),
        _ => format!("{}{gap}{unit}", tenths / 10),
    }
}

/// Describes the open connections and the rates. Responses pass a director only with NAT, so they
/// are omitted when there are none.
pub fn traffic(traffic: &Traffic) -> String {
    let flow = |direction: &str, size: u64, packets: u64| {
        format!(", {direction} {}/s ({} packets/s)", bytes(size), count(packets))
    };
    let out = (traffic.out_packets_per_s > 0)
        .then(|| flow("out", traffic.out_bytes_per_s, traffic.out_packets_per_s));
    format!(
        "{} connection{}, {} new/s{}{}",
        count(traffic.open),
        if traffic.open == 1 { "" } else { "s" },
        count(traffic.connections_per_s),
        flow("in", traffic.in_bytes_per_s, traffic.in_packets_per_s),
        out.unwrap_or_default()
    )
}

/// Gives the reason why a director's traffic is missing or wrong, if it is.
pub fn traffic_caveat(director: &DirectorTraffic) -> Option<String> {
    let node = &director.node;
    match &director.error {
        Some(error) => Some(format!("the traffic of {node} is unknown: {error}")),
        None => director.counters_frozen.then(|| {
            format!("the rates of {node} are frozen, because net.ipv4.vs.run_estimation is 0")
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_scaled_and_rounded_down() {
        assert_eq!(
            [0, 9999, 10_000, 99_999, 100_000, 999_999, 1_250_000, u64::MAX].map(count),
            ["0", "9999", "10.0k", "99.9k", "100k", "999k", "1.2M", "18.4E"]
        );
        assert_eq!([999, 1000, 345_000_000].map(bytes), ["999 B", "1.0 kB", "345 MB"]);
    }

    #[test]
    fn responses_are_shown_only_if_they_pass_the_director() {
        let direct =
            Traffic { open: 1, in_bytes_per_s: 1500, in_packets_per_s: 20, ..Traffic::default() };
        assert_eq!(traffic(&direct), "1 connection, 0 new/s, in 1.5 kB/s (20 packets/s)");
        let nat = Traffic { out_bytes_per_s: 90, out_packets_per_s: 2, ..direct };
        assert!(traffic(&nat).ends_with(", out 90 B/s (2 packets/s)"));
    }
}
