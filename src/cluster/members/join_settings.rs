//! Builds join settings and seed lists from agent.toml.

use super::{join::JoinSettings, renewal_task};
use lvs_base::build_info;
use lvs_config::AgentConfig;
use lvs_model::{NodeName, state::ClusterState};
use lvs_transport::{tls::Credentials, token::JoinToken};
use std::{collections::BTreeSet, net::SocketAddr};

/// Loads the credentials from `[tls]` in agent.toml, if set, and checks that they are this node's.
pub fn external_credentials(config: &AgentConfig) -> Result<Option<Credentials>, String> {
    let credentials = config.tls.as_ref().map(|tls| {
        let (presented, trust) = renewal_task::load_external(config, tls, Some(&config.roles))?;
        Credentials::new(presented, trust).map_err(|error| error.to_string())
    });
    credentials.transpose()
}

pub fn join_settings(
    config: &AgentConfig,
    token: Option<JoinToken>,
) -> Result<JoinSettings, String> {
    Ok(JoinSettings {
        data_dir: config.data_dir.clone(),
        name: config.node.clone(),
        roles: config.roles.clone(),
        addr: config.address,
        zone: config.zone.clone(),
        version: build_info::version().to_owned(),
        token,
        external: external_credentials(config)?,
        timing: None,
    })
}

/// The configured seeds plus all other members.
pub fn gossip_seeds(
    state: &ClusterState,
    me: &NodeName,
    configured: &[SocketAddr],
) -> BTreeSet<SocketAddr> {
    let members = state.nodes.values().filter(|node| node.name != *me).map(|node| node.addr);
    configured.iter().copied().chain(members).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::state::{
        Command,
        fixture::{cluster, host, name},
    };

    #[test]
    fn seeds_include_configured_and_other_members() {
        let seeds = |state: &ClusterState, configured: &[SocketAddr]| {
            gossip_seeds(state, &name("d1"), configured)
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
        };
        let elsewhere: SocketAddr = (host(50), 7420).into();
        let known: SocketAddr = (host(12), 7420).into();
        let members = ["192.0.2.12:7420", "192.0.2.21:7420", "192.0.2.22:7420"];
        assert_eq!(seeds(&cluster(), &[]), members);
        assert_eq!(seeds(&cluster(), &[known]), members, "a configured member appears once");
        assert_eq!(seeds(&cluster(), &[elsewhere]), [&members[..], &["192.0.2.50:7420"]].concat());
        assert_eq!(seeds(&ClusterState::default(), &[elsewhere]), ["192.0.2.50:7420"]);
        let mut left = cluster();
        left.apply(&Command::NodeLeft(name("r2"))).unwrap();
        assert_eq!(seeds(&left, &[]), members[..2]);
    }
}
