//! Test tools for `lvs-agent`: the lab (a real kernel with one network namespace per host), the
//! simulations and the fuzz targets.

#![cfg(feature = "testing")]

// It is a dependency only for its features.
#[cfg(feature = "shared-build")]
use lvs_status as _;

pub mod fuzz_targets;
pub mod lab;
pub mod sim;
