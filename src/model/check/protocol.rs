//! Built-in checks for application protocols: mail, directories, databases and others.

use super::{keys::CheckKeys, steps::Transport, tls::TlsCheck};
use serde::{Deserialize, Serialize};
use std::fmt;

/// MySQL blocks a host after `max_connect_errors` connections to this port without a login.
pub const MYSQL_PORT: u16 = 3306;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum AppProtocol {
    /// RFC 5321
    Smtp,
    /// RFC 1939
    Pop3,
    /// RFC 9051
    Imap,
    /// RFC 3977
    Nntp,
    /// RFC 959
    Ftp,
    /// RESP, of Redis, Valkey and others.
    Redis,
    /// RFC 3261
    Sip,
    /// RFC 4511
    Ldap,
    /// RFC 2865, RFC 5997
    Radius,
    /// MySQL and MariaDB.
    Mysql,
    /// PostgreSQL protocol version 3.
    Postgresql,
    /// grpc.health.v1
    Grpc,
}

impl AppProtocol {
    pub const ALL: [Self; 12] = [
        Self::Smtp,
        Self::Pop3,
        Self::Imap,
        Self::Nntp,
        Self::Ftp,
        Self::Redis,
        Self::Sip,
        Self::Ldap,
        Self::Radius,
        Self::Mysql,
        Self::Postgresql,
        Self::Grpc,
    ];

    /// The spelling in the cluster file.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Smtp => "smtp",
            Self::Pop3 => "pop3",
            Self::Imap => "imap",
            Self::Nntp => "nntp",
            Self::Ftp => "ftp",
            Self::Redis => "redis",
            Self::Sip => "sip",
            Self::Ldap => "ldap",
            Self::Radius => "radius",
            Self::Mysql => "mysql",
            Self::Postgresql => "postgresql",
            Self::Grpc => "grpc",
        }
    }

    /// The default transport.
    pub const fn transport(self) -> Transport {
        match self {
            Self::Sip | Self::Radius => Transport::Udp,
            Self::Smtp
            | Self::Pop3
            | Self::Imap
            | Self::Nntp
            | Self::Ftp
            | Self::Redis
            | Self::Ldap
            | Self::Mysql
            | Self::Postgresql
            | Self::Grpc => Transport::Tcp,
        }
    }

    /// True if the server speaks first.
    pub const fn greets(self) -> bool {
        matches!(self, Self::Smtp | Self::Pop3 | Self::Imap | Self::Nntp | Self::Ftp | Self::Mysql)
    }

    pub const fn has_starttls(self) -> bool {
        match self {
            Self::Smtp
            | Self::Pop3
            | Self::Imap
            | Self::Nntp
            | Self::Ftp
            | Self::Ldap
            | Self::Mysql
            | Self::Postgresql => true,
            Self::Redis | Self::Sip | Self::Radius | Self::Grpc => false,
        }
    }

    /// True if a check can run a database query.
    pub const fn has_queries(self) -> bool {
        matches!(self, Self::Mysql | Self::Postgresql)
    }

    /// Whether a check can log in with (a user name, a password).
    pub const fn login(self) -> (bool, bool) {
        match self {
            Self::Pop3
            | Self::Imap
            | Self::Nntp
            | Self::Ftp
            | Self::Redis
            | Self::Ldap
            | Self::Radius
            | Self::Mysql
            | Self::Postgresql => (true, true),
            Self::Smtp | Self::Sip | Self::Grpc => (false, false),
        }
    }
}

impl fmt::Display for AppProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Passes if the server completes the protocol's dialogue and is accepting clients.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ProtocolCheck {
    pub protocol: AppProtocol,
    pub transport: Transport,
    /// TLS from the first byte, or after STARTTLS if `starttls` is set.
    pub tls: Option<TlsCheck>,
    /// Only valid with `tls`.
    pub starttls: bool,
    /// SMTP: the EHLO name. gRPC: the service to query.
    pub name: Option<String>,
    pub user: Option<String>,
    /// Path of the password file on each observer's node.
    pub password_file: Option<String>,
    /// Path of the RADIUS shared secret on each observer's node.
    pub secret_file: Option<String>,
    pub database: Option<String>,
    /// A query that must return at least one row.
    pub query: Option<String>,
}

impl ProtocolCheck {
    /// A check with default settings.
    pub const fn new(protocol: AppProtocol) -> Self {
        Self {
            protocol,
            transport: protocol.transport(),
            tls: None,
            starttls: false,
            name: None,
            user: None,
            password_file: None,
            secret_file: None,
            database: None,
            query: None,
        }
    }

    pub(super) fn keys(&self) -> CheckKeys {
        let Self {
            protocol,
            transport,
            tls,
            starttls,
            name,
            user,
            password_file,
            secret_file,
            database,
            query,
        } = self;
        let mut keys = CheckKeys::default();
        if *transport != protocol.transport() {
            keys.text("transport", &transport.to_string());
        }
        keys.optional("name", name.as_deref());
        keys.optional("user", user.as_deref());
        keys.optional("password_file", password_file.as_deref());
        keys.optional("secret_file", secret_file.as_deref());
        keys.optional("database", database.as_deref());
        keys.optional("query", query.as_deref());
        keys.flag("tls", tls.is_some() && !starttls);
        keys.flag("starttls", tls.is_some() && *starttls);
        if let Some(tls) = tls {
            tls.append_keys(&mut keys);
        }
        keys
    }
}
