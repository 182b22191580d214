//! Sends mail through one SMTP server.

use super::dialer::Dialer;
use crate::delivery::{credentials, error::SendError, format, queue::CAPACITY, redact::Secrets};
use lettre::{
    Address,
    transport::smtp::{
        Error,
        authentication::{Credentials, Mechanism},
        client::{AsyncSmtpConnection, Certificate, CertificateStore, TlsParameters},
        commands::{Data, Mail, Rcpt},
        extension::ClientId,
    },
};
use lvs_health::{Deadline, read_file};
use lvs_model::{Email, Event, SmtpTls};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    time::Duration,
};
use tokio::time::{timeout, timeout_at};

const QUIT_TIMEOUT: Duration = Duration::from_secs(1);

pub struct Mailer {
    email: Email,
    hello: ClientId,
    dialer: Dialer,
    /// The IDs of events that some recipients deferred, with the recipients that already have them.
    partly_sent: VecDeque<(String, Vec<Address>)>,
}

impl Mailer {
    pub(super) fn new(email: Email, own_address: IpAddr) -> Self {
        let hello = match (&email.helo, own_address) {
            (Some(name), _) => ClientId::Domain(name.clone()),
            (None, IpAddr::V4(address)) => ClientId::Ipv4(address),
            (None, IpAddr::V6(address)) => ClientId::Ipv6(address),
        };
        Self { email, hello, dialer: Dialer::default(), partly_sent: VecDeque::new() }
    }

    pub(super) async fn send(&mut self, event: &Event, limit: Duration) -> Result<(), SendError> {
        let deadline = Deadline::after(limit);
        let mut secrets = Secrets::default();
        let mail = format::mail(&self.email, event)
            .map_err(|error| SendError::Refused(error.to_string()))?;
        let tls = tls_parameters(&self.email, deadline).await.map_err(SendError::Unreachable)?;
        let login = read_credentials(&self.email, deadline, &mut secrets)
            .await
            .map_err(SendError::Unreachable)?;
        let session = SmtpSession { email: &self.email, hello: &self.hello, tls, login, secrets };
        let open = |address, share| session.open(address, share, deadline);
        let mut connection =
            self.dialer.connect((&self.email.host, self.email.port), deadline, open).await?;

        let earlier = self
            .partly_sent
            .iter()
            .position(|(id, _)| *id == event.id)
            .and_then(|at| self.partly_sent.remove(at));
        let mut served = earlier.map_or_default(|(_, served)| served);
        let result =
            timeout_at(deadline.until, session.transfer(&mut connection, &mail, &mut served)).await;
        let result = result.unwrap_or_else(|_| {
            Err(SendError::temporary("timeout while sending the mail".to_owned()))
        });
        let _ = timeout(QUIT_TIMEOUT, connection.quit()).await;
        if matches!(result, Err(SendError::Temporary(..))) {
            self.dialer.demote();
            self.partly_sent.push_front((event.id.clone(), served));
            self.partly_sent.truncate(CAPACITY);
        }
        result
    }
}

/// The settings of one attempt.
struct SmtpSession<'a> {
    email: &'a Email,
    hello: &'a ClientId,
    tls: Option<TlsParameters>,
    login: Option<Credentials>,
    secrets: Secrets,
}

