//! The conditions of a NAT server whose kernel lacks a feature that the return path needs.

use crate::kernel::FilterLimit;
use lvs_model::{Code, Problem, Severity, Subject};
use std::fmt;

/// A limit of the kernel that affects this node's NAT services.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReturnLimit(pub FilterLimit);

impl fmt::Display for ReturnLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            FilterLimit::NoNftables(error) => write!(
                f,
                "NAT responses are routed by source port, which breaks path MTU discovery, \
                 wildcard UDP sockets, containers and ports that VIP groups share ({error})"
            ),
            FilterLimit::NoConntrack(error) => {
                write!(
                    f,
                    "NAT responses from ports that containers publish do not return \
                     through the director ({error})"
                )
            }
        }
    }
}

impl Problem for ReturnLimit {
    fn code(&self) -> Code {
        match self.0 {
            FilterLimit::NoNftables(_) => Code::NatReturnWithoutNftables,
            FilterLimit::NoConntrack(_) => Code::NatReturnWithoutConntrack,
        }
    }

    fn severity(&self) -> Severity {
        Severity::Warning
    }

    fn subject(&self) -> Subject {
        Subject::ThisNode
    }

    fn fix(&self) -> String {
        let module = match self.0 {
            FilterLimit::NoNftables(_) => "nf_tables",
            FilterLimit::NoConntrack(_) => "nft_ct",
        };
        format!(
            "use Linux 5.10 or later, and run `modprobe {module}` and `lvs-agent restart` on this \
             node"
        )
    }
}
