//! A blind mutation fuzzer for every parser that reads from the network or the disk. It needs no
//! compiler instrumentation, and starts from seeds that the real encoders produce.
//!
//! Each target runs in its own process, so that crashes are detected and can be reproduced.

pub mod cli;
pub mod meter;
mod mutate;
mod runner;
