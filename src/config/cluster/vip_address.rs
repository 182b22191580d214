//! Parses one entry of a VIP group's `addresses`, in the syntax of `ip address add`:
//! `10.1.0.1/24 dev eth1 label eth1:0 brd +`.

use crate::{
    document::{Decoded, clip},
    value,
};
use lvs_model::{AddressOptions, host_prefix};
use std::net::{IpAddr, Ipv4Addr};

/// `IFNAMSIZ` without the NUL.
const MAX_LABEL_BYTES: usize = 15;
const KEYWORDS: [&str; 4] = ["dev", "label", "brd", "broadcast"];

/// An address or range, with its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct VipAddresses {
    pub(super) addresses: Vec<IpAddr>,
    pub(super) interface: Option<String>,
    pub(super) options: AddressOptions,
}

pub(super) fn parse(text: &str) -> Decoded<VipAddresses> {
    let is_keyword = |word: &&str| KEYWORDS.contains(&word.to_ascii_lowercase().as_str());
    let words: Vec<&str> = text.split(' ').filter(|word| !word.is_empty()).collect();
    // A range may have spaces around its hyphen.
    let is_in_range = |(at, word): &(usize, &&str)| {
        !is_keyword(word) && (*at == 0 || word.starts_with('-') || words[at - 1].ends_with('-'))
    };
    let (range, rest) = words.split_at(words.iter().enumerate().take_while(is_in_range).count());
    let (addresses, prefix) = with_prefix(&range.join(" "))?;
    let first = addresses[0];
    let mut interface = None;
    let mut options = AddressOptions { prefix, ..Default::default() };
    for pair in rest.chunks(2) {
        let keyword = pair[0].to_ascii_lowercase();
        let is_repeated = match (keyword.as_str(), pair.get(1)) {
            ("dev", Some(name)) => interface.replace(value::interface(name)?).is_some(),
            ("label" | "brd" | "broadcast", Some(_)) if first.is_ipv6() => {
                return Err(format!("`{keyword}` is for IPv4 addresses: remove it"));
            }
            ("label", Some(name)) => options.label.replace(label(name)?).is_some(),
            ("brd" | "broadcast", Some(address)) => {
                options.broadcast.replace(broadcast(address, first, prefix)?).is_some()
            }
            _ => {
                return Err(format!(
                    "`{}`: an address may be followed by `dev NAME`, `label NAME` and `brd ADDRESS`",
                    clip(text)
                ));
            }
        };
        if is_repeated {
            return Err(format!("`{}` has `{keyword}` twice: remove one", clip(text)));
        }
    }
    Ok(VipAddresses { addresses, interface, options })
}

/// Returns at least one address, and the prefix length unless it is that of a host.
fn with_prefix(text: &str) -> Decoded<(Vec<IpAddr>, Option<u8>)> {
    let Some((range, length)) = text.rsplit_once('/').filter(|(_, length)| !length.contains('-'))
    else {
        return Ok((value::on_link_addresses(text)?, None));
    };
    let addresses = value::on_link_addresses(range)?;
    let longest = host_prefix(&addresses[0]);
    match length.parse::<u8>() {
        Ok(length) if length == longest => Ok((addresses, None)),
        Ok(length) if (1..longest).contains(&length) => Ok((addresses, Some(length))),
        Ok(_) | Err(_) => {
            Err(format!("`{}`: the prefix length must be 1 to {longest}", clip(text)))
        }
    }
}

fn label(text: &str) -> Decoded<String> {
    if text.len() <= MAX_LABEL_BYTES && text.chars().all(|c| c.is_ascii_graphic()) {
        return Ok(text.to_owned());
    }
    Err(format!(
        "`{}` is not a label: use at most {MAX_LABEL_BYTES} ASCII characters, such as eth0:1",
        clip(text)
    ))
}

/// `+` stands for the last address of the network.
fn broadcast(text: &str, vip: IpAddr, prefix: Option<u8>) -> Decoded<Ipv4Addr> {
    match (text, vip) {
        ("+", IpAddr::V4(vip)) => {
            let host_bits = prefix.map_or(0, |prefix| u32::MAX >> prefix);
            Ok(Ipv4Addr::from_bits(vip.to_bits() | host_bits))
        }
        _ => text.parse().map_err(|_| {
            format!("`{}` is not a broadcast address: write one like 10.0.0.255, or +", clip(text))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_parse_in_any_order() {
        for (text, count, interface, options) in [
            ("10.0.0.1", 1, None, ""),
            ("10.0.0.1/32 dev eth1", 1, Some("eth1"), ""),
            ("10.0.0.1/32-10.0.0.2/32", 2, None, ""),
            ("10.0.0.1 - 10.0.0.3/24  LABEL eth1:a dev eth1", 3, Some("eth1"), "/24 label eth1:a"),
            ("10.0.0.17/28 brd +", 1, None, "/28 brd 10.0.0.31"),
            ("10.0.0.17/28 broadcast 10.0.0.16", 1, None, "/28 brd 10.0.0.16"),
            ("[2001:db8::1]/64 dev dev", 1, Some("dev"), "/64"),
        ] {
            let read = parse(text).unwrap();
            assert_eq!(
                (read.addresses.len(), read.interface.as_deref(), &*read.options.to_string()),
                (count, interface, options),
                "{text}"
            );
        }
    }

    #[test]
    fn invalid_options_are_explained() {
        for (text, expected) in [
            ("", "is not an address"),
            ("dev eth0", "is not an address"),
            ("10.0.0.1/33", "must be 1 to 32"),
            ("10.0.0.1/0", "must be 1 to 32"),
            ("2001:db8::1/x", "must be 1 to 128"),
            ("2001:db8::1 label eth0:1", "is for IPv4"),
            ("10.0.0.1 label a-very-long-label", "is not a label"),
            ("10.0.0.1 brd all", "is not a broadcast address"),
            ("10.0.0.1 scope link", "may be followed by"),
            ("10.0.0.1 dev", "may be followed by"),
            ("10.0.0.1 dev a dev b", "has `dev` twice"),
        ] {
            let why = parse(text).unwrap_err();
            assert!(why.contains(expected), "{text}: {why}");
        }
    }
}
