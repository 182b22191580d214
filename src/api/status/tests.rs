//! Pins the JSON field names of the status, which scripts rely on.

#[test]
fn json_field_names_are_stable() {
    let json = serde_json::to_value(super::sample::status()).unwrap();
    let keys = |value: &serde_json::Value| {
        value.as_object().unwrap().keys().cloned().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(
        keys(&json),
        "cluster conditions counts foreign guard_version health no_fence nodes not_started notes \
         problems self services traffic version vips"
    );
    assert_eq!(keys(&json["cluster"]), "id leader level quorum revision security term voters");
    assert_eq!(
        keys(&json["cluster"]["security"]),
        "authority barred key other_authorities other_keys rotating"
    );
    assert_eq!(
        keys(&json["nodes"][0]),
        "address applied_index certificate_expires_unix_s kernel labels maintenance_since_unix_s name \
         reachable revision roles state_hash tracks version voter voter_why withdrawn zone"
    );
    assert_eq!(
        keys(&json["vips"][0]),
        "addresses bgp cannot_hold could_hold elsewhere epoch held_ms holder holders in_place \
         interface less_fit missing mode moved_off name role_standbys traffic vrrp \
         why_unheld"
    );
    assert_eq!(
        keys(&json["services"][0]),
        "check forward listens name persistence port protocol scheduler servers traffic vip vip_probe"
    );
    let server = &json["services"][0]["servers"][1];
    assert_eq!(
        keys(server),
        "address agentless backup check_weight failure in_place in_reserve \
         local maintenance name node own_check own_weight \
         slow_start state steady_ms traffic verdict verdict_age_ms votes weight why"
    );
    assert_eq!(keys(&server["votes"][0]), "age_ms fresh observer own reason replaced state");
    assert_eq!(server["state"], "out");
    assert_eq!(json["services"][0]["servers"][0]["address"], "10.0.0.21:80");
    assert_eq!(json["nodes"][2]["roles"][0], "real-server");
}

#[test]
fn status_without_protocol_and_port_parses() {
    let mut json = serde_json::to_value(super::sample::status()).unwrap();
    json["services"][0]
        .as_object_mut()
        .unwrap()
        .retain(|key, _| key != "protocol" && key != "port");
    let status: super::Status = serde_json::from_value(json).unwrap();
    assert_eq!((status.services[0].protocol, status.services[0].port), (None, None));
}
