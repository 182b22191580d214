//! Passes a file descriptor to a child process, with its number in an environment variable.

use rustix::io::{FdFlags, fcntl_getfd, fcntl_setfd};
use std::{
    io,
    os::fd::{BorrowedFd, FromRawFd, OwnedFd, RawFd},
};

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotInherited {
    #[error("no file descriptor was inherited")]
    Unset,
    #[error("the inherited file descriptor is not open")]
    NotOpen,
}

/// Clears close-on-exec on `fd`. This is a single system call, so it is safe between fork and exec.
///
/// # Errors
/// `fcntl` failed.
///
/// # Safety
/// `fd` must be open.
pub unsafe fn keep_open(fd: RawFd) -> io::Result<()> {
    // SAFETY: the caller guarantees that `fd` is open.
    Ok(fcntl_setfd(unsafe { BorrowedFd::borrow_raw(fd) }, FdFlags::empty())?)
}

/// Takes ownership of the descriptor named by `variable` and sets close-on-exec. Call it once per
/// variable, before the process opens files of its own: the number is not validated further.
///
/// # Errors
/// The variable is unset or names no open descriptor.
pub fn take(variable: &str) -> Result<OwnedFd, NotInherited> {
    let text = std::env::var(variable).map_err(|_| NotInherited::Unset)?;
    let number = text.parse::<RawFd>().ok().filter(|fd| *fd > 2).ok_or(NotInherited::NotOpen)?;
    // SAFETY: borrowed only to test whether it is open; calls on a closed descriptor just fail.
    let borrowed = unsafe { BorrowedFd::borrow_raw(number) };
    fcntl_getfd(borrowed)
        .and_then(|_| fcntl_setfd(borrowed, FdFlags::CLOEXEC))
        .map_err(|_| NotInherited::NotOpen)?;
    // SAFETY: it is open, the parent passed it for this purpose, and nothing else owns it.
    Ok(unsafe { OwnedFd::from_raw_fd(number) })
}
