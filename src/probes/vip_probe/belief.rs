//! Decides whether a confirmed failure of a probe means that clients fail. Pure.

use lvs_model::{Caveat, Clients, HolderEvidence, Layer, ProbeFailure, Symptom};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Belief {
    Believed,
    Doubted(Doubt),
}

/// Why a failure is not treated as an outage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Doubt {
    /// Another prober passes.
    Disputed,
    /// The active director sees real clients complete new connections.
    ClientsServed,
    /// The servers respond through the VIP, and refuse this client.
    TurnedAway,
    /// The probe has never passed, and it may differ from real clients.
    NeverPassed,
}

/// What the cluster knows about one confirmed failure.
pub(super) struct FailureFacts<'a> {
    pub failure: &'a ProbeFailure,
    /// The probe has passed earlier, through any director.
    pub passed_before: bool,
    /// The holder's evidence. `None` for the first second of a failure.
    pub evidence: Option<HolderEvidence>,
    /// Another prober has no complaint.
    pub is_disputed: bool,
    /// The holder gives no evidence, and answers no ARP request for the VIP.
    pub is_holder_deaf: bool,
}

impl FailureFacts<'_> {
    /// The first case that applies decides.
    pub fn judge(&self) -> Belief {
        let symptom = &self.failure.symptom;
        let evidence = self.evidence;
        let clients = evidence.map(|evidence| evidence.clients);

        // 1. One passing prober is a veto, however many fail.
        if self.is_disputed {
            return Belief::Doubted(Doubt::Disputed);
        }
        // 2. A holder that receives nothing serves nobody.
        if self.is_holder_deaf {
            return Belief::Believed;
        }
        // 3. Servers that used to admit the prober now limit it.
        if self.passed_before && matches!(symptom, Symptom::TurnedAway(_)) {
            return Belief::Doubted(Doubt::TurnedAway);
        }
        // 4. Real clients decide, either way.
        if clients == Some(Clients::Served) {
            return Belief::Doubted(Doubt::ClientsServed);
        }
        if clients == Some(Clients::Failing) && self.failure.layer != Some(Layer::Response) {
            return Belief::Believed;
        }
        // 5. Otherwise the probe counts if it has ever passed, or is known to be like a client.
        if self.passed_before || evidence.is_some_and(|evidence| self.is_like_a_client(evidence)) {
            Belief::Believed
        } else {
            Belief::Doubted(Doubt::NeverPassed)
        }
    }

    fn is_like_a_client(&self, evidence: HolderEvidence) -> bool {
        // With direct routing, a firewall that drops `invalid` packets drops only the probe's FIN.
        // Servers may also respond differently to the probe's request.
        if self.failure.symptom == Symptom::Stalled || self.failure.layer == Some(Layer::Response) {
            return false;
        }
        match self.failure.caveat {
            None => evidence.probes_arrive || evidence.clients == Clients::Absent,
            Some(Caveat::Port) => evidence.probes_arrive,
            Some(Caveat::Route) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::failure;

    fn doubt(
        failure: &ProbeFailure,
        passed_before: bool,
        evidence: Option<HolderEvidence>,
    ) -> Option<Doubt> {
        let facts = FailureFacts {
            failure,
            passed_before,
            evidence,
            is_disputed: false,
            is_holder_deaf: false,
        };
        match facts.judge() {
            Belief::Believed => None,
            Belief::Doubted(doubt) => Some(doubt),
        }
    }

    #[test]
    fn holders_evidence_decides_a_probe_that_never_passed() {
        let doubt_for = |caveat, clients, probes_arrive| {
            let evidence = HolderEvidence { clients, probes_arrive, ..HolderEvidence::default() };
            doubt(&ProbeFailure { caveat, ..failure(Layer::Forwarding) }, false, Some(evidence))
        };
        assert_eq!(doubt_for(None, Clients::Absent, false), None, "a firewall that admits nobody");
        assert_eq!(doubt_for(None, Clients::Earlier, true), None, "responses are lost");
        assert_eq!(doubt_for(None, Clients::Earlier, false), Some(Doubt::NeverPassed));
        assert_eq!(doubt_for(None, Clients::Served, false), Some(Doubt::ClientsServed));
        assert_eq!(doubt_for(Some(Caveat::Port), Clients::Absent, false), Some(Doubt::NeverPassed));
        assert_eq!(doubt_for(Some(Caveat::Port), Clients::Absent, true), None);
        assert_eq!(doubt_for(Some(Caveat::Route), Clients::Absent, true), Some(Doubt::NeverPassed));
        assert_eq!(
            doubt(&failure(Layer::Forwarding), false, None),
            Some(Doubt::NeverPassed),
            "no evidence yet"
        );
    }

    #[test]
    fn unanswered_fin_is_critical_only_after_a_pass() {
        let stalled = ProbeFailure { symptom: Symptom::Stalled, ..failure(Layer::Forwarding) };
        let evidence = Some(HolderEvidence { probes_arrive: true, ..HolderEvidence::default() });
        assert_eq!(
            [false, true].map(|passed| doubt(&stalled, passed, evidence)),
            [Some(Doubt::NeverPassed), None]
        );
    }

    #[test]
    fn limits_are_no_outage_but_failing_clients_are() {
        let symptom = Symptom::TurnedAway("status 429".to_owned());
        let refused = ProbeFailure { symptom, ..failure(Layer::Response) };
        assert_eq!(doubt(&refused, true, None), Some(Doubt::TurnedAway));
        let failing = HolderEvidence { clients: Clients::Failing, ..HolderEvidence::default() };
        assert_eq!(doubt(&failure(Layer::Forwarding), false, Some(failing)), None);
    }

    #[test]
    fn clients_excuse_slow_and_wrong_responses_too() {
        let served = Some(HolderEvidence { clients: Clients::Served, ..HolderEvidence::default() });
        assert_eq!(doubt(&failure(Layer::Response), true, served), Some(Doubt::ClientsServed));
        assert_eq!(doubt(&failure(Layer::Forwarding), true, served), Some(Doubt::ClientsServed));
    }
}
