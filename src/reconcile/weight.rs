//! Determines a real server's weight. An administrator's setting overrides a check's, which
//! overrides the configuration. A local override can only lower the result. No I/O.

use lvs_model::{
    Halt, RealServer, Weight,
    state::{ClusterState, Target},
    verdict::DynamicWeight,
};

/// A server's share of new connections.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct ServerShare {
    /// 0 means no new connections.
    pub(super) weight: Weight,
    /// The source of the weight, unless it is the configuration.
    pub(super) why: Option<&'static str>,
}

impl ServerShare {
    pub(super) const fn takes_new(self) -> bool {
        self.weight.0 > 0
    }
}

/// A server's share regardless of health and checks. `None` if an administrator has disabled it.
pub(super) fn share(
    state: &ClusterState,
    target: &Target,
    server: &RealServer,
) -> Option<ServerShare> {
    let maintenance = state.maintenance.get(target);
    let (halt, weight) = maintenance.map_or((None, None), |set| (set.halt, set.weight));
    match (halt.map(|halt| halt.value), weight) {
        (Some(Halt::Disabled), _) => None,
        (Some(Halt::Drained), _) => {
            Some(ServerShare { weight: Weight(0), why: Some("drained by an administrator") })
        }
        (None, Some(weight)) => {
            Some(ServerShare { weight: weight.value, why: Some("weight set by an administrator") })
        }
        (None, None) => Some(ServerShare { weight: server.weight, why: None }),
    }
}

/// Applies the weight reported by checks or by a local override. Until a check reports one, the
/// server keeps its kernel weight (`present`), so that restarting the agent changes nothing.
pub(super) fn with_dynamic(
    share: ServerShare,
    dynamic: DynamicWeight,
    present: Option<Weight>,
) -> ServerShare {
    let is_fixed = share.why.is_some() || !share.takes_new();
    let share =
        match dynamic.by_checks.or(present).filter(|weight| !is_fixed && *weight != share.weight) {
            Some(weight) => ServerShare { weight, why: Some("weight set by its health check") },
            None => share,
        };
    match dynamic.by_own_agent.filter(|weight| *weight < share.weight) {
        Some(weight) => ServerShare { weight, why: Some("weight lowered by its own agent") },
        None => share,
    }
}

/// Returns true unless an administrator or the configuration keeps new connections from the server.
pub fn takes_new(state: &ClusterState, target: &Target, server: &RealServer) -> bool {
    share(state, target, server).is_some_and(ServerShare::takes_new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_weight_applies_unless_overridden() {
        let weigh = |own: u16, why, dynamic: Option<u16>, present: Option<u16>| {
            let dynamic =
                DynamicWeight { by_checks: dynamic.map(Weight), ..DynamicWeight::default() };
            let share = with_dynamic(
                ServerShare { weight: Weight(own), why },
                dynamic,
                present.map(Weight),
            );
            (share.weight.0, share.why.is_some())
        };
        assert_eq!(weigh(7, None, Some(3), Some(9)), (3, true));
        assert_eq!(weigh(7, None, Some(0), None), (0, true));
        assert_eq!(weigh(7, None, Some(7), Some(9)), (7, false));
        assert_eq!(weigh(7, None, None, Some(9)), (9, true));
        assert_eq!(weigh(7, None, None, None), (7, false));
        assert_eq!(weigh(7, Some("weight set by an administrator"), Some(3), Some(3)), (7, true));
        assert_eq!(
            weigh(0, None, Some(3), Some(3)),
            (0, false),
            "a configured weight of 0 stays 0"
        );
    }

    #[test]
    fn local_override_can_only_lower_the_weight() {
        let weigh = |own, why, by_checks: Option<u16>, requested| {
            let dynamic = DynamicWeight {
                by_checks: by_checks.map(Weight),
                by_own_agent: Some(Weight(requested)),
                is_busy: false,
            };
            with_dynamic(ServerShare { weight: Weight(own), why }, dynamic, None).weight.0
        };
        let administrator = Some("weight set by an administrator");
        assert_eq!(
            [weigh(7, None, None, 0), weigh(7, None, None, 9), weigh(7, administrator, None, 3)],
            [0, 7, 3]
        );
        assert_eq!(
            [weigh(7, None, Some(2), 3), weigh(7, None, Some(9), 8)],
            [2, 8],
            "with a weight from its check"
        );
    }
}
