//! The receivers of `[[notify]]`: scripts, webhooks and mail servers.

use super::{
    event::{EventKind, KindSelector},
    name::{NodeName, ScriptName},
};
use data_encoding::HEXLOWER;
use hyper::Uri;
use lettre::message::Mailbox;
use ring::digest::{SHA256, digest};
use std::{fmt, str::FromStr, time::Duration};

/// One `[[notify]]` table that receives events.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NotifyTarget {
    /// Its position among the `[[notify]]` tables of agent.toml, from 1.
    pub number: usize,
    pub receiver: EventReceiver,
    /// The kinds of events that it gets. Empty means all but warnings.
    pub kinds: Vec<KindSelector>,
    /// The time limit of one attempt.
    pub timeout: Duration,
    /// Every node with this receiver sends to it, instead of one node for all.
    pub every_node: bool,
}

impl NotifyTarget {
    /// The same on all nodes that share the receiver. It holds no secret.
    pub fn key(&self, me: &NodeName) -> String {
        let identity = self.receiver.identity();
        public_key(if self.every_node { format!("{identity} on {me}") } else { identity })
    }

    pub fn wants(&self, kind: EventKind) -> bool {
        if self.kinds.is_empty() {
            return !kind.is_about_warning();
        }
        self.kinds.iter().any(|selector| selector.matches(kind))
    }
}

/// Replaces a key that spells out a URL by its digest. Old files have such keys.
pub fn public_key(key: String) -> String {
    if key.starts_with("url ") { format!("webhook {}", short_digest(&key)) } else { key }
}

/// The first 128 bits of SHA-256, in hexadecimal.
pub fn short_digest(text: &str) -> String {
    HEXLOWER.encode(&digest(&SHA256, text.as_bytes()).as_ref()[..16])
}

/// A destination of events.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EventReceiver {
    /// A script of this node.
    Script(ScriptName),
    /// An HTTP endpoint.
    Webhook(Webhook),
    /// An SMTP server.
    Email(Email),
}

impl EventReceiver {
    /// Equal for equal destinations. A webhook's includes its token.
    pub fn identity(&self) -> String {
        match self {
            Self::Script(script) => format!("script {script}"),
            Self::Webhook(Webhook {
                url: WebhookUrl { is_tls, host, port, path },
                headers_file,
                secret_file,
                ..
            }) => {
                // One URL serves many accounts where a header or a routing key selects the account.
                let files: String = [headers_file, secret_file]
                    .into_iter()
                    .flatten()
                    .map(|file| format!(" {file}"))
                    .collect();
                format!("url {is_tls} {host} {port} {path}{files}")
            }
            Self::Email(Email { host, port, to, .. }) => {
                let mut to: Vec<String> =
                    to.iter().map(|mailbox| mailbox.email.to_string()).collect();
                to.sort();
                format!("smtp {}", short_digest(&format!("{host} {port} {}", to.join(" "))))
            }
        }
    }
}

/// Omits secrets.
impl fmt::Display for EventReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Script(script) => write!(f, "script {script}"),
            Self::Webhook(Webhook {
                url,
                format: WebhookFormat::Events(EventFormat::Json),
                ..
            }) => write!(f, "{url}"),
            Self::Webhook(Webhook { url, format, .. }) => write!(f, "{format} {url}"),
            Self::Email(Email { host, port, .. }) => write!(f, "smtp {}:{port}", bracketed(host)),
        }
    }
}

/// An HTTP endpoint, and the form of its requests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Webhook {
    pub url: WebhookUrl,
    /// The service whose API the endpoint speaks.
    pub format: WebhookFormat,
    /// A PEM file of CAs, one of which must have signed the server's certificate.
    pub ca: String,
    /// A file of `Name: value` lines.
    pub headers_file: Option<String>,
    /// A file with PagerDuty's routing key, or with the signing secret of DingTalk or Feishu.
    pub secret_file: Option<String>,
    pub proxy: ProxyChoice,
}

/// The value of a webhook's `proxy`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ProxyChoice {
    /// The variables `https_proxy`, `http_proxy` and `all_proxy` decide.
    Environment,
    Direct,
    Through(ProxyUrl),
}

impl FromStr for ProxyChoice {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "none" { Ok(Self::Direct) } else { text.parse().map(Self::Through) }
    }
}

/// An HTTP proxy. `Display` and `Debug` leave out its credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct ProxyUrl {
    /// A name or an address, without brackets.
    pub host: String,
    pub port: u16,
    /// `USER:PASSWORD`, percent-encoded.
    pub login: Option<String>,
}

/// The scheme is optional, as for curl. Errors never quote the text.
impl FromStr for ProxyUrl {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str =
            "invalid proxy: expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT";
        let (scheme, rest) = text.trim().split_once("://").unwrap_or(("http", text.trim()));
        if !scheme.eq_ignore_ascii_case("http") {
            return Err("the proxy's URL must start with http://, also for HTTPS webhooks");
        }
        let (login, server) =
            rest.rsplit_once('@').map_or((None, rest), |(login, server)| (Some(login), server));
        let WebhookUrl { host, port, path, .. } =
            format!("http://{server}").parse().map_err(|_| WRONG)?;
        if path != "/" || port == 0 {
            return Err(WRONG);
        }
        Ok(Self { host, port, login: login.map(str::to_owned) })
    }
}

