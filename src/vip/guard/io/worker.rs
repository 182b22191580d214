//! The guard's handle to the worker process and its socket pair.

use crate::guard::{
    io::{channel::GUARD_FD, child, environment, heartbeat_thread::HeartbeatThread},
    protocol::{MAX_FRAME_BYTES, ToGuard, ToWorker},
};
use lvs_base::io::runner_channel::{ROOT_RUNNER_FD, RUNNER_FD};
use lvs_transport::frame::{self, FrameError};
use rustix::process::Signal;
use std::{
    ffi::OsString,
    io,
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::net::UnixStream as StdUnixStream,
    },
    path::PathBuf,
    process::{Command as StdCommand, ExitStatus, Stdio},
    sync::Arc,
};
use tokio::{
    net::{
        UnixStream,
        unix::{OwnedReadHalf, OwnedWriteHalf},
    },
    process::{Child, Command},
    sync::mpsc,
};

/// Inbound queue depth. The guard handles each frame before the next datagram, and a full queue
/// applies backpressure.
const FRAMES_QUEUED: usize = 16;
/// Outbound queue depth. The guard sends only on changes, so a full queue means that the worker is
/// not reading.
const REPLIES_QUEUED: usize = 256;

#[derive(Clone, Debug)]
pub struct WorkerCommand {
    pub program: PathBuf,
    /// The socket's descriptor is passed separately, in [`GUARD_FD`].
    pub args: Vec<OsString>,
    /// The agent.toml that the worker will read.
    pub config_file: PathBuf,
    /// The runners' sockets and the loaded agent.toml, each with the variable that passes it on.
    pub inherited: Vec<(&'static str, Arc<OwnedFd>)>,
}

/// An event of the worker process.
#[derive(Debug)]
pub enum WorkerActivity {
    /// The result of spawning it, with its pid.
    Spawned(io::Result<Option<u32>>),
    Message(ToGuard),
    /// It sent an invalid frame and must be killed.
    InvalidFrame(FrameError),
    /// It exited and was reaped.
    Exited(io::Result<ExitStatus>),
}

#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the worker is not reading from the guard")]
pub struct NotReading;

/// A running worker. Dropping it kills the process.
#[derive(Debug)]
pub struct WorkerProcess {
    child: Child,
    frames: mpsc::Receiver<Result<ToGuard, FrameError>>,
    replies: mpsc::Sender<ToWorker>,
    /// Its state at the last heartbeat timeout, unless it has sent a message since.
    at_timeout: Option<HeartbeatThread>,
}

impl WorkerProcess {
    /// Spawns the worker. If `withdrawn`, it keeps the node out of service. The process dies with
    /// the calling thread.
    pub fn start(command: &WorkerCommand, withdrawn: bool) -> io::Result<Self> {
        let (ours, theirs) = StdUnixStream::pair()?;
        let child = spawn(command, &theirs, withdrawn)?;
        drop(theirs);
        ours.set_nonblocking(true)?;
        let (reader, writer) = UnixStream::from_std(ours)?.into_split();
        let (frame_in, frames) = mpsc::channel(FRAMES_QUEUED);
        let (replies, reply_out) = mpsc::channel(REPLIES_QUEUED);
        // Both tasks end when the process closes its socket, or when this value is dropped.
        tokio::spawn(read_frames(reader, frame_in));
        tokio::spawn(write_frames(writer, reply_out));
        Ok(Self { child, frames, replies, at_timeout: None })
    }

    /// The pid, until the process is reaped.
    pub fn pid(&self) -> Option<u32> {
        self.child.id()
    }

    /// Waits for the next event. Cancel-safe.
    pub async fn next(&mut self) -> WorkerActivity {
        match self.frames.recv().await {
            Some(Ok(frame)) => {
                self.at_timeout = None;
                WorkerActivity::Message(frame)
            }
            Some(Err(why)) => WorkerActivity::InvalidFrame(why),
            // It closed its socket, as it does on exit. If it keeps running, the heartbeat timeout
            // catches it.
            None => WorkerActivity::Exited(self.child.wait().await),
        }
    }

    /// Returns true if a shortage of CPU time or memory explains a heartbeat timeout. Call it once
    /// for each timeout.
    pub fn is_kept_waiting(&mut self) -> bool {
        let now = self.pid().and_then(HeartbeatThread::read);
        let before = std::mem::replace(&mut self.at_timeout, now);
        now.is_some_and(|thread| thread.is_kept_waiting(before))
    }

    /// Queues a message.
    pub fn send(&self, message: ToWorker) -> Result<(), NotReading> {
        match self.replies.try_send(message) {
            Ok(()) => Ok(()),
            Err(mpsc::error::TrySendError::Full(_)) => Err(NotReading),
            // It closed its socket, so its exit follows shortly.
            Err(mpsc::error::TrySendError::Closed(_)) => Ok(()),
        }
    }

    /// Queues an optional message, unless the queue is half full.
    pub fn send_if_room(&self, message: ToWorker) {
        if self.replies.capacity() > REPLIES_QUEUED / 2 {
            // It may have closed its socket; its exit follows shortly.
            let _ = self.replies.try_send(message);
        }
    }

    /// Sends SIGKILL. The exit must still be awaited.
    pub fn kill(&mut self) {
        if let Err(error) = self.child.start_kill() {
            tracing::error!(%error, "cannot kill the worker");
        }
    }
}

fn spawn(command: &WorkerCommand, theirs: &StdUnixStream, withdrawn: bool) -> io::Result<Child> {
    let fd = theirs.as_raw_fd();
    let mut std_command = StdCommand::new(&command.program);
    std_command
        .args(&command.args)
        .env(GUARD_FD, fd.to_string())
        .env_remove(RUNNER_FD)
        .env_remove(ROOT_RUNNER_FD)
        .stdin(Stdio::null());
    let mut kept = vec![fd];
    for (variable, descriptor) in &command.inherited {
        std_command.env(variable, descriptor.as_raw_fd().to_string());
        kept.push(descriptor.as_raw_fd());
    }
    // SAFETY: `theirs` is dropped only after the exec, and the other descriptors live as long as
    // `command`.
    unsafe { child::tie_to_guard(&mut std_command, Signal::KILL, kept) };
    environment::set_for_child(&mut std_command, withdrawn);
    Command::from(std_command).kill_on_drop(true).spawn()
}

async fn read_frames(mut reader: OwnedReadHalf, frames: mpsc::Sender<Result<ToGuard, FrameError>>) {
    while let Some(frame) = frame::read_frame(&mut reader, MAX_FRAME_BYTES).await.transpose() {
        // A worker that is killed resets the socket or leaves half a frame. Its exit follows.
        if matches!(frame, Err(FrameError::Stream(_))) {
            return;
        }
        let last = frame.is_err();
        if frames.send(frame).await.is_err() || last {
            return;
        }
    }
}

async fn write_frames(mut writer: OwnedWriteHalf, mut replies: mpsc::Receiver<ToWorker>) {
    while let Some(reply) = replies.recv().await {
        if let Err(error) = frame::write_frame(&mut writer, &reply, MAX_FRAME_BYTES).await {
            return tracing::debug!(%error, "cannot write to the worker");
        }
    }
}
