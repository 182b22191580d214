//! I/O for testing the gateways' neighbour caches.

pub mod echo;
pub mod gateways;
