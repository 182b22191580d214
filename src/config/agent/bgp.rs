//! Parses `[bgp]`.

use crate::{
    document::{Decoded, TableReader, clip, integer, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::bgp::{BgpConfig, Neighbor};
use std::{net::Ipv4Addr, ops::RangeInclusive};

/// The first and the last AS number are reserved (RFC 7607, RFC 7300).
const AS_NUMBERS: RangeInclusive<i64> = 1..=u32::MAX as i64 - 1;
const MAX_NEIGHBORS: usize = 32;

pub(super) fn read(
    root: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<BgpConfig> {
    let mut table = root.table("bgp", "[bgp]", problems)?;
    let local_as = table.required("local_as", integer::<u32>(AS_NUMBERS), problems);
    let router_id = table.optional("router_id", text(router_id), problems);
    let tables = table.tables("neighbor", "[[bgp.neighbor]]", problems);
    if !(1..=MAX_NEIGHBORS).contains(&tables.len()) {
        problems.add(table.at, format!("[bgp] needs 1 to {MAX_NEIGHBORS} [[bgp.neighbor]] tables"));
    }
    let mut neighbors: Vec<Neighbor> = Vec::new();
    for mut entry in tables.into_iter().take(MAX_NEIGHBORS) {
        let address = entry.required("address", text(value::host_address), problems);
        let remote_as = entry.required("remote_as", integer::<u32>(AS_NUMBERS), problems);
        entry.finish(problems);
        let (Some(address), Some(remote_as)) = (address, remote_as) else { continue };
        if neighbors.iter().any(|known| known.address == address.value) {
            problems.add(address.at, format!("`address`: {} is listed twice", address.value));
        }
        neighbors.push(Neighbor { address: address.value, remote_as: remote_as.value });
    }
    table.finish(problems);
    Some(BgpConfig {
        local_as: local_as?.value,
        router_id: router_id.map(|id| id.value),
        neighbors,
    })
}

fn router_id(text: &str) -> Decoded<Ipv4Addr> {
    let id = text.parse().ok().filter(|id: &Ipv4Addr| !id.is_unspecified());
    id.ok_or_else(|| format!("`{}` is not a router ID: use the form 10.0.0.11", clip(text)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AgentConfig;

    const NEIGHBOR: &str = "[[bgp.neighbor]]\naddress = \"10.0.0.1\"\nremote_as = 4200000000\n";

    fn parse(keys: &str) -> Result<Option<BgpConfig>, String> {
        let text = format!("roles = [\"director\"]\naddress = \"10.0.0.11\"\n[bgp]\n{keys}");
        let config = AgentConfig::parse("f", &text, "d1");
        config.map(|config| config.bgp).map_err(|problems| problems.to_string())
    }

    #[test]
    fn neighbor_with_a_32_bit_as_parses() {
        let neighbors = vec![Neighbor { address: [10, 0, 0, 1].into(), remote_as: 4_200_000_000 }];
        assert_eq!(
            parse(&format!("local_as = 65001\n{NEIGHBOR}")),
            Ok(Some(BgpConfig { local_as: 65001, router_id: None, neighbors }))
        );
    }

    #[test]
    fn invalid_tables_are_refused() {
        for (keys, expected) in [
            ("local_as = 65001\n".to_owned(), "needs 1 to 32 [[bgp.neighbor]]"),
            (format!("local_as = 0\n{NEIGHBOR}"), "`local_as`"),
            (format!("local_as = 1\n{NEIGHBOR}{NEIGHBOR}"), "10.0.0.1 is listed twice"),
            (format!("local_as = 1\nrouter_id = \"::1\"\n{NEIGHBOR}"), "not a router ID"),
        ] {
            let error = parse(&keys).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
