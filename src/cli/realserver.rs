//! Generates setup scripts for agentless real servers by filling `@PLACEHOLDERS@` in templates.

use clap::ValueEnum;
use std::net::IpAddr;

/// The server's operating system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Os {
    /// A shell script for iproute2.
    Linux,
    /// A shell script for ifconfig.
    Freebsd,
    /// A PowerShell script.
    Windows,
}

/// The forwarding method.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum Way {
    /// Direct routing: the VIP is on the loopback interface, with ARP suppressed.
    #[default]
    Dr,
    /// Tunnelling: the VIP is on a tunnel interface.
    Tun,
    /// NAT: responses are routed through the director.
    Nat,
}

impl Way {
    const fn name(self) -> &'static str {
        match self {
            Way::Dr => "dr",
            Way::Tun => "tun",
            Way::Nat => "nat",
        }
    }
}

/// The tunnel encapsulation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum TunnelKind {
    /// IP in IP.
    #[default]
    Ipip,
    /// Generic routing encapsulation, without checksums.
    Gre,
    /// Generic UDP encapsulation.
    Gue,
}

impl TunnelKind {
    const fn name(self) -> &'static str {
        match self {
            TunnelKind::Ipip => "ipip",
            TunnelKind::Gre => "gre",
            TunnelKind::Gue => "gue",
        }
    }
}

/// The parameters of a script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wanted {
    pub os: Os,
    pub way: Way,
    /// Must not be empty.
    pub vips: Vec<IpAddr>,
    /// The default gateway for NAT. Defaults to the first VIP.
    pub gateway: Option<IpAddr>,
    /// Defaults to IPIP.
    pub tunnel: Option<TunnelKind>,
    /// The UDP port for GUE.
    pub tunnel_port: u16,
}

