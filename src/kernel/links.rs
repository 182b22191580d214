//! Network interfaces, and the neighbours and packets on them.

pub(crate) mod io;
