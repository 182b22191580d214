//! The conditions of a NAT server whose kernel lacks a feature that the return path needs.

use lvs_kernel::FilterLimit;
use lvs_model::{Code, Fault, Subject};

/// A limit of the kernel that affects this node's NAT services.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReturnLimit(pub FilterLimit);

impl From<ReturnLimit> for Fault {
    fn from(limit: ReturnLimit) -> Self {
        match limit.0 {
            FilterLimit::NoNftables(error) => Self::warning(
                Code::NatReturnWithoutNftables,
                Subject::ThisNode,
                format!(
                    "NAT responses are routed by source port, which breaks path MTU discovery, \
                     wildcard UDP sockets, containers and ports that VIP groups share ({error})"
                ),
                module_fix("nf_tables"),
            ),
            FilterLimit::NoConntrack(error) => Self::warning(
                Code::NatReturnWithoutConntrack,
                Subject::ThisNode,
                format!(
                    "NAT responses from ports that containers publish do not return through the \
                     director ({error})"
                ),
                module_fix("nft_ct"),
            ),
        }
    }
}

fn module_fix(module: &str) -> String {
    format!(
        "use Linux 5.10 or later, and run `modprobe {module}` and `lvs-agent restart` on this node"
    )
}
