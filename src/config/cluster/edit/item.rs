//! The items that a single edit can add, change or remove, and their text in the cluster file.

use super::{
    super::{named_pool, service, vip, written},
    error::EditError,
};
use crate::closest;
use lvs_model::{
    BadName, PoolName, ServerName, ServerOrigin, ServiceName, VipName, state::RuleSet,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// The kind of item that an edit concerns.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ItemKind {
    Vip,
    Service,
    Pool,
    /// A server that a service lists.
    Server,
    /// A server that a pool lists.
    PoolServer,
}

/// One table of the cluster file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Item {
    Vip(VipName),
    Service(ServiceName),
    Pool(PoolName),
    Server(ServiceName, ServerName),
    PoolServer(PoolName, ServerName),
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Item::Vip(name) => write!(f, "vip {name}"),
            Item::Service(name) => write!(f, "service {name}"),
            Item::Pool(name) => write!(f, "pool {name}"),
            Item::Server(service, server) => write!(f, "server {service}/{server}"),
            Item::PoolServer(pool, server) => write!(f, "pool server {pool}/{server}"),
        }
    }
}

impl Item {
    /// Parses a name, which for a server is `SERVICE/SERVER` or `POOL/SERVER`.
    ///
    /// # Errors
    /// A description of the problem.
    pub fn parse(kind: ItemKind, name: &str) -> Result<Self, String> {
        fn one<N: std::str::FromStr<Err = BadName>>(text: &str) -> Result<N, String> {
            text.parse().map_err(|error: BadName| error.to_string())
        }
        Ok(match (kind, name.split_once('/')) {
            (ItemKind::Vip, _) => Item::Vip(one(name)?),
            (ItemKind::Service, _) => Item::Service(one(name)?),
            (ItemKind::Pool, _) => Item::Pool(one(name)?),
            (ItemKind::Server, Some((service, server))) => {
                Item::Server(one(service)?, one(server)?)
            }
            (ItemKind::PoolServer, Some((pool, server))) => {
                Item::PoolServer(one(pool)?, one(server)?)
            }
            (ItemKind::Server, None) => return Err("name the server as SERVICE/SERVER".to_owned()),
            (ItemKind::PoolServer, None) => return Err("name the server as POOL/SERVER".to_owned()),
        })
    }

    /// The value of its key `name`.
    pub(super) fn name(&self) -> &str {
        match self {
            Item::Vip(name) => name.as_str(),
            Item::Service(name) => name.as_str(),
            Item::Pool(name) => name.as_str(),
            Item::Server(_, name) | Item::PoolServer(_, name) => name.as_str(),
        }
    }

    /// The keys in its header.
    pub(super) fn path(&self) -> &'static str {
        match self {
            Item::Vip(_) => "vip",
            Item::Service(_) => "service",
            Item::Pool(_) => "pool",
            Item::Server(..) => "service.server",
            Item::PoolServer(..) => "pool.server",
        }
    }

    /// Spells the names as `rules` does. Also returns a similar name if the item does not exist.
    ///
    /// # Errors
    /// A server's service or pool does not exist, or the service does not list the server itself.
    pub(super) fn resolve(&self, rules: &RuleSet) -> Result<(Self, Option<String>), EditError> {
        let pools = &rules.definitions.pools;
        Ok(match self {
            Item::Vip(name) => find(&rules.vips, name, VipName::as_str, Item::Vip),
            Item::Service(name) => find(&rules.services, name, ServiceName::as_str, Item::Service),
            Item::Pool(name) => find(pools, name, PoolName::as_str, Item::Pool),
            Item::PoolServer(pool, name) => {
                let (pool, near) = find(pools, pool, PoolName::as_str, |name| name);
                let Some(of) = pools.get(&pool) else {
                    return Err(EditError::Missing { item: format!("pool {pool}"), near });
                };
                find(&of.servers, name, ServerName::as_str, |name| Item::PoolServer(pool, name))
            }
            Item::Server(service, name) => {
                let (service, near) =
                    find(&rules.services, service, ServiceName::as_str, |name| name);
                let Some(of) = rules.services.get(&service) else {
                    return Err(EditError::Missing { item: format!("service {service}"), near });
                };
                let (server, near) = find(&of.servers, name, ServerName::as_str, |name| name);
                let origin = of.servers.get(&server).map(|server| server.origin);
                let pool = of.written.as_ref().and_then(|written| written.pool.clone());
                if let (Some(ServerOrigin::Pool), Some(pool)) = (origin, pool) {
                    return Err(EditError::InPool { service, server, pool });
                }
                (Item::Server(service, server), near)
            }
        })
    }

    /// True for a member that the service's pool selects by label.
    pub(super) fn is_selected(&self, rules: &RuleSet) -> bool {
        let Item::Server(service, server) = self else { return false };
        let server = rules.services.get(service).and_then(|service| service.servers.get(server));
        server.is_some_and(|server| server.is_selected())
    }

    /// Its table in the export, without servers; `None` if it has none.
    pub(super) fn text(&self, rules: &RuleSet) -> Option<String> {
        let mut text = String::new();
        let pools = &rules.definitions.pools;
        let out = &mut text;
        let written = match self {
            Item::Vip(name) => vip::write(out, rules.vips.get(name)?),
            Item::Pool(name) => written::write(out, named_pool::HEADER, &pools.get(name)?.keys),
            Item::PoolServer(pool, name) => {
                let keys = pools.get(pool)?.servers.get(name)?;
                written::write_server(out, named_pool::SERVER_HEADER, keys)
            }
            Item::Service(name) => {
                let of = rules.services.get(name)?;
                let defaults = &rules.definitions.defaults;
                service::write_own(out, of, service::inherited_method(of), defaults)
            }
            Item::Server(service, name) => {
                let of = rules.services.get(service)?;
                let server = of.servers.get(name).filter(|server| !server.is_selected())?;
                service::write_server(out, of, server, service::inherited_method(of))
            }
        };
        written.expect("writing to a string cannot fail");
        Some(text)
    }

    /// The services that refer to a VIP group or pool.
    pub(super) fn users(&self, rules: &RuleSet) -> Vec<ServiceName> {
        let services = rules.services.values().filter(|service| match self {
            Item::Vip(name) => service.vip == *name,
            Item::Pool(name) | Item::PoolServer(name, _) => {
                service.written.as_ref().is_some_and(|written| written.pool.as_ref() == Some(name))
            }
            Item::Service(_) | Item::Server(..) => false,
        });
        services.map(|service| service.name.clone()).collect()
    }
}

/// Looks up a name, ignoring case, and passes the known spelling or else `name` to `make`.
fn find<N: Ord + Clone, V, T>(
    known: &BTreeMap<N, V>,
    name: &N,
    text: fn(&N) -> &str,
    make: impl FnOnce(N) -> T,
) -> (T, Option<String>) {
    /// Comparing with more names would delay the addition of a server.
    const MAX_COMPARED: usize = 256;
    match known.keys().find(|known| text(known).eq_ignore_ascii_case(text(name))) {
        Some(known) => (make(known.clone()), None),
        None => {
            let near = closest(text(name), known.keys().take(MAX_COMPARED).map(text));
            (make(name.clone()), near.map(str::to_owned))
        }
    }
}