impl fmt::Display for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", bracketed(&self.host), self.port)
    }
}

impl fmt::Debug for ProxyUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// An HTTP URL. `Display` and `Debug` leave out its path and query, which often hold a token.
#[derive(Clone, PartialEq, Eq)]
pub struct WebhookUrl {
    /// The scheme is `https`.
    pub is_tls: bool,
    /// A name or an address, without brackets.
    pub host: String,
    pub port: u16,
    /// The path and the query.
    pub path: String,
}

impl WebhookUrl {
    /// The value of the `Host` header.
    pub fn authority(&self) -> String {
        let host = bracketed(&self.host);
        if self.port == default_port(self.is_tls) { host } else { format!("{host}:{}", self.port) }
    }

    /// The target of a `CONNECT` request, which always has the port.
    pub fn host_and_port(&self) -> String {
        format!("{}:{}", bracketed(&self.host), self.port)
    }

    /// The scheme, the host and the port.
    pub fn origin(&self) -> String {
        format!("{}://{}", if self.is_tls { "https" } else { "http" }, self.host_and_port())
    }
}

/// Errors never quote the text.
impl FromStr for WebhookUrl {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str =
            "invalid URL: expected https://HOST/PATH or http://HOST:PORT/PATH, without spaces";
        let url: Uri = text.trim().parse().map_err(|_| WRONG)?;
        let is_tls = match url.scheme_str() {
            Some("https") => true,
            Some("http") => false,
            Some(_) | None => return Err(WRONG),
        };
        let authority =
            url.authority().filter(|authority| !authority.host().is_empty()).ok_or(WRONG)?;
        if authority.as_str().contains('@') {
            return Err("a URL with a user is not supported: put an Authorization header into \
                 `headers_file`");
        }
        let port = match authority.as_str()[authority.host().len()..].trim_start_matches(':') {
            "" => default_port(is_tls),
            digits => digits.parse().map_err(|_| "the port must be a number up to 65535")?,
        };
        let host = authority.host().trim_matches(['[', ']']).to_owned();
        let path = url
            .query()
            .map_or_else(|| url.path().to_owned(), |query| format!("{}?{query}", url.path()));
        Ok(Self { is_tls, host, port, path })
    }
}

impl fmt::Display for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/…", self.origin())
    }
}

impl fmt::Debug for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

const fn default_port(is_tls: bool) -> u16 {
    if is_tls { 443 } else { 80 }
}

fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// The API of a webhook.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WebhookFormat {
    /// One message for each event.
    Events(EventFormat),
    /// Alerts that fire and are resolved.
    Alerts(AlertFormat),
}

/// An API that takes messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventFormat {
    /// The event as `lvs-agent events --json` prints it.
    Json,
    /// A Slack incoming webhook.
    Slack,
    /// A DingTalk custom robot.
    DingTalk,
    /// A WeCom group robot.
    WeCom,
    /// A Feishu or Lark custom bot.
    Feishu,
}

/// An API that tracks alerts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AlertFormat {
    /// Prometheus Alertmanager's API v2.
    Alertmanager,
    /// PagerDuty's Events API v2.
    PagerDuty,
}

impl WebhookFormat {
    const NAMES: [(&str, Self); 7] = [
        ("json", Self::Events(EventFormat::Json)),
        ("slack", Self::Events(EventFormat::Slack)),
        ("dingtalk", Self::Events(EventFormat::DingTalk)),
        ("wecom", Self::Events(EventFormat::WeCom)),
        ("feishu", Self::Events(EventFormat::Feishu)),
        ("alertmanager", Self::Alerts(AlertFormat::Alertmanager)),
        ("pagerduty", Self::Alerts(AlertFormat::PagerDuty)),
    ];
}

impl FromStr for WebhookFormat {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        found
            .map(|(_, format)| *format)
            .ok_or_else(|| format!("use one of {}", Self::NAMES.map(|(name, _)| name).join(", ")))
    }
}

impl fmt::Display for WebhookFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            Self::NAMES.iter().find(|(_, format)| format == self).map_or("", |(name, _)| name),
        )
    }
}

/// An SMTP server, and the envelope of the mail.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Email {
    /// A name or an address, without brackets.
    pub host: String,
    pub port: u16,
    pub tls: SmtpTls,
    /// A PEM file of CAs, one of which must have signed the server's certificate.
    pub ca: String,
    /// The name in `EHLO`. The default is the node's address.
    pub helo: Option<String>,
    /// The account, if the server requires one.
    pub login: Option<SmtpLogin>,
    pub from: Mailbox,
    pub to: Vec<Mailbox>,
}

/// The encryption of an SMTP connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SmtpTls {
    /// Plain text.
    None,
    /// STARTTLS is required (RFC 3207).
    StartTls,
    /// TLS from the first byte (RFC 8314).
    Implicit,
}

/// An account on an SMTP server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SmtpLogin {
    pub user: String,
    /// A file whose first line is the password.
    pub password_file: String,
}
