//! Chooses the HTTP proxy for a webhook's URL, from agent.toml and the environment. Pure.

use data_encoding::BASE64;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::Matcher;
use lvs_model::{ProxyChoice, ProxyUrl, WebhookUrl};
use percent_encoding::percent_decode_str;
use std::net::IpAddr;

/// Returns `None` for a direct connection. `environment` looks up a variable.
///
/// # Errors
/// The variable that applies names no HTTP proxy. The message does not quote it.
pub(super) fn choose(
    choice: &ProxyChoice,
    url: &WebhookUrl,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<Option<ProxyUrl>, String> {
    // The lowercase name wins, as in curl.
    let variable = |name: &str| {
        [name.to_owned(), name.to_uppercase()].into_iter().find_map(|name| {
            environment(&name).filter(|value| !value.trim().is_empty()).map(|value| (name, value))
        })
    };
    if variable("no_proxy").is_some_and(|(_, list)| is_listed(url, &list)) {
        return Ok(None);
    }
    match choice {
        ProxyChoice::Direct => Ok(None),
        ProxyChoice::Through(proxy) => Ok(Some(proxy.clone())),
        ProxyChoice::Environment if is_loopback(&url.host) => Ok(None),
        ProxyChoice::Environment => {
            match variable(if url.is_tls { "https_proxy" } else { "http_proxy" }) {
                Some((name, value)) => {
                    value.parse().map(Some).map_err(|why| format!("{name}: {why}"))
                }
                // It often names a SOCKS proxy that is meant for other programs.
                None => Ok(variable("all_proxy").and_then(|(_, value)| value.parse().ok())),
            }
        }
    }
}

/// The decoded `USER:PASSWORD`.
pub(super) fn login(proxy: &ProxyUrl) -> Option<Vec<u8>> {
    let login = proxy.login.as_ref()?;
    Some(percent_decode_str(login).chain((!login.contains(':')).then_some(b':')).collect())
}

/// The value of `Proxy-Authorization` (RFC 7617).
pub(super) fn authorization(login: &[u8]) -> HeaderValue {
    format!("Basic {}", BASE64.encode(login)).parse().expect("Base64 is valid in a header")
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// The matcher knows domains, addresses and networks. Other programs also accept `HOST:PORT`,
/// `*.DOMAIN` and brackets, and apply `*` to addresses.
fn is_listed(url: &WebhookUrl, no_proxy: &str) -> bool {
    let port = format!(":{}", url.port);
    let entries = no_proxy.split([',', ' ']).map(|entry| {
        if entry.parse::<IpAddr>().is_ok() {
            return entry;
        }
        let host = entry.strip_suffix(&port).unwrap_or(entry);
        host.trim_start_matches("*.").trim_matches(['[', ']'])
    });
    let entries: Vec<&str> = entries.collect();
    // It answers only whether a URL would use some proxy.
    let matcher = Matcher::builder().all("proxy.invalid").no(entries.join(",")).build_lossy();
    entries.contains(&"*")
        || url.origin().parse().is_ok_and(|uri| matcher.intercept(&uri).is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(key: Option<&str>, url: &str, variables: &[(&str, &str)]) -> String {
        let choice = key.map_or(ProxyChoice::Environment, |key| key.parse().unwrap());
        let environment = |name: &str| {
            variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
        };
        match choose(&choice, &url.parse().unwrap(), environment) {
            Ok(proxy) => proxy.map_or("direct".to_owned(), |proxy| proxy.to_string()),
            Err(error) => error,
        }
    }

    #[test]
    fn key_wins_over_the_variable_of_the_scheme() {
        let set = [("https_proxy", ""), ("HTTPS_PROXY", "a:1"), ("all_proxy", "http://b:2/")];
        assert_eq!(chosen(None, "https://h", &set), "a:1");
        assert_eq!(chosen(None, "http://h", &set), "b:2");
        assert_eq!(chosen(None, "http://[::1]:9093", &set), "direct");
        assert_eq!(chosen(Some("c:3"), "https://h", &set), "c:3");
        assert_eq!(chosen(Some("none"), "https://h", &set), "direct");
    }

    #[test]
    fn unusable_variable_is_named_but_not_quoted() {
        let with = |name| chosen(None, "https://h", &[(name, "socks5://a:SECRET@p")]);
        let error = with("HTTPS_PROXY");
        assert!(error.starts_with("HTTPS_PROXY: ") && !error.contains("SECRET"), "{error}");
        assert_eq!(with("ALL_PROXY"), "direct");
    }

    #[test]
    fn no_proxy_matches_domains_networks_and_ports() {
        for (list, host, expected) in [
            ("other, .example.org", "a.EXAMPLE.org", "direct"),
            ("*.example.org", "a.example.org", "direct"),
            ("example.org,", "badexample.org", "p:1"),
            ("10.0.0.0/8", "10.1.2.3", "direct"),
            ("*", "10.1.2.3", "direct"),
            ("h:9093", "h:9093", "direct"),
            ("h:9093", "h", "p:1"),
            ("2001:db8::80", "[2001:db8::80]", "direct"),
            ("[2001:db8::1]:80", "[2001:db8::1]", "direct"),
        ] {
            let url = format!("http://{host}");
            assert_eq!(chosen(Some("p:1"), &url, &[("NO_PROXY", list)]), expected, "{list}");
        }
    }

    #[test]
    fn login_is_decoded() {
        let decoded = |url: &str| login(&url.parse().unwrap()).unwrap();
        assert_eq!(decoded("a:b%2F@c@p:1"), b"a:b/@c");
        assert_eq!(authorization(&decoded("a@p:1")), "Basic YTo=");
    }
}
