//! Watches, on directors, for FTP services that need the kernel's helper and lack it.
//!
//! The control connection then works and so do all checks, but data connections reach any server.

use crate::machine::Machine;
use lvs_model::{
    Code, ForwardMethod, Listener, Problem, Protocol, Service, ServiceName, Severity, Subject,
};
use std::{fs, time::Duration};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

const PERIOD: Duration = Duration::from_secs(5);
const FTP_PORT: u16 = 21;
/// Lists the application helpers of IPVS.
const HELPERS: &str = "/proc/net/ip_vs_app";

#[derive(Debug, thiserror::Error)]
#[error("FTP transfers of service {service} fail through this director: ip_vs_ftp is not loaded")]
struct HelperMissing {
    service: ServiceName,
    is_active: bool,
}

impl Problem for HelperMissing {
    fn code(&self) -> Code {
        Code::FtpHelperMissing
    }

    fn severity(&self) -> Severity {
        if self.is_active { Severity::Critical } else { Severity::Warning }
    }

    fn subject(&self) -> Subject {
        Subject::Service(self.service.clone())
    }

    fn fix(&self) -> String {
        "run `modprobe ip_vs_ftp` and list it in /etc/modules-load.d, or give the service \
         `persistence`"
            .to_owned()
    }
}

/// Runs until `shutdown`.
pub async fn run(machine: Machine, shutdown: CancellationToken) {
    let watching = async {
        loop {
            machine.conditions.set("ftp", missing(&machine));
            sleep(PERIOD).await;
        }
    };
    shutdown.run_until_cancelled(watching).await;
}

fn missing(machine: &Machine) -> Vec<HelperMissing> {
    let (state, view) = (machine.state.borrow().clone(), machine.view.borrow().clone());
    let mut services =
        state.rules.services.values().filter(|service| needs_helper(service)).peekable();
    // The reconciler reports a kernel without IPVS.
    let lacks_it = || fs::read_to_string(HELPERS).is_ok_and(|list| !list.contains("ftp"));
    if !(state.is_director(&machine.me) && services.peek().is_some() && lacks_it()) {
        return Vec::new();
    }
    services
        .map(|service| HelperMissing {
            service: service.name.clone(),
            is_active: view.is_active(&machine.me, &service.vip),
        })
        .collect()
}

/// With persistence or a single server, data connections find their server without the helper.
fn needs_helper(service: &Service) -> bool {
    let Listener::Ports(Protocol::Tcp, ports) = &service.listener else { return false };
    // A range that merely passes port 21 is not FTP.
    let mut low_ports = ports.iter().take_while(|port| *port <= FTP_PORT);
    !ports.is_all()
        && low_ports.clone().all(|port| port >= FTP_PORT - 1)
        && service.persistence.is_none()
        && service.servers.len() > 1
        && low_ports.any(|port| port == FTP_PORT)
        && service.servers.values().any(|server| server.forward == ForwardMethod::Nat)
}

#[cfg(test)]
mod tests {
    use super::*;
    use lvs_model::{
        Ports,
        state::fixture::{service, web},
    };

    #[test]
    fn only_port_21_by_nat_needs_the_helper() {
        for (port, forward, expected) in [
            (21, ForwardMethod::Nat, true),
            (21, ForwardMethod::Dr, false),
            (22, ForwardMethod::Nat, false),
        ] {
            let mut rules = web();
            let ftp = service(&mut rules);
            ftp.listener = Listener::Ports(Protocol::Tcp, Ports::one(port));
            ftp.servers.values_mut().for_each(|server| server.forward = forward);
            assert_eq!(needs_helper(ftp), expected, "{port} {forward:?}");
        }
    }
}
