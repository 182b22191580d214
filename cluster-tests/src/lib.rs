//! Test tools for `lvs-agent`: the lab (a real kernel with one network namespace per host), the
//! simulation and the fuzzer. Also generates the package's man pages.

pub mod fuzz;
pub mod fuzz_targets;
pub mod lab;
pub mod pages;
pub mod sim;
