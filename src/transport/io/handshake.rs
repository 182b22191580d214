//! TLS handshakes over TCP, with readable errors. The caller sets the timeout.

use crate::{
    certificate::Certificate,
    tls::{Credentials, NotPinned, PeerLeaf, Trust},
};
use rustls::{AlertDescription, CertificateError, Error, pki_types::ServerName};
use std::{io, sync::Arc};
use time::{OffsetDateTime, macros::format_description};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

pub type TlsStream = tokio_rustls::TlsStream<TcpStream>;

/// Connects as a client and returns the server's verified certificate.
///
/// In TLS 1.3 a rejected client certificate only shows as an error on the first read. Pass that
/// error through [`explain`].
///
/// # Errors
/// A handshake failure, with its cause: an unknown CA, an expired certificate, a wrong clock.
pub async fn connect(
    stream: TcpStream,
    credentials: &Credentials,
) -> io::Result<(TlsStream, Certificate)> {
    let leaf = Arc::new(PeerLeaf::default());
    let name = ServerName::try_from("node.lvs-agent").expect("this is a DNS name");
    let connector = TlsConnector::from(credentials.client_recording(&leaf));
    let stream =
        connector.connect(name, stream).await.map_err(|error| explain_with_leaf(error, &leaf))?;
    let peer = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let peer = peer.ok_or_else(|| unidentified_peer("it presented no certificate"))?;
    let peer = Certificate::parse(peer).map_err(|error| unidentified_peer(&error.to_string()))?;
    Ok((stream.into(), peer))
}

/// Returns the certificate and the issuer (DER) that a server presents, and aborts the handshake.
/// Neither is verified, so use them only to explain why a connection failed.
pub async fn peek(stream: TcpStream) -> Option<(Certificate, Vec<u8>)> {
    let leaf = Arc::new(PeerLeaf::default());
    let trusts_nothing = Credentials::new(None, Trust::Authorities(Vec::new())).ok()?;
    let name = ServerName::try_from("node.lvs-agent").ok()?;
    drop(TlsConnector::from(trusts_nothing.client_recording(&leaf)).connect(name, stream).await);
    leaf.with_issuer()
}

/// Accepts as a server. Returns the client's certificate, if it presented one.
pub async fn accept(
    stream: TcpStream,
    credentials: &Credentials,
) -> io::Result<(TlsStream, Option<Certificate>)> {
    let leaf = Arc::new(PeerLeaf::default());
    let acceptor = TlsAcceptor::from(credentials.server_recording(&leaf));
    let stream = acceptor.accept(stream).await.map_err(|error| explain_with_leaf(error, &leaf))?;
    let peer = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let peer = peer
        .map(|der| Certificate::parse(der))
        .transpose()
        .map_err(|error| unidentified_peer(&error.to_string()))?;
    Ok((stream.into(), peer))
}

/// Rewrites a TLS error to name its cause. Use it for reads and writes after [`connect`].
pub fn explain(error: io::Error) -> io::Error {
    explain_with_leaf(error, &PeerLeaf::default())
}

fn unidentified_peer(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("cannot identify the peer: {why}"))
}

fn explain_with_leaf(error: io::Error, leaf: &PeerLeaf) -> io::Error {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match tls {
        Some(tls) => io::Error::new(error.kind(), describe_error(tls, leaf)),
        None if error.kind() == io::ErrorKind::UnexpectedEof => io::Error::new(
            error.kind(),
            "the peer closed the connection during the TLS handshake: check that this is an \
             lvs-agent port",
        ),
        None if error.kind() == io::ErrorKind::ConnectionReset => io::Error::new(
            error.kind(),
            "the peer reset the connection before TLS: too many recent attempts from this \
             address failed (wait a minute), or its agent is stopping",
        ),
        None => error,
    }
}

fn describe_error(error: &Error, leaf: &PeerLeaf) -> String {
    match error {
        Error::InvalidCertificate(why) => describe_rejection(why, leaf),
        Error::AlertReceived(alert) => describe_alert(*alert),
        Error::InvalidMessage(_) => {
            "the peer does not use TLS: this is another program's port, or an older lvs-agent"
                .to_owned()
        }
        Error::PeerIncompatible(_) => "the peer does not support TLS 1.3".to_owned(),
        Error::General(why) if why.contains("no server certificate") => {
            "this node has no certificate yet".to_owned()
        }
        other => format!("TLS error: {other}"),
    }
}

/// Explains why this side rejected the peer's certificate.
fn describe_rejection(why: &CertificateError, leaf: &PeerLeaf) -> String {
    let shown = leaf.describe();
    match why {
        CertificateError::UnknownIssuer => {
            format!(
                "its certificate was issued by another cluster's CA, or by one that is not \
                 trusted any more ({shown})"
            )
        }
        CertificateError::ExpiredContext { time, not_after } => {
            let now = format_time(time.as_secs());
            let end = format_time(not_after.as_secs());
            format!("its certificate has expired: valid until {end}, local time is {now} ({shown})")
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            let now = format_time(time.as_secs());
            let begin = format_time(not_before.as_secs());
            format!(
                "its certificate is not valid yet: valid from {begin}, local time is {now}; \
                 synchronise the clocks ({shown})"
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!(
                "its certificate has the wrong key usage: a node needs the extended key usages \
                 serverAuth and clientAuth ({shown})"
            )
        }
        CertificateError::BadSignature => {
            format!(
                "its certificate is not signed by the CA that it names, or the peer lacks the \
                 matching key ({shown})"
            )
        }
        CertificateError::Other(other) if other.0.is::<NotPinned>() => {
            format!(
                "it is not in the cluster that issued the join token: it has a different CA \
                 ({shown})"
            )
        }
        other => format!("its certificate cannot be used: {other} ({shown})"),
    }
}

/// Explains the alert with which the peer rejected this side.
fn describe_alert(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::UnknownCA | AlertDescription::CertificateUnknown => {
            "the peer rejected our certificate: it does not trust the issuing CA, so the peer \
             belongs to another cluster or our certificate is outdated"
        }
        AlertDescription::CertificateExpired => {
            "the peer rejected our certificate: by the peer's clock the certificate has expired \
             or is not valid yet; compare both clocks"
        }
        AlertDescription::CertificateRevoked => "the peer rejected our certificate as revoked",
        AlertDescription::BadCertificate | AlertDescription::DecryptError => {
            "the peer rejected our certificate as invalid"
        }
        AlertDescription::UnsupportedCertificate => {
            "the peer rejected our certificate: a node needs the extended key usages serverAuth \
             and clientAuth"
        }
        AlertDescription::CertificateRequired => {
            "the peer requires a client certificate and we have none"
        }
        AlertDescription::AccessDenied => "the peer has no certificate yet, or denied access",
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            "the peer does not support this node's TLS 1.3 parameters"
        }
        other => return format!("the peer aborted the TLS handshake: {other:?}"),
    }
    .to_owned()
}

/// Formats Unix time to the minute.
fn format_time(unix_s: u64) -> String {
    let format = format_description!("[year]-[month]-[day] [hour]:[minute] UTC");
    let text = i64::try_from(unix_s)
        .ok()
        .and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok()?.format(format).ok());
    text.unwrap_or_else(|| format!("{unix_s} s after 1970"))
}

#[cfg(test)]
mod tests;
