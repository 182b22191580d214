//! Parses a `[[notify]]` table with `smtp`.

use crate::{
    agent::{absolute_path, inner},
    document::{Decoded, TableReader, clip, text},
    problem::ProblemCollector,
};
use lettre::message::Mailbox;
use lvs_model::notify::{Email, SmtpLogin, SmtpTls};
use std::net::{IpAddr, SocketAddr};

const RELAY_PORT: u16 = 25;
const SUBMISSION_PORT: u16 = 587;
const IMPLICIT_TLS_PORT: u16 = 465;
/// Every server must take this many recipients (RFC 5321 §4.5.3.1.8).
const MAX_RECIPIENTS: usize = 100;

pub(super) fn read(
    table: &mut TableReader<'_>,
    ca: String,
    problems: &mut ProblemCollector<'_>,
) -> Option<Email> {
    let server = table.optional("smtp", text(server), problems);
    let from = table.required("from", text(mailbox), problems);
    let to = table.required_list("to", text(mailbox), problems);
    let tls = table.optional("tls", text(encryption), problems);
    let user = table.optional("user", text(user), problems);
    let password_file = table.optional("password_file", text(file), problems);
    let helo = table.optional("helo", text(host_name), problems).map(inner);
    if table.has("user") != table.has("password_file") {
        problems.add(table.at, "[[notify]] needs both `user` and `password_file`, or neither");
    }
    if let Some(tls) = tls.filter(|tls| tls.value == SmtpTls::None && table.has("user")) {
        problems.add(
            tls.at,
            "`tls`: the password would be sent in plain text: use \"starttls\" or \"implicit\"",
        );
    }
    if let Some(to) = to.as_ref().filter(|to| to.is_empty || to.items.len() > MAX_RECIPIENTS) {
        problems.add(to.at, format!("`to`: name 1 to {MAX_RECIPIENTS} recipients"));
    }
    let login = user
        .zip(password_file)
        .map(|(user, file)| SmtpLogin { user: user.value, password_file: file.value });
    let (host, port) = server?.value;
    let (port, tls) = port_and_tls(port, tls.map(inner), login.is_some());
    Some(Email {
        host,
        port,
        tls,
        ca,
        helo,
        login,
        from: from?.value,
        to: to?.items.into_iter().map(inner).collect(),
    })
}

/// Derives each from the other. Only a relay on port 25 without a login defaults to plain text.
fn port_and_tls(port: Option<u16>, tls: Option<SmtpTls>, has_login: bool) -> (u16, SmtpTls) {
    let port = port.unwrap_or(match tls {
        Some(SmtpTls::Implicit) => IMPLICIT_TLS_PORT,
        _ if has_login => SUBMISSION_PORT,
        _ => RELAY_PORT,
    });
    let usual = match port {
        IMPLICIT_TLS_PORT => SmtpTls::Implicit,
        RELAY_PORT if !has_login => SmtpTls::None,
        _ => SmtpTls::StartTls,
    };
    (port, tls.unwrap_or(usual))
}

/// An absolute path. The error does not quote the text, which may be the secret itself.
pub(super) fn file(text: &str) -> Decoded<String> {
    absolute_path(text)
        .map(|path| path.display().to_string())
        .map_err(|_| "write the absolute path of a file".to_owned())
}

fn server(text: &str) -> Decoded<(String, Option<u16>)> {
    if let Ok(address) = text.parse::<SocketAddr>() {
        return Ok((address.ip().to_string(), Some(address.port())));
    }
    if let Ok(address) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Ok((address.to_string(), None));
    }
    // The text is not quoted, since a URL may hold a password.
    let wrong = || "write HOST or HOST:PORT, such as \"mail.example.org:587\"".to_owned();
    let (host, port) = match text.split_once(':') {
        Some((host, port)) => (host, Some(port.parse().map_err(|_| wrong())?)),
        None => (text, None),
    };
    Ok((host_name(host).map_err(|_| wrong())?, port))
}

fn host_name(text: &str) -> Decoded<String> {
    let is_name = (1..=253).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if is_name { Ok(text.to_owned()) } else { Err(format!("`{}` is not a host name", clip(text))) }
}

fn mailbox(text: &str) -> Decoded<Mailbox> {
    let mailbox = text.parse::<Mailbox>().ok().filter(|_| !text.contains(char::is_control));
    mailbox.filter(|mailbox| mailbox.email.to_string().is_ascii()).ok_or_else(|| {
        format!(
            "`{}` is not one mail address in ASCII: write \"ops@example.org\" or \"Ops \
             <ops@example.org>\"",
            clip(text)
        )
    })
}

fn encryption(text: &str) -> Decoded<SmtpTls> {
    match text.to_ascii_lowercase().as_str() {
        "none" => Ok(SmtpTls::None),
        "starttls" => Ok(SmtpTls::StartTls),
        "implicit" => Ok(SmtpTls::Implicit),
        _ => Err("use \"starttls\", \"implicit\" or \"none\"".to_owned()),
    }
}

fn user(text: &str) -> Decoded<String> {
    if text.is_empty() || text.contains(char::is_control) {
        return Err("write the account's name, without control characters".to_owned());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_with_underscore_is_a_mail_domain() {
        assert!(mailbox("keepalived@lvs_01").is_ok());
    }
}
