//! The note with which `plan` and `apply` show the conntrack limit to new users of source NAT.

use lvs_kernel::io::table_size::conntrack;
use lvs_model::{
    ForwardMethod, Service,
    state::{RuleSet, join_abbreviated},
};

/// `None` unless a service gains `source_nat`. Only a director knows a limit that applies, and only
/// once conntrack is loaded.
pub(super) fn note(current: &RuleSet, wanted: &RuleSet, is_director: bool) -> Option<String> {
    let mut gaining = Vec::new();
    for (name, service) in wanted.services.iter() {
        let had_it = current.services.get(name).is_some_and(|before| has_source_nat(before));
        if has_source_nat(service) && !had_it {
            gaining.push(name);
        }
    }
    if gaining.is_empty() {
        return None;
    }
    let limit = match conntrack().filter(|_| is_director) {
        Some((_, limit)) => format!("{limit} on this director"),
        None => "at most 65536 by default, or 262144 above 4 GiB of memory".to_owned(),
    };
    Some(format!(
        "service {}: with source NAT, new connections fail while the director's conntrack table is \
         full; net.netfilter.nf_conntrack_max is {limit}: allow one entry for each open \
         connection, and 120 for each new connection per second",
        join_abbreviated(&gaining)
    ))
}

fn has_source_nat(service: &Service) -> bool {
    let mut servers = service.servers.values().chain(&service.when_down.sorry_server);
    servers.any(|server| server.forward == ForwardMethod::SourceNat)
}
