//! Refuses a dropped keyword where other lines give it an effect that clients would miss.

use super::{check::CHECKERS, node::Node};

/// `defs` has the statements of all `global_defs` blocks.
pub(super) fn refuse_those_in_effect(root: Node<'_>, defs: Node<'_>) {
    for instance in root.all("vrrp_instance") {
        in_instance(instance);
    }
    for service in root.all("virtual_server") {
        in_service(service, defs);
    }
}

fn in_instance(instance: Node<'_>) {
    if instance.entries("unicast_peer").next().is_some() {
        return;
    }
    let note = "without peers the instance would use multicast instead of failing: list its peers";
    refuse(instance, "unicast_fault_no_peer", note);
    if instance.has("unicast_src_ip mcast_src_ip") {
        let note = "the VIP would stay when the source address is lost: test for it in a track";
        refuse(instance, "track_src_ip", note);
    }
}

fn in_service(service: Node<'_>, defs: Node<'_>) {
    if service.has("sorry_server") {
        let note = "the sorry server would lose its connections when a real server returns: make \
            it a checked server with `backup = true`";
        refuse(service, "sorry_server_inhibit", note);
    }
    let timeout = service.last("persistence_timeout");
    if service.arg() == Some("group") && timeout.is_some_and(|node| node.arg() != Some("0")) {
        let note = "a client would not keep its server across the ports of a group: mark the \
            packets in your firewall, for a service with `mark`";
        refuse(defs, "nftables_ipvs", note);
    }
    for server in service.all("real_server").filter(|server| server.has("notify_up")) {
        let note = "`notify_up` would not run for a server that is up at the start: do that work \
            in `quorum_up`";
        refuse(defs, "rs_init_notifies", note);
        for block in [service, server].into_iter().chain(server.all(CHECKERS)) {
            if block.switch("alpha") == Some(true) {
                refuse(block, "alpha", note);
            }
        }
    }
}

fn refuse(block: Node<'_>, keyword: &'static str, note: &str) {
    for node in block.all(keyword) {
        node.refuse(note);
    }
}
