//! Writes lines to a named pipe without blocking when it has no reader.

use rustix::{
    fs::{CWD, Mode, mkfifoat},
    io::Errno,
};
use std::{io, path::Path};
use tokio::{
    io::Interest,
    net::unix::pipe::{OpenOptions, Sender},
};

/// The write end of a FIFO that has a reader.
#[derive(Debug)]
pub struct Fifo(Sender);

impl Fifo {
    /// Opens the FIFO, creating it if needed. Returns `None` if it has no reader.
    ///
    /// # Errors
    /// A file system error, or the path is not a FIFO.
    pub fn open(path: &Path) -> io::Result<Option<Self>> {
        match OpenOptions::new().open_sender(path) {
            Ok(sender) => Ok(Some(Self(sender))),
            // No reader; see fifo(7).
            Err(error) if error.raw_os_error() == Some(libc::ENXIO) => Ok(None),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                match mkfifoat(CWD, path, Mode::RUSR | Mode::WUSR) {
                    Ok(()) | Err(Errno::EXIST) => Ok(None),
                    Err(errno) => Err(errno.into()),
                }
            }
            Err(error) => Err(error),
        }
    }

    /// Writes a line once the pipe has room for all of it. Cancel-safe: the line is written whole
    /// or not at all.
    ///
    /// # Errors
    /// The reader has closed the pipe.
    pub async fn write(&self, line: &str) -> io::Result<()> {
        let line = format!("{line}\n");
        loop {
            self.0.writable().await?;
            // Writes of up to `PIPE_BUF` bytes are atomic; see pipe(7).
            match self.0.try_write(line.as_bytes()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return written.map(drop),
            }
        }
    }

    /// Writes the lines in order.
    ///
    /// # Errors
    /// The reader has closed the pipe.
    pub async fn write_all(&self, lines: &[String]) -> io::Result<()> {
        for line in lines {
            self.write(line).await?;
        }
        Ok(())
    }

    /// Completes when the reader closes the pipe. Cancel-safe.
    pub async fn closed(&self) {
        // Treat a runtime error as a closed pipe.
        let _ = self.0.ready(Interest::ERROR).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_base::io::scratch::Scratch;
    use std::io::{BufRead, BufReader};

    #[tokio::test]
    async fn lines_reach_a_reader_and_open_never_blocks() {
        let dir = Scratch::new();
        let path = dir.path().join("moves");
        assert!(Fifo::open(&path).unwrap().is_none(), "the FIFO is created");
        assert!(Fifo::open(&path).unwrap().is_none(), "it has no reader");
        let reader = OpenOptions::new().open_receiver(&path).unwrap();
        let fifo = Fifo::open(&path).unwrap().unwrap();
        fifo.write("one").await.unwrap();
        fifo.write("two").await.unwrap();
        let mut lines =
            BufReader::new(std::fs::File::from(reader.into_blocking_fd().unwrap())).lines();
        assert_eq!(
            [lines.next().unwrap().unwrap(), lines.next().unwrap().unwrap()],
            ["one", "two"]
        );
        drop(lines);
        fifo.closed().await;
        assert!(fifo.write("three").await.is_err());
        let file = dir.path().join("file");
        std::fs::write(&file, "").unwrap();
        assert!(Fifo::open(&file).is_err(), "it is not a FIFO");
    }
}
