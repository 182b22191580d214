//! TLS keys of a check.

use super::strings::{file, host};
use crate::{
    document::{Located, TableReader, boolean, text},
    problem::ProblemCollector,
    value,
};
use lvs_model::check::tls::{ClientCertificate, TlsCheck};
use std::{ops::RangeInclusive, time::Duration};

const EXPIRY: RangeInclusive<Duration> = Duration::from_hours(1)..=Duration::from_hours(366 * 24);

/// Parses `tls` and related keys. `upgrades` means that STARTTLS is used, so `tls = true` is not
/// needed.
pub(super) fn read(
    table: &mut TableReader<'_>,
    upgrades: bool,
    problems: &mut ProblemCollector<'_>,
) -> Option<TlsCheck> {
    let implicit = table.optional("tls", boolean, problems);
    if let Some(implicit) = implicit.as_ref().filter(|implicit| implicit.value && upgrades) {
        problems.add(implicit.at, "`tls`: omit it, since this check uses STARTTLS");
    }
    let wanted = upgrades || implicit.is_some_and(|implicit| implicit.value);
    if !wanted {
        for key in ["server_name", "ca", "verify_name", "certificate", "key", "expiry"] {
            if let Some(at) = table.unread(key) {
                problems.add(at, format!("`{key}` needs `tls = true`"));
            }
        }
        return None;
    }
    let server_name = table.optional("server_name", text(host), problems);
    let ca = table.optional("ca", text(file), problems);
    let any_name = table
        .optional("verify_name", boolean, problems)
        .map(|verifies| Located { value: !verifies.value, at: verifies.at });
    if let Some(given) = any_name.filter(|_| !table.has("ca")) {
        problems.add(given.at, "`verify_name` needs `ca`: without it any certificate is accepted");
    }
    let certificate = table.optional("certificate", text(file), problems);
    let key = table.optional("key", text(file), problems);
    let expiry = table.optional("expiry", text(value::duration(EXPIRY)), problems);
    let client = match (certificate, key) {
        (Some(certificate), Some(key)) => {
            Some(ClientCertificate { certificate: certificate.value, key: key.value })
        }
        (None, None) => None,
        // One of them is invalid.
        _ if table.has("certificate") && table.has("key") => None,
        (Some(alone), None) | (None, Some(alone)) => {
            problems.add(alone.at, "`certificate` and `key` go together: set both");
            None
        }
    };
    Some(TlsCheck {
        server_name: server_name.map(|name| name.value),
        ca: ca.map(|ca| ca.value),
        client,
        expiry: expiry.map(|expiry| expiry.value),
        any_name: any_name.is_some_and(|any| any.value),
    })
}
