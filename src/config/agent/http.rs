//! Parses `[http]`, the read-only listener for metrics and the web page.

use super::absolute_path;
use crate::{
    document::{Decoded, TableReader, boolean, clip, text},
    problem::ProblemCollector,
    value,
};
use std::{net::SocketAddr, path::PathBuf};

/// The user name for basic authentication, unless `user` is set.
const DEFAULT_USER: &str = "monitor";
/// The limit of a DNS name (RFC 1035 §2.3.4), also used for user names.
const MAX_NAME_BYTES: usize = 253;

/// `[http]`: serves `/metrics`, `/healthz` and the web page.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpConfig {
    pub listen: SocketAddr,
    /// Without it, the listener speaks plain HTTP.
    pub tls: Option<HttpTls>,
    /// Without it, every client is served.
    pub login: Option<HttpLogin>,
    /// Further names that clients may send in `Host`, in lower case.
    pub hosts: Vec<String>,
}

/// The PEM files of the listener's certificate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpTls {
    /// The server certificate, followed by any intermediates.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The account that clients must present.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpLogin {
    pub user: String,
    /// Its first line is the password, which is also valid as a bearer token.
    pub password_file: PathBuf,
}

pub(super) fn read(
    table: &mut TableReader<'_>,
    problems: &mut ProblemCollector<'_>,
) -> Option<HttpConfig> {
    let mut table = table.table("http", "[http]", problems)?;
    let listen = table.required("listen", text(listen_address), problems);
    let has_tls = table.has("certificate") || table.has("key");
    let has_login = table.has("user") || table.has("password_file");
    let mut file = |key, is_required| {
        let path = if is_required {
            table.required(key, text(absolute_path), problems)
        } else {
            table.optional(key, text(absolute_path), problems)
        };
        path.map(|path| path.value)
    };
    let certificate = file("certificate", has_tls);
    let key = file("key", has_tls);
    let password_file = file("password_file", has_login);
    let user = table.with_default("user", text(user_name), DEFAULT_USER.to_owned(), problems);
    let hosts = table.list("hosts", text(host_name), problems);
    let allow_insecure = table.with_default("allow_insecure", boolean, false, problems);
    table.finish(problems);
    let listen = listen?;
    let missing = match (has_tls, has_login) {
        (true, true) => None,
        (true, false) => Some("`password_file`"),
        (false, true) => Some("`certificate` and `key`"),
        (false, false) => Some("`certificate`, `key` and `password_file`"),
    };
    let is_exposed = !listen.value.ip().to_canonical().is_loopback();
    if let Some(missing) = missing.filter(|_| is_exposed && allow_insecure == Some(false)) {
        problems.add(
            listen.at,
            format!(
                "`listen`: other machines can reach {}, so it needs TLS and a password: set \
                 {missing}, or set `allow_insecure = true` on a trusted network",
                listen.value
            ),
        );
    }
    Some(HttpConfig {
        listen: listen.value,
        tls: certificate.zip(key).map(|(certificate, key)| HttpTls { certificate, key }),
        login: user
            .zip(password_file)
            .map(|(user, password_file)| HttpLogin { user, password_file }),
        hosts: hosts.into_iter().flat_map(|hosts| hosts.items).map(|host| host.value).collect(),
    })
}

fn listen_address(text: &str) -> Decoded<SocketAddr> {
    let address = value::socket_address(text)?;
    if address.port() == 0 {
        return Err("the port cannot be 0: choose one, such as 7480".to_owned());
    }
    Ok(address)
}

/// Basic authentication ends the user name at the first colon (RFC 7617 §2).
fn user_name(text: &str) -> Decoded<String> {
    let is_legal = |c: char| c.is_ascii_graphic() && c != ':';
    if text.is_empty() || text.len() > MAX_NAME_BYTES || !text.chars().all(is_legal) {
        return Err(format!(
            "`{}` is not a user name: use ASCII without spaces or `:`",
            clip(text)
        ));
    }
    Ok(text.to_owned())
}

fn host_name(text: &str) -> Decoded<String> {
    let name = text.trim_suffix('.');
    let is_label = |label: &str| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    if name.len() > MAX_NAME_BYTES || !name.split('.').all(is_label) {
        return Err(format!(
            "`{}` is not a host name: write one like lb1.example.org, without a scheme, port or \
             wildcard (addresses need no entry)",
            clip(text)
        ));
    }
    Ok(name.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::AgentConfig;

    const TLS: &str = "certificate = '/c.pem'\nkey = '/k.pem'\n";
    const LOGIN: &str = "password_file = '/p'\n";

    fn parse(listen: &str, more: &[&str]) -> Result<HttpConfig, String> {
        let text = format!(
            "roles = ['director']\naddress = '10.0.0.11'\n[http]\nlisten = '{listen}'\n{}",
            more.concat()
        );
        let config = AgentConfig::parse("agent.toml", &text, "d1");
        config.map(|config| config.http.unwrap()).map_err(|problems| problems.to_string())
    }

    #[test]
    fn loopback_needs_no_protection() {
        for listen in ["127.0.0.1:7480", "[::1]:7480", "[::ffff:127.0.0.1]:7480"] {
            let config = parse(listen, &[]).unwrap();
            assert_eq!((config.tls, config.login), (None, None));
        }
    }

    #[test]
    fn other_addresses_need_tls_and_a_password_or_consent() {
        for listen in ["0.0.0.0:7480", "[::]:7480", "10.0.0.11:7480"] {
            for partial in ["", TLS, LOGIN, "allow_insecure = false"] {
                let error = parse(listen, &[partial]).unwrap_err();
                assert!(error.contains("agent.toml:4:") && error.contains("allow_insecure"));
            }
            assert!(parse(listen, &["allow_insecure = true"]).is_ok());
            let config = parse(listen, &[TLS, LOGIN, "hosts = ['LB1.example.org.']"]).unwrap();
            assert_eq!(config.login.unwrap().user, "monitor");
            assert_eq!(config.hosts, ["lb1.example.org"]);
        }
    }

    #[test]
    fn incomplete_and_invalid_settings_are_refused() {
        for (line, expected) in [
            ("certificate = '/c.pem'", "`key`"),
            ("key = '/k.pem'", "`certificate`"),
            ("user = 'ops'", "`password_file`"),
            ("user = 'a:b'", "not a user name"),
            ("password_file = 'p'", "absolute path"),
            ("hosts = ['lb1:7480']", "not a host name"),
            ("hosts = ['*']", "not a host name"),
        ] {
            let error = parse("127.0.0.1:7480", &[line]).unwrap_err();
            assert!(error.contains(expected), "{line}: {error}");
        }
        assert!(parse("127.0.0.1:0", &[]).unwrap_err().contains("cannot be 0"));
    }
}
