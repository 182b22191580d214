//! File and FIFO I/O for events.

pub mod fifo;
pub mod record_file;
