//! Refuses GRE and GUE on a kernel that would accept the destination and send IPIP instead.

use crate::{Forward, IpvsStep, StepError, StepFailure, release::KernelRelease};
use lvs_model::Tunnel;

/// Older kernels ignore the tunnel attributes of a destination, or some of them.
const FIRST_RELEASE: KernelRelease = KernelRelease(5, 3);

/// The failure of a step that the kernel `release` would execute wrongly.
pub(crate) fn refusal(step: &IpvsStep, release: Option<KernelRelease>) -> Option<StepFailure> {
    let (IpvsStep::AddDest(.., dest) | IpvsStep::EditDest(.., dest)) = step else { return None };
    let Forward::Tunnel(tunnel) = dest.forward else { return None };
    (tunnel != Tunnel::Ipip && release? < FIRST_RELEASE).then(|| StepFailure {
        step: step.clone().into(),
        error: StepError::Refused {
            errno: libc::EOPNOTSUPP,
            explanation: format!(
                "IPVS has no {} tunnels before Linux 5.3: use `tunnel = \"ipip\"`, or a newer \
                 kernel on this director",
                tunnel.name()
            ),
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Dest, DestKey, Family, ServiceKey};
    use lvs_model::TunnelChecksum;

    #[test]
    fn gre_is_refused_only_on_old_kernels() {
        let is_refused = |tunnel, release| {
            let dest = Dest {
                weight: 1,
                forward: Forward::Tunnel(tunnel),
                upper_threshold: 0,
                lower_threshold: 0,
                conntrack: false,
            };
            let service = ServiceKey::Mark { mark: 1, family: Family::V4 };
            let key = DestKey { address: [10, 0, 0, 21].into(), port: 80 };
            refusal(&IpvsStep::AddDest(service, key, dest), KernelRelease::parse(release)).is_some()
        };
        let gre = Tunnel::Gre(TunnelChecksum::None);
        assert!(is_refused(gre, "4.18.0-513.el8.x86_64"));
        assert!(!is_refused(Tunnel::Ipip, "4.18.0-513.el8.x86_64"));
        assert!(!is_refused(gre, "5.10.0-46-amd64") && !is_refused(gre, "unknown"));
    }
}
