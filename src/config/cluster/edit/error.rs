//! The reasons for refusing a single edit.

use lvs_model::{PoolName, ServerName, ServiceName, state::join_abbreviated};

/// Why a single edit was refused. An `item` reads like `server http/r1`.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EditError {
    #[error("there is no {item}: {}", missing_hint(.near.as_deref()))]
    Missing { item: String, near: Option<String> },
    #[error("{item} already exists with other settings: change it with `set`")]
    Exists { item: String },
    #[error("{item} is used by service {}: change or remove that first", join_abbreviated(.services))]
    InUse { item: String, services: Vec<ServiceName> },
    #[error(
        "{service}/{server} comes from pool {pool}: name it as `--pool {pool}/{server}`, which \
         changes every service that uses the pool"
    )]
    InPool { service: ServiceName, server: ServerName, pool: PoolName },
    #[error(
        "{item} is selected by its labels: use `lvs-agent node label`, `weight` or `drain`, or \
         list it with `server add`"
    )]
    Selected { item: String },
    /// A `KEY=VALUE` or a key to unset cannot be used.
    #[error("`{key}`: {why}")]
    Setting { key: String, why: String },
    /// The resulting configuration is invalid.
    #[error("{}", .problems.join("; "))]
    Invalid {
        /// One line each, starting with the item that has the problem.
        problems: Vec<String>,
    },
}

fn missing_hint(near: Option<&str>) -> String {
    near.map_or("see `lvs-agent export`".to_owned(), |near| format!("did you mean `{near}`?"))
}
