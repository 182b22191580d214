//! The webhook that every node notifies of critical conditions.

use super::system;
use crate::plan::topology::Host;
use anyhow::Result;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    fs::File,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    time::Duration,
};

pub const ADDRESS: &str = "10.0.0.10:9000";

#[derive(Clone, Default)]
pub struct Receiver(Arc<Mutex<Subjects>>);

#[derive(Default)]
struct Subjects {
    /// Those whose last notification was `condition-raised`.
    critical: BTreeSet<String>,
    /// Those that were raised since [`Receiver::take_pages`].
    paged: BTreeSet<String>,
}

impl Receiver {
    /// Starts to listen, and appends every notification to `notifications.log`.
    pub fn start() -> Result<Self> {
        let listener = system::within(Host::C, || TcpListener::bind(ADDRESS))?;
        let log = Arc::new(File::create(system::logs().join("notifications.log"))?);
        let receiver = Self::default();
        let shared = receiver.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // A sender may be cut off in the middle of a request.
                let receiver = shared.clone();
                let log = log.clone();
                std::thread::spawn(move || receiver.serve(&stream, &log));
            }
        });
        Ok(receiver)
    }

    pub fn critical(&self) -> BTreeSet<String> {
        self.0.lock().expect("no holder panics").critical.clone()
    }

    pub fn take_pages(&self) -> BTreeSet<String> {
        std::mem::take(&mut self.0.lock().expect("no holder panics").paged)
    }

    fn serve(&self, mut stream: &TcpStream, mut log: &File) -> Result<()> {
        stream.set_read_timeout(Some(Duration::from_secs(10)))?;
        let mut reader = BufReader::new(stream);
        let mut length = 0;
        for line in (&mut reader).lines() {
            let line = line?.to_lowercase();
            if line.is_empty() {
                break;
            }
            if let Some(value) = line.strip_prefix("content-length:") {
                length = value.trim().parse()?;
            }
        }
        let event: Value = serde_json::from_reader(reader.take(length))?;
        log.write_all(format!("{:.3} {event}\n", system::now().as_secs_f64()).as_bytes())?;
        let subject = event["subject"].as_str().unwrap_or_default();
        let mut subjects = self.0.lock().expect("no holder panics");
        if event["kind"] == "condition-raised" {
            subjects.critical.insert(subject.into());
            subjects.paged.insert(subject.into());
        } else {
            subjects.critical.remove(subject);
        }
        Ok(stream.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")?)
    }
}
