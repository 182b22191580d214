//! Recognises the programs that a script runs, and extracts hints from those other than ipvsadm.

use lvs_base::text::characters::Suspect;
use lvs_config::value;
use std::net::IpAddr;

/// Returns true if `word` runs `program`, by name, by path or through a variable of that name.
pub(super) fn runs(word: &str, program: &str) -> bool {
    let name = word.trim_matches(['$', '{', '}']).rsplit('/').next();
    name.is_some_and(|name| name.eq_ignore_ascii_case(program))
}

/// Returns true if a command reads rules from standard input.
pub(super) fn restores(words: &[String]) -> bool {
    match words {
        [program, option, ..] if matches!(option.as_str(), "-R" | "--restore") => {
            runs(program, "ipvsadm")
        }
        [program, ..] => program.ends_with("ipvsadm-restore"),
        [] => false,
    }
}

/// Returns the output of `echo`, or of `printf` without conversions.
pub(super) fn printed(words: &[String]) -> Option<String> {
    let (program, arguments) = words.split_first()?;
    let is_plain = runs(program, "echo")
        || (runs(program, "printf") && !arguments.iter().any(|word| word.contains('%')));
    let text =
        arguments.iter().map(String::as_str).skip_while(|word| matches!(*word, "-e" | "-n" | "--"));
    is_plain.then(|| text.collect::<Vec<_>>().join(" ").replace("\\n", "\n"))
}

/// Returns true if text that is not parsed as an ipvsadm command appears to add a service or
/// server.
pub(super) fn hides_rule<'t>(texts: impl IntoIterator<Item = &'t str>) -> bool {
    let mut names_ipvsadm = false;
    let mut adds = false;
    let mut has_detail = false;
    let mut names_service = false;
    let mut previous = "";
    for word in texts.into_iter().flat_map(str::split_whitespace) {
        let dashless = word.trim_start_matches(|c| c == '-' || Suspect::classify(c).is_some());
        let option = if dashless.len() < word.len() { dashless } else { "" };
        let (option, attached) = option.split_once('=').unwrap_or((option, ""));
        adds |=
            matches!(option, "A" | "a" | "At" | "at" | "Au" | "au" | "add-service" | "add-server");
        has_detail |= matches!(option, "r" | "s" | "real-server" | "scheduler");
        let is_endpoint = |text: &str| {
            text.contains(':')
                && text.starts_with(|c: char| c.is_ascii_digit() || c == '[' || c == '$')
        };
        names_service |= is_endpoint(attached)
            || match previous {
                "t" | "u" | "At" | "at" | "Au" | "au" | "tcp-service" | "udp-service"
                | "sctp-service" => names_ipvsadm || is_endpoint(word),
                "f" | "fwmark-service" => {
                    word.parse::<u32>().is_ok() || (names_ipvsadm && word.starts_with('$'))
                }
                _ => false,
            };
        // A path after an option is an operand, as in `[ -x /sbin/ipvsadm -a -f $RULES ]`.
        names_ipvsadm |= !matches!(previous, "x" | "f" | "e")
            && (word.contains("ipvsadm") || word.contains("IPVSADM"));
        previous = option;
    }
    names_service && (adds || (has_detail && !names_ipvsadm))
}

fn after<'w>(words: &'w [String], options: &[&str]) -> Option<&'w str> {
    words.iter().skip_while(|word| !options.contains(&word.as_str())).nth(1).map(String::as_str)
}

/// For an iptables(8) command that marks packets to an address, returns the mark and the address.
pub(super) fn marked_address(words: &[String]) -> Option<(u32, IpAddr)> {
    let mark = after(words, &["--set-mark", "--set-xmark"])?;
    let mark = mark.split_once('/').map_or(mark, |(mark, _)| mark);
    let mark =
        mark.strip_prefix("0x").map_or_else(|| mark.parse(), |hex| u32::from_str_radix(hex, 16));
    Some((mark.ok()?, value::ip_address(after(words, &["-d", "--dst", "--destination"])?).ok()?))
}

/// For `ifconfig` or `ip address add`, returns the address and its interface without any alias.
pub(super) fn configured_address(words: &[String]) -> Option<(IpAddr, String)> {
    let (program, arguments) = words.split_first()?;
    let has = |wanted: &[&str]| arguments.iter().any(|word| wanted.contains(&word.as_str()));
    let interface = if runs(program, "ifconfig") && !has(&["down", "del"]) {
        arguments.first()?
    } else if runs(program, "ip") && has(&["a", "addr", "address"]) && has(&["add", "replace"]) {
        after(arguments, &["dev"])?
    } else {
        return None;
    };
    let address = arguments.iter().find_map(|word| word.split('/').next()?.parse().ok())?;
    let interface = interface.split(':').next().filter(|name| !name.contains(['$', '`']))?;
    Some((address, value::interface(interface).ok()?))
}

/// Returns true for the usual names of tunnels and dummy interfaces, from which a VIP cannot be
/// announced.
pub(super) fn lacks_neighbours(interface: &str) -> bool {
    let kind = interface.trim_end_matches(|letter: char| letter.is_ascii_digit());
    ["tunl", "ipip", "gre", "sit", "ip6tnl", "ip6gre", "dummy"].contains(&kind)
}

/// For a command that creates a tunnel or dummy interface, returns its name.
pub(super) fn link_without_neighbours(words: &[String]) -> Option<&str> {
    let is_such = runs(words.first()?, "ip") && lacks_neighbours(after(words, &["type", "mode"])?);
    let name = after(words, &["name"]).or(after(words, &["add"]).filter(|word| *word != "dev"));
    name.or(after(words, &["dev"])).filter(|_| is_such)
}

/// Returns true for a command that adds a firewall rule, a gateway or a policy rule, or tunes IPVS.
pub(super) fn steers_packets(words: &[String]) -> bool {
    let Some((program, arguments)) = words.split_first() else { return false };
    let is_among = |names: &[&str]| names.iter().any(|name| runs(program, name));
    let has = |wanted: &[&str]| arguments.iter().any(|word| wanted.contains(&word.as_str()));
    if is_among(&["iptables", "ip6tables", "arptables", "ebtables"]) {
        has(&["-A", "-I", "--append", "--insert"])
    } else if is_among(&["ip", "route"]) {
        has(&["add", "replace"]) && has(&["via", "gw", "-net", "rule", "table"])
    } else if is_among(&["nft"]) {
        !has(&["list", "flush", "delete"])
    } else {
        is_among(&["sysctl", "echo", "tee"]) && arguments.iter().any(|word| is_ipvs_sysctl(word))
    }
}

pub(super) fn is_ipvs_sysctl(word: &str) -> bool {
    word.starts_with("net.ipv4.vs.") || word.starts_with("/proc/sys/net/ipv4/vs/")
}
