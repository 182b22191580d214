//! Finds TCP listeners of agent.toml that cannot be bound together. The parser accepts them, because
//! an agent that cannot bind `[http]` must still start and forward.

use lvs_config::AgentConfig;
use std::net::{IpAddr, SocketAddr};

/// Describes the first clash.
pub(super) fn find_clash(config: &AgentConfig) -> Option<String> {
    let own = ("`address`", Some(config.address));
    let api = ("[api] `listen`", config.api_listen);
    let http = ("[http] `listen`", config.http.as_ref().map(|http| http.listen));
    [(own, api), (own, http), (api, http)].into_iter().find_map(
        |((key, one), (other_key, other))| {
            let port = one?.port();
            clash(one?, other?)
                .then(|| format!("{key} and {other_key} both need TCP port {port}: change one"))
        },
    )
}

fn clash(one: SocketAddr, other: SocketAddr) -> bool {
    // A listener on `[::]` accepts IPv4 too.
    let covers = |wide: IpAddr, ip: IpAddr| {
        wide == ip || wide.is_unspecified() && (wide.is_ipv6() || ip.is_ipv4())
    };
    let ip = one.ip().to_canonical();
    let other_ip = other.ip().to_canonical();
    one.port() == other.port() && (covers(ip, other_ip) || covers(other_ip, ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_listeners_on_one_port_are_refused() {
        for (api, http, is_valid) in [
            ("127.0.0.1:7443", "127.0.0.1:7443", false),
            ("0.0.0.0:7443", "127.0.0.1:7443", false),
            ("[::]:7443", "127.0.0.1:7443", false),
            ("10.0.0.11:7400", "127.0.0.1:7480", false),
            ("10.0.0.11:7443", "127.0.0.1:7443", true),
            ("0.0.0.0:7443", "[::1]:7443", true),
        ] {
            let text = format!(
                "roles = ['director']\naddress = '10.0.0.11'\napi.listen = '{api}'\n\
                 http.listen = '{http}'"
            );
            assert_eq!(
                find_clash(&AgentConfig::parse("a", &text, "d1").unwrap()).is_none(),
                is_valid,
                "{api} {http}"
            );
        }
    }
}
