//! The kernel state that LVS needs, and the [`DataPlane`] trait that reads and changes it.
//!
//! `Linux` and `FakeDataPlane` implement the trait. One contract test suite runs against both.
//!
//! - `ipvs`, `addresses`, `links`, `routes`, `sysctls` and `nftables` are the parts of the kernel
//!   that the agent manages. Each keeps the code that waits in its own `io` module.
//! - `netlink` has the framing that they share, and [`bpf`] the instructions of socket filters.
//! - [`fence`] blocks a VIP's traffic when its lease ends.
//! - `remnants` removes what a VIP leaves on its former holder.
//!
//! Other crates import plain data from the root, and kernel access from [`io`]. See
//! docs/internals/dataplane.md.

pub(crate) mod addresses;
pub mod bpf;
mod completeness;
mod data_plane;
#[cfg(any(test, feature = "testing"))]
mod fake;
mod family;
pub mod fence;
pub mod io;
pub mod ipvs;
pub(crate) mod links;
pub(crate) mod netlink;
pub mod nftables;
pub mod release;
pub(crate) mod remnants;
pub(crate) mod routes;
mod sample;
mod state;
mod step;
pub mod sysctls;

pub use addresses::{foreign_vip::ForeignVip, own_address};
pub use completeness::Completeness;
pub use data_plane::{
    DataPlane, DataPlaneError, DriftCheck, FormerSorry, IpvsUse, StepError, StepFailure,
};
#[cfg(any(test, feature = "testing"))]
pub use fake::FakeDataPlane;
pub use family::Family;
pub use ipvs::{
    connection_list::ConnectionList,
    connection_scan::MAX_COPIED_CONNECTIONS,
    listing::{
        Connection, Counters, IpvsState, ListedDest, ListedService, Listing, Timeouts,
        WantedConnections, sort_key,
    },
    sync_daemon::{OUTDATED, STOPPED, SyncDaemon},
    sync_entry::SyncEntry,
    sync_message::{ImportMode, SyncedConnection, mark_address},
    table_size,
};
pub use nftables::tables::local_clients::PATH_PROBE_PORT;
pub use routes::{
    route::{
        FilterLimit, FilteredDirector, FilteredService, NatEndpoint, OtherSenders, ReplyFilter,
        ReplyMark, ReplyRoute, ReturnPathState, Selector,
    },
    routing_entry::RoutingEntry,
};
pub use sample::Sample;
pub use state::{Dest, DestKey, Forward, IpvsService, KernelState, ServiceKey, ServiceOptions};
pub use step::{AddressStep, IpvsStep, KernelStep, RouteStep, SettingStep, TableStep};
pub use sysctls::settings::{IPVS_SYSCTLS, tunnel_device};
