//! I/O for testing the gateways' neighbour caches, and the network's own replies.

pub(crate) mod echo;
pub(crate) mod network_replies;
