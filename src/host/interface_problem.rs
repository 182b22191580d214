//! Mismatches between the interfaces of VIP groups and those of this director.

use lvs_model::{Code, Fault, NodeName, Subject, VipName};

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InterfaceProblem {
    Missing { node: NodeName, interface: String, group: VipName },
    Unused { node: NodeName, interface: String, unmapped: Vec<String> },
}

impl From<InterfaceProblem> for Fault {
    fn from(problem: InterfaceProblem) -> Self {
        match problem {
            InterfaceProblem::Missing { node, interface, group } => Self::warning(
                Code::InterfaceMissing,
                Subject::ThisNode,
                format!(
                    "node {node} has no interface {interface}, so it cannot serve VIP group {group}"
                ),
                "check `ip link`; if the interface has another name on that node, map it under \
                 [interfaces] in agent.toml",
            ),
            InterfaceProblem::Unused { node, interface, unmapped } => Self::warning(
                Code::InterfaceKeyUnused,
                Subject::ThisNode,
                format!(
                    "`interface = \"{interface}\"` in agent.toml of {node} is ignored, because the \
                     VIP groups use several interfaces"
                ),
                format!("map {} to local names under [interfaces]", unmapped.join(" and ")),
            ),
        }
    }
}
