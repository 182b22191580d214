//! Keys of the built-in protocol checks.

use super::{strings, tls};
use crate::{
    document::{Decoded, TableReader, boolean, clip, text},
    problem::ProblemCollector,
};
use lvs_model::{
    CheckKind,
    check::{
        protocol::{AppProtocol, ProtocolCheck},
        steps::Transport,
    },
};

pub(super) fn read(
    table: &mut TableReader<'_>,
    protocol: AppProtocol,
    problems: &mut ProblemCollector<'_>,
) -> Option<CheckKind> {
    let mut check = ProtocolCheck::new(protocol);
    if protocol == AppProtocol::Sip {
        check.transport =
            table.with_default("transport", text(transport), check.transport, problems)?;
    }
    if matches!(protocol, AppProtocol::Smtp | AppProtocol::Grpc) {
        check.name = table
            .optional(super::name_key(table), text(strings::name), problems)
            .map(|name| name.value);
    }
    let (with_user, with_password) = protocol.login();
    if with_user {
        check.user = table.optional("user", text(strings::name), problems).map(|user| user.value);
    }
    if with_password {
        check.password_file =
            table.optional("password_file", text(strings::file), problems).map(|file| file.value);
    }
    if protocol == AppProtocol::Radius {
        check.secret_file =
            table.optional("secret_file", text(strings::file), problems).map(|file| file.value);
        if !table.has("secret_file") {
            let what = "needs `secret_file`: the file that holds the shared secret";
            problems.add(table.at, format!("{} of type \"radius\" {what}", table.title));
        }
    }
    if protocol.has_starttls() {
        check.starttls = table.with_default("starttls", boolean, false, problems)?;
    }
    if check.transport == Transport::Tcp {
        check.tls = tls::read(table, check.starttls, problems);
    }
    if protocol.has_queries() {
        query_keys(table, protocol, &mut check, problems);
    }
    let needs_both =
        !matches!(protocol, AppProtocol::Redis | AppProtocol::Mysql | AppProtocol::Postgresql);
    if needs_both && check.user.is_some() != (with_password && table.has("password_file")) {
        problems.add(table.at, "`user` and `password_file` go together: set both or neither");
    }
    Some(CheckKind::Protocol(check))
}

/// The keys of a database's check.
fn query_keys(
    table: &mut TableReader<'_>,
    protocol: AppProtocol,
    check: &mut ProtocolCheck,
    problems: &mut ProblemCollector<'_>,
) {
    check.database =
        table.optional("database", text(strings::name), problems).map(|database| database.value);
    check.query = table.optional("query", text(strings::query), problems).map(|query| query.value);
    if check.tls.is_some() && !check.starttls {
        problems.add(
            table.at,
            format!(
                "\"{protocol}\" starts without TLS: use `starttls = \
                 true` instead of `tls = true`"
            ),
        );
    }
    let logs_in =
        check.password_file.is_some() || check.database.is_some() || check.query.is_some();
    if logs_in && check.user.is_none() {
        problems.add(table.at, "`password_file`, `database` and `query` need `user`");
    }
}

pub(super) fn transport(text: &str) -> Decoded<Transport> {
    match text {
        "tcp" => Ok(Transport::Tcp),
        "udp" => Ok(Transport::Udp),
        _ => Err(format!("`{}` is not a transport: use tcp or udp", clip(text))),
    }
}