impl SmtpSession<'_> {
    /// Connects within `share`, and then encrypts and logs in. Servers delay their greeting on
    /// purpose, so that has until `deadline`.
    async fn open(
        &self,
        address: SocketAddr,
        share: Deadline,
        deadline: Deadline,
    ) -> Result<AsyncSmtpConnection, String> {
        let tls_if = |mode| self.tls.clone().filter(|_| self.email.tls == mode);
        let handshake = async {
            let connected = AsyncSmtpConnection::connect_tokio1(
                address,
                Some(share.until.saturating_duration_since(tokio::time::Instant::now())),
                self.hello,
                tls_if(SmtpTls::Implicit),
                None,
            )
            .await;
            let mut connection = connected.map_err(|error| self.reason("connect", &error))?;
            if let Some(tls) = tls_if(SmtpTls::StartTls) {
                if !connection.can_starttls() {
                    return Err("the server does not offer STARTTLS: check the port, or set `tls`"
                        .to_owned());
                }
                connection
                    .starttls(tls, self.hello)
                    .await
                    .map_err(|error| self.reason("STARTTLS", &error))?;
            }
            if let Some(login) = &self.login {
                connection
                    .auth(&[Mechanism::Plain, Mechanism::Login], login)
                    .await
                    .map_err(|error| self.reason("login", &error))?;
            }
            Ok(connection)
        };
        let late =
            |_| Err("timeout before the server was ready: check the port and `tls`".to_owned());
        timeout_at(deadline.until, handshake).await.unwrap_or_else(late)
    }

    /// Sends the mail to the recipients that are not in `served`, and adds those that accept it. A
    /// rejected recipient is an error, but the others still get the mail.
    async fn transfer(
        &self,
        connection: &mut AsyncSmtpConnection,
        mail: &[u8],
        served: &mut Vec<Address>,
    ) -> Result<(), SendError> {
        let sender = Mail::new(Some(self.email.from.email.clone()), Vec::new());
        connection.command(sender).await.map_err(|error| self.failure("sender", &error))?;
        let mut accepted = Vec::new();
        let mut rejections = Vec::new();
        for to in
            self.email.to.iter().map(|mailbox| &mailbox.email).filter(|to| !served.contains(to))
        {
            match connection.command(Rcpt::new(to.clone(), Vec::new())).await {
                Ok(_) => accepted.push(to.clone()),
                Err(error) => rejections.push(self.failure(&format!("recipient {to}"), &error)),
            }
        }
        if !accepted.is_empty() {
            connection.command(Data).await.map_err(|error| self.failure("message", &error))?;
            connection.message(mail).await.map_err(|error| self.failure("message", &error))?;
            served.append(&mut accepted);
        }
        // Prefer a temporary error, so that a deferred recipient is retried even if another was
        // refused.
        rejections
            .into_iter()
            .min_by_key(|error| matches!(error, SendError::Refused(_)))
            .map_or(Ok(()), Err)
    }

    fn failure(&self, step: &str, error: &Error) -> SendError {
        let reason = self.reason(step, error);
        if error.is_permanent() { SendError::Refused(reason) } else { SendError::temporary(reason) }
    }

    fn reason(&self, step: &str, error: &Error) -> String {
        let cause =
            std::error::Error::source(error).map_or_else(|| error.to_string(), ToString::to_string);
        let code = error.status().map_or_default(|code| format!("{code} "));
        format!("{step}: {code}{}", self.secrets.quote(&cause))
    }
}

async fn tls_parameters(
    email: &Email,
    deadline: Deadline,
) -> Result<Option<TlsParameters>, String> {
    if email.tls == SmtpTls::None {
        return Ok(None);
    }
    let unusable =
        |error: &dyn std::fmt::Display| format!("cannot use the CAs in {}: {error}", email.ca);
    let pem = read_file(&email.ca, deadline).await?;
    let mut builder =
        TlsParameters::builder(email.host.clone()).certificate_store(CertificateStore::None);
    for ca in CertificateDer::pem_slice_iter(&pem) {
        let ca = Certificate::from_der(ca.map_err(|error| unusable(&error))?.to_vec());
        builder = builder.add_root_certificate(ca.map_err(|error| unusable(&error))?);
    }
    builder.build().map(Some).map_err(|error| unusable(&error))
}

async fn read_credentials(
    email: &Email,
    deadline: Deadline,
    secrets: &mut Secrets,
) -> Result<Option<Credentials>, String> {
    let Some(login) = &email.login else { return Ok(None) };
    let bytes = read_file(&login.password_file, deadline).await?;
    let password = credentials::secret(&login.password_file, &bytes)?;
    secrets.add(password);
    // A server may quote the lines of AUTH LOGIN and AUTH PLAIN.
    for line in [password.to_owned(), format!("\0{}\0{password}", login.user)] {
        secrets.add(&data_encoding::BASE64.encode(line.as_bytes()));
    }
    Ok(Some(Credentials::new(login.user.clone(), password.to_owned())))
}
