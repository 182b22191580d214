//! Files of this node that a check needs: certificates, keys, passwords.

use super::{
    deadline::{ProbeDeadline, ProbeFault},
    way::unable,
};
use crate::{base::io::plain_file, health::hysteresis::Grade};
use std::{
    io::{self, Read},
    sync::Arc,
};
use tokio::sync::Semaphore;

/// Longest file. A bundle with all CAs that browsers know has a quarter of a megabyte.
const MAX_BYTES: u64 = 1 << 20;
/// Files read at a time. One that hangs, as on a network file system that is gone, holds up a thread for as long as it hangs.
const MAX_READING: usize = 8;

static READING: std::sync::LazyLock<Arc<Semaphore>> = std::sync::LazyLock::new(|| Arc::new(Semaphore::new(MAX_READING)));

/// Reads a whole file.
pub(super) async fn read(path: &str, deadline: ProbeDeadline) -> Result<Vec<u8>, ProbeFault> {
    let read = with(path, deadline, whole).await?;
    read.map_err(|error| unable(format!("cannot read {path} on this node: {error}")))
}

/// Does something with a file that may hang.
pub(super) async fn with<T: Send + 'static>(
    path: &str,
    deadline: ProbeDeadline,
    work: impl FnOnce(&str) -> T + Send + 'static,
) -> Result<T, ProbeFault> {
    let working = async {
        let permit = Arc::clone(&READING).acquire_owned().await.expect("the semaphore is never closed");
        let file = path.to_owned();
        let done = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work(&file)
        });
        done.await.map_err(ProbeFault::skipped)
    };
    let late =
        |fault: ProbeFault| if fault.grade == Grade::Failed { unable(format!("{path} cannot be read in time")) } else { fault };
    deadline.with("reading files", working).await.map_err(late)
}

fn whole(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    plain_file::open(path)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!("it is longer than {MAX_BYTES} bytes")));
    }
    Ok(bytes)
}

/// The first line of a file, without its end, if the check names one.
pub(super) async fn secret(
    path: Option<&str>,
    deadline: ProbeDeadline,
) -> Result<Option<zeroize::Zeroizing<Vec<u8>>>, ProbeFault> {
    let Some(path) = path else { return Ok(None) };
    let bytes = zeroize::Zeroizing::new(read(path, deadline).await?);
    let line = bytes.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
    if line.is_empty() || line.len() > 256 {
        return Err(unable(format!("the first line of {path} must hold the password or secret, 1 to 256 bytes")));
    }
    Ok(Some(zeroize::Zeroizing::new(line.to_vec())))
}
