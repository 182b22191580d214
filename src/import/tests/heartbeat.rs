//! Tests of the translation of ha.cf and haresources.

use super::*;
use crate::Treatment::{Ignored, Unsupported};

#[test]
fn sample_is_imported_whole() {
    let import = try_heartbeat(HA_CF, HARESOURCES).unwrap();
    assert_sound(&import);
    assert!(import.report.is_complete(), "{}", import.report);
    assert_has(
        &import,
        "addresses = [\"10.0.0.100/24 label eth0:0 brd 10.0.0.255\"]\ninterface = \"eth0\"\n\
         prefer = [\"lb2\"]\npreempt = true",
    );
    assert_has(&import, "[ipvs.sync]");
    assert_eq!(
        servers(&import),
        servers(&try_ldirectord(LDIRECTORD, &Options::default()).unwrap())
    );
    for director in &import.directors {
        assert!(director.agent_file.contains("units = [\"nginx\"]"));
        assert!(director.agent_file.contains("type = \"ping\"\naddresses = [\"10.0.0.1\"]"));
        assert_eq!(director.secrets.values().collect::<Vec<_>>(), ["hunter2"]);
    }
}

#[test]
fn shared_disk_and_its_services_are_refused() {
    let resources =
        "lb1 10.0.0.100 \\\n drbddisk::r0 Filesystem::/dev/drbd0::/srv::ext4 \\\n mysql";
    let import = try_heartbeat(HA_CF, resources).unwrap();
    assert_outcome(&import, "drbddisk", Unsupported, "fenc");
    assert_outcome(&import, "mysql", Unsupported, "needs the disk");
    assert_has(&import, "addresses = [\"10.0.0.100\"]");
    assert!(!import.directors[0].agent_file.contains("[[resource]]"));
}

#[test]
fn ping_needs_ipfail_and_failback_can_be_off() {
    let import =
        try_heartbeat("node a\nnode b\nping 10.0.0.1\nauto_failback off", "b 10.0.0.100").unwrap();
    assert_outcome(&import, "ping", Ignored, "without ipfail");
    assert!(!import.cluster_file.contains("preempt") && import.report.is_complete());
}

#[test]
fn missing_ldirectord_file_is_unsupported() {
    let import = try_heartbeat(HA_CF, "lb1 10.0.0.100 ldirectord::other.cf").unwrap();
    assert_outcome(&import, "lb1", Unsupported, "other.cf is missing");
}

#[test]
fn address_does_not_get_the_interface_of_another() {
    let import = try_heartbeat(HA_CF, "lb1 203.0.113.10 192.168.1.1/24/eth1").unwrap();
    assert!(import.cluster_file.contains("\"192.168.1.1/24 dev eth1\""), "{}", import.cluster_file);
    assert_has(&import, "interface = \"eth0\"");
}
