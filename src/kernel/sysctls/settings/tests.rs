//! Tests of acceptable values and of the settings that tunnels need.

use super::*;

fn in_force(settings: &[Setting], present: &[(&str, i64)]) -> Vec<bool> {
    let present =
        present.iter().map(|(name, value)| ((*name).to_owned(), value.to_string())).collect();
    settings.iter().map(|setting| setting.is_in_force(&present)).collect()
}

#[test]
fn stricter_arp_ignore_values_are_accepted() {
    let ignore = |value| in_force(&ARP_SILENCE[..1], &[("net/ipv4/conf/all/arp_ignore", value)]);
    assert_eq!(
        [0, 1, 2, 3, 8].map(ignore),
        [false, true, true, false, true].map(|expected| vec![expected])
    );
}

#[test]
fn conn_reuse_mode_is_skipped_with_conntrack() {
    let reuse = |value, conntrack| {
        in_force(
            &RESCHEDULING[1..],
            &[("net/ipv4/vs/conn_reuse_mode", value), ("net/ipv4/vs/conntrack", conntrack)],
        )
    };
    assert_eq!(
        [reuse(0, 0), reuse(0, 1), reuse(1, 0), reuse(3, 0)],
        [[false], [true], [true], [true]]
    );
    assert_eq!(in_force(&RESCHEDULING, &[]), [true, true], "without IPVS there is nothing to set");
}

#[test]
fn kernel_normalised_values_are_not_drift() {
    let in_force = |name: &str, chosen_value: &str, present: &str| {
        let setting = configured(name, chosen_value);
        setting.is_in_force(&[(setting.name.to_string(), present.to_owned())].into())
    };
    for defence in ["drop_entry", "drop_packet", "secure_tcp"] {
        let expected = [("1", "2"), ("2", "1"), ("3", "3"), ("1", "0"), ("3", "2"), ("0", "1")]
            .map(|(wanted, actual)| in_force(defence, wanted, actual));
        assert_eq!(expected, [true, true, true, false, false, false], "{defence}");
    }
    assert!(!in_force("sync_version", "1", "2"));
    for (wanted, actual, expected) in [
        ("0,1", "0-1", true),
        ("5,0-2,3", "0-3,5", true),
        ("0-1", "0-2", false),
        ("0,2", "0-2", false),
        ("0-4294967295", "0-7", false),
        ("all", "0-7", false),
    ] {
        assert_eq!(in_force("est_cpulist", wanted, actual), expected, "{wanted} {actual}");
    }
}

#[test]
fn missing_sysctl_is_skipped_but_timeout_is_required() {
    let in_force = |name| configured(name, "1").is_in_force(&BTreeMap::new());
    assert_eq!((in_force("of_a_newer_kernel"), in_force("tcp_timeout")), (true, false));
}

#[test]
fn nat_forwards_without_redirects() {
    let settings = |family: Family| -> Vec<String> {
        let settings = forwarding::nat_forwarding(&[family].into(), &["eth0", "eth1"].into());
        settings.iter().map(|setting| format!("{}={}", setting.name, setting.value)).collect()
    };
    let redirects = ["all", "eth0", "eth1"]
        .map(|interface| format!("net/ipv4/conf/{interface}/send_redirects=0"));
    assert_eq!(settings(Family::V4)[0], "net/ipv4/ip_forward=1");
    assert_eq!(settings(Family::V4)[1..], redirects);
    assert_eq!(settings(Family::V6), ["net/ipv6/conf/all/forwarding=1"]);
}

#[test]
fn own_tunnel_device_is_used_where_no_fallback_fits() {
    let gue = Tunnel::Gue { port: 6080, checksum: TunnelChecksum::None };
    let names = |tunnel, at: &str, inner| -> Vec<String> {
        let settings = decapsulation(tunnel, &at.parse().unwrap(), inner);
        settings.into_iter().map(|setting| setting.name.into_owned()).collect()
    };
    let v6_device = OwnTunnel::InIpv6.device(&"2001:db8::21".parse().unwrap());
    let filter = format!("net/ipv4/conf/{v6_device}/rp_filter");
    assert_eq!(v6_device.len(), 15, "IFNAMSIZ");
    assert_eq!(
        names(Tunnel::Ipip, "2001:db8::21", Family::V4),
        ["tunnel/ip6tnl/2001:db8::21", &filter]
    );
    assert_eq!(
        names(gue, "2001:db8::21", Family::V4),
        ["tunnel/ip6tnl/2001:db8::21", &filter, "gue6/6080"]
    );
    assert_eq!(names(gue, "2001:db8::21", Family::V6), ["link/ip6tnl0", "gue6/6080"]);
    assert_eq!(names(gue, "192.0.2.21", Family::V6), ["link/sit0", "gue/6080"]);
    assert_eq!(names(Tunnel::Gre(TunnelChecksum::None), "192.0.2.21", Family::V6), ["link/gre0"]);
    assert_eq!(
        names(Tunnel::Gre(TunnelChecksum::Full), "192.0.2.21", Family::V6),
        ["tunnel/gre/192.0.2.21"]
    );
}
