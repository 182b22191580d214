//! Reads the local files that a check needs: certificates, keys and passwords.

use super::{
    ca_bundle,
    check_files::{self, FileContent},
    context::unable,
    deadline::{ProbeDeadline, ProbeError},
};
use crate::{
    probes::secrets::{self, FileValue},
    result::ProbeOutcome,
};
use lvs_model::{
    CheckKind,
    check::{secret_file::SecretFile, steps::Step},
};
use std::{
    fs::File,
    io::{self, Read},
    sync::Arc,
};
use tokio::sync::Semaphore;
use zeroize::Zeroizing;

/// Maximum file size. A bundle of all public CAs is about 250 kB.
const MAX_BYTES: u64 = 1 << 20;
/// Maximum concurrent reads. A read on a dead network file system blocks its thread indefinitely.
const MAX_CONCURRENT_READS: usize = 8;

static READ_PERMITS: std::sync::LazyLock<Arc<Semaphore>> =
    std::sync::LazyLock::new(|| Arc::new(Semaphore::new(MAX_CONCURRENT_READS)));

/// Reads a whole file that the cluster file names.
pub(super) async fn read(
    path: &str,
    content: FileContent,
    deadline: &ProbeDeadline,
) -> Result<Vec<u8>, ProbeError> {
    read_with(path, move |path| check_files::open(path, content), deadline).await
}

/// Reads a whole file that `open` opens.
pub(super) async fn read_with(
    path: &str,
    open: impl FnOnce(&str) -> io::Result<File> + Send + 'static,
    deadline: &ProbeDeadline,
) -> Result<Vec<u8>, ProbeError> {
    let read =
        run_blocking(path, deadline, |path| read_bounded(open(ca_bundle::locate(path))?)).await?;
    read.map_err(|error| unable(format!("cannot read {path} on this node: {error}")))
}

/// Runs a file operation that may block, under the probe's deadline.
pub(super) async fn run_blocking<T: Send + 'static>(
    path: &str,
    deadline: &ProbeDeadline,
    work: impl FnOnce(&str) -> T + Send + 'static,
) -> Result<T, ProbeError> {
    let working = async {
        let permit =
            Arc::clone(&READ_PERMITS).acquire_owned().await.expect("the semaphore is never closed");
        let file = path.to_owned();
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work(&file)
        });
        done.await.map_err(ProbeError::skipped)
    };
    let on_timeout = |fault: ProbeError| {
        if fault.outcome == ProbeOutcome::Failed {
            unable(format!("timeout while reading {path}"))
        } else {
            fault
        }
    };
    deadline.run("reading files", working).await.map_err(on_timeout)
}

fn read_bounded(file: File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!("file is larger than {MAX_BYTES} bytes")));
    }
    Ok(bytes)
}

/// Reads the password file, if the check names one.
pub(super) async fn password(
    path: Option<&str>,
    deadline: &ProbeDeadline,
) -> Result<Option<Zeroizing<Vec<u8>>>, ProbeError> {
    let Some(path) = path else { return Ok(None) };
    Ok(Some(Zeroizing::new(value(path, secrets::password, deadline).await?)))
}

/// Returns the check with the contents of its [`SecretFile`]s inlined.
pub(super) async fn resolved(
    kind: &CheckKind,
    deadline: &ProbeDeadline,
) -> Result<CheckKind, ProbeError> {
    let path = |file: &SecretFile| file.path().display().to_string();
    let mut kind = kind.clone();
    match &mut kind {
        CheckKind::Http(check) => {
            for request in check.requests_mut() {
                for (name, file) in &request.header_files {
                    request.headers.insert(
                        name.clone(),
                        value(&path(file), secrets::header_value, deadline).await?,
                    );
                }
                if let Some(file) = &request.send_file {
                    request.send = Some(value(&path(file), secrets::body, deadline).await?);
                }
            }
        }
        CheckKind::Steps(check) => {
            for step in &mut check.steps {
                if let Step::SendFile(file) = step {
                    *step = Step::Send(value(&path(file), secrets::payload, deadline).await?);
                }
            }
        }
        CheckKind::Script { args, arg_files, .. } => {
            for (nth, arg) in args.iter_mut().enumerate() {
                if let Some(file) = arg_files.get(&nth) {
                    *arg = value(&path(file), secrets::argument, deadline).await?;
                }
            }
        }
        CheckKind::Tcp
        | CheckKind::Ping
        | CheckKind::Protocol(_)
        | CheckKind::Dns(_)
        | CheckKind::File { .. }
        | CheckKind::Process(_) => {}
    }
    Ok(kind)
}

async fn value<T>(
    path: &str,
    parse: fn(&[u8]) -> FileValue<T>,
    deadline: &ProbeDeadline,
) -> Result<T, ProbeError> {
    let bytes = Zeroizing::new(read(path, FileContent::Secret, deadline).await?);
    if secrets::has_private_key(&bytes) {
        return Err(unable(format!(
            "{path} contains a private key, which checks never send: name another file"
        )));
    }
    parse(&bytes).map_err(|wanted| unable(format!("{path} must contain {wanted}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::{scratch::Scratch, test_clock};
    use std::time::Duration;

    #[tokio::test(start_paused = true)]
    async fn keys_and_kernel_files_are_no_passwords() {
        let _clock = test_clock::stop();
        let scratch = Scratch::new();
        check_files::allow_secrets_in(scratch.path());
        let total = Duration::from_secs(60);
        let deadline = &ProbeDeadline::after(total);
        let key = scratch.path().join("key").display().to_string();
        std::fs::write(&key, rcgen::KeyPair::generate().unwrap().serialize_pem()).unwrap();
        for (path, why) in [(&*key, "contains a private key"), ("/proc/version", "refused")] {
            let fault = password(Some(path), deadline).await.unwrap_err();
            assert_eq!(fault.outcome, ProbeOutcome::Unable);
            assert!(fault.reason.to_string().contains(why), "{fault:?}");
        }
    }
}
