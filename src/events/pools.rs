//! The up or down state of services and servers on this director, and keepalived's `VS` and `RS`
//! lines for it. Pure.

use lvs_model::{
    HookSubject, Listener, RealServer, Service, ServiceName, VipName,
    state::{ClusterState, Target},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

/// True means up. Services and servers whose state is not known yet are absent.
#[derive(Clone, Debug, Default)]
pub struct PoolStates {
    /// The configuration that they belong to.
    pub cluster: Arc<ClusterState>,
    pub services: BTreeMap<ServiceName, bool>,
    pub servers: BTreeMap<Target, bool>,
}

impl PoolStates {
    /// The state of a hook's service or server. Names match in any case.
    pub(crate) fn is_up(&self, subject: &HookSubject) -> Option<bool> {
        let find = |name: &ServiceName| {
            self.cluster.rules.services.values().find(|service| service.name.matches(name))
        };
        match subject {
            HookSubject::Service(name) => self.services.get(&find(name)?.name).copied(),
            HookSubject::Server(name, server) => {
                let service = find(name)?;
                let server = service.servers.keys().find(|known| known.matches(server))?.clone();
                self.servers.get(&Target { service: service.name.clone(), server }).copied()
            }
            HookSubject::Vip(_) | HookSubject::Sync(_) => None,
        }
    }

    /// The lines for everything that differs from `before`, servers first. `vips` filters the
    /// services by group; if it is empty, all match.
    pub(crate) fn lines_since<'a>(
        &'a self,
        before: &'a Self,
        vips: &'a BTreeSet<VipName>,
    ) -> impl Iterator<Item = String> + 'a {
        let service = move |name: &ServiceName| {
            let service = self.cluster.rules.services.get(name)?;
            let is_named = vips.is_empty() || vips.iter().any(|vip| vip.matches(&service.vip));
            is_named.then_some(&**service)
        };
        let servers = changed(&self.servers, &before.servers).filter_map(move |(target, state)| {
            let service = service(&target.service)?;
            let server = service.servers.get(&target.server)?;
            let listeners = self.listeners(service).into_iter();
            let reached =
                listeners.filter(|at| at.address.is_none_or(|vip| server.can_serve(&vip)));
            Some(reached.map(move |at| format!("RS {} {} {state}", at.server(server), at.text)))
        });
        let services =
            changed(&self.services, &before.services).filter_map(move |(name, state)| {
                let listeners = self.listeners(service(name)?).into_iter();
                Some(listeners.map(move |at| format!("VS {} {state}", at.text)))
            });
        servers.flatten().chain(services.flatten())
    }

    fn listeners(&self, service: &Service) -> Vec<VirtualServer> {
        match &service.listener {
            Listener::Mark(mark) => {
                vec![VirtualServer {
                    text: format!("FWM {mark}"),
                    address: None,
                    protocol: "none".to_owned(),
                    port: 0,
                }]
            }
            Listener::Ports(protocol, ports) => {
                let on = |address: IpAddr| {
                    ports.iter().map(move |port| VirtualServer {
                        text: format!("[{address}]:{protocol}:{port}"),
                        address: Some(address),
                        protocol: protocol.to_string(),
                        port,
                    })
                };
                self.cluster.rules.addresses_of(service).into_iter().flat_map(on).collect()
            }
        }
    }
}

/// One IPVS service.
struct VirtualServer {
    /// Its name in keepalived's lines.
    text: String,
    /// `None` for a firewall mark.
    address: Option<IpAddr>,
    protocol: String,
    port: u16,
}

impl VirtualServer {
    /// The name of one of its servers in keepalived's lines.
    fn server(&self, server: &RealServer) -> String {
        format!("[{}]:{}:{}", server.address, self.protocol, server.port.unwrap_or(self.port))
    }
}

fn changed<'a, K: Ord>(
    now: &'a BTreeMap<K, bool>,
    before: &'a BTreeMap<K, bool>,
) -> impl Iterator<Item = (&'a K, &'static str)> {
    let changed = now.iter().filter(|(key, is_up)| before.get(key) != Some(is_up));
    changed.map(|(key, is_up)| (key, if *is_up { "UP" } else { "DOWN" }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_config::cluster::parse;
    use lvs_model::state::fixture::name;

    #[test]
    fn changes_become_keepalived_lines() {
        let text = "vip = [{ name = 'v', addresses = '10.0.0.100', interface = 'eth0' }]\n\
             [[service]]\nname = 'Web'\nvip = 'v'\nport = [80, 443]\n\
             server = [{ name = 'r1', address = '10.0.0.21' }]\n";
        let rules = parse("f", text).unwrap().into();
        let cluster = Arc::new(ClusterState { rules, ..ClusterState::default() });
        let states = |is_up| PoolStates {
            cluster: cluster.clone(),
            services: [(name("Web"), is_up)].into(),
            servers: [(Target { service: name("Web"), server: name("r1") }, is_up)].into(),
        };
        let up = states(true);
        let down = states(false);
        let all = BTreeSet::new();
        let expected = [
            "RS [10.0.0.21]:tcp:80 [10.0.0.100]:tcp:80 DOWN",
            "RS [10.0.0.21]:tcp:443 [10.0.0.100]:tcp:443 DOWN",
            "VS [10.0.0.100]:tcp:80 DOWN",
            "VS [10.0.0.100]:tcp:443 DOWN",
        ];
        assert_eq!(down.lines_since(&up, &all).collect::<Vec<_>>(), expected);
        assert_eq!(up.lines_since(&up, &all).count(), 0);
        assert_eq!(down.lines_since(&up, &[name("other")].into()).count(), 0);
        assert_eq!(down.is_up(&HookSubject::Server(name("web"), name("R1"))), Some(false));
        assert_eq!(down.is_up(&HookSubject::Service(name("mail"))), None);
    }
}
