//! Finds out on the active director whether clients get through where a probe does not, as behind a
//! firewall that limits each source or admits only clients. Pure.

use lvs_host::{ClientWatch, ConnectionEntry, ConnectionSample, Members};
use lvs_model::{Clients, HolderEvidence, ProbeFailure, Symptom};

/// Samples that are compared before there is a result.
const FIRST_SAMPLES: u32 = 3;
/// A failure is new for this many samples.
const NEW_SAMPLES: u32 = 12;

/// Tracks the connections to one address and port since its probe began to fail.
#[derive(Clone, Debug, Default)]
pub struct FailureWatch {
    /// One for each prober, all at the same address.
    failures: Vec<ProbeFailure>,
    samples: u32,
    clients: ClientWatch,
    /// The same without the connections that were reset.
    unreset_clients: ClientWatch,
    probes_arrive: bool,
    /// A NAT server has reset a probe. The entries of refused clients would look the same.
    is_probe_reset: bool,
    /// Whether the firewall is certain to drop everybody. `None` until the rules have been read.
    is_port_closed: Option<bool>,
}

impl FailureWatch {
    /// Follows the probers' reports. A new failure needs new evidence.
    pub fn follow(&mut self, failures: Vec<ProbeFailure>) {
        let key = |failure: &ProbeFailure| (failure.address, failure.since_unix_ms);
        if !failures.iter().any(|new| self.failures.iter().any(|old| key(old) == key(new))) {
            *self = Self::default();
        }
        self.failures = failures;
    }

    pub fn observe(&mut self, sample: &ConnectionSample, members: &Members) {
        let Some(ProbeFailure { address, protocol, .. }) = self.failures.first() else { return };
        let is_probed =
            |entry: &&ConnectionEntry| (entry.service, entry.protocol) == (*address, *protocol);
        // A prober may use an address that gossip does not list.
        let is_probe = |entry: &&ConnectionEntry| {
            self.failures.iter().any(|failure| failure.source == entry.client.ip())
        };
        for probe in sample.entries.iter().filter(is_probed).filter(is_probe) {
            if self.clients.appeared_at(probe).is_some() {
                self.probes_arrive = true;
                self.is_probe_reset |= probe.is_reset();
            }
        }
        let mut entries = Vec::from_iter(sample.clients(members));
        entries.retain(|entry| is_probed(entry) && !is_probe(entry));
        self.clients.observe(&entries, sample.at);
        entries.retain(|entry| !entry.is_reset());
        self.unreset_clients.observe(&entries, sample.at);
        self.samples = self.samples.saturating_add(1);
    }

    fn clients(&self) -> Clients {
        let is_refused = self.failures.iter().any(|failure| failure.symptom == Symptom::Refused);
        if is_refused && self.is_probe_reset {
            self.unreset_clients.clients()
        } else {
            self.clients.clients()
        }
    }

    /// The failure, if the firewall's rules are due to be read for it.
    pub fn untraced(&self, have_rules_changed: bool) -> Option<&ProbeFailure> {
        let is_due = have_rules_changed || self.is_port_closed.is_none();
        self.failures.first().filter(|_| is_due)
    }

    /// Dropped clients leave no entry, and look like no clients. So a firewall that closes the port
    /// to everybody begins a new failure, which earlier clients do not excuse.
    pub fn set_port_closed(&mut self, is_closed: bool) {
        if is_closed && self.is_port_closed == Some(false) {
            *self = Self { failures: std::mem::take(&mut self.failures), ..Self::default() };
        }
        self.is_port_closed = Some(is_closed);
    }

    /// The part of the holder's evidence that concerns traffic. `None` before there are enough
    /// samples.
    pub fn result(&self) -> Option<HolderEvidence> {
        (self.samples >= FIRST_SAMPLES).then(|| HolderEvidence {
            clients: self.clients(),
            probes_arrive: self.probes_arrive,
            ..HolderEvidence::default()
        })
    }

    /// The result is about to decide, so samples should follow each other quickly.
    pub const fn is_new(&self) -> bool {
        self.samples < NEW_SAMPLES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vip_probe::fixture::failure;
    use lvs_host::fixture::Table;
    use lvs_model::Layer;

    /// The watch of a failure after these seconds, in the letters of [`Table::second`].
    fn watch(edit: fn(&mut ProbeFailure), seconds: &str) -> FailureWatch {
        let mut failure = failure(Layer::Forwarding);
        edit(&mut failure);
        let mut watch = FailureWatch::default();
        watch.follow(vec![failure]);
        let mut table = Table::default();
        for letters in seconds.split(' ') {
            watch.observe(&table.second(letters), &Members::default());
        }
        watch
    }

    #[test]
    fn only_new_clients_of_the_same_address_and_port_excuse() {
        assert_eq!(watch(|_| (), " a").clients(), Clients::Served);
        assert_eq!(watch(|_| (), "a m").clients(), Clients::Earlier);
        assert_eq!(watch(|it| it.address.set_port(443), " a").clients(), Clients::Absent);
        let ipv6 = |it: &mut ProbeFailure| it.address.set_ip("2001:db8::100".parse().unwrap());
        assert_eq!(watch(ipv6, " a").clients(), Clients::Absent);
    }

    #[test]
    fn resets_excuse_unless_the_servers_refuse_the_probe() {
        let refused = |failure: &mut ProbeFailure| failure.symptom = Symptom::Refused;
        assert_eq!(watch(refused, " r").clients(), Clients::Served);
        assert_eq!(watch(refused, " r R").clients(), Clients::Absent);
        assert_eq!(watch(refused, " a R").clients(), Clients::Served);
    }

    #[test]
    fn new_failure_needs_new_clients() {
        let mut watch = watch(|_| (), " a ");
        watch.follow(vec![failure(Layer::Response)]);
        assert_eq!(watch.result().map(|seen| seen.clients), Some(Clients::Served));
        watch.follow(vec![ProbeFailure { since_unix_ms: 8, ..failure(Layer::Response) }]);
        assert_eq!(watch.result(), None);
    }

    #[test]
    fn closing_the_port_ends_the_excuse() {
        for (was_closed, expected) in [(false, Clients::Absent), (true, Clients::Served)] {
            let mut watch = watch(|_| (), " a");
            watch.set_port_closed(was_closed);
            assert!(watch.untraced(false).is_none() && watch.untraced(true).is_some());
            watch.set_port_closed(true);
            assert_eq!(watch.clients(), expected);
        }
    }
}
