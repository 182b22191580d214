//! The kernel state that LVS needs, and the [`DataPlane`] trait that reads and changes it.
//!
//! `Linux` and `FakeDataPlane` implement the trait. One contract test suite runs against both.

mod connection_scan;
mod data_plane;
#[cfg(any(test, feature = "testing"))]
mod fake;
mod family;
pub mod fence;
mod foreign_vip;
pub(crate) mod hash_order;
pub mod io;
pub(crate) mod listing;
pub mod own_address;
pub mod release;
mod route;
mod routing_entry;
pub(crate) mod settings;
mod state;
mod step;
mod sync_daemon;
mod sync_message;
pub mod table_size;

pub use data_plane::{DataPlane, DataPlaneError, DriftCheck, IpvsUse, StepError, StepFailure};
#[cfg(any(test, feature = "testing"))]
pub use fake::FakeDataPlane;
pub use family::Family;
pub use foreign_vip::ForeignVip;
pub use listing::{
    Connection, Counters, IpvsState, ListedDest, ListedService, Listing, Timeouts,
    WantedConnections, sort_key,
};
pub use route::{
    Endpoint, FilterLimit, FilteredDirector, FilteredService, OtherSenders, ReplyFilter, ReplyMark,
    ReplyRoute, ReturnPathState, Selector,
};
pub use routing_entry::RoutingEntry;
pub use settings::{IPVS_SYSCTLS, tunnel_device};
pub use state::{Dest, DestKey, Forward, IpvsService, KernelState, ServiceKey, ServiceOptions};
pub use step::{AddressStep, IpvsStep, RouteStep, SettingStep, Step};
pub use sync_daemon::{OUTDATED, STOPPED, SyncDaemon};
pub use sync_message::{ImportMode, SyncedConnection, mark_address};
