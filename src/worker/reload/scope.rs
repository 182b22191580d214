//! Finds the edits of agent.toml that need a restart.

use lvs_config::AgentConfig;

/// The facts about the running agent that limit a reload.
#[derive(Clone, Copy)]
pub struct Abilities {
    /// The guard has joined the groups of the routing daemons.
    pub has_bgp_groups: bool,
    /// It has the runners that the edited file needs.
    pub has_runners: bool,
    /// The node cannot start, and its worker is replaced after any edit.
    pub is_retrying: bool,
}

pub fn needs_restart(loaded: &AgentConfig, edited: &AgentConfig, agent: Abilities) -> Vec<String> {
    let changes_authority = loaded.tls.is_some() != edited.tls.is_some();
    let cases = [
        ("`node`", loaded.node != edited.node && !agent.is_retrying),
        ("`address`", loaded.address != edited.address),
        ("`data_dir`", loaded.data_dir != edited.data_dir),
        ("`socket`", loaded.socket != edited.socket),
        ("adding or removing [tls]", changes_authority && !agent.is_retrying),
        ("adding [bgp]", edited.bgp.is_some() && !agent.has_bgp_groups),
        ("this node's first script or command", !agent.has_runners),
    ];
    cases.into_iter().filter(|(_, applies)| *applies).map(|(edit, _)| edit.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_adding(added: &str) -> Vec<String> {
        let parse = |more| {
            let text = format!("roles = ['director']\naddress = '192.0.2.11'\n{more}");
            AgentConfig::parse("a", &text, "d1").unwrap()
        };
        let agent = Abilities { has_bgp_groups: false, has_runners: true, is_retrying: false };
        needs_restart(&parse(""), &parse(added), agent)
    }

    #[test]
    fn only_fixed_settings_are_named() {
        assert!(after_adding("log = 'debug'\n[[resource]]\nvip = 'web'\nunits = ['a']").is_empty());
        assert_eq!(
            after_adding("node = 'b'\nzone = 'a'\ndata_dir = '/a'"),
            ["`node`", "`data_dir`"]
        );
    }
}
