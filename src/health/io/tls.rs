//! TLS from a probe to a server, with versions 1.2 and 1.3.

use super::{
    deadline::{ProbeDeadline, ProbeFault},
    files,
    way::{ProbeWay, unable},
};
use crate::{
    model::check::tls::TlsCheck,
    verdict::{Cause, CertificateEnd},
};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        Resumption, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{CryptoProvider, ring},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
    version::{TLS12, TLS13},
};
use std::{fmt, sync::Arc};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsConnector, client::TlsStream};
use x509_parser::parse_x509_certificate;

/// Takes every certificate, also such as no verifier of today can read: a check without `ca` asks whether the server speaks, not who it is.
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

/// Takes certificates that one of the CAs has signed, and those that are among the CAs themselves: a certificate that signed itself often says that it
/// is a CA, which a server's may not be otherwise (RFC 5280 §4.2.1.9).
#[derive(Debug)]
struct KnownCertificate {
    signed: Arc<WebPkiServerVerifier>,
    known: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for KnownCertificate {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if !self.known.iter().any(|known| known == certificate) {
            return self.signed.verify_server_cert(certificate, chain, name, ocsp, now).map_err(without_time);
        }
        verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        let (_, parsed) = parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        match (parsed.validity().not_before.timestamp() <= now, now <= parsed.validity().not_after.timestamp()) {
            (true, true) => Ok(ServerCertVerified::assertion()),
            (false, _) => Err(CertificateError::NotValidYet.into()),
            (true, false) => Err(CertificateError::Expired.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}

/// The same error without the second in which it was found: a reason that differs from probe to probe would be told to all nodes each time.
fn without_time(error: Error) -> Error {
    match error {
        Error::InvalidCertificate(CertificateError::ExpiredContext { .. }) => CertificateError::Expired.into(),
        Error::InvalidCertificate(CertificateError::NotValidYetContext { .. }) => CertificateError::NotValidYet.into(),
        other => other,
    }
}

/// Speaks TLS on `stream` from now on. `protocol` is agreed on by ALPN, if it is given. Returns also what is to be said of the server's certificate.
pub(super) async fn start<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    tls: &TlsCheck,
    protocol: Option<&str>,
    way: &ProbeWay<'_>,
) -> Result<(TlsStream<S>, Option<Cause>), ProbeFault> {
    let mut config = config(tls, way.deadline).await?;
    config.alpn_protocols = protocol.iter().map(|protocol| protocol.as_bytes().to_vec()).collect();
    let name = match &tls.server_name {
        Some(name) => ServerName::try_from(name.clone()).map_err(|error| unable(format!("server_name {name}: {error}")))?,
        None => ServerName::from(way.address.ip()),
    };
    let connector = TlsConnector::from(Arc::new(config));
    let handshake = async { connector.connect(name, stream).await.map_err(|error| ProbeFault::failed(format!("TLS: {error}"))) };
    let stream = way.deadline.with("TLS handshake", handshake).await?;
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let note = certificate.and_then(|certificate| ends_soon(certificate, tls));
    Ok((stream, note))
}

async fn config(tls: &TlsCheck, deadline: ProbeDeadline) -> Result<ClientConfig, ProbeFault> {
    let provider = Arc::new(ring::default_provider());
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_protocol_versions(&[&TLS13, &TLS12]).expect("ring speaks both");
    let verifier: Arc<dyn ServerCertVerifier> = match &tls.ca {
        None => Arc::new(AnyCertificate(provider)),
        Some(path) => {
            let pem = files::read(path, deadline).await?;
            let known: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
            let known = known.map_err(|error| wrong(path, &error))?;
            let mut roots = RootCertStore::empty();
            for ca in &known {
                roots.add(ca.clone()).map_err(|error| wrong(path, &error))?;
            }
            let signed = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build();
            Arc::new(KnownCertificate { signed: signed.map_err(|error| wrong(path, &error))?, known })
        }
    };
    let builder = builder.dangerous().with_custom_certificate_verifier(verifier);
    let mut config = match &tls.client {
        None => builder.with_no_client_auth(),
        Some(client) => {
            let (certificates, key) =
                (files::read(&client.certificate, deadline).await?, files::read(&client.key, deadline).await?);
            let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&certificates).collect();
            let chain = chain.map_err(|error| wrong(&client.certificate, &error))?;
            let key = PrivateKeyDer::from_pem_slice(&key).map_err(|error| wrong(&client.key, &error))?;
            builder.with_client_auth_cert(chain, key).map_err(|error| wrong(&client.certificate, &error))?
        }
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}

fn wrong(path: &str, error: &impl fmt::Display) -> ProbeFault {
    unable(format!("{path} on this node cannot be used: {error}"))
}

fn ends_soon(certificate: &CertificateDer<'_>, tls: &TlsCheck) -> Option<Cause> {
    let limit = tls.expiry?;
    let (_, certificate) = parse_x509_certificate(certificate).ok()?;
    match certificate.validity().time_to_expiration() {
        None => Some(Cause::Certificate(CertificateEnd::Invalid)),
        Some(left) if left < limit => Some(Cause::Certificate(CertificateEnd::InDays(left.whole_days()))),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests;