/// Generates the script.
///
/// # Errors
/// The operating system does not support the forwarding method, or the options conflict.
pub fn script(wanted: &Wanted) -> Result<String, String> {
    let template = match (wanted.os, wanted.way) {
        (Os::Linux, _) => include_str!("realserver/linux.sh"),
        (Os::Freebsd, Way::Dr) => include_str!("realserver/freebsd.sh"),
        (Os::Freebsd, Way::Nat) => include_str!("realserver/freebsd-nat.sh"),
        (Os::Windows, Way::Dr) => include_str!("realserver/windows.ps1"),
        (Os::Windows, Way::Nat) => include_str!("realserver/windows-nat.ps1"),
        (Os::Freebsd, Way::Tun) => {
            return Err("tunnel scripts are available only for --os linux, since gif(4) accepts packets from only one director: use --forward dr, or set up one gif per director"
                .to_owned());
        }
        (Os::Windows, Way::Tun) => return Err("tunnel scripts are available only for --os linux: use --forward dr".to_owned()),
    };
    if wanted.tunnel.is_some() && wanted.way != Way::Tun {
        return Err("--tunnel requires --forward tun".to_owned());
    }
    let tunnel = wanted.tunnel.unwrap_or_default();
    let vips: Vec<String> = wanted.vips.iter().map(ToString::to_string).collect();
    let first = vips.first().ok_or("at least one --vip is needed")?;
    let gateway = wanted.gateway.map_or_else(|| first.clone(), |gateway| gateway.to_string());
    let summary = match wanted.way {
        Way::Dr => format!("direct routing for {}", vips.join(", ")),
        Way::Tun => format!("{} through a tunnel ({})", vips.join(", "), tunnel.name()),
        Way::Nat => format!("NAT for {}", vips.join(", ")),
    };
    let (command, shows) = match (wanted.way, tunnel) {
        (Way::Dr, _) => ("ip -o addr show dev lo", "shows the VIP as /32 (IPv6: /128)"),
        (Way::Tun, TunnelKind::Ipip) => ("ip -o addr show up", "shows the VIP as /32 on tunl0 (IPv6: /128 on ip6tnl0)"),
        (Way::Tun, TunnelKind::Gre) => ("ip -o addr show up", "shows the VIP as /32 on gre0 (IPv6: /128 on ip6gre0)"),
        (Way::Tun, TunnelKind::Gue) => {
            ("ip fou show; ip -o addr show up", "shows the port, and the VIP on tunl0 (IPv6: ip6tnl0)")
        }
        (Way::Nat, _) => ("ip route; ip -6 route", "shows a default route through the director"),
    };
    let words = [
        ("@SUMMARY@", summary.as_str()),
        ("@FIRST@", first),
        ("@VIPS@", &vips.join(" ")),
        ("@FORWARD@", wanted.way.name()),
        ("@GATEWAY@", &gateway),
        ("@TUNNEL@", tunnel.name()),
        ("@PORT@", &wanted.tunnel_port.to_string()),
        ("@SEEN@", &format!("{command:<39}{shows}")),
    ];
    Ok(words.iter().fold(template.to_owned(), |text, (word, value)| text.replace(word, value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_or_the_method_is_refused() {
        let vips = vec!["10.0.0.100".parse().unwrap(), "2001:db8::100".parse().unwrap()];
        for (os, way, tunnel, is_there) in [
            (Os::Linux, Way::Dr, None, true),
            (Os::Linux, Way::Tun, None, true),
            (Os::Linux, Way::Tun, Some(TunnelKind::Gue), true),
            (Os::Linux, Way::Nat, None, true),
            (Os::Linux, Way::Dr, Some(TunnelKind::Gre), false),
            (Os::Freebsd, Way::Dr, None, true),
            (Os::Windows, Way::Dr, None, true),
            (Os::Freebsd, Way::Nat, None, true),
            (Os::Windows, Way::Nat, None, true),
            (Os::Freebsd, Way::Tun, None, false),
            (Os::Windows, Way::Tun, None, false),
        ] {
            let made = script(&Wanted { os, way, vips: vips.clone(), gateway: None, tunnel, tunnel_port: 6080 });
            assert_eq!(made.is_ok(), is_there, "{made:?}");
            let Ok(text) = made else { continue };
            let named = if way == Way::Nat { "'10.0.0.100'" } else { "'10.0.0.100 2001:db8::100'" };
            assert!(text.contains(named), "{text}");
            let words = ["SUMMARY", "FIRST", "VIPS", "FORWARD", "GATEWAY", "TUNNEL", "PORT", "SEEN"];
            assert!(!words.iter().any(|word| text.contains(&format!("@{word}@"))), "{text}");
        }
    }

    #[test]
    fn each_script_lists_verification_steps() {
        let (ping, status) = ("ping 10.0.0.100", "lvs-agent status");
        for (os, way, tunnel, steps) in [
            (Os::Linux, Way::Dr, None, &["ip -o addr show dev lo", ping, status][..]),
            (Os::Linux, Way::Tun, Some(TunnelKind::Gre), &["ip -o addr show up", ping, status]),
            (Os::Linux, Way::Tun, Some(TunnelKind::Gue), &["ip fou show; ip -o addr show up", ping, status]),
            (Os::Linux, Way::Nat, None, &["ip route; ip -6 route", ping, status]),
            (Os::Freebsd, Way::Dr, None, &["ifconfig lo0", ping, status]),
            (Os::Freebsd, Way::Nat, None, &["netstat -rn", status]),
            (Os::Windows, Way::Dr, None, &["Get-NetIPAddress", ping, status]),
            (Os::Windows, Way::Nat, None, &["Get-NetRoute", status]),
        ] {
            let vips = vec!["10.0.0.100".parse().unwrap()];
            let text = script(&Wanted { os, way, vips, gateway: None, tunnel, tunnel_port: 6080 }).unwrap();
            let (_, after) = text.split_once("verify the result:\n").unwrap();
            let said = after.lines().map_while(|line| Some(line.strip_prefix("#   ")?.split_once("  ")?.0));
            assert_eq!(said.collect::<Vec<_>>(), steps, "{text}");
        }
    }
}
