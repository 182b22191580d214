//! The one source of evidence about real clients on a director.
//!
//! `table` alone defines "client" and "completed", `attempts` "unanswered", and `regulars` "failing".
//! `io` owns the packet tap and reads IPVS's connection table. Six judges draw their conclusions:
//!
//! | judge | question |
//! |---|---|
//! | `served` | does a server serve clients, although its checks cannot connect? |
//! | `vip_probe` | does a service serve clients, although its probe fails? |
//! | anycast's `forwarding` | the same, for a director's probes of itself |
//! | `monitors::stalls` | do clients' handshakes get stuck, or never reach IPVS? |
//! | `monitors::floating` | do programs on a floating address still accept their clients? |
//! | `monitors::firewall` | does the firewall shut out the clients, but not the nodes? |

mod attempts;
mod io;
mod regulars;
mod table;

pub use attempts::{Attempt, AttemptSample, Fate};
pub use io::sampler::{ClientTap, Sampler, read_table};
pub use regulars::Regulars;
pub use table::{ConnectionEntry, ConnectionSample, Members};
