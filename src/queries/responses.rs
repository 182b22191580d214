//! Limits what a member's response to a [`super::MachineQuery`] can say. Pure.

use super::query::MachineResponse;
use lvs_api::verification::Finding;
use lvs_base::text::characters::is_unsafe;
use lvs_model::{NodeName, state::ClusterState};
use lvs_probes::may_probe;

const MAX_TEXT_CHARS: usize = 1000;
const MAX_FINDINGS: usize = 1000;

/// Filters the response of `node`, unless it is a director. Events have their own filter,
/// [`lvs_events::Poller`].
pub(super) fn restrict(
    state: &ClusterState,
    node: &NodeName,
    mut response: Result<MachineResponse, String>,
) -> Result<MachineResponse, String> {
    if state.is_director(node) {
        return response;
    }
    match &mut response {
        Err(why) => one_line(why),
        Ok(MachineResponse::Examined(examined)) => clean(&mut examined.findings),
        Ok(MachineResponse::Causes(causes)) => {
            clean(&mut causes.general);
            // Only directors set firewall marks.
            causes.unmarked.clear();
        }
        Ok(MachineResponse::Probes(results)) => {
            results.retain(|service, _| {
                let known = state.nodes.get(node).zip(state.rules.services.get(service));
                known.is_some_and(|(node, service)| may_probe(state, node, service))
            });
            results.values_mut().filter_map(|result| result.as_mut().err()).for_each(one_line);
        }
        Ok(MachineResponse::ServerProbes(results)) => results.servers.clear(),
        // Such a member is asked for its IPVS tables only if an administrator names it.
        Ok(
            MachineResponse::Ipvs(_)
            | MachineResponse::IpvsState(_)
            | MachineResponse::Connections(_)
            | MachineResponse::OpenConnections(_)
            | MachineResponse::Restarting(_)
            | MachineResponse::Events(..)
            | MachineResponse::EventsAsJson(..),
        ) => {}
    }
    response
}

fn clean(findings: &mut Vec<Finding>) {
    *findings = findings.drain(..).take(MAX_FINDINGS).collect();
    for Finding { on, what, fix } in findings {
        [on, what, fix].into_iter().for_each(one_line);
    }
}

fn one_line(text: &mut String) {
    *text = text.chars().map(|c| if is_unsafe(c) { ' ' } else { c }).take(MAX_TEXT_CHARS).collect();
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_api::verification::Examined;
    use lvs_model::state::fixture::{cluster, name};

    #[test]
    fn real_servers_response_is_bounded_and_printable() {
        let from_r1 = |response| restrict(&cluster(), &name("r1"), response);
        assert_eq!(from_r1(Err("a\n\x1b".repeat(1000))).unwrap_err()[..4], *"a  a");
        let findings = vec![Finding::new("r1", "ok\nd1: broken", "x".repeat(2000)); 2000];
        let examined = MachineResponse::Examined(Examined { findings, ..Examined::default() });
        let expected = Finding::new("r1", "ok d1: broken", "x".repeat(MAX_TEXT_CHARS));
        assert_eq!(
            from_r1(Ok(examined)).unwrap().examined().unwrap().findings,
            vec![expected; MAX_FINDINGS]
        );
    }

    #[test]
    fn real_server_cannot_verify_its_own_service() {
        let results = |node| {
            let passed = MachineResponse::Probes([(name("http"), Ok(()))].into());
            restrict(&cluster(), &name(node), Ok(passed)).unwrap().probes().unwrap().len()
        };
        assert_eq!((results("r1"), results("d2")), (0, 1));
    }
}
