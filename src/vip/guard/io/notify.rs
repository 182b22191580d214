//! Non-blocking sd_notify(3). A service manager that does not read must not cost a lease.

use crate::guard::report::SdNotify;
use sd_notify::NotifyState;
use std::{
    env, io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
    time::Duration,
};

/// The service manager's variables. Children do not inherit them: only the guard sends
/// notifications.
pub const ENVIRONMENT: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"];

/// The connection to the service manager, if there is one.
#[derive(Debug)]
pub struct ServiceManager {
    connection: Option<(UnixDatagram, SocketAddr)>,
    watchdog_timeout: Option<Duration>,
}

impl ServiceManager {
    pub fn from_environment() -> Self {
        let connection =
            env::var_os(ENVIRONMENT[0]).and_then(|path| match connection(path.as_bytes()) {
                Ok(connection) => Some(connection),
                Err(error) => {
                    let path = path.display();
                    tracing::warn!(%error, %path, "cannot connect to the service manager");
                    None
                }
            });
        Self {
            watchdog_timeout: connection.as_ref().and_then(|_| sd_notify::watchdog_enabled()),
            connection,
        }
    }

    /// The watchdog timeout, if enabled.
    pub fn watchdog_timeout(&self) -> Option<Duration> {
        self.watchdog_timeout
    }

    /// Sends notifications, or drops them if that would block.
    pub fn notify(&self, notifications: &[SdNotify]) {
        let states = notifications.iter().map(|notification| match notification {
            SdNotify::Ready => NotifyState::Ready,
            SdNotify::Status(status) => NotifyState::Status(status),
            SdNotify::Watchdog => NotifyState::Watchdog,
        });
        self.send(&states.map(|state| format!("{state}\n")).collect::<String>());
    }

    /// Sends `STOPPING=1`.
    pub fn stopping(&self) {
        self.send(&format!("{}\n", NotifyState::Stopping));
    }

    /// Asks for this much time to stop, if the unit's `TimeoutStopSec` leaves less.
    pub fn extend_timeout(&self, needed: Duration) {
        self.send(&format!("EXTEND_TIMEOUT_USEC={}\n", needed.as_micros()));
    }

    fn send(&self, text: &str) {
        let Some((socket, to)) = &self.connection else { return };
        if text.is_empty() {
            return;
        }
        if let Err(error) = socket.send_to_addr(text.as_bytes(), to) {
            tracing::debug!(%error, "cannot notify the service manager");
        }
    }
}

/// `path` is a file path, or an abstract socket name after `@`.
fn connection(path: &[u8]) -> io::Result<(UnixDatagram, SocketAddr)> {
    let to = match path {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(std::ffi::OsStr::from_bytes(path))?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    Ok((socket, to))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manager(name: &str) -> (UnixDatagram, ServiceManager) {
        let name = format!("lvs-agent-notify-{name}-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let reader = UnixDatagram::bind_addr(&address).unwrap();
        (
            reader,
            ServiceManager {
                connection: Some(connection(format!("@{name}").as_bytes()).unwrap()),
                watchdog_timeout: None,
            },
        )
    }

    #[test]
    fn notifications_share_one_datagram() {
        let (reader, manager) = manager("words");
        manager.notify(&[]);
        manager.notify(&[
            SdNotify::Ready,
            SdNotify::Status("no active VIP groups".to_owned()),
            SdNotify::Watchdog,
        ]);
        let mut buffer = [0; 200];
        let length = reader.recv(&mut buffer).unwrap();
        assert_eq!(
            std::str::from_utf8(&buffer[..length]).unwrap(),
            "READY=1\nSTATUS=no active VIP groups\nWATCHDOG=1\n"
        );
    }

    #[test]
    fn full_queue_does_not_block() {
        let (reader, manager) = manager("deaf");
        // Far more than net.unix.max_dgram_qlen. A blocking send would hang.
        for _ in 0..10_000 {
            manager.notify(&[SdNotify::Watchdog]);
        }
        drop(reader);
        manager.stopping();
    }
}
