//! The condition of a node that cannot redirect its programs' calls to a VIP.

use super::desired::Desired;
use lvs_kernel::KernelState;
use lvs_model::{Code, Fault, Subject};
use std::net::SocketAddr;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalClientsRefused {
    /// The kernel's refusal of the table, if that is the cause.
    error: Option<String>,
    /// A port whose server on this machine is out of rotation, and whether it selects a role.
    stranded: Option<(SocketAddr, bool)>,
}

impl LocalClientsRefused {
    pub(super) fn detect(wanted: &Desired, kernel: &KernelState) -> Option<Self> {
        let error = kernel.nftables.local_clients_error.clone();
        let stranded = wanted.stranded_calls.first();
        let stranded = stranded.map(|port| (*port, wanted.role_ports.contains_key(port)));
        (error.is_some() || stranded.is_some()).then_some(Self { error, stranded })
    }
}

impl From<LocalClientsRefused> for Fault {
    fn from(LocalClientsRefused { error, stranded }: LocalClientsRefused) -> Self {
        let (why, fix) = match &error {
            Some(error) => (
                error.as_str(),
                "use Linux 5.10 or later, and run `modprobe -a nf_tables nft_fib_ipv4 \
                 nft_fib_ipv6` and `lvs-agent restart` on this node",
            ),
            None => (
                "it has no address from which to reach the director, or over 1024 ports",
                "let those programs call a server's own address",
            ),
        };
        let effect = match stranded {
            Some((port, true)) => format!("are refused at {port}, since it is not the primary"),
            Some((port, false)) => {
                format!("reach its own server at {port}, which is out of rotation")
            }
            None => "cannot use a VIP while the node has it".to_owned(),
        };
        let message = format!("programs on this node {effect}: {why}");
        let code = Code::LocalClientsUnsupported;
        if stranded.is_some() {
            return Self::warning(code, Subject::ThisNode, message, fix);
        }
        Self::info(code, Subject::ThisNode, message, fix).into_advice()
    }
}
